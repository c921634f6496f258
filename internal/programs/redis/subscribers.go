package redis

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// Each server of a cluster stores how many subscribers its topics have, so that PUBLISH and PUBSUB can count
// those of all servers. An item's secondary is the kind of the topic, its name with a length, and the node ID. Its
// value is the format, the time at which the node started, and the count.
const (
	subscriberPrimary = serverPrefix + "subscribers"
	subscriberFormat  = 1
	// subscriberClusterFormat is the first in which all nodes hide these items.
	subscriberClusterFormat = 6

	// subscriberLifetime removes the items of a server that has failed. They stop counting as soon as it does.
	subscriberLifetime = 10 * time.Minute
	subscriberRenewal  = subscriberLifetime / 3
	subscriberBatch    = 256

	// A server reads the counts of the others from a replica that may be countStaleness behind, and uses them for
	// countReuse.
	countStaleness = time.Second
	countReuse     = 250 * time.Millisecond
	maxCountBytes  = 8 << 20
)

// peerSubscribers is what a server knows about the subscribers of the others.
type peerSubscribers struct {
	// peers has the start times of the other servers that serve. It is nil if nothing is shared.
	peers  atomic.Pointer[map[string]time.Time]
	counts *boundedMap[string, topicCounts] // by the prefix of their secondaries
}

type topicCounts struct {
	byName map[string]int
	read   time.Time
}

func kindPrefix(pattern bool) string {
	if pattern {
		return "p"
	}
	return "c"
}

func (t topic) prefix() string {
	return string(appendField([]byte(kindPrefix(t.pattern)), []byte(t.name)))
}

func encodeCount(started time.Time, count int) []byte {
	value := binary.BigEndian.AppendUint64([]byte{subscriberFormat}, uint64(started.UnixMicro()))
	return binary.BigEndian.AppendUint32(value, uint32(count))
}

func decodeCount(value []byte) (started time.Time, count int, ok bool) {
	if len(value) != 1+8+4 || value[0] != subscriberFormat {
		return started, 0, false
	}
	return time.UnixMicro(int64(binary.BigEndian.Uint64(value[1:]))), int(binary.BigEndian.Uint32(value[9:])), true
}

// notePeers records which other servers serve. When the first appears, this server stores all its counts.
func (s *Server) notePeers(t topology) {
	if len(t.peers) == 0 || !t.primary || !s.cache.UsesFormat(subscriberClusterFormat) {
		s.subscribers.peers.Store(nil)
		return
	}
	s.subscribers.peers.Store(&t.peers)
	if s.channels.startSharing() {
		s.workers.Go(s.shareSubscribers)
	}
}

// peerCounts returns the subscribers on other servers, of the topics whose secondaries start with prefix.
// The caller must not modify the result.
func (t *txn) peerCounts(prefix string) map[string]int {
	known := &t.s.subscribers
	peers := known.peers.Load()
	if peers == nil || t.err != nil {
		return nil
	}
	if counts, found := known.counts.get(prefix); found && time.Since(counts.read) < countReuse {
		return counts.byName
	}
	counts, bytes := topicCounts{map[string]int{}, time.Now()}, len(prefix)
	for item, err := range t.s.cache.RangeScan(t.ctx, cache.Primary(subscriberPrimary).Prefix(prefix), cache.Stale(countStaleness)) {
		if t.fail(err); err != nil {
			return nil
		}
		name, node, _ := cutField([]byte(item.Key.Secondary[1:]))
		if started, n, ok := decodeCount(item.Value); ok && started.Equal((*peers)[string(node)]) {
			counts.byName[string(name)] += n
			bytes += len(name) + entryOverhead
		}
	}
	known.counts.remove(prefix)
	known.counts.put(prefix, counts, bytes)
	return counts.byName
}

// shareSubscribers stores the counts of this server whenever they change, until it stops.
func (s *Server) shareSubscribers() {
	members := s.cache.Members()
	w := countWriter{s: s, pending: map[topic]bool{}, stored: map[topic]bool{}}
	w.self = members[slices.IndexFunc(members, func(m cache.Member) bool { return m.Self })]
	renewal := time.NewTicker(subscriberRenewal)
	defer renewal.Stop()
	for ; s.ctx.Err() == nil; backoff.Sleep(s.ctx, monitorInterval) {
		maps.Copy(w.pending, s.channels.takeChanged())
		if err := w.flush(); err != nil {
			s.log.Debug("cannot store the number of Redis subscribers", "error", err)
			backoff.Sleep(s.ctx, countStaleness)
			continue
		}
		select {
		case <-s.channels.changes:
		case <-renewal.C:
			maps.Copy(w.pending, w.stored)
		case <-s.ctx.Done():
		}
	}
}

// countWriter keeps the items of one server up to date.
type countWriter struct {
	s       *Server
	self    cache.Member
	pending map[topic]bool
	stored  map[topic]bool // topics that may have an item
}

func (w *countWriter) flush() error {
	maps.DeleteFunc(w.pending, func(t topic, _ bool) bool { return !w.stored[t] && w.s.channels.subscribers(t) == 0 })
	for topics := range slices.Chunk(slices.Collect(maps.Keys(w.pending)), subscriberBatch) {
		ctx, cancel := w.s.timeout()
		err := w.write(ctx, topics)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *countWriter) write(ctx context.Context, topics []topic) error {
	ops, counts := make([]cache.Op, len(topics)), make([]int, len(topics))
	for i, t := range topics {
		key := cache.K(subscriberPrimary, t.prefix()+w.self.ID)
		ops[i], counts[i] = cache.DeleteOp(key), w.s.channels.subscribers(t)
		if counts[i] > 0 {
			ops[i] = cache.PutOp(key, encodeCount(w.self.Started, counts[i]), cache.TTL(subscriberLifetime))
			w.stored[t] = true
		}
	}
	_, err := w.s.cache.MultiPut(ctx, ops)
	if half := len(topics) / 2; half > 0 && errors.Is(err, cache.ErrTooLarge) {
		return errors.Join(w.write(ctx, topics[:half]), w.write(ctx, topics[half:]))
	} else if err != nil {
		return err
	}
	for i, t := range topics {
		delete(w.pending, t)
		if counts[i] == 0 {
			delete(w.stored, t)
		}
	}
	return nil
}

// startSharing makes the hub record which topics change, beginning with all. It reports whether this is the first call.
func (h *hub) startSharing() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changed != nil {
		return false
	}
	h.changed = map[topic]bool{}
	for t := range h.sources {
		h.changed[t] = true
	}
	return true
}

// noteChange records that a topic has gained or lost a subscriber. REQUIRES: h.mu is held.
func (h *hub) noteChange(t topic) {
	if h.changed == nil {
		return
	}
	h.changed[t] = true
	select {
	case h.changes <- struct{}{}:
	default:
	}
}

func (h *hub) takeChanged() map[topic]bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	changed := h.changed
	h.changed = map[topic]bool{}
	return changed
}

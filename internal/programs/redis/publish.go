package redis

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// A bundle is one item with several messages. A batch could not hold two messages for one
	// channel, and would not keep their order.
	bundleFormat = 1
	// bundleNameBytes is the length of a bundle's secondary, which no channel can have.
	bundleNameBytes = cache.MaxPrimaryBytes + 1
	// maxBundleBytes is enough to make the cost of the write small compared with that of its bytes.
	maxBundleBytes = 256 << 10
)

// encodeMessages returns the item that carries one message or a bundle.
func encodeMessages(messages []message) (secondary string, value []byte) {
	if len(messages) == 1 {
		return messages[0].channel, messages[0].payload
	}
	value = []byte{bundleFormat}
	for _, m := range messages {
		value = appendField(value, []byte(m.channel))
		value = appendField(value, m.payload)
	}
	return strings.Repeat("*", bundleNameBytes), value
}

func decodeMessages(secondary string, value []byte) (messages []message, ok bool) {
	if len(secondary) < bundleNameBytes {
		return []message{{secondary, value}}, true
	}
	if len(value) == 0 || value[0] != bundleFormat {
		return nil, false
	}
	for value = value[1:]; len(value) > 0; {
		channel, rest, _ := cutField(value)
		payload, rest, ok := cutField(rest)
		if !ok {
			return nil, false
		}
		messages = append(messages, message{string(channel), payload})
		value = rest
	}
	return messages, true
}

func publish(t *txn, args arguments) proto.Value {
	m := message{string(args[1]), args[2]}
	if len(m.channel) > cache.MaxPrimaryBytes {
		t.fail(errLongChannel)
		return proto.Null()
	}
	t.fail(topic{name: m.channel}.check(t.ctx, t.session, cache.MayWrite))
	t.charge(len(m.payload))
	t.published = append(t.published, m)
	t.publishers = append(t.publishers, t.call)
	return proto.Int(t.receivers(m.channel))
}

// sendMessages broadcasts what a committed transaction has published, in order.
func (t *txn) sendMessages() {
	bundling := len(t.published) > 1 && t.s.finalized() // version 0.2.0 would deliver a bundle as one message
	for sent := 0; sent < len(t.published); {
		end := sent + 1
		if bundling {
			end = sent + bundleLength(t.published[sent:])
		}
		err := t.s.broadcast(t.published[sent:end])
		if end > sent+1 && errors.Is(err, cache.ErrTooLarge) {
			bundling = false
			continue
		}
		if err != nil {
			t.s.reportUnsent(t.publishers[sent:end], err)
		}
		if unavailable(err) || mayBeApplied(err) { // the others would only wait again
			t.s.reportUnsent(t.publishers[end:], errSkipped)
			return
		}
		sent = end
	}
}

// bundleLength returns how many messages go into the next item, at least 1.
func bundleLength(messages []message) int {
	bytes := 0
	for i, m := range messages {
		bytes += len(m.channel) + len(m.payload) + itemOverhead
		if bytes > maxBundleBytes {
			return max(i, 1)
		}
	}
	return len(messages)
}

// reportUnsent makes err the reply of each PUBLISH. An EXEC or a script has committed and keeps its reply.
func (s *Server) reportUnsent(publishers []*call, err error) {
	dropped := 0
	for _, k := range publishers {
		if k.cmd.name == "publish" {
			k.reply = s.errorReply(err)
		} else {
			dropped++
		}
	}
	if dropped > 0 {
		s.log.Warn("Redis messages were dropped after their transaction committed", "messages", dropped, "error", err)
	}
}

// broadcast sends messages to all servers with one write. It uses the cache itself, because the
// publisher's permissions concern the channel and not publishPrimary.
func (s *Server) broadcast(messages []message) error {
	ctx, cancel := s.timeout()
	defer cancel()
	secondary, value := encodeMessages(messages)
	version, err := s.cache.Put(ctx, cache.K(publishPrimary, secondary), value, cache.TTL(time.Microsecond))
	for newest := &s.channels.published; ; {
		if old := newest.Load(); old >= uint64(version) || newest.CompareAndSwap(old, uint64(version)) {
			return err
		}
	}
}

// receive delivers the messages in an item of publishPrimary.
func (s *Server) receive(item cache.Item) {
	messages, ok := decodeMessages(item.Key.Secondary, item.Value)
	if !ok {
		s.log.Warn("dropping Redis messages in an unknown format", "version", item.Version)
	}
	for _, m := range messages {
		if len(messages) > 1 {
			m.payload = slices.Clone(m.payload) // or one message in a backlog would keep the whole bundle
		}
		s.channels.deliver(s.ctx, m, item.Version)
	}
}

package inflight

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	// A key is hot while its count is at least hotCount. On a busy node, counts halve every minHalfLife, so a key needs 16 to 32
	// writes per second. A slow network, or the contention itself, can keep a node below that rate. So counts halve only once
	// halfLifeAdds writes were counted or maxHalfLife has passed. A key is then hot if it gets 2 to 3% of the writes.
	hotCount     = 8
	minHalfLife  = 250 * time.Millisecond
	maxHalfLife  = 5 * time.Second
	halfLifeAdds = 256
	// heatSlots is how many keys are counted at a time. Each key may use one of two slots. If other keys occupy both, each write
	// decrements the lower of their counts, until that slot is free.
	heatSlots = 1024
	// adoptionPeriod is how long an adopted anchor is used. Periods begin at the same time on all nodes. Otherwise the nodes could
	// keep adopting an anchor from one another after the key that it was chosen for has cooled down.
	adoptionPeriod = 5 * time.Second
	// linkDuration is how long hot keys follow a leader key after the last transaction that connected them to it. See link.
	linkDuration = 2 * time.Second
	// maxAdopted bounds the keys with an adopted anchor.
	maxAdopted = 1024
)

// HotKeys finds the keys that this node's transactions write most often, and chooses anchors for those transactions. Its choices
// affect only speed. The zero value is ready for use, and its methods may be called concurrently.
type HotKeys struct {
	adoptions atomic.Int64 // len(adopted); avoids the lock while there are none

	mu      sync.Mutex // protects the fields below
	slots   [heatSlots]heat
	tick    int64     // how often the counts have halved
	ticked  time.Time // when the counts last halved
	adds    int       // writes counted since then
	adopted map[base.Key]adoption
	period  time.Time // start of the adoptionPeriod to which adopted belongs
	serial  uint64    // of the newest adoption
}

// heat counts the recent writes to one key.
type heat struct {
	hash  uint64
	count int
	tick  int64 // HotKeys.tick when count was last updated
	link  link
}

// link names the leader of a hot key: the key whose shard was the anchor of the hot key's last transaction. This is unrelated to
// Raft leaders. Links spread through transactions with several hot keys, so that all connected keys end up with one anchor.
type link struct {
	hash  uint64
	shard base.ShardID
	seen  time.Time // when the leader key itself was last in a transaction
}

// candidate is a hot key whose shard may become the anchor of a transaction.
type candidate struct {
	link
	count     int
	linked    bool // the key is not in the transaction, but is the leader of a key that is
	exclusive bool // the write to the key cannot be a shared add
}

// adoption is an anchor that this node has taken over from other transactions, which hold shared adds on a key.
type adoption struct {
	anchor base.ShardID
	serial uint64
}

// plan says how an attempt treats the hot keys of its transaction.
type plan struct {
	anchor  base.ShardID
	adopted bool       // other transactions have chosen the anchor, which may have none of the keys
	linked  bool       // the anchor is the shard of a leader key, and may also have none of the keys
	hot     []base.Key // hot keys that can be shared; those outside the anchor become shared adds
}

// eligible reports whether a transaction may use a plan.
func eligible(txn *logentry.Txn) bool {
	first := &txn.Parts[0].Command
	changesShards := first.Site != nil || first.Guards != nil
	return txn.Unclaim == nil && !changesShards && (first.Concurrent || txn.Adds()) && txn.Writes() <= logentry.MaxHotWrites
}

// heats reports whether a write of a part counts toward making its key hot.
func heats(part *logentry.Part, w *base.Write) bool {
	return w.Kind == base.WriteAdd || part.Command.Concurrent && w.Kind != base.WriteCheck
}

func hashKey(key base.Key) uint64 {
	return 31*xxhash.Sum64String(key.Primary) + xxhash.Sum64String(key.Secondary)
}

// slot returns the slot that counts a key, or else the one that the key competes for. REQUIRES: h.mu is held.
func (h *HotKeys) slot(hash uint64) *heat {
	first, second := &h.slots[hash%heatSlots], &h.slots[(hash>>32)%heatSlots]
	for _, s := range [...]*heat{first, second} {
		s.count, s.tick = s.count>>(h.tick-s.tick), h.tick
	}
	if first.hash == hash || second.hash != hash && first.count <= second.count {
		return first
	}
	return second
}

// count adds hits, which is 0 or 1, to the count of a key, and returns the new count. REQUIRES: h.mu is held.
func (h *HotKeys) count(hash uint64, hits int, now time.Time) int {
	h.adds += hits
	if age := now.Sub(h.ticked); age >= maxHalfLife || age >= minHalfLife && h.adds >= halfLifeAdds {
		h.tick, h.ticked, h.adds = h.tick+max(1, int64(age/maxHalfLife)), now, 0
	}
	s := h.slot(hash)
	switch {
	case s.hash == hash:
		s.count += hits
	case s.count > 0:
		s.count -= hits
		return 0
	case hits > 0:
		*s = heat{hash: hash, count: hits, tick: h.tick}
	}
	return s.count
}

// expire forgets the adoptions of earlier periods. REQUIRES: h.mu is held.
func (h *HotKeys) expire(now time.Time) {
	if period := now.Truncate(adoptionPeriod); !period.Equal(h.period) {
		h.period, h.adopted = period, nil
		h.adoptions.Store(0)
	}
}

// forget drops all adoptions and links. It is called when a transaction that used one has failed, since its anchor may be
// unavailable.
func (h *HotKeys) forget() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.adopted = nil
	h.adoptions.Store(0)
	for i := range h.slots {
		h.slots[i].link = link{}
	}
}

// plan adds hits, which is 0 or 1, to the count of each key that a transaction writes. It returns the transaction's plan, or nil
// if it has no hot key. The anchor is the one that was adopted most recently for any of the keys, or else the one that elect
// picks.
func (h *HotKeys) plan(txn *logentry.Txn, hits int) *plan {
	var hot []base.Key
	var candidates []candidate
	var newest adoption
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.expire(now)
	for i := range txn.Parts {
		part := &txn.Parts[i]
		for j := range part.Command.Writes {
			w := &part.Command.Writes[j]
			if !heats(part, w) {
				continue
			}
			hash := hashKey(w.Key)
			count := h.count(hash, hits, now)
			a, adopted := h.adopted[w.Key]
			if !adopted && count < hotCount {
				continue
			}
			shared := canShare(part, w)
			candidates = append(candidates, candidate{link: link{hash, part.Shard, now}, count: count, exclusive: !shared})
			if !shared {
				continue
			}
			hot = append(hot, w.Key)
			candidates = h.appendLeader(candidates, hash, now)
			if a.serial > newest.serial {
				newest = a
			}
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	leader := elect(candidates)
	if hits > 0 {
		h.connect(hot, leader, newest)
	}
	if newest.serial != 0 {
		return &plan{anchor: newest.anchor, adopted: true, hot: hot}
	}
	return &plan{anchor: leader.shard, linked: leader.linked, hot: hot}
}

// appendLeader appends the leader of a key, if it has one that is still hot. REQUIRES: h.mu is held.
func (h *HotKeys) appendLeader(candidates []candidate, hash uint64, now time.Time) []candidate {
	s := h.slot(hash)
	if s.hash != hash || now.Sub(s.link.seen) > linkDuration {
		return candidates
	}
	count := h.count(s.link.hash, 0, now)
	if count < hotCount {
		return candidates
	}
	return append(candidates, candidate{link: s.link, count: count, linked: true})
}

// elect picks the key whose shard becomes the anchor, among the candidates that are about as hot as the hottest. A key that
// cannot be shared wins, because only on the anchor does it avoid an exclusive lock. Then the lowest shard wins, so that nodes
// agree without communicating. elect reorders its argument.
func elect(candidates []candidate) candidate {
	hottest := slices.MaxFunc(candidates, func(a, b candidate) int { return a.count - b.count }).count
	candidates = slices.DeleteFunc(candidates, func(c candidate) bool {
		if c.linked { // a wider margin, so that random changes of the counts do not replace a leader key
			return 4*c.count < hottest
		}
		return 2*c.count < hottest
	})
	if slices.ContainsFunc(candidates, func(c candidate) bool { return c.exclusive }) {
		candidates = slices.DeleteFunc(candidates, func(c candidate) bool { return !c.exclusive })
	}
	return slices.MinFunc(candidates, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.shard, b.shard), b.seen.Compare(a.seen)) })
}

// connect passes the leader and the adoption of a transaction on to all its hot keys. REQUIRES: h.mu is held.
func (h *HotKeys) connect(keys []base.Key, leader candidate, a adoption) {
	for _, key := range keys {
		hash := hashKey(key)
		if s := h.slot(hash); s.hash == hash && !leader.exclusive {
			s.link = leader.link
		}
		if a.serial != 0 && len(h.adopted) < maxAdopted {
			h.adopted[key] = a
		}
	}
	h.adoptions.Store(int64(len(h.adopted)))
}

// Adopts reports whether a transaction should use two-phase commit although it lies within one Raft group, because transactions
// with another anchor hold shared adds on one of its keys.
func (h *HotKeys) Adopts(txn *logentry.Txn) bool {
	if h.adoptions.Load() == 0 || !eligible(txn) {
		return false
	}
	p := h.plan(txn, 0)
	return p != nil && p.adopted
}

// locked counts the writes of a part that was refused because of locks, and reports whether one of its keys is hot. Without
// this, a node whose transactions block one another would count too few writes to recognize the hot key.
func (h *HotKeys) locked(part *logentry.Part) (hot bool) {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range part.Command.Writes {
		if w := &part.Command.Writes[i]; heats(part, w) && h.count(hashKey(w.Key), 1, now) >= hotCount {
			hot = true
		}
	}
	return hot
}

// adopt makes later transactions use anchor for the keys that a part adds to. It reports whether any of those adds can be shared.
func (h *HotKeys) adopt(part *logentry.Part, anchor base.ShardID) (some bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.expire(time.Now())
	if h.adopted == nil || len(h.adopted) >= maxAdopted {
		h.adopted = map[base.Key]adoption{}
	}
	h.serial++
	for i := range part.Command.Writes {
		if w := &part.Command.Writes[i]; canShare(part, w) {
			h.adopted[w.Key], some = adoption{anchor, h.serial}, true
		}
	}
	h.adoptions.Store(int64(len(h.adopted)))
	return some
}

// canShare reports whether a write of a part can be a shared add. It cannot if the transaction has read or checked the key.
func canShare(part *logentry.Part, w *base.Write) bool {
	return part.Command.CanShare(w) &&
		!slices.ContainsFunc(part.Command.Writes, func(o base.Write) bool { return o.Key == w.Key && o.Kind != base.WriteAdd }) &&
		!slices.ContainsFunc(part.Command.Reads, func(r logentry.Read) bool { return r.Key == w.Key && !part.Command.ReadsPresence(r) }) &&
		!slices.ContainsFunc(part.Command.Ranges, func(r logentry.RangeRead) bool { return r.Range.Contains(w.Key) })
}

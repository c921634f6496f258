package kvfsm

import (
	"cmp"
	"fmt"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// The request space of a shard has two entries for each remembered request:
//
//	'i' request id            -> Remembered
//	's' sequence number u64   -> at u64 | request id
//
// Sequence numbers are dense and requests are forgotten from the oldest on, so
// the first and the last entry tell how many there are. When all are forgotten, one
// entry more has the number of the next, since all replicas must go on alike:
//
//	'n'                       -> next sequence number u64
//
// A restore may leave a few holes in the sequence. It also records where it has ended, see markRestored:
//
//	'r'                       -> next sequence number u64
const (
	byID       = 'i'
	byNothing  = 'n'
	byRestore  = 'r'
	bySequence = 's'
)

// rememberedBytes is enough for the encoded result of a payment.
const rememberedBytes = 128

// requestLog knows the remembered requests by their sequence numbers.
type requestLog struct {
	first, next uint64 // the remembered ones are [first, next)
	count       atomic.Int64
	oldest      atomic.Uint64 // first, for readers on other goroutines
	restored    atomic.Uint64 // requests before this one predate a restore
}

func idKey(id base.RequestID) []byte { return append([]byte{byID}, id[:]...) }

func sequenceKey(seq uint64) []byte { return wire.AppendUint64([]byte{bySequence}, seq) }

func (l *requestLog) open(space storage.Space) error {
	if err := l.loadRestored(space); err != nil {
		return err
	}
	for kv, err := range space.Values(storage.KindRequest, []byte{bySequence}, 1) {
		if err != nil {
			return err
		}
		oldest, err := decodeSequence(kv.Key, kv.Value)
		if err != nil {
			return err
		}
		newest, err := lastSequence(space)
		if err == nil {
			l.set(oldest.sequence, newest+1)
		}
		return err
	}
	return l.openEmpty(space)
}

func (l *requestLog) openEmpty(space storage.Space) error {
	l.set(1, 1)
	value, found, err := space.Value(storage.KindRequest, []byte{byNothing})
	if err != nil || !found {
		return err
	}
	r := wire.NewReader(value)
	next := r.Uint64()
	if err := r.Close(); err != nil {
		return fmt.Errorf("%w: request index of a shard: %w", base.ErrCorrupt, err)
	}
	l.set(next, next)
	return nil
}

func (l *requestLog) set(first, next uint64) {
	l.first, l.next = first, next
	l.count.Store(int64(next - first))
	l.oldest.Store(first)
}

// sequenceEntry is an entry of the index of remembered requests.
type sequenceEntry struct {
	sequence uint64
	at       base.Version
	id       base.RequestID
}

// lastSequence returns the number of the request that was remembered last. There must be one.
func lastSequence(space storage.Space) (uint64, error) {
	kv, found, err := space.Last(storage.KindRequest)
	if err != nil {
		return 0, err
	}
	if !found {
		return 0, fmt.Errorf("%w: request index of a shard", base.ErrCorrupt)
	}
	r, err := decodeSequence(kv.Key, kv.Value)
	return r.sequence, err
}

func decodeSequence(key, value []byte) (r sequenceEntry, _ error) {
	k := wire.NewReader(key)
	if k.Byte() != bySequence {
		k.Fail("not a sequence entry")
	}
	r.sequence = k.Uint64()
	v := wire.NewReader(value)
	r.at = base.Version(v.Uint64())
	v.Fixed(r.id[:])
	if k.Close() != nil || v.Close() != nil {
		return r, fmt.Errorf("%w: request index of a shard", base.ErrCorrupt)
	}
	return r, nil
}

// Expiring returns the requests that were decided before the given version or
// are more than keep, oldest first and at most limit, as the sequence number
// up to which they may be forgotten; 0 if there are none. None is that comes after the
// number last. The search starts at the oldest request, not at the beginning of the index,
// where the engine would step over every request that was forgotten since its last flush.
func (m *Machine) Expiring(keep int, before base.Version, last uint64, limit int) (uint64, error) {
	oldest := m.requests.oldest.Load()
	if oldest > last {
		return 0, nil
	}
	to := uint64(0)
	excess := min(m.Requests()-keep, limit)
	seen := 0
	for kv, err := range m.store.Space(m.shard).Values(storage.KindRequest, sequenceKey(oldest), limit) {
		if err != nil {
			return 0, err
		}
		r, err := decodeSequence(kv.Key, kv.Value)
		if err != nil {
			return 0, err
		}
		if seen++; r.sequence > last || seen > excess && r.at >= before {
			break
		}
		to = r.sequence
	}
	return to, nil
}

// RequestsUpTo returns how many requests are remembered up to a sequence number of Expiring.
func (m *Machine) RequestsUpTo(sequence uint64) uint64 {
	return sequence + 1 - min(m.requests.oldest.Load(), sequence+1)
}

// Recall looks the request up among the remembered ones. If it is there, res
// gets the first result, or StatusReused if that was a different request. A zero id is that of none.
// If a prepared transaction has locked the id, res gets StatusLocked: its anchor may have committed the request already.
func (m *Machine) Recall(b *storage.Batch, id base.RequestID, digest uint64, res *logentry.Result) (bool, error) {
	return m.recall(b, id, digest, base.RequestID{}, res)
}

// recall is Recall for a step of the transaction txn, which ignores its own lock.
func (m *Machine) recall(b *storage.Batch, id base.RequestID, digest uint64, txn base.RequestID, res *logentry.Result) (bool, error) {
	if id.IsZero() {
		return false, nil
	}
	buf, found, err := b.Value(m.shard, storage.KindRequest, idKey(id))
	if t := m.locks.requests[id]; err == nil && !found && t != nil && t.Txn != txn {
		res.Status, res.Owner = logentry.StatusLocked, t.Owner
		return true, nil
	}
	if err != nil || !found {
		return false, err
	}
	old, err := logentry.DecodeRemembered(buf)
	if err != nil {
		return false, err
	}
	if old.Digest != digest {
		res.Status = logentry.StatusReused
		return true, nil
	}
	*res = old.Result
	res.Replayed = true
	return true, nil
}

// Remember keeps the result of a request that was decided at the given
// version, which becomes the clock of the shard.
func (m *Machine) Remember(b *storage.Batch, id base.RequestID, digest uint64, at base.Version, res *logentry.Result) error {
	m.clock.Store(uint64(max(m.Clock(), at)))
	entry := logentry.Remembered{Digest: digest, At: at, Result: *res}
	m.requests.add(b, m.shard, id, &entry)
	// The clock may be past the version of a prepared transaction. A restore must get its writes and its ID together.
	if res.Status == logentry.StatusApplied {
		at = cmp.Or(res.Version, at)
	}
	m.feed(b, at, FeedRecord{Kind: FeedRequest, Request: id, Result: &entry})
	return nil
}

// add stores a request under the next sequence number, which it sets in entry.
func (l *requestLog) add(b *storage.Batch, shard base.ShardID, id base.RequestID, entry *logentry.Remembered) {
	entry.Sequence = l.next
	b.Set(shard, storage.KindRequest, idKey(id), entry.Append(make([]byte, 0, rememberedBytes)))
	index := append(wire.AppendUint64(nil, uint64(entry.At)), id[:]...)
	b.Set(shard, storage.KindRequest, sequenceKey(l.next), index)
	l.set(l.first, l.next+1)
}

// upTo returns the remembered requests up to the given sequence number.
func (l *requestLog) upTo(b *storage.Batch, shard base.ShardID, to uint64) (entries []sequenceEntry, _ error) {
	for seq := l.first; seq <= to && seq < l.next; seq++ {
		value, found, err := b.Value(shard, storage.KindRequest, sequenceKey(seq))
		if err != nil {
			return nil, err
		}
		if found {
			r, err := decodeSequence(sequenceKey(seq), value)
			if err != nil {
				return nil, err
			}
			entries = append(entries, r)
		}
	}
	return entries, nil
}

// forget removes the remembered requests up to the given sequence number, whose entries upTo has
// returned.
func (l *requestLog) forget(b *storage.Batch, shard base.ShardID, to uint64, entries []sequenceEntry) {
	for _, e := range entries {
		b.Unset(shard, storage.KindRequest, idKey(e.id))
	}
	for seq := l.first; seq <= to && seq < l.next; seq++ {
		b.Unset(shard, storage.KindRequest, sequenceKey(seq))
	}
	l.set(min(max(l.first, to+1), l.next), l.next)
	if l.first == l.next {
		b.Set(shard, storage.KindRequest, []byte{byNothing}, wire.AppendUint64(nil, l.next))
	}
}

// Lookup returns what a shard remembers of a request.
func Lookup(space storage.Space, id base.RequestID) (*logentry.Remembered, bool, error) {
	buf, found, err := space.Value(storage.KindRequest, idKey(id))
	if err != nil || !found {
		return nil, false, err
	}
	m, err := logentry.DecodeRemembered(buf)
	return m, err == nil, err
}

package kvfsm

import (
	"bytes"
	"fmt"
	"iter"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/storage"
)

// indexKeys holds the key prefixes of the entries of one requestIndex:
//
//	sequence | sequence number u64   -> at u64 | request id
//
// Sequence numbers are dense and requests are forgotten oldest first, so the first and the last entry determine their number. When
// the index becomes empty, a separate entry stores the next sequence number, because all replicas must continue with the same one:
//
//	whenEmpty                        -> next sequence number u64
//
// A restore may leave a few holes in the sequence. It also records where the restored requests end, see markRestored:
//
//	restore                          -> next sequence number u64
type indexKeys struct{ sequence, whenEmpty, restore byte }

// requestIndex orders the remembered requests of one class by sequence number.
type requestIndex struct {
	keys        indexKeys
	first, next uint64 // the remembered requests have the sequence numbers [first, next)
	count       atomic.Int64
	oldest      atomic.Uint64 // first, for readers on other goroutines
	restored    atomic.Uint64 // requests below this sequence number predate a restore
}

// sequenceEntry is an entry of a requestIndex.
type sequenceEntry struct {
	sequence uint64
	at       base.Version
	id       base.RequestID
}

func (k indexKeys) entry(sequence uint64) []byte {
	return wire.AppendUint64([]byte{k.sequence}, sequence)
}

func (k indexKeys) decode(key, value []byte) (e sequenceEntry, _ error) {
	r := wire.NewReader(key)
	if r.Byte() != k.sequence {
		r.Fail("not a sequence entry")
	}
	e.sequence = r.Uint64()
	v := wire.NewReader(value)
	e.at = base.Version(v.Uint64())
	v.Fixed(e.id[:])
	if r.Close() != nil || v.Close() != nil {
		return e, fmt.Errorf("%w: request index of a shard", base.ErrCorrupt)
	}
	return e, nil
}

// scan yields up to limit entries from a sequence number on; 0 means all.
func (k indexKeys) scan(space storage.Space, from uint64, limit int) iter.Seq2[sequenceEntry, error] {
	return func(yield func(sequenceEntry, error) bool) {
		for kv, err := range space.Values(storage.KindRequest, k.entry(from), limit) {
			if err != nil {
				yield(sequenceEntry{}, err)
				return
			}
			if !bytes.HasPrefix(kv.Key, []byte{k.sequence}) || !yield(k.decode(kv.Key, kv.Value)) {
				return
			}
		}
	}
}

// firstFrom returns the first entry from a sequence number on. Its number is 0 if there is none.
func (k indexKeys) firstFrom(space storage.Space, from uint64) (sequenceEntry, error) {
	for e, err := range k.scan(space, from, 1) {
		return e, err
	}
	return sequenceEntry{}, nil
}

// last returns the number of the request that was remembered last. There must be one.
func (k indexKeys) last(space storage.Space) (uint64, error) {
	kv, found, err := space.LastBefore(storage.KindRequest, []byte{k.sequence + 1})
	if err != nil {
		return 0, err
	}
	if !found {
		return 0, fmt.Errorf("%w: request index of a shard", base.ErrCorrupt)
	}
	e, err := k.decode(kv.Key, kv.Value)
	return e.sequence, err
}

// readSequenceNumber reads an entry whose value is a sequence number. It returns 0 if there is no such entry.
func readSequenceNumber(space storage.Space, key byte) (uint64, error) {
	value, found, err := space.Value(storage.KindRequest, []byte{key})
	if err != nil || !found {
		return 0, err
	}
	r := wire.NewReader(value)
	number := r.Uint64()
	if err := r.Close(); err != nil {
		return 0, fmt.Errorf("%w: request index of a shard: %w", base.ErrCorrupt, err)
	}
	return number, nil
}

func (l *requestIndex) open(space storage.Space) error {
	restored, err := readSequenceNumber(space, l.keys.restore)
	if err != nil {
		return err
	}
	l.restored.Store(restored)
	oldest, err := l.keys.firstFrom(space, 0)
	if err != nil {
		return err
	}
	if oldest.sequence == 0 {
		next, err := readSequenceNumber(space, l.keys.whenEmpty)
		l.set(max(next, 1), max(next, 1))
		return err
	}
	newest, err := l.keys.last(space)
	if err == nil {
		l.set(oldest.sequence, newest+1)
	}
	return err
}

func (l *requestIndex) set(first, next uint64) {
	l.first, l.next = first, next
	l.count.Store(int64(next - first))
	l.oldest.Store(first)
}

// size returns how many requests the index has. Any goroutine may call it.
func (l *requestIndex) size() int { return int(l.count.Load()) }

// sizeUpTo returns how many requests the index has up to a sequence number.
func (l *requestIndex) sizeUpTo(sequence uint64) uint64 {
	return sequence + 1 - min(l.oldest.Load(), sequence+1)
}

// decided returns when the request with a sequence number was decided, or 0 if it is forgotten.
func (l *requestIndex) decided(space storage.Space, sequence uint64) (base.Version, error) {
	e, err := l.keys.firstFrom(space, sequence)
	if err != nil || e.sequence != sequence {
		return 0, err
	}
	return e.at, nil
}

// expiring returns the sequence number up to which requests may be forgotten, or 0 if none may. A request qualifies if it was
// decided earlier than the version before, or if it is not among the newest keep requests. The result covers at most limit
// requests, and never exceeds last.
//
// The search starts at the oldest request. At the beginning of the index, the engine would have to step over the tombstone of
// every request that was forgotten since its last flush.
func (l *requestIndex) expiring(space storage.Space, keep int, before base.Version, last uint64, limit int) (to uint64, _ error) {
	oldest := l.oldest.Load()
	if oldest > last {
		return 0, nil
	}
	excess := min(l.size()-keep, limit)
	if excess <= 0 { // usually even the oldest request is too young, which saves reading a whole page
		if e, err := l.keys.firstFrom(space, oldest); err != nil || e.at >= before {
			return 0, err
		}
	}
	seen := 0
	for e, err := range l.keys.scan(space, oldest, limit) {
		if err != nil {
			return 0, err
		}
		seen++
		retained := seen > excess && e.at >= before
		if e.sequence > last || retained {
			break
		}
		to = e.sequence
	}
	return to, nil
}

// upTo returns the remembered requests up to the given sequence number.
func (l *requestIndex) upTo(b *storage.Batch, shard base.ShardID, to uint64) (entries []sequenceEntry, _ error) {
	for seq := l.first; seq <= to && seq < l.next; seq++ {
		value, found, err := b.Value(shard, storage.KindRequest, l.keys.entry(seq))
		if err != nil {
			return nil, err
		}
		if found {
			e, err := l.keys.decode(l.keys.entry(seq), value)
			if err != nil {
				return nil, err
			}
			entries = append(entries, e)
		}
	}
	return entries, nil
}

// forget removes the remembered requests up to the sequence number to. entries is the result of upTo for that number.
func (l *requestIndex) forget(b *storage.Batch, shard base.ShardID, to uint64, entries []sequenceEntry) {
	for _, e := range entries {
		b.Unset(shard, storage.KindRequest, idKey(e.id))
	}
	for seq := l.first; seq <= to && seq < l.next; seq++ {
		b.Unset(shard, storage.KindRequest, l.keys.entry(seq))
	}
	l.set(min(max(l.first, to+1), l.next), l.next)
	if l.first == l.next {
		b.Set(shard, storage.KindRequest, []byte{l.keys.whenEmpty}, wire.AppendUint64(nil, l.next))
	}
}

// forgetUpTo forgets the oldest requests, as long as they were remembered at or before a version.
func (l *requestIndex) forgetUpTo(b *storage.Batch, shard base.ShardID, to base.Version) error {
	for l.first < l.next {
		oldest, err := l.upTo(b, shard, l.first)
		if err != nil || len(oldest) > 0 && oldest[0].at > to {
			return err
		}
		l.forget(b, shard, l.first, oldest)
	}
	return nil
}

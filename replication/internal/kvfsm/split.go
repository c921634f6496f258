package kvfsm

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// Splitter distributes the state machine's metadata when the single shard of a standalone node is split, see storage.SplitPlan.
// Every new shard gets the table guards and the watched ranges. Each request moves to its home shard, and gets a new sequence
// number there. That takes eight bytes of memory per request.
type Splitter struct {
	shards int
	moves  [logentry.RequestClasses]requestMoves
}

// requestMoves maps the requests of one index to their new shards and sequence numbers.
type requestMoves struct {
	keys  indexKeys
	first uint64        // the old sequence number of to[0]
	to    []requestMove // a hole has the sequence number 0
}

type requestMove struct {
	shard    base.ShardID
	sequence uint32
}

// putEntry writes an entry of a shard.
type putEntry = func(shard base.ShardID, key, value []byte) error

// NewSplitter reads the requests of shard 0.
func NewSplitter(ctx context.Context, store *storage.Store, shards int) (*Splitter, error) {
	s, space := &Splitter{shards: shards}, store.Space(0)
	var log requestLog
	if err := log.open(space); err != nil {
		return nil, err
	}
	for class := range s.moves {
		index := &log.indexes[class]
		s.moves[class] = requestMoves{keys: index.keys, first: index.first, to: make([]requestMove, index.size())}
	}
	for kv, err := range space.Values(storage.KindRequest, []byte{byID}, 0) {
		switch {
		case err != nil:
			return nil, err
		case ctx.Err() != nil:
			return nil, base.ContextEndedError(ctx)
		}
		if kv.Key[0] != byID {
			break
		}
		entry, move, err := s.moveOf(kv.Key, kv.Value)
		if err != nil {
			return nil, err
		}
		if move != nil {
			*move = requestMove{shard: base.ShardID(entry.Home % uint64(shards)), sequence: 1}
		}
	}
	for _, moves := range s.moves {
		counts := make([]uint32, shards)
		for i, move := range moves.to {
			if move.sequence != 0 {
				counts[move.shard]++
				moves.to[i].sequence = counts[move.shard]
			}
		}
	}
	return s, nil
}

// moveOf decodes the entry of a request ID, and returns its element in s.moves. That is nil if the index does not have the
// request.
func (s *Splitter) moveOf(key, value []byte) (*logentry.Remembered, *requestMove, error) {
	entry, err := logentry.DecodeRemembered(value)
	if err != nil {
		return nil, nil, err
	}
	var id base.RequestID
	copy(id[:], key[1:])
	return entry, s.moves[entry.Class(id)].at(entry.Sequence), nil
}

func (m *requestMoves) at(sequence uint64) *requestMove {
	if sequence < m.first || sequence-m.first >= uint64(len(m.to)) {
		return nil
	}
	return &m.to[sequence-m.first]
}

// Place implements storage.SplitPlan.Place.
func (s *Splitter) Place(kind storage.Kind, key, value []byte, put putEntry) error {
	switch kind {
	case storage.KindMeta:
		return s.placeMeta(key, value, put)
	case storage.KindRequest:
		return s.placeRequest(key, value, put)
	}
	return fmt.Errorf("%w: a standalone node has an entry of a transaction across shards", base.ErrCorrupt)
}

func (s *Splitter) placeMeta(key, value []byte, put putEntry) error {
	ofFirst := value
	switch {
	case bytes.Equal(key, watchedKey()): // feed records name their shard, so the feed ends and the archive needs a new base backup
		list, err := decodeWatched(value)
		if list = slices.DeleteFunc(list, WatchedRange.isFeed); err != nil || len(list) == 0 {
			return err
		}
		value = appendWatched(nil, list)
		ofFirst = value
	case bytes.Equal(key, siteKey()):
		site, err := DecodeSite(value)
		if err != nil {
			return err
		}
		site.State, site.Clears = nil, nil
		value = site.Append(nil)
	}
	err := put(0, key, ofFirst)
	for shard := 1; shard < s.shards && err == nil; shard++ {
		err = put(base.ShardID(shard), key, value)
	}
	return err
}

func (s *Splitter) placeRequest(key, value []byte, put putEntry) error {
	if key[0] == byID {
		entry, move, err := s.moveOf(key, value)
		if err != nil || move == nil {
			return err
		}
		entry.Sequence = uint64(move.sequence)
		return put(move.shard, key, entry.Append(nil))
	}
	for _, moves := range s.moves {
		switch key[0] {
		case moves.keys.sequence:
			e, err := moves.keys.decode(key, value)
			if move := moves.at(e.sequence); err == nil && move != nil && move.sequence != 0 {
				return put(move.shard, moves.keys.entry(uint64(move.sequence)), value)
			}
			return err
		case moves.keys.restore:
			return s.placeRestoreMark(&moves, wire.NewReader(value).Uint64(), put)
		}
	}
	return nil // the new sequences start at 1, so they need no entry for an empty index
}

// placeRestoreMark tells each shard which of its requests predate a restore. next is the first old sequence number that does not.
func (s *Splitter) placeRestoreMark(moves *requestMoves, next uint64, put putEntry) error {
	restored := make([]uint32, s.shards)
	for i, move := range moves.to {
		if moves.first+uint64(i) < next {
			restored[move.shard] = max(restored[move.shard], move.sequence)
		}
	}
	for shard, last := range restored {
		if err := put(base.ShardID(shard), []byte{moves.keys.restore}, wire.AppendUint64(nil, uint64(last)+1)); err != nil {
			return err
		}
	}
	return nil
}

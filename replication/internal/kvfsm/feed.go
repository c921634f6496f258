package kvfsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// FeedKind is the type of a FeedRecord. It also versions the record: a changed encoding gets a new kind.
type FeedKind uint8

// The kinds of records. Their numbers are part of the formats of the history and the archive.
const (
	// FeedRequest says that the shard remembers Result for the ID Request.
	FeedRequest FeedKind = 1 + iota
	// FeedForget says that the shard has forgotten the requests that it remembered up to the version ForgetTo.
	FeedForget
	// FeedClear says that the shard has deleted its keys in Range. Other shards do so at other versions.
	FeedClear
	// FeedPolicy holds the roles and eviction rules in Policy.
	FeedPolicy
	// FeedForgetGenerated is FeedForget for logentry.GeneratedRequests. It needs cluster format 9.
	FeedForgetGenerated
)

// FeedRecord is a history entry that only the archiver sees. See base.Feed.
type FeedRecord struct {
	Kind     FeedKind
	Shard    base.ShardID
	Request  base.RequestID
	Result   *logentry.Remembered
	ForgetTo base.Version
	Range    base.Range
	Policy   []byte
}

// Change returns the record as a history entry. The key makes its position unique among all shards.
//
//	secondary: kind u8 | shard uvarint | FeedRequest: ID, 16 bytes
//	value:     FeedRequest: logentry.Remembered | FeedForget: version u64 | FeedClear: start key, end key | FeedPolicy: policy
func (f *FeedRecord) Change(version base.Version) storage.Change {
	var scratch [24]byte
	key := logentry.AppendSmall(append(scratch[:0], byte(f.Kind)), f.Shard)
	var value []byte
	switch f.Kind {
	case FeedRequest:
		key = append(key, f.Request[:]...)
		value = f.Result.Append(make([]byte, 0, rememberedBytes))
	case FeedForget, FeedForgetGenerated:
		value = logentry.AppendVersion(nil, f.ForgetTo)
	case FeedClear:
		value = logentry.AppendKey(logentry.AppendKey(nil, f.Range.Start), f.Range.End)
	case FeedPolicy:
		value = f.Policy
	}
	return storage.Change{
		Kind: base.EventPut, Version: version, Key: base.Key{Secondary: string(key)},
		Record: storage.Record{Version: version, Value: value},
	}
}

// DecodeFeedRecord is the inverse of Change, for a store with the given number of shards. Policy aliases the value of c. The
// error wraps base.ErrCorrupt.
func DecodeFeedRecord(c *storage.Change, shards int) (f FeedRecord, err error) {
	key := wire.NewReader([]byte(c.Key.Secondary))
	value := wire.NewReader(c.Record.Value)
	f.Kind = FeedKind(key.Byte())
	f.Shard = base.ShardID(key.Number(uint64(shards - 1)))
	switch f.Kind {
	case FeedRequest:
		key.Fixed(f.Request[:])
		f.Result, err = logentry.DecodeRemembered(value.Rest())
	case FeedForget, FeedForgetGenerated:
		f.ForgetTo = base.Version(value.Uint64())
	case FeedClear:
		f.Range = base.Range{Start: logentry.DecodeKey(value), End: logentry.DecodeKey(value)}
	case FeedPolicy:
		f.Policy = value.Rest()
	default:
		key.Fail("unknown kind %d", f.Kind)
	}
	if err = cmp.Or(key.Close(), value.Close(), err); err != nil {
		return FeedRecord{}, fmt.Errorf("%w: archived record at version %d: %w", base.ErrCorrupt, c.Version, err)
	}
	return f, nil
}

func (w WatchedRange) isFeed() bool { return w.Range == base.Feed() && !w.KeysOnly }

// serves reports whether the history recorded for w has everything that a watch of r needs. The feed and ordinary ranges cannot
// serve each other: the feed lacks the per-key events of range deletions, and ordinary ranges lack the feed records.
func (w WatchedRange) serves(r base.Range) bool {
	return !w.KeysOnly && w.isFeed() == (r == base.Feed()) && w.Range.Covers(r)
}

// recordsFeed reports whether the shard records the feed.
func (m *Machine) recordsFeed() bool {
	return slices.ContainsFunc(m.history.list(), WatchedRange.isFeed)
}

// addFeedRecord adds a record to the history, if the shard records the feed.
func (m *Machine) addFeedRecord(b *storage.Batch, version base.Version, record FeedRecord) {
	if !m.recordsFeed() {
		return
	}
	record.Shard = m.shard
	change := record.Change(version)
	m.history.add(b, m.shard, &change)
}

// endFeed stops recording the feed.
func (m *Machine) endFeed(b *storage.Batch) {
	if m.recordsFeed() {
		m.saveWatched(b, slices.DeleteFunc(slices.Clone(m.history.list()), WatchedRange.isFeed))
	}
}

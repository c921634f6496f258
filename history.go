package cache

import (
	"context"
	"iter"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// HistoryQuery selects the keys and the period for [ArchiveHistory].
type HistoryQuery struct {
	// Range must lie within one primary, as those from [OneKey] and [Primary] do.
	Range Range
	// From is the time of the initial items. Zero selects the earliest restorable point.
	From time.Time
	// To is the end of the period, inclusive. Zero selects the end of the archive.
	To time.Time
	// Lineage selects one history if the archive holds several. See [InspectArchive].
	Lineage string
	// Keys provides the master key of an encrypted archive.
	Keys KeyProvider
	// Unencrypted accepts unencrypted objects although Keys is set, as in [ArchiveRestoreOptions].
	Unencrypted bool
}

// Change is an event from [ArchiveHistory]. It has no cursor. The caller owns both values.
type Change struct {
	Event
	// Previous is the item that the event replaced or removed. It is the zero Item for the
	// initial items, and for a put of a key that was missing or had expired.
	Previous Item
}

// ArchiveHistory returns an iterator over the past of some keys. It yields:
//
//  1. An [EventPut] for each item that existed and had not expired at q.From, in key order.
//  2. One [EventCurrent], whose Item.Version stands for q.From.
//  3. Each later change up to q.To, in version order. Event.More links those of a transaction.
//
// A range deletion yields an event for each item that it removed: an [EventDelete], or an
// [EventDeleteRange] that covers only that key. Deleting a missing key is not a change.
//
// It reads one shard of a base backup and the log from there on, and writes nothing. It needs
// no running cache, so roles do not apply: access to the store and the master key permit
// reading every key.
//
// An error is yielded once and ends the loop. The errors are those of [RestoreArchive], and a
// gap anywhere in the period is reported before the first item. The current items of the range
// are kept in memory; if they exceed 256 MiB, the error is [ErrTooLarge].
func ArchiveHistory(ctx context.Context, s ObjectStore, q HistoryQuery) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if err := q.check(ctx, s); err != nil {
			yield(Change{}, refused("archivehistory", Key{}, err))
			return
		}
		query := node.HistoryQuery{
			Range:  q.Range,
			From:   historyBound(q.From),
			Target: archiver.Target{Lineage: q.Lineage, To: historyBound(q.To), Unencrypted: q.Unencrypted},
			Keys:   q.Keys,
		}
		err := node.ArchiveHistory(ctx, s, query, func(e Event, previous Item) bool {
			return yield(Change{Event: e, Previous: previous}, nil)
		})
		if err != nil {
			yield(Change{}, err)
		}
	}
}

func (q *HistoryQuery) check(ctx context.Context, s ObjectStore) error {
	_, single := q.Range.SinglePrimary()
	switch {
	case ctx == nil:
		return errNilContext()
	case s == nil:
		return invalidf("the object store is nil")
	case !single:
		return invalidf("the range %v is not within a single primary; use OneKey or Primary", q.Range)
	case !q.To.IsZero() && q.To.Before(q.From):
		return invalidf("To (%s) is before From (%s)", q.To.Format(time.RFC3339Nano), q.From.Format(time.RFC3339Nano))
	}
	return q.Range.Validate()
}

// historyBound returns the version of a time. Only the zero time has version 0, which selects the default.
func historyBound(t time.Time) Version {
	if t.IsZero() {
		return 0
	}
	return max(base.VersionAt(t), 1)
}

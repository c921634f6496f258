package archiver

import (
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// firstShardCleared is the secondary of the feed record that shard 0 writes for a range deletion. Every shard writes such a record,
// so counting only this one counts the deletion once. See kvfsm.FeedRecord.
const firstShardCleared = "\x03\x00"

// countChanges counts the changes of keys, and a range deletion once for all shards. Other records of the feed do not count.
func countChanges(list []storage.Change) (n int64) {
	for i := range list {
		if countsAsChange(&list[i]) {
			n++
		}
	}
	return n
}

func countsAsChange(c *storage.Change) bool {
	return !base.IsFeedRecord(c.Kind, c.Key) || c.Key.Secondary == firstShardCleared
}

// archivedRange returns the range that the archiver watches: the feed (changes of keys, request IDs, roles and eviction rules), or
// else only the changes of keys.
func archivedRange(feed bool) base.Range {
	if feed {
		return base.Feed()
	}
	return base.All()
}

// watch yields what the log archives after a cursor.
func (s *session) watch(ctx context.Context, cursor string) iter.Seq2[base.Event, error] {
	return s.source.Watch(ctx, archivedRange(s.feed.Load()), cursor)
}

// feedDue reports whether the upgrade was finalized, and the log has not switched to the feed yet.
func (s *session) feedDue() bool { return !s.feed.Load() && s.source.Finalized() }

// switchToFeed makes the shards record the feed, and uploads the changes from before that moment, so that the log has no gap.
// Those changes lack request IDs and roles, so it also makes a new base due. The switch becomes durable with the next segment. If
// the session ends earlier, the next session repeats the switch.
func (s *session) switchToFeed(ctx context.Context) error {
	for e, err := range s.source.Watch(ctx, base.Feed(), "") {
		if err != nil {
			return err
		}
		if e.Kind == base.EventCurrent {
			break
		}
	}
	if _, err := s.round(ctx, false); err != nil {
		return err
	}
	s.update(func(p *progress) { p.since = p.at + 1 })
	s.feed.Store(true)
	return nil
}

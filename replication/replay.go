package replication

import (
	"context"
	"maps"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

const (
	// replayBytes is the size from which a Replay should be committed at the next transaction boundary. It keeps the apply loops
	// responsive, and the copies that Raft makes small.
	replayBytes = 512 << 10
	// maxReplayBytes is the largest command size, minus room for the state of the site.
	maxReplayBytes = logentry.MaxCommandBytes - 1<<20
	// replayOverhead bounds the encoded size of a write, excluding its key and value.
	replayOverhead = 48
)

// Replay collects archived changes, which a standby then commits as one transaction. It keeps only the last change of each key.
// It is used by one goroutine, for one commit.
type Replay struct {
	h       *Host
	from    *Site
	writes  map[base.ShardID]map[base.Key]base.Write
	records map[base.ShardID][]logentry.SiteRecord
	clears  []logentry.Clear
	// count and bytes include changes that a later one has replaced, because their memory may still be in use.
	count int
	bytes int
}

// NewReplay returns an empty Replay that continues from a site state. That state must have no pending range deletions.
func (h *Host) NewReplay(from *Site) *Replay {
	return &Replay{h: h, from: from, writes: map[base.ShardID]map[base.Key]base.Write{}, records: map[base.ShardID][]logentry.SiteRecord{}}
}

// Continue rebases the Replay on a later site state. Nothing may have been replayed between the two states.
func (r *Replay) Continue(from *Site) { r.from = from }

// Due reports whether the Replay must be committed before a change with a later version is added.
func (r *Replay) Due() bool { return r.bytes >= replayBytes || len(r.clears) > 0 }

// Fits reports whether one transaction can hold another change.
func (r *Replay) Fits(c *storage.Change) bool {
	return r.count < base.HardMaxBatchOps && r.bytes+c.Bytes() <= maxReplayBytes
}

// Add adds the next change. It retains the change's value without copying it.
func (r *Replay) Add(ctx context.Context, c *storage.Change) error {
	switch {
	case base.IsFeedRecord(c.Kind, c.Key):
		return r.addRecord(c)
	case c.Kind == base.EventDeleteRange:
		return r.addDeletion(ctx, base.Range{Start: c.Key, End: c.End})
	case c.Kind == base.EventPut:
		r.addWrite(base.Write{Key: c.Key, Value: c.Record.Value, ExpiresAt: base.Version(c.Record.ExpiresAt), Original: c.Version})
	default:
		r.addWrite(base.Write{Kind: base.WriteDelete, Key: c.Key})
	}
	return nil
}

func (r *Replay) addWrite(w base.Write) {
	shard := r.h.ShardOf(w.Key)
	if r.writes[shard] == nil {
		r.writes[shard] = map[base.Key]base.Write{}
	}
	r.writes[shard][w.Key] = w
	r.count++
	r.bytes += w.Bytes() + replayOverhead
}

func (r *Replay) addRecord(c *storage.Change) error {
	f, err := kvfsm.DecodeFeedRecord(c, len(r.h.Shards))
	switch f.Kind {
	case kvfsm.FeedRequest, kvfsm.FeedForget, kvfsm.FeedForgetGenerated:
		record := f.SiteRecord(r.h.UsesFormat(base.Format070))
		r.records[f.Shard] = append(r.records[f.Shard], record)
		r.bytes += record.Bytes()
	case kvfsm.FeedClear:
		r.clears = append(r.clears, logentry.Clear{Shard: f.Shard, Range: f.Range})
	case kvfsm.FeedPolicy: // ignored: a standby reads the policy from a separate archive object, without the replay delay
		r.bytes += c.Bytes()
	}
	r.count++
	return err
}

// addDeletion turns a small range into deletes of its keys, because a range deletion ends the batch and takes two more commits.
// The scan needs no validation: the commit fails if anything else was replayed meanwhile.
func (r *Replay) addDeletion(ctx context.Context, deleted base.Range) error {
	const beforeAnyExpiry = 1
	var keys []base.Key
	for item, err := range r.h.Scan(ctx, deleted, base.ReadOptions{KeysOnly: true, Limit: maxPointDeletes + 1, Now: beforeAnyExpiry}) {
		if err != nil {
			return err
		}
		keys = append(keys, item.Key)
	}
	few := len(keys) <= maxPointDeletes && !r.Due()
	for _, shard := range r.h.ShardsIn(deleted) {
		maps.DeleteFunc(r.writes[shard], func(key base.Key, _ base.Write) bool { return deleted.Contains(key) })
		if !few {
			r.clears = append(r.clears, logentry.Clear{Shard: shard, Range: deleted})
		}
	}
	r.bytes += deleted.Start.Bytes() + deleted.End.Bytes() + replayOverhead
	if few {
		for _, key := range keys {
			r.addWrite(base.Write{Kind: base.WriteDelete, Key: key})
		}
	}
	return nil
}

// Commit applies the changes, none of which is newer than position, together with the next state of the site. It returns
// base.ErrConflict if the state has changed since NewReplay.
func (r *Replay) Commit(ctx context.Context, position base.Version, state []byte) (*Site, error) {
	next := &Site{Sequence: r.from.Sequence + 1, Fenced: true, Replayed: position, Lineage: r.from.Lineage, State: state, Clears: r.clears}
	var parts []logentry.Part
	written := 0
	for _, shard := range r.h.AllShards {
		change := logentry.Site{Op: logentry.SiteReplay, Sequence: next.Sequence, Version: position, Records: r.records[shard]}
		if shard == siteShard {
			change.State = state
			change.Clears = r.clears
		} else if len(r.writes[shard])+len(change.Records) == 0 {
			continue
		}
		part := sitePart(shard, change)
		writes := slices.AppendSeq(make([]base.Write, 0, len(r.writes[shard])), maps.Values(r.writes[shard]))
		slices.SortFunc(writes, func(a, b base.Write) int { return a.Key.Compare(b.Key) })
		part.Command.Writes = writes
		for range writes {
			part.Positions = append(part.Positions, written)
			written++
		}
		parts = append(parts, part)
	}
	if _, err := r.h.proposeSite(ctx, parts...); err != nil {
		return nil, err
	}
	if len(next.Clears) > 0 {
		return r.h.UpdateSite(ctx, next, state)
	}
	return next, nil
}

package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/eviction"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/storage"
)

// evictionPage is how many items a scan for eviction reads at a time.
const evictionPage = 1024

// EvictionShards returns the interface through which Host.Evictor accesses the shards.
func (h *Host) EvictionShards() eviction.Shards { return evictionShards{h} }

type evictionShards struct{ h *Host }

// NumShards implements eviction.Shards.
func (s evictionShards) NumShards() int { return s.h.NumShards() }

// Now implements eviction.Shards.
func (s evictionShards) Now() time.Time { return s.h.Now() }

// Meter implements eviction.Shards.
func (s evictionShards) Meter(fn func(base.ShardID, string, int)) { s.h.Store.MeterPuts(fn) }

// Led implements eviction.Shards.
func (s evictionShards) Led(shard base.ShardID) (base.Version, bool) {
	r := s.h.Shard(shard).Replica()
	if r == nil || !s.h.log.Leads(shard) || r.Machine.Site().Fenced {
		return 0, false
	}
	return r.Machine.Clock(), true
}

func (s evictionShards) replica(shard base.ShardID) (*reads.Replica, error) {
	if r := s.h.Shard(shard).Replica(); r != nil {
		return r, nil
	}
	return nil, fmt.Errorf("%w: shard %d has left this node", base.ErrUnavailable, shard)
}

// Scan implements eviction.Shards.
func (s evictionShards) Scan(ctx context.Context, shard base.ShardID, r base.Range, visit func(*base.Item, int64) error) error {
	replica, err := s.replica(shard)
	if err != nil {
		return err
	}
	snap, err := s.h.Store.NewSnapshot()
	if err != nil {
		return err
	}
	defer snap.Close()
	req := storage.PageRequest{Shard: shard, Range: r, KeysOnly: true, MaxItems: evictionPage, Now: s.h.ExpiryTime(replica)}
	var items []base.Item
	var sizes []int
	for more := true; more; {
		if items, sizes, more, err = snap.PageSizes(ctx, items[:0], sizes[:0], req); err != nil {
			return err
		}
		for i := range items {
			if err := visit(&items[i], int64(items[i].Key.Bytes()+sizes[i])); err != nil {
				return err
			}
			req.After = items[i].Key
		}
	}
	return nil
}

// Get implements eviction.Shards.
func (s evictionShards) Get(_ context.Context, shard base.ShardID, key base.Key) (base.Item, error) {
	replica, err := s.replica(shard)
	if err != nil {
		return base.Item{}, err
	}
	snap, err := s.h.Store.NewSnapshot()
	if err != nil {
		return base.Item{}, err
	}
	defer snap.Close()
	rec, err := snap.Get(shard, key)
	if err != nil || rec.Expired(s.h.ExpiryTime(replica)) {
		return base.Item{Key: key}, err
	}
	return base.Item{Key: key, Value: rec.Value, Version: rec.Version}, nil
}

// Evict implements eviction.Shards. It proposes a sweep command. For each primary that is evicted as a whole, the command also
// requires that the primary is unchanged, so that one which has gained an item is not left half evicted. A single changed
// primary fails the whole command, which is then split in two and retried.
func (s evictionShards) Evict(ctx context.Context, shard base.ShardID, victims []eviction.Victim) error {
	if s.h.raft != nil && !(shards{s.h.raft}).HotFormatRaised() {
		return fmt.Errorf("%w: eviction requires all nodes to be upgraded", base.ErrUnavailable)
	}
	all := make([]*eviction.Victim, len(victims))
	for i := range victims {
		all[i] = &victims[i]
	}
	return s.evict(ctx, shard, all)
}

// EvictPrimary implements eviction.Shards. The command carries the deadline of ctx, because it could otherwise be applied after
// the call has returned and the eviction rule has been removed.
func (s evictionShards) EvictPrimary(ctx context.Context, shard base.ShardID, primary string) error {
	now := s.h.Now()
	if replica := s.h.Shard(shard).Replica(); replica != nil { // the shard's clock may be ahead of this node's
		now = base.Version(s.h.ExpiryTime(replica)).Time()
	}
	var until base.Version
	if deadline, ok := ctx.Deadline(); ok {
		until = base.VersionAt(now.Add(time.Until(deadline)))
	}
	_, err := s.h.deleteOnShard(ctx, shard, base.Primary(primary), base.RequestID{}, until)
	return err
}

func (s evictionShards) evict(ctx context.Context, shard base.ShardID, victims []*eviction.Victim) error {
	replica, err := s.replica(shard)
	if err != nil || len(victims) == 0 {
		return err
	}
	txn := &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: evictionCommand(victims, s.h.raft != nil)}}}
	bounded, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	if err := s.h.log.Propose(bounded, txn); err != nil {
		return err
	}
	if txn.Result.Status == logentry.StatusApplied {
		for _, v := range victims {
			if v.Removed = v.Whole && s.h.raft == nil; !v.Removed { // otherwise look it up: a lock or a newer version may have kept the item
				head, err := s.h.Shard(shard).Space.Head(v.Items[0].Key)
				v.Removed = err == nil && !head.Exists()
			}
		}
		return nil
	}
	if len(victims) == 1 {
		return nil
	}
	victims = slices.DeleteFunc(victims, func(v *eviction.Victim) bool {
		if !v.Whole {
			return false
		}
		same, err := replica.Machine.Unchanged(ctx, primaryRead(v), base.Version(s.h.ExpiryTime(replica)))
		return err != nil || !same
	})
	if err := s.evict(ctx, shard, victims[:len(victims)/2]); err != nil {
		return err
	}
	return s.evict(ctx, shard, victims[len(victims)/2:])
}

func evictionCommand(victims []*eviction.Victim, sparesWriters bool) (cmd logentry.Command) {
	cmd.Sweep.SparesWriters = sparesWriters
	for _, v := range victims {
		if v.Whole {
			cmd.Ranges = append(cmd.Ranges, primaryRead(v))
		}
		if v.Headless {
			cmd.Ranges = append(cmd.Ranges, logentry.RangeRead{Range: base.Primary(v.Items[0].Key.Primary).Between("", "\x00")})
		}
		for i := range v.Items {
			cmd.Sweep.Expired = append(cmd.Sweep.Expired, logentry.Expired{Key: v.Items[i].Key, Version: v.Items[i].Version})
		}
	}
	return cmd
}

// primaryRead returns the condition that a primary still has exactly the victim's items.
func primaryRead(v *eviction.Victim) logentry.RangeRead {
	var digest logentry.RangeDigest
	for i := range v.Items {
		digest.Add(v.Items[i].Key, v.Items[i].Version)
	}
	return logentry.RangeRead{Range: base.Primary(v.Items[0].Key.Primary), Digest: digest.Sum()}
}

// throttle delays a transaction if writes are adding data faster than eviction removes it.
func (h *Host) throttle(ctx context.Context, txn *logentry.Txn) error {
	for i := range txn.Parts {
		if waited, err := h.Evictor.Throttle(ctx, txn.Parts[i].Command.Writes); waited || err != nil {
			return err
		}
	}
	return nil
}

package reads

import (
	"context"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/lease"
)

const (
	// getsPerCPU is how many gets per CPU may rely on leases between two read rounds. They keep a CPU busy for a few milliseconds.
	getsPerCPU = 1000
	// viewCost is how many gets a scan or a View counts for.
	viewCost = 16
)

// LeaseReads counts the reads of a node that could use a lease, and limits them.
//
// Readers that never block would starve Raft of CPU time. So they share a budget that only a completed read round refills. A round
// needs the network goroutines just as Raft does: while those starve, the budget runs out and the readers wait.
type LeaseReads struct {
	Hits   atomic.Uint64 // reads that needed no round
	Misses atomic.Uint64

	left   atomic.Int64
	budget int64
}

// NewLeaseReads returns the LeaseReads of a node.
func NewLeaseReads() *LeaseReads {
	return &LeaseReads{budget: getsPerCPU * int64(runtime.GOMAXPROCS(0))}
}

func (l *LeaseReads) refill() {
	if l != nil {
		l.left.Store(l.budget)
	}
}

// spend deducts the cost of a read from the budget, and reports whether the budget allowed the read. When half of the budget is
// spent, it starts a round of group g, which will refill it.
func (l *LeaseReads) spend(g *Group, cost int) bool {
	after := l.left.Add(-int64(cost))
	before := after + int64(cost)
	if half := l.budget / 2; before > half && after <= half {
		g.renewLease()
	}
	return before > 0
}

func (l *LeaseReads) count(hit bool) {
	if hit {
		l.Hits.Add(1)
	} else {
		l.Misses.Add(1)
	}
}

// leased reports whether a lease proves that the local replica is current for a key, or for all keys if key is nil. It may wait
// briefly for entries to be applied. now must have been taken after the read began.
func (g *Group) leased(key *base.Key, now time.Time) bool {
	n := g.node
	l := g.lease.held.Load()
	var remaining time.Duration
	if l != nil && l.replica == g.Replica.Load() && !n.Engine.Fence().Down() {
		remaining = l.Remaining(now)
	}
	if remaining <= 0 {
		g.noteMiss(now)
		return false
	}
	if remaining < lease.Duration/2 && !l.renewing.Load() && !l.renewing.Swap(true) {
		g.renewLease()
	}
	var index uint64
	if l.Leads() {
		index = n.Engine.SentCommit(g.ID) // followers may already serve reads up to this index
	} else {
		index = l.Needed(key)
	}
	return index <= max(l.applied, l.replica.Group.Visible.Reached()) || g.waitApplied(l.replica, index, n.Tick/2)
}

// mayLease reports whether a read of a primary may rely on a lease. Locks and the catalog, which has the permissions, must
// not depend on one.
func (r *Reader) mayLease(id base.ShardID, primary string, ro base.ReadOptions) bool {
	return r.Leases != nil && !ro.Stale && id != base.CatalogShard && !strings.HasPrefix(primary, base.LockPrefix)
}

// keyLeased reports whether getLeased may read a key without a round.
func (r *Reader) keyLeased(s *Shard, key base.Key, ro base.ReadOptions) bool {
	if !r.mayLease(s.ID, key.Primary, ro) {
		return false
	}
	g := s.Group()
	hit := g.leased(&key, time.Now()) && r.Leases.spend(g, 1)
	r.Leases.count(hit)
	return hit
}

// keysLeased is keyLeased for the keys at the positions in at, or for all keys if at is nil.
func (r *Reader) keysLeased(keys []base.Key, at []int, ro base.ReadOptions) bool {
	n := len(keys)
	if at != nil {
		n = len(at)
	}
	if r.Leases == nil || n == 0 {
		return false
	}
	now := time.Now()
	missed := map[*Group]bool{} // each group without a lease must record a miss, but only one
	var g *Group
	for i := range n {
		if at != nil {
			i = at[i]
		}
		s := r.Shards[r.ShardOf(keys[i])]
		if !r.mayLease(s.ID, keys[i].Primary, ro) {
			return false
		}
		g = s.Group()
		if !missed[g] && !g.leased(&keys[i], now) {
			missed[g] = true
		}
	}
	hit := len(missed) == 0 && r.Leases.spend(g, n)
	r.Leases.count(hit)
	return hit
}

// getLeased is getLocal for a replica that may lack the latest writes to other keys. Those writes also advance the group's clock, by
// which another node may already have seen this key expire. So the read of a key that is about to expire waits for all of them.
func (r *Reader) getLeased(ctx context.Context, s *Shard, replica *Replica, it *base.Item, ro *base.ReadOptions) error {
	if err := r.getLocal(ctx, s, replica, it, ro); err != nil || it.ExpiresAt.IsZero() {
		return err
	}
	g := s.Group()
	if it.ExpiresAt.Sub(base.Version(r.ExpiryTime(replica)).Time()) > 2*g.node.MaxClockOffset {
		return nil
	}
	*it = base.Item{Key: it.Key}
	if !g.leased(nil, time.Now()) {
		if err := g.WaitCurrent(ctx); err != nil {
			return err
		}
	}
	return r.getLocal(ctx, s, replica, it, ro)
}

// waitUnlessLeased is like Reader.wait for a view of a range, but skips the read round if all groups of the shards have leases.
func (r *Reader) waitUnlessLeased(ctx context.Context, shards []base.ShardID, rng base.Range, ro base.ReadOptions) error {
	if len(shards) == 0 || !r.mayLease(shards[0], rng.Start.Primary, ro) {
		return r.wait(ctx, shards, ro)
	}
	now := time.Now()
	first := r.Shard(shards[0]).Group()
	hit := true
	for _, g := range first.node.groupsOf(shards) {
		if !g.leased(nil, now) {
			hit = false
		}
	}
	hit = hit && r.Leases.spend(first, viewCost)
	r.Leases.count(hit)
	if hit {
		return nil
	}
	return r.wait(ctx, shards, ro)
}

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// snapshotAttempts bounds how often a snapshot is retaken because the set of nodes changed while it was taken.
const snapshotAttempts = 5

// Snapshot returns a consistent snapshot of all shards, which contains every write that was acknowledged before the call.
// All live and suspect members take part, as do any others that turn out to answer. If that set changes in the meantime, the
// snapshot is retaken, because a node that did not take part may have served writes. It is also retaken if it failed
// while gossip was still finding out whether one of the nodes is down.
func (c *Cluster) Snapshot(ctx context.Context) (*replication.Snapshot, error) {
	return c.snapshotWith(ctx, (*replication.Host).Snapshot)
}

// ViewSnapshot is Snapshot for pinned views. It does not count against the limit of concurrent backups.
func (c *Cluster) ViewSnapshot(ctx context.Context) (*replication.Snapshot, error) {
	return c.snapshotWith(ctx, (*replication.Host).ViewSnapshot)
}

// snapshotFunc takes a snapshot on the given nodes.
type snapshotFunc func(h *replication.Host, ctx context.Context, nodes []string, bystanders ...string) (*replication.Snapshot, error)

func (c *Cluster) snapshotWith(ctx context.Context, take snapshotFunc) (*replication.Snapshot, error) {
	before, err := c.readCatalog(ctx)
	if err != nil {
		return nil, err
	}
	var answering []string // members that answer requests although gossip considers them dead
	for changes, began := 0, time.Now(); changes < snapshotAttempts; {
		nodes, suspect := c.gossipView().MayServe(before)
		nodes = slices.Compact(slices.Sorted(slices.Values(append(nodes, answering...))))
		snapshot, failed := c.takeSnapshot(ctx, take, nodes)
		after, err := c.readCatalog(ctx)
		present, doubtful := c.gossipView().MayServe(after)
		answering = c.othersThatAnswer(ctx, after, present)
		present = append(present, answering...)
		isNew := func(n string) bool { return !slices.Contains(nodes, n) }
		same := err == nil && slices.EqualFunc(before.Members(), after.Members(), sameDirectory) && !slices.ContainsFunc(present, isNew)
		unnoticed := errors.Is(failed, base.ErrUnavailable) && time.Since(began) < noticeTimeout
		undecided := suspect || doubtful || unnoticed || len(present) < len(nodes) // gossip may yet drop the node that caused the failure
		if same && (failed == nil || !undecided || time.Since(began) > giveUpTimeout) {
			return snapshot, failed
		}
		if failed == nil {
			snapshot.Close()
		}
		switch {
		case err != nil:
			return nil, cmp.Or(failed, err)
		case !same:
			changes++
		default:
			if c.poll(ctx) != nil {
				return nil, failed
			}
		}
		before = after
	}
	return nil, fmt.Errorf("%w: cluster membership changed during every attempt", base.ErrUnavailable)
}

// takeSnapshot takes a snapshot without using the disks of withdrawn nodes. If that fails, it retries without the disks of all
// nodes that refuse to lead, because a slow disk may keep a node from pausing in time.
func (c *Cluster) takeSnapshot(ctx context.Context, take snapshotFunc, nodes []string) (*replication.Snapshot, error) {
	among := func(set map[string]bool) []string {
		return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return !set[node] })
	}
	host, withdrawn := c.host.Load(), among(c.gossipView().Withdrawn)
	snapshot, err := take(host, ctx, c.gossipView().FitFirst(nodes), withdrawn...)
	if unfit := among(c.gossipView().RefusesToLead); errors.Is(err, base.ErrUnavailable) && !slices.Equal(unfit, withdrawn) {
		if second, failed := take(host, ctx, nodes, unfit...); failed == nil {
			return second, nil
		}
	}
	return snapshot, err
}

// othersThatAnswer returns the members that answer a request, other than those in except. Gossip may wrongly consider them dead.
// A running node that does not pause for the snapshot could carry a transaction's decision from one group to another that has
// not paused yet, which would make the snapshot inconsistent.
func (c *Cluster) othersThatAnswer(ctx context.Context, s *catalog.State, except []string) []string {
	if s == nil { // the catalog could not be read
		return nil
	}
	others := slices.DeleteFunc(placement.MemberIDs(s), func(id string) bool { return slices.Contains(except, id) })
	return slices.Collect(maps.Keys(c.askStatus(ctx, others...)))
}

func sameDirectory(a, b catalog.NodeRecord) bool { return a.ID == b.ID && a.Directory == b.Directory }

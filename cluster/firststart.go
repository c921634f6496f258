package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// A node with an empty directory and no peers is either new, or a member that has lost its disk. Before it bootstraps a cluster,
// it waits for the members of another one to find it at its address. Until then it stores no cluster, so a restart waits again.

// firstStart is the state of that wait.
type firstStart struct {
	waiting  atomic.Bool      // true from before the node listens until it has determined its cluster
	listings chan joinRequest // holds the first notice in which another cluster lists this node as a member
}

// begin decides whether the node must wait, and is called before the node listens. A node with restored, recovered or standalone
// data does not wait.
func (f *firstStart) begin(cfg Config, m *membership) {
	f.listings = make(chan joinRequest, 1)
	fromNothing := m.Cluster == "" && cfg.Lineage == ""
	f.waiting.Store(cfg.AwaitListing && len(cfg.Peers) == 0 && fromNothing)
}

// awaitListing fails if a member of another cluster lists this node within stableTime.
func (c *Cluster) awaitListing(ctx context.Context) error {
	if !c.firstStart.waiting.Load() {
		return nil
	}
	c.cfg.Logger.Info("this node has no data and no Peers (--seeds); it bootstraps a cluster unless an existing one lists it", "wait", stableTime)
	select {
	case <-time.After(stableTime):
		return nil
	case <-ctx.Done():
		return base.ContextEndedError(ctx)
	case listing := <-c.firstStart.listings:
		return fmt.Errorf("%w: cluster %s has the member %q at %s, so this node must not start a second cluster on its empty data directory. "+
			"If its volume is not mounted, mount it. Otherwise start the node with the other members as Peers (--seeds). "+
			"If you do want a new cluster, first stop the nodes of the old one, or remove that member from it",
			base.ErrInUse, listing.Cluster, listing.Node.ID, listing.Node.Addr)
	}
}

// noteListing serves methodListed and methodListedLocally while the node waits. A matching address suffices, because an empty
// directory gets a random node ID by default.
func (c *Cluster) noteListing(request []byte) error {
	listing, err := decodeJoin(request)
	if err != nil {
		return err
	}
	if listing.Node.ID == c.cfg.NodeID || listing.Node.Addr == c.cfg.Address {
		select {
		case c.firstStart.listings <- listing:
		default:
		}
	}
	return nil
}

package cluster

import (
	"context"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

const (
	// bootInterval is how often a running node gives its directory a new boot number (see catalog.Boots). A copy of the
	// directory from before the latest renewal is detected as outdated.
	bootInterval = time.Minute
	// bootSpacing is the average time between any two renewals in a large cluster. Each renewal changes the catalog, which
	// every node must then fetch.
	bootSpacing = 5 * time.Second
	// lastBootTimeout bounds the registration of the final boot number during Close.
	lastBootTimeout = 300 * time.Millisecond
)

// save writes the file MEMBERSHIP.
func (c *Cluster) save() error {
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	return c.saveLocked()
}

// saveLocked is like save. The caller must hold membershipMu.
func (c *Cluster) saveLocked() error { return c.cfg.Files.Save(membershipFile, c.membership.Encode()) }

// boots returns the boot numbers of this directory that the catalog may have.
func (c *Cluster) boots() catalog.Boots {
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	return c.membership.Boots // safe to share: the slice is never modified in place
}

// registerBoot writes the newest boot number of the directory into the catalog.
func (c *Cluster) registerBoot(ctx context.Context) error {
	boots := c.boots()
	_, err := c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		return s.RegisterBoot(c.cfg.NodeID, c.membership.Directory, boots)
	})
	if err != nil {
		return err
	}
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	c.membership.Confirm(boots[len(boots)-1])
	return c.saveLocked()
}

// renewBoot gives the directory a new boot number: first on the disk, then in the catalog.
func (c *Cluster) renewBoot(ctx context.Context) error {
	c.membershipMu.Lock()
	c.membership.NextBoot(c.cfg.Clock())
	err := c.saveLocked()
	c.membershipMu.Unlock()
	if err != nil {
		return err
	}
	return c.registerBoot(ctx)
}

// renewBootLoop calls markLog and renewBoot periodically. A failed registration is not retried, since the next renewal replaces it.
// It returns true as soon as the node has to register again, and false when the node stops.
func (c *Cluster) renewBootLoop(ctx context.Context) (again bool) {
	for last := time.Now(); ; {
		changed, state := c.catalog.Changed(), c.catalog.State()
		if c.mustRegister(state) {
			if !c.isListed(state) {
				c.cfg.Logger.Warn("the cluster could not reach this node and has forgotten it; joining again")
			}
			return true
		}
		due := last.Add(max(bootInterval, time.Duration(len(state.Members()))*bootSpacing))
		if c.wait(ctx, time.Until(due), changed, nil) != nil || c.host.Load().Err() != nil {
			return false
		}
		if time.Now().Before(due) {
			continue
		}
		if last = time.Now(); c.cfg.NoReplicas {
			continue
		}
		c.markLog(ctx, c.host.Load())
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		if err := c.renewBoot(attempt); err != nil {
			c.cfg.Logger.Info("failed to register a new boot number", "error", err)
		}
		cancel()
	}
}

// renewBootAtClose gives the directory a final boot number, if the catalog has a leader. This makes a copy that was taken while
// the node was running detectable as outdated.
func (c *Cluster) renewBootAtClose(host *replication.Host) {
	if host.Err() != nil || !c.gossipView().Alive[c.leaderNode(base.CatalogGroup)] {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), lastBootTimeout)
	defer cancel()
	_ = c.renewBoot(ctx) // the number is saved locally even if its registration fails
}

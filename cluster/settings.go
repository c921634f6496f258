package cluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
)

// alertOptions is raised on a node that was opened with other options than the cluster has.
const alertOptions = "options_ignored"

// deadNodeGrace returns how long the replicas of a silent node are kept.
func (c *Cluster) deadNodeGrace() time.Duration {
	if o := c.catalog.State().Options(); o.Decided {
		return o.DeadNodeGrace
	}
	return c.cfg.DeadNodeGrace
}

// Settings returns the options that all nodes share.
func (c *Cluster) Settings(ctx context.Context) (base.ClusterSettings, error) {
	state, err := c.readCatalog(ctx)
	if err != nil {
		if state = c.catalog.State(); !state.Founded() { // fall back to the cached catalog
			return base.ClusterSettings{}, err
		}
	}
	return c.settingsOf(state), nil
}

func (c *Cluster) settingsOf(state *catalog.State) base.ClusterSettings {
	s := base.ClusterSettings{
		ReplicationFactor: state.Settings().Replication, DeadNodeGrace: state.Options().DeadNodeGrace, Shards: state.Settings().Shards,
	}
	if s.DeadNodeGrace == 0 { // the catalog's leader runs an older release, which does not record it
		s.DeadNodeGrace = c.cfg.DeadNodeGrace
	}
	return s
}

// ChangeSettings changes the cluster settings, and returns the new ones. Fields of to that are 0 stay unchanged. Replicas are
// added or removed afterward. The error wraps base.ErrInvalid for a different shard count, or for a value out of range.
func (c *Cluster) ChangeSettings(ctx context.Context, to base.ClusterSettings) (base.ClusterSettings, error) {
	state, err := c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if shards := s.Settings().Shards; to.Shards != 0 && to.Shards != shards {
			return nil, fmt.Errorf("%w: the cluster has %d shards, not %d; the shard count cannot be changed", base.ErrInvalid, shards, to.Shards)
		}
		return s.Change(to.ReplicationFactor, to.DeadNodeGrace)
	})
	if err != nil {
		return base.ClusterSettings{}, err
	}
	c.wakeReconciler(ctx)
	return c.settingsOf(state), nil
}

// checkOptions raises or clears the alerts about this node's options that conflict with the cluster's settings or requirements.
func (c *Cluster) checkOptions() {
	a, state := &c.reconciler.alerts, c.catalog.State()
	if !state.Founded() {
		return
	}
	if message := cmp.Or(catalog.Ignored(c.cfg.Asked, c.settingsOf(state)), c.ignoredEviction(state), c.ignoredProtections(state)); message != "" {
		a.Set(c.cfg.Alert, alertOptions, message)
	} else {
		a.Unset(c.cfg.Alert, alertOptions)
	}
	if message := c.missingAudit(state); message != "" {
		a.Set(c.cfg.Alert, alertAuditMissing, message)
	} else {
		a.Unset(c.cfg.Alert, alertAuditMissing)
	}
}

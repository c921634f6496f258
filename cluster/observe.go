package cluster

import (
	"context"
	"maps"
	"slices"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// observe collects the gossip view, the status of all replicas and the catalog. It reads the catalog last. A replica that is in
// a Raft group but not in the catalog must therefore have been removed from the catalog, and cannot be a new one.
func (c *Cluster) observe(ctx context.Context) (*placement.Observation, error) {
	o, asked := &placement.Observation{View: *c.gossipView(), SlowDisk: c.host.Load().HasSlowDisk()}, c.Members()
	o.Answers = peer.AskEach(ctx, rpcTimeout, asked, func(ctx context.Context, node string) ([]replication.ReplicaStatus, error) {
		mayLive := o.View.Alive[node] || !c.isDown(node) // gossip may not know a node yet that has just started
		return peer.AskTwice(ctx, mayLive, func() ([]replication.ReplicaStatus, error) { return c.host.Load().StatusOf(ctx, node) })
	})
	o.Interrupted = ctx.Err() != nil
	state, err := c.readCatalog(ctx)
	if joined := slices.DeleteFunc(c.Members(), func(id string) bool { return slices.Contains(asked, id) }); err == nil && len(joined) > 0 {
		maps.Copy(o.Answers, c.askStatus(ctx, joined...)) // or the new members would count as down
		state, err = c.readCatalog(ctx)
	}
	o.State = state
	return o, err
}

// shardBytes returns the approximate size of one shard.
func (c *Cluster) shardBytes() int64 {
	if c.cfg.ShardBytes != nil {
		return c.cfg.ShardBytes()
	}
	return c.host.Load().ShardBytes()
}

// readCatalog returns the current catalog, using a linearizable read.
func (c *Cluster) readCatalog(ctx context.Context) (*catalog.State, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if state, err := c.unchangedCatalog(ctx); state != nil || err != nil {
		return state, err
	}
	return c.edit(ctx, func(*catalog.State) ([]base.Write, error) { return nil, nil })
}

// edit changes the catalog within attemptTimeout.
func (c *Cluster) edit(ctx context.Context, fn func(*catalog.State) ([]base.Write, error)) (*catalog.State, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return c.editor.Edit(ctx, fn)
}

// askStatus returns the status of the replicas of each node. Nodes that do not answer within rpcTimeout
// are missing.
func (c *Cluster) askStatus(ctx context.Context, nodes ...string) map[string][]replication.ReplicaStatus {
	return peer.AskEach(ctx, rpcTimeout, nodes, c.host.Load().StatusOf)
}

// Lags returns the greatest lag of the replicas of each node, in log entries, as of the last round of
// the reconciler; nil if this node does not lead the catalog. The map must not be changed.
func (c *Cluster) Lags() map[string]uint64 {
	if lags := c.replicaLags.Load(); lags != nil {
		return *lags
	}
	return nil
}

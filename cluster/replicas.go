package cluster

import (
	"context"
	"errors"
	"slices"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/replication"
)

// startCatalog starts this node's replica of the catalog, if it has one, or is a founder that must create one.
// applyCatalog starts all other replicas.
func (c *Cluster) startCatalog(ctx context.Context, host *replication.Host) error {
	rec, known := c.catalog.State().Group(base.CatalogGroup)
	if !known {
		first := c.firstCatalog()
		rec = catalog.GroupRecord{Group: base.CatalogGroup, Founders: first, Replicas: first}
	}
	mine, found := rec.On(c.cfg.NodeID)
	if !found || mine.Directory != c.membership.Directory {
		return nil
	}
	local, err := host.LocalReplicas()
	former := func(r replication.LocalReplica) bool { return r.Group == rec.Group && r.Replica != mine.ID }
	switch {
	case known && err == nil && slices.ContainsFunc(local, former):
		return nil // a removed replica reappeared after the log lost its tail; applyCatalog deletes it first
	case !known && c.catalogDamaged && !slices.Contains(local, replication.LocalReplica{Group: rec.Group, Replica: mine.ID}):
		return err // the replica may have moved to another node since the bootstrap
	}
	err = host.StartReplica(ctx, replicaSpec(&rec, mine))
	if errors.Is(err, base.ErrCorrupt) && host.Err() == nil {
		return nil // the others have the catalog, and applyCatalog replaces this replica
	}
	return err
}

// followLoop starts and removes replicas as the catalog says.
func (c *Cluster) followLoop(ctx context.Context) {
	for ctx.Err() == nil {
		changed := c.catalog.Changed()
		state := c.catalog.State()
		if err := c.checkMember(state); err != nil {
			if errors.Is(err, base.ErrRemoved) { // save the removal, since the others may refuse this node at its next start
				_ = c.saveCatalog(state)
			}
			if c.removingSelf.Load() > 0 { // the node removed itself, and is about to be closed
				_ = c.poll(ctx)
				continue
			}
			c.fence(err)
			return
		}
		c.followRequirements(state)
		err := c.saveCatalog(state)
		c.saveTried.Store(uint64(state.Epoch()))
		c.saveEnded.Notify()
		if err == nil {
			c.unsaved.Store(nil)
			c.applyCatalog(ctx, state)
		} else {
			c.unsaved.Store(&err)
			c.cfg.Logger.Error("cannot save the catalog; the node keeps its current replicas", "error", err)
		}
		_ = c.wait(ctx, 2*tick, changed, nil)
	}
}

// applyCatalog starts and removes local replicas until they match those that the catalog assigns to this node.
func (c *Cluster) applyCatalog(ctx context.Context, state *catalog.State) {
	if !state.Founded() {
		return
	}
	c.followGroups(state)
	c.updateRaftAddresses()
	assigned, ok := c.assignedReplicas(state)
	if !ok {
		return
	}
	host, holds := c.host.Load(), state.Holds(c.cfg.NodeID) > 0
	if holds {
		c.empty.Store(false)
	}
	_, known := state.Node(c.cfg.NodeID)
	done, damaged := c.removeUnassigned(ctx, host, state, assigned), map[base.GroupID]uint64{}
	if !holds && hasData(host) { // leftover data, or that of a replaced group, must go before the node counts as empty
		c.leftoversRemoved = false
	}
	if known && done && !c.leftoversRemoved && !c.hasShards(host, state) {
		c.leftoversRemoved = c.removeLeftovers(ctx, host, state, assigned)
	}
	for _, rec := range state.Groups() {
		id, found := assigned[rec.Group]
		if !found || ctx.Err() != nil {
			continue
		}
		r, _ := rec.Replica(id)
		err := host.StartReplica(ctx, replicaSpec(&rec, r))
		switch {
		case err == nil:
		case errors.Is(err, base.ErrCorrupt) && host.Err() == nil:
			c.logDamaged(rec.Group, id, err)
			damaged[rec.Group] = id
		default:
			done = false
			c.cfg.Logger.Error("failed to start a replica", "group", rec.Group, "replica", id, "error", err)
		}
	}
	c.replaceDamaged(ctx, damaged)
	if known && done {
		c.caughtUpOnce.Do(func() { close(c.caughtUp) })
		c.empty.Store(!holds && c.leftoversRemoved && hasOnly(host, assigned))
	}
}

// assignedReplicas returns the IDs of the replicas that the catalog assigns to this directory, by group. ok is false if the
// catalog lists another directory for this node. The caller must then neither start nor remove anything, since the local
// replicas may still be needed.
func (c *Cluster) assignedReplicas(state *catalog.State) (assigned map[base.GroupID]uint64, ok bool) {
	if n, known := state.Node(c.cfg.NodeID); known && n.Member() && n.Directory != c.membership.Directory {
		return nil, false
	}
	assigned = map[base.GroupID]uint64{}
	for _, p := range state.ReplicasOf(c.cfg.NodeID) {
		if !state.Lost(p.Replica) {
			assigned[p.Group] = p.ID
		}
	}
	return assigned, true
}

// hasOnly reports whether all replicas on this node's disk are in assigned.
func hasOnly(host *replication.Host, assigned map[base.GroupID]uint64) bool {
	local, err := host.LocalReplicas()
	return err == nil && !slices.ContainsFunc(local, func(r replication.LocalReplica) bool { return assigned[r.Group] != r.Replica })
}

// hasData reports whether any shard may have data on this node.
func hasData(host *replication.Host) bool {
	groups, err := host.GroupsWithData()
	return err != nil || len(groups) > 0
}

// hasShards reports whether this node runs a replica of any group other than the catalog's.
func (c *Cluster) hasShards(host *replication.Host, state *catalog.State) bool {
	return slices.ContainsFunc(state.Groups(), func(g catalog.GroupRecord) bool {
		return g.Group != base.CatalogGroup && host.HasReplica(g.Group)
	})
}

// removeLeftovers deletes the data of unassigned groups, and reports whether it succeeded. A crash or an error during the removal
// of a replica can leave data without a log, which removeUnassigned does not see. It is called only while no running replica
// could receive a snapshot of the same shards: after a start, and when the node has no replicas.
func (c *Cluster) removeLeftovers(ctx context.Context, host *replication.Host, state *catalog.State, assigned map[base.GroupID]uint64) bool {
	groups, err := host.GroupsWithData()
	recorded, recordsErr := host.GroupsWithRecords()
	if err := errors.Join(err, recordsErr); err != nil {
		c.cfg.Logger.Error("failed to list leftover group data", "error", err)
		return false
	}
	for _, id := range slices.Concat(groups, recorded, []base.GroupID{base.CatalogGroup}) {
		if _, found := assigned[id]; found || c.inherits(host, state, assigned, id) {
			continue
		}
		if err := host.RemoveReplica(ctx, id); err != nil {
			c.cfg.Logger.Error("failed to remove leftover group data", "group", id, "error", err)
			return false
		}
	}
	return true
}

// inherits reports whether the local group from holds shards that a regrouping has given to a new group with an initial replica
// on this node. The data of from must be kept until the new group has taken it over. A replica that was added to the new
// group later does not need it, because it receives a snapshot.
func (c *Cluster) inherits(host *replication.Host, state *catalog.State, assigned map[base.GroupID]uint64, from base.GroupID) bool {
	if from == base.CatalogGroup {
		return false
	}
	shards, err := host.OwnedShards(from)
	return err != nil || slices.ContainsFunc(shards, func(id base.ShardID) bool {
		heir := state.GroupOf(id)
		founder := func(r catalog.Replica) bool { return r.ID == assigned[heir.Group] }
		return heir.Group != from && slices.ContainsFunc(heir.Founders, founder)
	})
}

// removeUnassigned removes the replicas on this disk that the catalog does not assign to it.
func (c *Cluster) removeUnassigned(ctx context.Context, host *replication.Host, state *catalog.State, assigned map[base.GroupID]uint64) bool {
	local, err := host.LocalReplicas()
	if err != nil {
		return false
	}
	done := true
	for _, r := range local {
		if assigned[r.Group] == r.Replica || ctx.Err() != nil || c.inherits(host, state, assigned, r.Group) {
			continue
		}
		if err := host.RemoveReplica(ctx, r.Group); err != nil {
			done, c.leftoversRemoved = false, false
			c.cfg.Logger.Error("failed to remove a replica", "group", r.Group, "replica", r.Replica, "error", err)
		}
	}
	return done
}

// updateRaftAddresses gives raft the addresses of the nodes.
func (c *Cluster) updateRaftAddresses() {
	host, state := c.host.Load(), c.catalog.State()
	addrs := map[string]string{}
	for _, f := range c.membership.Founders {
		if _, known := state.Node(f.ID); !known {
			addrs[f.ID] = f.Addr
		}
	}
	for _, n := range state.Members() {
		addrs[n.ID] = n.Addr
	}
	for node, addr := range c.gossipAddresses() {
		if addrs[node] != "" || !state.Founded() {
			addrs[node] = addr
		}
	}
	for node, addr := range addrs {
		host.SetAddress(node, mux.Target(node, addr))
	}
}

// replicaSpec returns the parameters for starting a replica. Only a group's initial replicas get the list of founders.
func replicaSpec(rec *catalog.GroupRecord, r catalog.Replica) replication.ReplicaSpec {
	spec := replication.ReplicaSpec{Group: rec.Group, Replica: r.ID}
	if slices.ContainsFunc(rec.Founders, func(f catalog.Replica) bool { return f.ID == r.ID }) {
		for _, f := range rec.Founders {
			spec.Founders = append(spec.Founders, replication.Member{Replica: f.ID, Node: f.Node})
		}
	}
	return spec
}

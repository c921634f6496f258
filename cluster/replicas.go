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

// startCatalog starts this node's replica of the catalog, if it has or founds one. All other
// replicas are started by applyCatalog.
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
		return nil // it was removed, but a log that lost its end has it again: applyCatalog removes it first
	case !known && c.catalogDamaged && !slices.Contains(local, replication.LocalReplica{Group: rec.Group, Replica: mine.ID}):
		return err // the catalog may have moved elsewhere since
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
			if errors.Is(err, base.ErrRemoved) { // at its next start the others may refuse to tell this node
				_ = c.saveCatalog(state)
			}
			if c.removingSelf.Load() > 0 { // it is about to be closed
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

// applyCatalog makes the replicas of this node those that the catalog assigns to it.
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
	if !holds && hasData(host) { // of no replica, or of a group that has ended: then the node is not empty before that is deleted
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

// assignedReplicas returns the replicas that the catalog assigns to this directory, by shard. It is
// not ok if the catalog has another directory for this node: then nothing is started, and nothing is
// removed, since the replicas here may still be needed.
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

// hasOnly reports whether the catalog assigns all replicas to this node that are on its disk.
func hasOnly(host *replication.Host, assigned map[base.GroupID]uint64) bool {
	local, err := host.LocalReplicas()
	return err == nil && !slices.ContainsFunc(local, func(r replication.LocalReplica) bool { return assigned[r.Group] != r.Replica })
}

// hasData reports whether any shard may have data on this node.
func hasData(host *replication.Host) bool {
	groups, err := host.GroupsWithData()
	return err != nil || len(groups) > 0
}

// hasShards reports whether this node runs a replica of a group of shards.
func (c *Cluster) hasShards(host *replication.Host, state *catalog.State) bool {
	return slices.ContainsFunc(state.Groups(), func(g catalog.GroupRecord) bool {
		return g.Group != base.CatalogGroup && host.HasReplica(g.Group)
	})
}

// removeLeftovers deletes the data of unassigned groups. A crash or an error while a replica was removed may
// have left data without a log, which removeUnassigned does not see. It is called while no replica runs that
// could get a copy of the same shard meanwhile: after a start, and when the node holds nothing.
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

// inherits reports whether a group on the disk of this node has shards that another one, which was founded
// here, has yet to take. Until then its data are needed. A replica that has joined gets a copy instead.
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

// replicaSpec returns how to start a replica.
func replicaSpec(rec *catalog.GroupRecord, r catalog.Replica) replication.ReplicaSpec {
	spec := replication.ReplicaSpec{Group: rec.Group, Replica: r.ID}
	if slices.ContainsFunc(rec.Founders, func(f catalog.Replica) bool { return f.ID == r.ID }) {
		for _, f := range rec.Founders {
			spec.Founders = append(spec.Founders, replication.Member{Replica: f.ID, Node: f.Node})
		}
	}
	return spec
}

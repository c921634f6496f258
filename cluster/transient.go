package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
)

// This file handles nodes that the cluster may forget, that is, delete from the catalog without banning them as a removal does.
// See Config.Transient and Config.NoReplicas.

// forgetTimeout bounds the attempt of a node without replicas to leave when it closes. The others forget it later if that fails.
const forgetTimeout = 2 * time.Second

// kind returns the kind of node that the configuration asks for.
func (c *Config) kind() catalog.NodeKind {
	switch {
	case c.NoReplicas:
		return catalog.NoReplicas
	case c.Transient:
		return catalog.Transient
	}
	return catalog.Durable
}

// Replicaless returns the ids of the nodes without replicas, as this node knows them.
func (c *Cluster) Replicaless() []string { return placement.IDs(c.catalog.State().Replicaless()) }

// Participants returns the ids of the members and of the nodes without replicas.
func (c *Cluster) Participants() []string { return placement.IDs(c.catalog.State().Participants()) }

// checkMayJoinWithoutReplicas returns an error unless the cluster's format can record nodes without replicas. An older release
// would assign replicas to such a node.
func (c *Cluster) checkMayJoinWithoutReplicas(ctx context.Context, s *catalog.State) error {
	if s.KindFor(catalog.NoReplicas) == catalog.NoReplicas {
		return nil
	}
	if !s.Founded() || begunFormat(s, c.describeMembers(ctx, placement.MemberIDs(s))) >= base.Format060 {
		return fmt.Errorf("%w: the cluster is still moving to the format for nodes without replicas", base.ErrUnavailable)
	}
	return errNoReplicasNotFinalized()
}

// errNoReplicasNotFinalized returns a permanent error. With ErrUnavailable, the joining node would retry forever.
func errNoReplicasNotFinalized() error {
	return base.OfKind(base.ErrInvalid, base.NotFinalized("Cluster.NoReplicas (--no-replicas)"))
}

// heardLately reports whether a node without replicas has recently sent or answered a probe.
func (c *Cluster) heardLately(node string) bool {
	return node == c.cfg.NodeID || time.Since(c.presence.heardFrom(node)) < heardTimeout || c.presence.resultOf(node) == probeAnswered
}

// replicalessContext bounds a request to a node without replicas, so that a node that has exited causes little delay.
func (c *Cluster) replicalessContext(ctx context.Context, node string) (context.Context, context.CancelFunc) {
	if c.cfg.NoReplicas || c.heardLately(node) { // nodes without replicas do not probe each other
		return context.WithTimeout(ctx, pushTimeout)
	}
	return context.WithTimeout(ctx, briefTimeout)
}

// forgetSilent makes the cluster forget the transient nodes that have no replicas and have been silent for stableTime. A node that
// was only paused or partitioned joins again by itself. Only the reconciler calls forgetSilent.
func (c *Cluster) forgetSilent(ctx context.Context) {
	state, watched := c.catalog.State(), c.reconciler.watchedSince
	maps.DeleteFunc(watched, func(id string, _ time.Time) bool { return !state.Forgettable(id) })
	var silent []string
	for _, n := range state.Participants() {
		isSilent := c.reconciler.failures.DownFor(n.ID, stableTime)
		if !n.Member() {
			if _, seen := watched[n.ID]; !seen {
				watched[n.ID] = time.Now()
			}
			isSilent = time.Since(watched[n.ID]) >= stableTime && time.Since(c.presence.heardFrom(n.ID)) >= stableTime
		}
		if isSilent && state.Forgettable(n.ID) {
			silent = append(silent, n.ID)
		}
	}
	if len(silent) == 0 {
		return
	}
	if _, err := c.forget(ctx, state, silent); err != nil {
		c.cfg.Logger.Info("cannot forget the transient nodes that are down", "nodes", silent, "error", err)
		return
	}
	maps.DeleteFunc(watched, func(id string, _ time.Time) bool { return !c.catalog.State().SameNode(state, id) })
	c.cfg.Logger.Info("forgot transient nodes that are down", "nodes", silent)
}

// forget deletes the records of nodes from the catalog. It skips any node whose record has changed after the catalog since.
func (c *Cluster) forget(ctx context.Context, since *catalog.State, nodes []string) (*catalog.State, error) {
	return c.edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		return s.Forget(slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return !s.SameNode(since, id) }))
	})
}

// describeParticipants is like describeMembers for all participants, and is used by a format raise. It makes the cluster forget
// unresponsive nodes without replicas, so that they cannot block the raise. Their release is checked if they join again.
func (c *Cluster) describeParticipants(ctx context.Context, state *catalog.State) (nodes []string, described []base.NodeFormat) {
	described = c.describeMembers(ctx, placement.IDs(state.Participants()))
	var silent []string
	for _, d := range described {
		if n, _ := state.Node(d.Node); d.Error != "" && !n.Member() {
			silent = append(silent, d.Node)
		}
	}
	if len(silent) > 0 {
		if now, err := c.forget(ctx, state, silent); err == nil {
			described = slices.DeleteFunc(described, func(d base.NodeFormat) bool { return !now.SameNode(state, d.Node) && slices.Contains(silent, d.Node) })
		}
	}
	for _, d := range described {
		nodes = append(nodes, d.Node)
	}
	return nodes, described
}

// forgetSelf makes the cluster forget this node, which has no replicas.
func (c *Cluster) forgetSelf(ctx context.Context) error {
	self := c.cfg.NodeID
	_, err := c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if !c.isListed(s) {
			return nil, nil
		}
		if !s.Forgettable(self) {
			return nil, fmt.Errorf("%w: the drain of node %s was canceled", base.ErrConflict, self)
		}
		return s.Forget([]string{self})
	})
	return err
}

// leaveAtClose makes the cluster forget a node without replicas.
func (c *Cluster) leaveAtClose() {
	c.removingSelf.Add(1)
	ctx, cancel := context.WithTimeout(context.Background(), forgetTimeout)
	defer cancel()
	if err := c.forgetSelf(ctx); err != nil {
		c.cfg.Logger.Info("closing without reaching the cluster, which will forget this node later", "error", err)
	}
}

// isListed reports whether a catalog has this node, with its directory, as a participant.
func (c *Cluster) isListed(s *catalog.State) bool {
	n, _ := s.Node(c.cfg.NodeID)
	return n.Participates() && n.Directory == *c.directory.Load()
}

// mustRegister reports whether this node must write its catalog record again, because the cluster has forgotten it, or because
// its recorded kind or protections are out of date.
func (c *Cluster) mustRegister(s *catalog.State) bool {
	if c.removingSelf.Load() > 0 || c.checkCurrent(s) != nil {
		return false
	}
	n, _ := s.Node(c.cfg.NodeID)
	return !c.isListed(s) || n.Kind != s.KindFor(c.cfg.kind()) || n.Protections != s.ProtectionsFor(c.cfg.declared())
}

// beginLeave marks this transient node as draining. Unlike Drain it does not ask whether another node can take the replicas, since
// Kubernetes starts the successor of an evicted pod later. The reconciler keeps the replicas here until then.
func (c *Cluster) beginLeave(ctx context.Context) error {
	c.leaveInterrupted.Store(false)
	if n, _ := c.catalog.State().Node(c.cfg.NodeID); !n.Drains() { // if it already drains, an operator asked for that, and a restart must not undo it
		if err := c.setLeaving(leaveDraining); err != nil {
			return err
		}
	}
	for {
		var refusal error
		_, err := c.edit(ctx, func(s *catalog.State) (writes []base.Write, _ error) {
			writes, refusal = s.SetState(c.cfg.NodeID, catalog.Draining, c.cfg.Clock())
			return writes, refusal
		})
		switch failed := c.host.Load().Err(); {
		case err == nil:
			return nil
		case failed != nil:
			return failed
		case refusal == nil && !isTemporary(err) && !errors.Is(err, base.ErrConflict):
			return err
		}
		if ended := c.poll(ctx); ended != nil { // wait until another node is active, or this one has rejoined
			return fmt.Errorf("node %s is still waiting to hand over its replicas (%v): %w", c.cfg.NodeID, err, ended)
		}
	}
}

// setLeaving saves the progress of Leave in the MEMBERSHIP file.
func (c *Cluster) setLeaving(stage leaveStage) error {
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	if c.membership.Leaving == stage {
		return nil
	}
	c.membership.Leaving = stage
	return c.saveLocked()
}

// cancelLeave makes this node active again if the Leave of its previous start was interrupted.
func (c *Cluster) cancelLeave(ctx context.Context) error {
	if !c.leaveInterrupted.Load() {
		return nil
	}
	_, err := c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if !c.leaveInterrupted.Load() {
			return nil, nil
		}
		return s.SetState(c.cfg.NodeID, catalog.Active, c.cfg.Clock())
	})
	if err != nil || !c.leaveInterrupted.CompareAndSwap(true, false) {
		return err
	}
	return c.setLeaving(notLeaving)
}

// removedItself reports whether the Leave of a previous start has removed this node. That is how a transient node leaves until the
// upgrade is finalized. Such a node joins again with a new directory ID, whereas a removal by an operator is final.
func (c *Cluster) removedItself(s *catalog.State) bool {
	n, _ := s.Node(c.cfg.NodeID)
	return c.cfg.Transient && c.membership.Leaving == leaveRemoving && n.State == catalog.Removed && n.Directory == c.membership.Directory
}

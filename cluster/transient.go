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

// This file has what concerns nodes that the cluster may forget: see Config.Transient and Config.NoReplicas.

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

// checkMayJoinWithoutReplicas returns an error unless the cluster has the format that records such nodes. An older release would give them replicas.
func (c *Cluster) checkMayJoinWithoutReplicas(ctx context.Context, s *catalog.State) error {
	if s.KindFor(catalog.NoReplicas) == catalog.NoReplicas {
		return nil
	}
	if !s.Founded() || begunFormat(s, c.describeMembers(ctx, placement.MemberIDs(s))) >= base.Format060 {
		return fmt.Errorf("%w: the cluster is still moving to the format for nodes without replicas", base.ErrUnavailable)
	}
	return errNoReplicasNotFinalized()
}

// errNoReplicasNotFinalized is not ErrUnavailable, on which the node would keep asking.
func errNoReplicasNotFinalized() error {
	return base.OfKind(base.ErrInvalid, base.NotFinalized("Cluster.NoReplicas (--no-replicas)"))
}

// heardLately reports whether a node without replicas has shown that it runs. It probes the members that it watches.
func (c *Cluster) heardLately(node string) bool {
	return node == c.cfg.NodeID || time.Since(c.presence.heardFrom(node)) < heardTimeout || c.presence.resultOf(node) == probeAnswered
}

// replicalessContext bounds a request to a node without replicas, so that one that has gone delays nothing.
func (c *Cluster) replicalessContext(ctx context.Context, node string) (context.Context, context.CancelFunc) {
	if c.cfg.NoReplicas || c.heardLately(node) { // such nodes do not probe one another
		return context.WithTimeout(ctx, pushTimeout)
	}
	return context.WithTimeout(ctx, briefTimeout)
}

// forgetSilent makes the cluster forget the transient nodes that have no replicas and have been silent for stableTime. One that was
// only paused or cut off joins again. Only the reconciler calls it.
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

// forget makes the cluster forget nodes, but not one that has joined again since a State.
func (c *Cluster) forget(ctx context.Context, since *catalog.State, nodes []string) (*catalog.State, error) {
	return c.edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		return s.Forget(slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return !s.SameNode(since, id) }))
	})
}

// describeParticipants is describeMembers for a raise. It forgets the nodes without replicas that do not answer, so that they veto
// nothing. Their release is checked if they join again.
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

// mustRegister reports whether the catalog has forgotten this node, or has another kind or other protections for it than it could have.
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
	if n, _ := c.catalog.State().Node(c.cfg.NodeID); !n.Drains() { // else an operator has drained it, which a restart must not undo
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
		case refusal == nil && !isPassing(err) && !errors.Is(err, base.ErrConflict):
			return err
		}
		if ended := c.poll(ctx); ended != nil { // this is the last active node, or it has to join again first
			return fmt.Errorf("node %s is still waiting to hand over its replicas (%v): %w", c.cfg.NodeID, err, ended)
		}
	}
}

// setLeaving saves how far Leave has come.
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
// upgrade is finalized. It joins again with a new directory id, whereas the removal by an operator is final.
func (c *Cluster) removedItself(s *catalog.State) bool {
	n, _ := s.Node(c.cfg.NodeID)
	return c.cfg.Transient && c.membership.Leaving == leaveRemoving && n.State == catalog.Removed && n.Directory == c.membership.Directory
}

package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/shard"
)

// CanStop reports whether every shard and the catalog would keep a quorum if node stopped, either now or after the pending moves.
// unfit maps nodes whose votes must not be counted to the reason. It fails with ErrNotFound for an unknown node.
func (c *Cluster) CanStop(ctx context.Context, node string, unfit map[string]string) (base.StopCheck, error) {
	check := base.StopCheck{Node: node, Shards: []int{}}
	o, err := c.observeOrUseCached(ctx)
	if err != nil {
		return check, err
	}
	if n, _ := o.State.Node(node); !n.Participates() {
		return check, fmt.Errorf("%w: there is no node %q", base.ErrNotFound, node)
	} else if !n.Member() {
		check.OK = true
		return check, nil
	}
	if check = o.StopCheck(node, unfit); !check.OK {
		return check, nil
	}
	// A lag of a few entries may amount to a gigabyte, or to a whole snapshot transfer. The other replicas must therefore reach
	// the log index that their leaders have now.
	required := map[base.GroupID]uint64{}
	for began := time.Now(); ; {
		if check = o.SettledStopCheck(node, unfit, required); check.OK {
			return o.StopCheckAhead(node, unfit, o.Nodes(&c.reconciler.failures, c.deadNodeGrace())), nil
		}
		if time.Since(began) >= stopCheckTime || c.sleep(ctx, tick/5) != nil {
			return check, nil
		}
		if o, err = c.observeOrUseCached(ctx); err != nil {
			return check, err
		}
	}
}

// stopCheckTime is how long CanStop waits for an election to end, and for slightly lagging replicas to catch up.
const stopCheckTime = 2 * time.Second

// PlanDrain returns the replicas that draining node would move, and changes nothing. Like Drain, it fails if no other node could
// take the replicas. Unlike Drain, it succeeds if too few replicas would be left.
func (c *Cluster) PlanDrain(ctx context.Context, node string) (base.DrainPlan, error) {
	plan := base.DrainPlan{Node: node, Moves: []base.Move{}}
	o, err := c.observe(ctx)
	if err != nil {
		return plan, err
	}
	if _, err := o.State.SetState(node, catalog.Draining, c.cfg.Clock()); err != nil {
		return plan, err
	}
	nodes, groups := o.Nodes(&c.reconciler.failures, c.deadNodeGrace()), o.Groups()
	plan.Wanted = placement.RequiredReplicas(o.State.Settings())
	plan.Copies = shard.ReplicasWithout(nodes, groups, node)
	for i := range nodes {
		if nodes[i].ID == node && nodes[i].State != shard.NodeGone {
			nodes[i].State = shard.NodeDraining
		}
	}
	target := shard.Target(nodes, groups)
	for _, m := range o.ByShard(shard.Moves(nodes, groups, target)).Moves {
		if m.From == node && m.Shard != int(base.CatalogShard) {
			plan.Moves = append(plan.Moves, m)
		}
	}
	plan.Bytes = c.diskUsage(ctx, o)[node].Bytes
	return plan, nil
}

// Moves returns the replica moves that remain until the target placement is reached.
func (c *Cluster) Moves(ctx context.Context) (base.Plan, error) {
	o, err := c.observe(ctx)
	if err != nil {
		return base.Plan{}, err
	}
	p := placement.Next(o, &c.reconciler.failures, c.deadNodeGrace())
	return o.ByShard(shard.Moves(p.Nodes, p.Groups, p.Target)), nil
}

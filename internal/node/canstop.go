package node

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/diagnosis"
)

// CanStop reports whether a node can be stopped without an outage.
func (n *Node) CanStop(ctx context.Context, node string) (base.StopCheck, error) {
	return inspect(ctx, n, "canstop", func() (base.StopCheck, error) {
		switch {
		case n.member != nil:
			return n.canStop(ctx, node)
		case node != n.id:
			return base.StopCheck{}, fmt.Errorf("%w: there is no node %q", base.ErrNotFound, node)
		}
		return base.StopCheck{Node: node, Shards: []int{}, Reason: "it is the only node, so stopping it causes an outage"}, nil
	})
}

// stopCheckWait is how long canStop repeats its check while the preflight is running. cachectl and the server wait 30 s for the response.
const stopCheckWait = 26 * time.Second

// canStop repeats the check while the node's preflight is running, so that the response is about the present state of the cluster.
func (n *Node) canStop(ctx context.Context, node string) (base.StopCheck, error) {
	end := time.Now().Add(stopCheckWait)
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < stopCheckWait+time.Second {
		end = deadline.Add(-time.Second)
	}
	needed := archiveStopCheck{n: n, node: node}.whyNeeded(ctx)
	check, err := n.checkStop(ctx, node, needed)
	if err != nil {
		return check, err
	}
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	for check.RestartUnknown && time.Until(end) > restartCheckWait {
		next, err := n.checkStop(ctx, node, needed)
		if err != nil || ctx.Err() != nil { // after the deadline, healthy nodes would appear unresponsive
			break
		}
		check = next
	}
	return check, nil
}

// checkStop makes all nodes test their connections, and makes the node to be stopped check that it could start again. It then
// determines whether the remaining nodes could keep serving. needed is the reason why the archive depends on that node, or "".
func (n *Node) checkStop(ctx context.Context, node, needed string) (base.StopCheck, error) {
	now := n.cfg.Clock()
	v := diagnosis.View{Self: n.id, Expired: n.member.peers.Expired(now)}
	v.Reports, v.Evidence = n.collect(ctx, question{Dial: true, Preflight: node})
	unfit := v.Unfit(node, now)
	check, err := n.member.cluster.CanStop(ctx, node, unfit)
	if err != nil || !check.OK {
		return check, err
	}
	if why := diagnosis.NoneServes(v.Reports, node, unfit); why != "" {
		check.Reason = "no other node would serve: " + why
	} else if needed != "" {
		check.Reason = needed
	} else if why := v.CannotRestart(node); why != "" {
		check.Reason = why
		check.CannotRestart = true
		check.RestartUnknown = strings.HasPrefix(why, restartUnknown)
	}
	check.OK = check.Reason == ""
	return check, nil
}

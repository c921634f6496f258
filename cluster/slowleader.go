package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/distributedcache/cache/replication"
)

// askWhileLeader sends the request to node. Once timeout has passed, it cancels the request as soon as another node is reported
// to lead the group. It does not cancel otherwise, because a retry would only add load to the slow node or network.
func (a *routedRequest) askWhileLeader(ctx context.Context, node string, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	late := time.AfterFunc(timeout, func() {
		defer close(watched)
		a.timeouts++
		a.c.links.Doubt(node)
		for a.mayLead(ctx, node) && a.c.sleep(ctx, maxBackoff/2) == nil {
		}
		cancel(context.DeadlineExceeded)
	})
	answer, err := a.send(ctx, node, a.request)
	if cancel(nil); !late.Stop() {
		<-watched
	}
	return answer, err
}

// mayLead reports whether node may still be the leader: neither the local replica nor another replica names a different one.
func (a *routedRequest) mayLead(ctx context.Context, node string) bool {
	isOther := func(leader string) bool { return leader != "" && leader != node }
	if a.find() != a.group || isOther(a.c.leaderNode(a.group)) {
		return false
	}
	if _, asked := a.asking.LoadOrStore(a.group, true); !asked {
		a.askForLeader(ctx, node)
		a.asking.Delete(a.group)
	}
	return !isOther(a.Leader(a.group))
}

// askForLeader asks a random replica, on neither this node nor the slow one, who leads the group, and records the answer.
func (a *routedRequest) askForLeader(ctx context.Context, slow string) {
	others := slices.DeleteFunc(a.replicas(a.group), func(node string) bool { return node == slow || node == a.c.cfg.NodeID })
	if len(others) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, minAttemptTimeout)
	defer cancel()
	asked := others[rand.N(len(others))]
	_, err := a.send(ctx, asked, replication.BarrierRequest(a.group))
	if leader, _ := redirect(err); leader != "" {
		a.setLeader(a.group, leader)
	} else if err == nil {
		a.setLeader(a.group, asked)
	}
}

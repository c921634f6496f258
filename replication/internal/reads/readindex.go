package reads

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4"

	"github.com/distributedcache/cache/internal/base"
)

// errBehind says that the local replica cannot be confirmed as current, though others may be able
// to serve.
var errBehind = errors.New("the replica has lost contact with its group")

// ReadIndex runs raft's ReadIndex until it succeeds for replica r. It gives up after 2 * AttemptTimeout, because other nodes can serve
// instead, and the replica may have been removed without knowing it. A leader whose disk works waits for RequestTimeout instead.
func (g *Group) ReadIndex(r *GroupReplica) error {
	return g.readIndex(time.Now(), 2*g.node.AttemptTimeout, r)
}

// readIndex is ReadIndex with a timeout that counts from started. A request may be lost, so it sends another after each
// AttemptTimeout. On slow disks each request takes several syncs, so late responses to earlier requests still count, and a leader also
// tries ConfirmLeader, which needs no sync.
func (g *Group) readIndex(started time.Time, timeout time.Duration, r *GroupReplica) error {
	n := g.node
	var late lateRequests
	for !late.anyCompleted() {
		if err := g.mayAwaitIndex(time.Since(started), timeout, r); err != nil {
			return err
		}
		term, leads := g.LeaderTerm()
		wait := n.AttemptTimeout
		if leads {
			wait /= checkTimeoutDivisor
		}
		rs, err := n.Engine.ReadIndex(g.ID, n.RequestTimeout)
		switch {
		case err == nil:
			result, ended := g.AwaitResult(n.background, rs, term, wait) // unlike a proposal, it need not delay Close
			switch {
			case result.Completed():
				return nil
			case ended: // raft dropped the request, because there is no leader yet
			case g.ConfirmLeader(n.background):
				return nil
			default:
				late = append(late, rs)
			}
		case errors.Is(err, dragonboat.ErrShardClosed), errors.Is(err, dragonboat.ErrShardNotFound):
			return errBehind
		case errors.Is(err, dragonboat.ErrClosed):
			return base.ErrClosed
		default:
			g.Pause()
		}
	}
	return nil
}

// mayAwaitIndex returns nil if ReadIndex is worth another attempt, and otherwise the reason why it is not.
func (g *Group) mayAwaitIndex(waited, timeout time.Duration, r *GroupReplica) error {
	n := g.node
	if g.isHealthyLeader() { // no other node can serve
		timeout = n.RequestTimeout
	}
	switch {
	case n.Engine.Fence().Down():
		return fmt.Errorf("%w: this node has failed: %v", base.ErrUnavailable, n.Engine.Fence().Err())
	case n.Stopped():
		return base.ErrClosed
	case waited > timeout || g.Replica.Load() != r:
		return errBehind
	}
	return nil
}

// rotationSaves is how many times longer than usual a save of the raft log may take if it begins a new log file: it needs three syncs,
// and may first wait for the sync of another worker.
const rotationSaves = 4

// isHealthyLeader reports whether this node leads the group, and would notice a loss of its leadership. Raft steps down without a quorum,
// but only between two saves of its log. So the running save must not have taken longer than a save that begins a new log file.
func (g *Group) isHealthyLeader() bool {
	n := g.node
	_, leads := g.LeaderTerm()
	return leads && n.Engine.SavingFor() < n.AttemptTimeout+rotationSaves*n.Engine.SlowSave()
}

// lateRequests are requests to Raft that got no response in time. Each still finishes within the timeout that it was made with.
type lateRequests []*dragonboat.RequestState

// anyCompleted drops the requests that have ended, and reports whether one of them has succeeded.
func (l *lateRequests) anyCompleted() (completed bool) {
	*l = slices.DeleteFunc(*l, func(rs *dragonboat.RequestState) bool {
		select {
		case result := <-rs.ResultC():
			rs.Release()
			completed = completed || result.Completed()
			return true
		default:
			return false
		}
	})
	return completed
}

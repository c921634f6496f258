package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/replication"
)

const (
	// minBackoff and maxBackoff bound the delay between attempts, which is a quarter of the time that the request has taken so
	// far. A request thus waits only slightly longer than an election, which takes a few hundred milliseconds, without
	// flooding a group that has no leader.
	minBackoff = 2 * time.Millisecond
	maxBackoff = 100 * time.Millisecond
	// minAttemptTimeout is the time after which the first attempt may be abandoned, since its node may be unreachable; see
	// askWhileLeader. The timeout doubles each time it expires, up to maxAttemptTimeout. Several attempts of one request may
	// therefore be in flight.
	minAttemptTimeout = 400 * time.Millisecond
	maxAttemptTimeout = 10 * time.Second
)

// Leader returns the node that last answered for a group, or that a redirect named. It returns "" if there is none.
func (r *router) Leader(group base.GroupID) string {
	node, _ := r.leaders.Load(group)
	name, _ := node.(string)
	return name
}

// setLeader records which node leads a group; "" if that is not known.
func (r *router) setLeader(group base.GroupID, node string) {
	if node == "" {
		r.leaders.Delete(group)
	} else if node != r.Leader(group) {
		r.leaders.Store(group, node)
	}
}

// Ask sends a request to the leader of a group until it is answered. Each attempt calls group, since shards may be regrouped.
func (r *router) Ask(ctx context.Context, group func() base.GroupID, request []byte) ([]byte, error) {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, giveUpTimeout)
		defer cancel()
	}
	a := routedRequest{router: r, find: group, request: request, began: time.Now()}
	for {
		answer, err, done := a.attempt(ctx)
		if done {
			return answer, err
		}
		if err := a.backoff(ctx); err != nil {
			return nil, a.unavailable(ctx, err)
		}
	}
}

// routedRequest is a request to the leader of a group.
type routedRequest struct {
	*router
	find         func() base.GroupID // returns the group that currently has the request's shard
	group        base.GroupID        // the group of the last attempt
	request      []byte
	began        time.Time
	attempts     int
	timeouts     int // attempts that reached their timeout
	next         int // index of the replica to try when no leader is known
	maybeApplied bool
	err          error // the error of the last attempt
}

// attempt sends the request to one node. done is true if the answer or error is final, and false if the caller should retry.
func (a *routedRequest) attempt(ctx context.Context) (answer []byte, err error, done bool) {
	a.attempts++
	a.group = a.find()
	node := a.candidate()
	if node == "" {
		a.err = fmt.Errorf("%w: no node is known to have group %d", base.ErrUnavailable, a.group)
		a.c.wakeRefresh()
		return nil, nil, false
	}
	answer, err = a.askWhileLeader(ctx, node, backoff.Delay(minAttemptTimeout, maxAttemptTimeout, a.timeouts))
	if err == nil {
		a.setLeader(a.group, node)
		return answer, nil, true
	}
	a.err = err
	if leader, redirected := redirect(err); redirected {
		if leader == node {
			leader = ""
		}
		a.setLeader(a.group, leader)
		return nil, nil, false
	}
	a.maybeApplied = a.maybeApplied || peer.MayBeApplied(err)
	if !errors.Is(err, base.ErrUnavailable) && !errors.Is(err, base.ErrIndeterminate) && !errors.Is(err, base.ErrClosed) {
		return nil, a.outcome(err), true
	}
	a.setLeader(a.group, "")
	if a.attempts%4 == 0 {
		a.c.wakeRefresh() // the replicas may have moved
	}
	return nil, nil, false
}

// candidate returns the node to ask next. Odd attempts use the leader according to the local replica, which learns of a new
// leader first. Even attempts use the leader that other nodes have named, because the local replica may be partitioned.
// If no leader is known, candidate rotates through the group's replicas.
func (a *routedRequest) candidate() string {
	node := a.Leader(a.group)
	if a.attempts%2 == 1 {
		node = a.c.leaderNode(a.group)
	}
	if node != "" {
		return node
	}
	nodes := a.replicas(a.group)
	if len(nodes) == 0 {
		return ""
	}
	a.next++
	return nodes[a.next%len(nodes)]
}

// backoff waits before the next attempt. The second attempt starts immediately, because it has a better candidate.
func (a *routedRequest) backoff(ctx context.Context) error {
	if a.attempts <= 1 {
		return ctx.Err()
	}
	limit := min(max(minBackoff, time.Since(a.began)/4), maxBackoff)
	return a.c.sleep(ctx, backoff.EqualJitter(limit))
}

// unavailable returns the error for an abandoned request. cause is the error that interrupted its backoff.
func (a *routedRequest) unavailable(ctx context.Context, cause error) error {
	err := fmt.Errorf("%w: group %d did not answer in %d attempts: %v", base.ErrUnavailable, a.group, a.attempts, a.err)
	if ctx.Err() != nil {
		err = fmt.Errorf("%w (%w)", err, base.Ended(ctx))
	} else if errors.Is(cause, base.ErrClosed) {
		err = fmt.Errorf("%w (%w)", err, base.ErrClosed)
	}
	return a.outcome(err)
}

// outcome wraps err in a base.Error that tells whether the request may have been applied.
func (a *routedRequest) outcome(err error) error {
	e := &base.Error{Outcome: base.OutcomeNotApplied, Err: err}
	if a.maybeApplied {
		e.Outcome = base.OutcomeUnknown
	}
	if below, ok := errors.AsType[*base.Error](a.err); ok {
		e.RetryAfter = below.RetryAfter
	}
	return e
}

// redirect reports whether err is a not-leader error, and returns the leader that it names, if any.
func redirect(err error) (node string, redirected bool) {
	if here, ok := errors.AsType[*replication.NotLeaderError](err); ok {
		return here.Node, true
	}
	var there *base.RemoteError
	if errors.As(err, &there) && there.Kind == replication.NotLeaderDetails {
		return string(there.Details), true
	}
	return "", false
}

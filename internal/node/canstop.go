package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diagnosis"
	"github.com/distributedcache/cache/internal/outside"
)

// CanStop reports whether a node can be stopped without an outage.
func (n *Node) CanStop(ctx context.Context, node string) (base.StopCheck, error) {
	return look(ctx, n, "canstop", func() (base.StopCheck, error) {
		switch {
		case n.member != nil:
			return n.canStop(ctx, node)
		case node != n.id:
			return base.StopCheck{}, fmt.Errorf("%w: there is no node %q", base.ErrNotFound, node)
		}
		return base.StopCheck{Node: node, Shards: []int{}, Reason: "it is the only node, so stopping it causes an outage"}, nil
	})
}

// canStop has the nodes test their connections, and the one that is to stop its start. It then asks whether the others would do.
func (n *Node) canStop(ctx context.Context, node string) (base.StopCheck, error) {
	now := n.cfg.Clock()
	v := diagnosis.View{Self: n.id, Expired: n.member.peers.expired(now)}
	v.Reports, v.Evidence = n.collect(ctx, question{Dial: true, Preflight: node})
	unfit := v.Unfit(node, now)
	check, err := n.member.cluster.CanStop(ctx, node, unfit)
	if err != nil || !check.OK {
		return check, err
	}
	if why := diagnosis.NoneServes(v.Reports, node, unfit); why != "" {
		check.OK, check.Reason = false, "no other node would serve: "+why
	} else if why := v.CannotRestart(node); why != "" {
		check.OK, check.CannotRestart, check.Reason = false, true, why
	}
	return check, nil
}

const (
	// restartCheckWait is how long a report waits for the preflight, within the timeout of the request.
	restartCheckWait = 1500 * time.Millisecond
	// restartCheckTimeout bounds the preflight itself, like a call of a key provider.
	restartCheckTimeout = 30 * time.Second
	// restartCheckLifetime is how long a result is reused, which limits the calls of a key provider.
	restartCheckLifetime = time.Second
	// missedCheckLifetime replaces it for a result that came too late for its caller, so that one who polls gets it.
	missedCheckLifetime = 10 * time.Second
)

// restartChecks runs the preflights of an open node, one at a time.
type restartChecks struct {
	calls outside.Group

	mu   sync.Mutex // a leaf lock; protects last
	last *restartCheck
}

// restartCheck is one preflight. The other fields are set before done is closed.
type restartCheck struct {
	done     chan struct{}
	obstacle string
	expires  time.Time
}

// current reports whether the check is running, or recent.
func (c *restartCheck) current() bool {
	select {
	case <-c.done:
		return time.Now().Before(c.expires)
	default:
		return true
	}
}

// whyNoRestart returns why this node would not start again with its options; "" if it would.
func (n *Node) whyNoRestart() string {
	r := &n.restartChecks
	r.mu.Lock()
	if r.last == nil || !r.last.current() {
		check := &restartCheck{done: make(chan struct{})}
		r.last = check
		go func() { _ = r.calls.Do(context.Background(), func() error { n.runRestartCheck(check); return nil }) }()
	}
	check := r.last
	r.mu.Unlock()
	select {
	case <-check.done:
		return check.obstacle
	case <-time.After(restartCheckWait):
		return "cannot tell yet whether " + n.id + " would start again, because its key provider, certificate provider or disk is slow; try again"
	}
}

func (n *Node) runRestartCheck(check *restartCheck) {
	defer close(check.done)
	ctx, release := n.life.Until(context.Background())
	defer release()
	ctx, cancel := context.WithTimeout(ctx, restartCheckTimeout)
	defer cancel()
	began, calls := time.Now(), &n.restartChecks.calls
	var reasons []string
	for _, obstacle := range preflight(ctx, n.cfg, calls) {
		reasons = append(reasons, obstacle.Err.Error())
	}
	if n.cfg.CheckRestart != nil {
		if err := calls.Do(ctx, func() error { return n.cfg.CheckRestart(ctx) }); err != nil {
			reasons = append(reasons, err.Error())
		}
	}
	if len(reasons) > 0 {
		check.obstacle = n.id + " would not start again: " + strings.ReplaceAll(strings.Join(reasons, "; "), "\n", "; ")
	}
	lifetime := restartCheckLifetime
	if time.Since(began) >= restartCheckWait {
		lifetime = missedCheckLifetime
	}
	check.expires = time.Now().Add(lifetime)
}

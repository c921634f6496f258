package node

import (
	"context"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base/outside"
)

const (
	// restartCheckWait is how long a report waits for the preflight. It is shorter than the timeout of the request for the report.
	restartCheckWait = 1500 * time.Millisecond
	// restartCheckTimeout bounds the preflight itself. It equals the timeout of a call to a key provider.
	restartCheckTimeout = 30 * time.Second
	// restartCheckLifetime is how long a result is reused, which limits the calls of a key provider.
	restartCheckLifetime = time.Second
	// missedCheckLifetime is how long a result is kept while no caller has fetched it, so that a caller that polls once a minute gets it.
	missedCheckLifetime = 2 * time.Minute
	// restartUnknown is the prefix of the response while the preflight is running. It is part of the protocol since version 0.5.0.
	restartUnknown = "cannot tell yet whether "
)

// restartChecks runs the preflights of an open node, one at a time.
type restartChecks struct {
	calls outside.Group
	runs  outside.Shared[string] // the result is the reason why the node would not start, or ""
}

// whyNoRestart returns why this node would not start again with its current options, or "" if it would.
func (n *Node) whyNoRestart(ctx context.Context) string {
	r := &n.restartChecks
	check, mustFinish := r.runs.Join(restartCheckLifetime, missedCheckLifetime)
	if mustFinish {
		go func() { _ = r.calls.Do(context.Background(), func() error { n.runRestartCheck(check); return nil }) }()
	}
	select {
	case <-check.Done():
		return check.Result()
	case <-ctx.Done():
	case <-time.After(restartCheckWait):
	}
	return restartUnknown + n.id + " would start again, because its key provider, certificate provider or disk is slow; try again"
}

func (n *Node) runRestartCheck(check *outside.Run[string]) {
	var result string
	defer func() { check.Finish(result) }()
	ctx, release := n.life.Until(context.Background())
	defer release()
	ctx, cancel := context.WithTimeout(ctx, restartCheckTimeout)
	defer cancel()
	calls := &n.restartChecks.calls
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
		result = n.id + " would not start again: " + strings.ReplaceAll(strings.Join(reasons, "; "), "\n", "; ")
	}
}

package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"time"
)

// A frozen server accepts connections and requests, so it looks like one that works on a slow call. A health check tells them apart.
const (
	// healthTimeout is how long a server may take for a health check. It covers a TLS handshake across a continent.
	healthTimeout = 750 * time.Millisecond
	// healthLifetime is how long the results count, and how often a call that has no response yet consults them.
	healthLifetime = time.Second
)

var errFrozen = errors.New("the server responds neither to the call nor to a health check, while another server does")

// healthChecks has the latest results, which all calls share. It is safe for concurrent use.
type healthChecks struct {
	turn   chan struct{} // has an element while the fields below are used
	silent []bool        // by server
	at     time.Time
}

// abandonIfFrozen cancels an attempt once its server is found frozen. It returns when ctx ends, or the server has responded.
func (c *Client) abandonIfFrozen(ctx context.Context, server int, responded func() bool, cancel context.CancelCauseFunc) {
	for !responded() {
		if c.isFrozen(ctx, server) && !responded() {
			cancel(errFrozen)
			return
		}
		select {
		case <-time.After(healthLifetime):
		case <-ctx.Done():
			return
		}
	}
}

// isFrozen reports whether a server is silent while another one responds. If none does, the cause may be on this side.
func (c *Client) isFrozen(ctx context.Context, server int) bool {
	h := &c.health
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
		return false
	}
	if time.Since(h.at) >= healthLifetime {
		silent := c.checkHealth(ctx)
		if ctx.Err() != nil {
			return false
		}
		h.silent, h.at = silent, time.Now()
		for i := range silent {
			if silent[i] {
				c.places.avoid(i, true) // so that the servers of a frozen site do not each cost an attempt
			}
		}
	}
	return h.silent[server]
}

// checkHealth returns which servers did not respond in time; none, unless some server did. Any status counts as a response.
func (c *Client) checkHealth(ctx context.Context) (silent []bool) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, new(httptrace.ClientTrace)) // see contextRequired
	silent, responded := make([]bool, len(c.servers)), make([]bool, len(c.servers))
	var checks sync.WaitGroup
	for i, server := range c.servers {
		checks.Go(func() {
			r, err := http.NewRequestWithContext(ctx, http.MethodHead, server+"/healthz", nil)
			if err != nil {
				return
			}
			resp, err := c.http.Do(r)
			if err != nil {
				silent[i] = ctx.Err() != nil
				return
			}
			responded[i] = true
			_ = resp.Body.Close() // it is empty
		})
	}
	checks.Wait()
	if !slices.Contains(responded, true) {
		clear(silent)
	}
	return silent
}

package client

import (
	"context"
	"errors"
	"net/http/httptrace"
	"sync/atomic"
)

// maxStaleConnections bounds the attempts on connections that concurrent calls return to the pool during a reconnect.
const maxStaleConnections = 8

// reconnect repeats a request that was rejected, until it has gone over a new connection. A connection keeps the client
// certificate of its handshake, which may have expired and been renewed since.
func (c *Client) reconnect(ctx context.Context, server string, q *request) (*answer, error) {
	var reused atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { reused.Store(info.Reused) }})
	for attempt := 1; ; attempt++ {
		c.network.CloseIdleConnections()
		a, err := c.exchange(ctx, server, "", q)
		if !errors.Is(err, ErrUnauthenticated) || !reused.Load() || attempt == maxStaleConnections {
			return a, err
		}
	}
}

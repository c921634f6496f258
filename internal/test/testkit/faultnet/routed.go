package faultnet

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/mux"
)

// The times are those of a mux.Mux on Linux.
const (
	handshakeTrips = 3 // round trips: TCP, TLS and the hello
	firstResend    = time.Second
	dialTimeout    = 10 * time.Second
	deadPeerAfter  = 5 * time.Second
)

var errTimedOut = fmt.Errorf("faultnet: %w", syscall.ETIMEDOUT)

// Route makes the network one between machines, where it was like that inside a machine. A dial takes the round trips of its
// handshakes, and hangs at a partition. A node that is Cut neither ends its connections nor refuses new ones.
func (n *Net) Route() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.routed = true
}

// reach waits for as long as a dial takes. It fails if the other machine stays silent.
func (n *Net) reach(ctx context.Context, from *Endpoint, target string) error {
	_, to := mux.SplitTarget(target)
	giveUp := time.Now().Add(dialTimeout)
	for pause := firstResend; time.Now().Before(giveUp); pause *= 2 {
		if takes, answers := n.handshake(from, to); answers {
			return sleep(ctx, takes)
		}
		if err := sleep(ctx, min(pause, time.Until(giveUp))); err != nil {
			return err
		}
	}
	return errTimedOut
}

// handshake returns after how long a dial is accepted or refused, if the other machine answers.
func (n *Net) handshake(from *Endpoint, to string) (takes time.Duration, answers bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	roundTrip := 2 * (n.mu.latency + n.mu.distances[pair{from.addr, to}] + n.mu.limps[from.addr].Delay + n.mu.limps[to].Delay)
	switch {
	case !n.mu.routed || from.closed:
		return 0, true
	case n.mu.dark[to] || n.blockedLocked(pair{from.addr, to}) || n.blockedLocked(pair{to, from.addr}):
		return 0, false
	case n.mu.nodes[to] == nil:
		return roundTrip, true
	}
	return handshakeTrips * roundTrip, true
}

func sleep(ctx context.Context, d time.Duration) error {
	if d == 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// darkenLocked ends the connections of a node on its own side. The other sides notice that after deadPeerAfter.
func (n *Net) darkenLocked(e *Endpoint) {
	n.mu.dark[e.addr] = true
	for c := range n.mu.conns {
		in, out := c.in, c.out
		if c.ends[0] != e {
			in, out = out, in
		}
		if c.ends[0] != e && c.ends[1] != e {
			continue
		}
		in.reader.fail(net.ErrClosed)
		out.writer.fail(net.ErrClosed)
		in.dark, out.dark = true, true
		n.timeOut(c)
	}
}

// timeOut ends a connection after deadPeerAfter.
func (n *Net) timeOut(c *conn) {
	time.AfterFunc(deadPeerAfter, func() { n.cutIf(func(other *conn) bool { return other == c }) })
}

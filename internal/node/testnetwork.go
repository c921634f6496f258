package node

import (
	"bytes"
	"context"
	"fmt"
	"runtime"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

type networkKey struct{}

type testNetwork struct {
	network replication.Network
	addr    string
}

// WithNetwork returns a context that makes Open use network, at addr, instead of a TCP port.
// Tests of the public API use it to run clusters in simulated time.
func WithNetwork(ctx context.Context, network replication.Network, addr string) context.Context {
	return context.WithValue(ctx, networkKey{}, testNetwork{network, addr})
}

// takeNetwork configures the network that WithNetwork stored in ctx, if there is one.
func (c *ClusterConfig) takeNetwork(ctx context.Context) {
	if n, ok := ctx.Value(networkKey{}).(testNetwork); ok && c != nil {
		c.Network, c.Advertise = n.network, n.addr
	}
}

// CheckBubble refuses to open a cluster node on real sockets inside a testing/synctest bubble. A goroutine that waits
// for a socket stops the bubble's clock, so neither an election nor the caller's deadline would ever come.
func (c *ClusterConfig) CheckBubble(ctx context.Context) error {
	if c == nil || ctx.Value(networkKey{}) != nil || !inBubble() {
		return nil
	}
	return fmt.Errorf("%w: a cluster node cannot run in a testing/synctest bubble, because its sockets stop the bubble's clock; "+
		"open it outside the bubble, or leave Options.Cluster empty", base.ErrInvalid)
}

// inBubble reports whether the caller runs in a bubble. The runtime has no API for that, but names the bubble in
// the first line of a stack trace: "goroutine 7 [running, synctest bubble 1]:".
func inBubble() bool {
	var trace [128]byte
	header, _, _ := bytes.Cut(trace[:runtime.Stack(trace[:], false)], []byte("\n"))
	return bytes.Contains(header, []byte("synctest bubble"))
}

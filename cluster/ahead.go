package cluster

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication"
)

// tellAhead sends this node's version time to another node while versions are ahead of the wall clocks. A node otherwise learns
// the version time only from writes to its own replicas. Nodes with other groups, or that have restarted, would then judge
// expiry by a different time, possibly for days.
func (c *Cluster) tellAhead(ctx context.Context, node string) {
	if c.clock.off.Load() || c.clock.unverified.Load() { // a fast clock must not push the other nodes ahead
		return
	}
	if host := c.host.Load(); host != nil && host.ClockAhead() > c.cfg.MaxClockOffset {
		_, _ = c.call(ctx, node, methodAhead, wire.AppendUint64(nil, uint64(host.ReachedVersion()))) // the next probe round retries
	}
}

// handleAhead serves methodAhead: it advances this node's version time to the one that tellAhead has sent.
func handleAhead(host *replication.Host, request []byte) error {
	r := wire.NewReader(request)
	version := base.Version(r.Uint64())
	if err := r.Close(); err != nil {
		return fmt.Errorf("%w: %w", base.ErrInvalid, err)
	}
	host.ReachVersion(version)
	return nil
}

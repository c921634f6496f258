package cluster

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication"
)

// tellAhead sends the time of this node to another one while versions run ahead of the clocks. A node learns that time from the
// writes of its own replicas only: without this, nodes with other groups, or that have restarted, would judge expiry by
// another time for days.
func (c *Cluster) tellAhead(ctx context.Context, node string) {
	if c.clock.off.Load() || c.clock.unverified.Load() { // a clock that runs fast would take all others along
		return
	}
	if host := c.host.Load(); host != nil && host.ClockAhead() > c.cfg.MaxClockOffset {
		_, _ = c.call(ctx, node, methodAhead, wire.AppendUint64(nil, uint64(host.ReachedVersion()))) // repeated by the next round
	}
}

func handleAhead(host *replication.Host, request []byte) error {
	r := wire.NewReader(request)
	version := base.Version(r.Uint64())
	if err := r.Close(); err != nil {
		return fmt.Errorf("%w: %w", base.ErrInvalid, err)
	}
	host.ReachVersion(version)
	return nil
}

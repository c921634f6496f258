package cluster

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/cluster/internal/gossip"
	"github.com/distributedcache/cache/replication"
)

// alertClock is raised while this node's clock differs too much from those of most other nodes.
const alertClock = "clock_offset"

// clockMonitor tracks whether this node's clock can be trusted. A node refuses to lead while its clock is off or unverified,
// because leaders timestamp log entries.
type clockMonitor struct {
	off        atomic.Bool // the clock differs from most other nodes by more than Config.MaxClockOffset
	unverified atomic.Bool // the clock has jumped, and too few other clocks have been measured since

	last, jump time.Time // the last check and the last jump; used by selfCheckLoop only
}

// checkClock compares the clock of this node with those of the others.
func (c *Cluster) checkClock(host *replication.Host) {
	now, offsets, m := c.cfg.Clock(), c.gossip.Offsets(), &c.clock
	if !m.last.IsZero() && gossip.ClockStep(now.Round(0).Sub(m.last.Round(0)), now.Sub(m.last)) > c.cfg.MaxClockOffset {
		m.jump = now
	}
	m.last = now
	if m.unverified.Store(!gossip.MeasuredSince(offsets, c.gossipView().Alive, m.jump)); m.unverified.Load() {
		host.CorrectClock(0) // the jump may have fixed the clock, so drop the old correction
		return
	}
	ahead, off := gossip.ClockOff(offsets, now, c.cfg.MaxClockOffset)
	host.CorrectClock(ahead)
	if was := m.off.Swap(off); off == was {
		return
	}
	message := fmt.Sprintf("this node's clock differs from most other nodes by %v", ahead.Abs().Round(time.Millisecond))
	c.cfg.Alert(alertClock, message, off)
	if off {
		c.cfg.Logger.Error("this node will not lead until its clock is corrected", "others_ahead", ahead)
	} else {
		c.cfg.Logger.Info("this node's clock is back in sync")
	}
}

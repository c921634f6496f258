package alerting

import (
	"fmt"
	"time"
)

const (
	// applyLimit is the fraction of the time that an apply loop may be busy. It needs the remainder to catch up after a pause.
	applyLimit = 0.9
	// maxTransferTime is how long snapshot transfers may continue without an alert. A node that joins or is replaced normally gets
	// its data in minutes.
	maxTransferTime = 30 * time.Minute
	// maxTransferPause is the longest pause between two snapshot transfers that still belong to one repair. Pauses occur while the
	// cluster searches for missing replicas again, or changes its leader. maxSenderPause is the longest such pause for one sending
	// node, which is idle while the receivers install the data.
	maxTransferPause, maxSenderPause = time.Minute, 5 * time.Minute
)

// busyShare derives the fraction of the time that something was busy from a counter of its total busy time. The result is that of the
// last complete period.
type busyShare struct {
	began time.Time
	busy  time.Duration
	value float64
}

// observe records the current value of the counter, busy, and returns the fraction.
func (s *busyShare) observe(now time.Time, busy, period time.Duration) float64 {
	switch passed := now.Sub(s.began); {
	case s.began.IsZero():
		s.began, s.busy = now, busy
	case passed >= max(period, time.Second):
		s.value = float64(busy-s.busy) / float64(passed)
		s.began, s.busy = now, busy
	}
	return s.value
}

// checkApplyLoop raises ApplyBusy if an apply loop is busy nearly all the time.
func (w *Watch) checkApplyLoop(now time.Time, s *Sample) {
	busy := w.applied.observe(now, s.Applied, w.options.For/clearSpeedup)
	w.check(now, ApplyBusy, busy, applyLimit, w.options.For, func() string {
		help := "use larger batches or faster CPUs"
		if s.MoreGroups != nil {
			if groups := s.MoreGroups(); groups > 0 {
				help = fmt.Sprintf("if CPUs are idle, add Raft groups (cachectl regroup %d), otherwise use larger batches or faster CPUs", groups)
			}
		}
		return fmt.Sprintf("writes are queuing because an apply loop is busy %.0f%% of the time; %s", 100*busy, help)
	})
}

// Copies is what a node knows about the snapshot transfers in progress.
type Copies struct {
	Shards int // the shards that lack replicas while transfers are running; 0 if none is running
	// Sending is the time that this node has spent sending snapshots, Limited the part of it spent waiting for the bandwidth limit,
	// and Bytes the size of the snapshots. All are totals since the node started.
	Sending, Limited time.Duration
	Bytes            uint64
}

// transferProgress tracks one repair of a cluster by snapshot transfers, from when the first replica is missing until none is.
type transferProgress struct {
	began, seen time.Time // when shards were first and last seen to lack replicas; began is zero outside a repair
	sent        time.Time // when this node last sent snapshot data
	first, last Copies    // the measurements at began, and the latest ones
	most        int       // the highest number of shards that lacked replicas
}

// checkTransfers raises CopiesSlow if snapshot transfers have been running for too long. Only nodes that send snapshots raise it,
// because only they know the bottleneck.
func (w *Watch) checkTransfers(now time.Time, s Copies) {
	c := &w.transfers
	if s.Sending > c.last.Sending {
		c.sent = now
	}
	c.last = s
	switch {
	case s.Shards > 0 && c.began.IsZero():
		c.began, c.seen, c.first, c.most = now, now, s, s.Shards
	case s.Shards > 0:
		c.seen, c.most = now, max(c.most, s.Shards)
	case now.Sub(c.seen) >= maxTransferPause:
		c.began = time.Time{}
	}
	switch {
	case c.began.IsZero() || now.Sub(c.sent) >= maxSenderPause:
		w.set.Clear(CopiesSlow)
	case s.Shards > 0 && now.Sub(c.began) >= maxTransferTime:
		w.set.Raise(CopiesSlow, c.message(now))
	}
}

// message describes the progress of the transfers and their bottleneck.
func (c *transferProgress) message(now time.Time) string {
	limit := "the bottleneck is the disk, CPU or network of this node or of the receivers"
	if sending := c.last.Sending - c.first.Sending; 2*(c.last.Limited-c.first.Limited) > sending {
		limit = "the bottleneck is SnapshotBytesPerSec (--snapshot-mb-per-sec), so raise it"
	}
	return fmt.Sprintf("%d of %d shards are still under-replicated after %v of snapshot transfers (this node sent %d MB); %s",
		c.last.Shards, c.most, now.Sub(c.began).Round(time.Minute), (c.last.Bytes-c.first.Bytes)/1e6, limit)
}

package alerting

import (
	"fmt"
	"time"
)

const (
	// applyLimit is the share of the time that a log may spend on applying writes: it needs the rest to keep up after a
	// pause.
	applyLimit = 0.9
	// slowCopies is how long copies may be under way. A node that joins or is replaced gets its data in minutes.
	slowCopies = 30 * time.Minute
	// copyPause is the longest pause between two copies of the same work: the cluster looks anew for missing copies, and
	// its leader may change. senderPause is that of a node that sends them, whose receivers install the data meanwhile.
	copyPause, senderPause = time.Minute, 5 * time.Minute
)

// share is the part of the time in which a counter of busy time has grown, over the latest whole period.
type share struct {
	began time.Time
	busy  time.Duration
	value float64
}

// look takes in the counter and returns the share.
func (s *share) look(now time.Time, busy, period time.Duration) float64 {
	switch passed := now.Sub(s.began); {
	case s.began.IsZero():
		s.began, s.busy = now, busy
	case passed >= max(period, time.Second):
		s.value = float64(busy-s.busy) / float64(passed)
		s.began, s.busy = now, busy
	}
	return s.value
}

// applying checks whether the loop that applies a log has any rest.
func (w *Watch) applying(now time.Time, s *Sample) {
	busy := w.applied.look(now, s.Applied, w.options.For/clearSooner)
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

// Copies is what a node knows of the copies of shards that are being made.
type Copies struct {
	Shards int // that lack copies while some are being made; 0 if none is
	// Sending is the time for which this node has sent copies, Limited that in which they waited for their share of the
	// bandwidth, and Bytes their size, all since its start.
	Sending, Limited time.Duration
	Bytes            uint64
}

// copying follows the copies that a cluster makes, from when the first one is missing until none is.
type copying struct {
	began, seen time.Time // when shards have lacked copies first and last; zero: none does
	sent        time.Time // when this node has sent copies last
	first, last Copies
	most        int // shards that have lacked copies
}

// copies checks for how long copies have been under way. Only the nodes that send them know the limit, so the others have no
// alert.
func (w *Watch) copies(now time.Time, s Copies) {
	c := &w.copying
	if s.Sending > c.last.Sending {
		c.sent = now
	}
	c.last = s
	switch {
	case s.Shards > 0 && c.began.IsZero():
		c.began, c.seen, c.first, c.most = now, now, s, s.Shards
	case s.Shards > 0:
		c.seen, c.most = now, max(c.most, s.Shards)
	case now.Sub(c.seen) >= copyPause:
		c.began = time.Time{}
	}
	switch {
	case c.began.IsZero() || now.Sub(c.sent) >= senderPause:
		w.set.Clear(CopiesSlow)
	case s.Shards > 0 && now.Sub(c.began) >= slowCopies:
		w.set.Raise(CopiesSlow, c.message(now))
	}
}

// message says how far the copies are and which limit they are at.
func (c *copying) message(now time.Time) string {
	limit := "the bottleneck is the disk, CPU or network of this node or of the receivers"
	if sending := c.last.Sending - c.first.Sending; 2*(c.last.Limited-c.first.Limited) > sending {
		limit = "the bottleneck is SnapshotBytesPerSec (--snapshot-mb-per-sec), so raise it"
	}
	return fmt.Sprintf("%d of %d shards are still under-replicated after %v of snapshot transfers (this node sent %d MB); %s",
		c.last.Shards, c.most, now.Sub(c.began).Round(time.Minute), (c.last.Bytes-c.first.Bytes)/1e6, limit)
}

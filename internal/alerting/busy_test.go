package alerting

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// work has the counters of a sample grow by a share of each second.
func (n *node) work(passes time.Duration, s *Sample, applied, sending, limited float64) {
	part := func(share float64) time.Duration { return time.Duration(share * float64(time.Second)) }
	for range int(passes.Seconds()) {
		s.Applied += part(applied)
		s.Copies.Sending, s.Copies.Limited, s.Copies.Bytes = s.Copies.Sending+part(sending), s.Copies.Limited+part(limited), s.Copies.Bytes+uint64(1e6*sending)
		n.run(time.Second, *s, nil)
	}
}

func (n *node) message(name string) string {
	for _, a := range n.Alerts() {
		if a.Name == name {
			return a.Message
		}
	}
	return ""
}

func TestApplyBusy(t *testing.T) {
	n, s := newNode(base.AlertOptions{}), new(Sample)
	n.work(20*time.Minute, s, 0.85, 0, 0)
	n.work(4*time.Minute, s, 1, 0, 0)
	n.work(4*time.Minute, s, 0.5, 0, 0)
	n.want(t, "a busy log with some rest, and four minutes without")
	for range 8 * 60 { // a pause of a second in each minute changes nothing
		n.work(59*time.Second, s, 0.97, 0, 0)
		n.work(time.Second, s, 0, 0, 0)
		if len(n.log) > 0 {
			break
		}
	}
	if got := n.message(ApplyBusy); !strings.Contains(got, "busy 95% of the time; use larger batches") {
		t.Errorf("message %q", got)
	}
	groups := 4
	s.MoreGroups = func() int { return groups }
	n.work(time.Second, s, 1, 0, 0)
	if got := n.message(ApplyBusy); !strings.Contains(got, "cachectl regroup 4") {
		t.Errorf("message %q where more groups are possible", got)
	}
	groups = 0
	n.work(time.Second, s, 1, 0, 0)
	if got := n.message(ApplyBusy); strings.Contains(got, "regroup") {
		t.Errorf("message %q where they are not", got)
	}
	n.work(3*time.Minute, s, 0.3, 0, 0)
	n.want(t, "no rest for long, and then some", "apply_busy true 34", "apply_busy false 37")
}

// Writes that stall wait for the disk. Slow syncs that make them stall do not count twice.
func TestStalls(t *testing.T) {
	n := newNode(base.AlertOptions{})
	n.run(time.Hour, Sample{Stalled: time.Hour}, nil)
	n.run(3*time.Minute, Sample{Stalled: time.Hour + 3*time.Second, SlowSyncs: 4 * time.Second}, nil)
	n.want(t, "stalls of long ago, and short ones")
	n.run(time.Second, Sample{Stalled: time.Hour + 13*time.Second}, nil)
	if got := n.message(SlowDisk); !strings.Contains(got, "for 10s in") || !strings.Contains(got, "compactions are falling behind") {
		t.Errorf("message %q", got)
	}
	n.run(5*time.Minute, Sample{Stalled: time.Hour + 13*time.Second}, nil)
	n.want(t, "ten seconds", "slow_disk true 63", "slow_disk false 65")
	s := Sample{Stalled: time.Hour + 13*time.Second}
	for _, held := range []time.Duration{time.Second / 4, 3 * time.Second / 4} { // of the time for which writes are slowed down
		for range 10 * 60 {
			s.Held += held
			n.run(time.Second, s, nil)
		}
	}
	if got := n.message(SlowDisk); !strings.Contains(got, "throttled 75%") {
		t.Errorf("message %q", got)
	}
	n.run(5*time.Minute, s, nil)
	if len(n.log) != 4 || !strings.HasPrefix(n.log[3], "slow_disk false") {
		t.Errorf("writes that were slowed down: %q", n.log)
	}
}

func TestCopiesSlow(t *testing.T) {
	n, s := newNode(base.AlertOptions{}), new(Sample)
	copies := func(shards int, passes time.Duration, sending, limited float64) {
		s.Copies.Shards = shards
		n.work(passes, s, 0, sending, limited)
	}
	copies(12, 25*time.Minute, 1, 0)
	copies(0, 10*time.Minute, 0, 0)
	copies(12, time.Hour, 0, 0) // they catch up, or another node sends them
	copies(0, 2*time.Minute, 0, 0)
	n.want(t, "copies that were made in time, or by others")
	for range 4 { // 4 * 8 minutes, with an election and with an installation in between
		copies(12, 5*time.Minute, 1, 0.9)
		copies(0, 10*time.Second, 0, 0)
		copies(9, 170*time.Second, 0, 0)
	}
	if got := n.message(CopiesSlow); !strings.Contains(got, "9 of 12 shards are still under-replicated after 32m0s of snapshot transfers") || !strings.Contains(got, "sent 1199 MB") ||
		!strings.Contains(got, "the bottleneck is SnapshotBytesPerSec") {
		t.Errorf("message %q", got)
	}
	copies(9, 40*time.Minute, 1, 0)
	if got := n.message(CopiesSlow); strings.Contains(got, "SnapshotBytesPerSec") {
		t.Errorf("message %q of copies that do not wait for their bandwidth", got)
	}
	copies(0, 10*time.Minute, 0, 0)
	n.want(t, "copies that took long", "copies_slow true 127", "copies_slow false 170")
}

package alerting

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/metrics"
)

// node is a node whose time the test has.
type node struct {
	*metrics.Set
	w   *Watch
	now time.Time
	log []string // alerts that began and ended, with the minute
}

func newNode(options base.AlertOptions) *node {
	n := &node{now: time.Date(2031, 1, 2, 3, 4, 5, 0, time.UTC)}
	began := n.now
	n.Set = metrics.New(metrics.Config{OnAlert: func(a base.Alert) {
		n.log = append(n.log, fmt.Sprintf("%s %v %.0f", a.Name, a.Active, n.now.Sub(began).Minutes()))
	}})
	n.w = New(options, n.Set, n.now)
	return n
}

// run has a node work for a while: each second it does what do says.
func (n *node) run(passes time.Duration, s Sample, do func()) {
	for range int(passes.Seconds()) {
		n.now = n.now.Add(time.Second)
		if do != nil {
			do()
		}
		n.w.Evaluate(n.now, s)
	}
}

// put observes puts, of which one of 50 takes longer.
func (n *node) put(many int, tail time.Duration, err error) func() {
	return func() {
		for i := range many {
			took := time.Millisecond
			if i%50 == 0 {
				took = tail
			}
			n.Observe(metrics.OpPut, took, err)
		}
	}
}

func (n *node) want(t *testing.T, what string, want ...string) {
	t.Helper()
	if !slices.Equal(n.log, want) {
		t.Errorf("%s: got %q, want %q", what, n.log, want)
	}
}

func TestErrors(t *testing.T) {
	n := newNode(base.AlertOptions{})
	n.run(10*time.Minute, Sample{}, n.put(100, time.Millisecond, base.ErrVersionMismatch))
	n.want(t, "answers are no failures")
	n.run(4*time.Minute, Sample{}, n.put(100, time.Millisecond, base.ErrUnavailable))
	n.run(time.Minute, Sample{}, n.put(100, time.Millisecond, nil))
	n.want(t, "four minutes are less than five")
	n.run(6*time.Minute, Sample{}, n.put(1, time.Millisecond, base.ErrUnavailable)) // few, but all fail
	n.run(5*time.Minute, Sample{}, n.put(100, time.Millisecond, nil))
	n.want(t, "six minutes, and a good one", "errors true 21", "errors false 22")
}

func TestLatency(t *testing.T) {
	n := newNode(base.AlertOptions{UnusualLatency: -1})
	n.run(10*time.Minute, Sample{}, n.put(100, 90*time.Millisecond, nil))
	n.want(t, "90 ms")
	n.run(6*time.Minute, Sample{}, n.put(100, 150*time.Millisecond, nil))
	n.run(10*time.Minute, Sample{}, n.put(100, 95*time.Millisecond, nil)) // near the limit: it stays
	n.run(2*time.Minute, Sample{}, n.put(100, time.Millisecond, nil))
	n.want(t, "150 ms", "writes_slow:put true 15", "writes_slow:put false 27")
	n = newNode(base.AlertOptions{SlowWrites: -1, For: 30 * time.Second})
	n.run(time.Minute, Sample{}, n.put(100, time.Hour, nil))
	n.want(t, "never")
}

func TestUnusualLatency(t *testing.T) {
	n := newNode(base.AlertOptions{SlowWrites: -1})
	n.run(50*time.Minute, Sample{}, n.put(100, 2*time.Millisecond, nil))
	n.run(8*time.Minute, Sample{}, n.put(100, 60*time.Millisecond, nil))
	n.want(t, "nothing is unusual within the first hour")
	n.run(4*time.Hour, Sample{}, n.put(100, 2*time.Millisecond, nil))
	n.run(10*time.Minute, Sample{}, n.put(100, 80*time.Millisecond, nil))
	if len(n.log) != 1 || !strings.HasPrefix(n.log[0], "unusual_latency:put true") {
		t.Errorf("40 times as long as usual: %q", n.log)
	}
	n.run(10*time.Minute, Sample{}, n.put(100, 2*time.Millisecond, nil))
	if len(n.log) != 2 {
		t.Errorf("as usual again: %q", n.log)
	}
	n.run(10*time.Minute, Sample{}, n.put(100, 20*time.Second, nil))
	n.run(10*time.Minute, Sample{}, nil)
	if len(n.log) != 4 || !strings.HasPrefix(n.log[3], "unusual_latency:put false") {
		t.Errorf("unusual, and then no load: %q", n.log)
	}
}

// TestSilence has a healthy node work for two days whose load is that of days and nights, with
// batches, and whose latencies vary by a factor of ten.
func TestSilence(t *testing.T) {
	testkit.CITier(t)
	n, r := newNode(base.AlertOptions{}), testkit.Rand(t)
	tail := 2 * time.Millisecond
	for minute := range 48 * 60 {
		load := 5 + int(15*(1+math.Sin(float64(minute)/1440*2*math.Pi)))
		if minute%180 < 10 {
			load *= 20
		}
		if minute%7 == 0 {
			tail = time.Duration(float64(2*time.Millisecond) * math.Exp(2.3*r.Float64()))
		}
		n.run(time.Minute, Sample{SyncTail: tail, Shards: 30, LeaderChanges: uint64(minute / 10), FreeBytes: int64(1e12) - int64(minute)*1e7}, func() {
			n.put(load, tail, nil)()
			if r.IntN(1000) == 0 {
				n.Observe(metrics.OpPut, 0, base.ErrUnavailable)
			}
		})
	}
	n.want(t, "two days")
}

func TestDisk(t *testing.T) {
	n := newNode(base.AlertOptions{})
	n.run(6*time.Minute, Sample{SyncTail: 200 * time.Millisecond}, nil)
	n.run(2*time.Minute, Sample{SyncTail: time.Millisecond}, nil)
	n.run(time.Second, Sample{SlowSyncs: 6 * time.Second}, nil)
	n.want(t, "slow, and then stuck", "slow_disk true 5", "slow_disk false 7", "slow_disk true 8")

	n = newNode(base.AlertOptions{})
	left := int64(100e9)
	for range 60 { // 1 GB a minute: 100 minutes
		left -= 1e9
		n.run(time.Minute, Sample{FreeBytes: left}, nil)
	}
	if len(n.log) != 1 || !strings.HasPrefix(n.log[0], "disk_filling true") {
		t.Errorf("a disk that will be full in an hour: %q", n.log)
	}
}

func TestShards(t *testing.T) {
	n := newNode(base.AlertOptions{})
	n.run(9*time.Second, Sample{Shards: 30, Leaderless: 10}, nil)
	n.run(9*time.Second, Sample{Shards: 30, LeaderChanges: 60}, nil) // a rolling restart
	n.want(t, "an election")
	n.run(time.Minute, Sample{Shards: 30, Leaderless: 1, LeaderChanges: 100}, nil)
	n.want(t, "for longer, and too often", "leaders_move true 0", "no_leader true 0")
}

func TestLags(t *testing.T) {
	n := newNode(base.AlertOptions{})
	n.run(3*time.Minute, Sample{Lags: map[string]uint64{"a": 0, "b": 20_000}}, nil)
	n.run(time.Minute, Sample{}, nil) // another node knows now
	n.want(t, "b is behind", "replica_behind:b true 2", "replica_behind:b false 3")
	for name := range n.w.thresholds {
		if strings.HasPrefix(name, ReplicaBehind) {
			t.Errorf("%s is kept", name)
		}
	}
}

func TestHotKey(t *testing.T) {
	n := newNode(base.AlertOptions{For: 10 * time.Second})
	touch := func(one int) func() {
		return func() {
			for i := range 2000 {
				key := base.K("other", fmt.Sprint(i))
				if i < one {
					key = base.K("secret", "")
				}
				n.TouchKey(key, metrics.Read, 0)
			}
			n.put(2000, time.Millisecond, nil)()
		}
	}
	n.run(time.Minute, Sample{}, touch(200))
	n.want(t, "a tenth")
	n.run(2*time.Minute, Sample{}, touch(1900))
	if len(n.log) != 1 || strings.Contains(n.Alerts()[0].Message, "secret") {
		t.Errorf("most: %q %+v", n.log, n.Alerts())
	}
}

func TestRareSlowOperationsBesideFastOnes(t *testing.T) {
	n := newNode(base.AlertOptions{UnusualLatency: -1})
	for range 14 {
		n.Observe(metrics.OpMultiPut, 3*time.Second, nil)
		n.run(30*time.Second, Sample{}, n.put(100, time.Millisecond, nil))
	}
	n.run(13*time.Minute, Sample{}, n.put(100, time.Millisecond, nil))
	n.Observe(metrics.OpMultiPut, 3*time.Second, nil)
	n.run(10*time.Minute, Sample{}, n.put(100, time.Millisecond, nil))
	n.want(t, "each half minute, and later a single one", "writes_slow:multiput true 5", "writes_slow:multiput false 13")
}

func TestDiskThatIsLookedAtAMomentEarly(t *testing.T) {
	n := newNode(base.AlertOptions{})
	for minute := range int64(90) { // 1 GB a minute, and five hours are left at the end
		n.now = n.now.Add(time.Minute - time.Millisecond)
		n.w.Evaluate(n.now, Sample{FreeBytes: 390e9 - minute*1e9})
	}
	n.want(t, "five hours")
}

// Interpolating within the bucket of 84 to 101 ms would put the p99 of these puts above the limit of 100 ms.
func TestLatencyJustBelowTheLimit(t *testing.T) {
	n := newNode(base.AlertOptions{UnusualLatency: -1})
	n.Observe(metrics.OpPut, time.Second, nil) // so that the maximum does not cap the estimate
	n.run(10*time.Minute, Sample{}, func() {
		for range 50 {
			n.Observe(metrics.OpPut, 85*time.Millisecond, nil)
		}
	})
	n.want(t, "85 ms")
}

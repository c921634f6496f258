package replication

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// Changes that no watch can read any more do not count for MaxBytes, so they must not stay for the retention.
func TestHistoryEndsWithItsRanges(t *testing.T) {
	if testkit.Simulate(t, TestHistoryEndsWithItsRanges) {
		return
	}
	c := newCluster(t, 1)
	c.tune = withWatches
	c.startAll()
	ctx, h := t.Context(), c.hostOf(0)
	watchAndWrite := func(n int, lasts time.Duration) base.Version {
		key := keyOn(h, 0, n)
		if err := h.keepFunc(logentry.StepKeep)(ctx, 0, base.OneKey(key), base.VersionAt(time.Now().Add(lasts))); err != nil {
			t.Fatal(err)
		}
		return mustWrite(t, ctx, h, base.Write{Key: key})
	}
	first, second := watchAndWrite(1, time.Minute), watchAndWrite(2, 2*time.Minute)
	for _, want := range [][2]base.Version{{first, second}, {0, second}, {0, 0}} {
		time.Sleep(50 * time.Second)
		for i, to := range []base.Version{first, second} {
			if last, err := h.Store.LastChange(0, to); err != nil || last != want[i] {
				t.Errorf("the last change up to %d is %d, want %d; %v", to, last, want[i], err)
			}
		}
	}
}

package node

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

func TestUpgradePendingCountsAcrossRestarts(t *testing.T) {
	clock, cfg := testkit.NewClock(time.Time{}), testConfig(vfs.NewMem(), storage.Synced)
	cfg.Clock = clock.Now
	cfg.Storage.HoldFormat = true
	n := openUnwatched(t, cfg)
	want := func(active bool, when string) {
		t.Helper()
		n.updateAlerts()
		if n.alerted(alertUpgrade) != active {
			t.Errorf("%s: alerts are %v", when, n.metrics.Alerts())
		}
	}
	clock.Advance(13 * 24 * time.Hour)
	want(false, "after 13 days")
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Storage.HoldFormat = false
	n = openUnwatched(t, cfg)
	clock.Advance(25 * time.Hour)
	want(true, "after 14 days")
	if err := n.FinalizeUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	want(false, "after finalization")
}

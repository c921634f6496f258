package node

import (
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// A diagnosis reports a slow disk only if several syncs exceeded the configured limit.
func TestDiagnosisOfSlowSyncs(t *testing.T) {
	if testkit.Simulate(t, TestDiagnosisOfSlowSyncs) {
		return
	}
	for _, tc := range []struct {
		name        string
		limit, took time.Duration
		syncs       int
		want        bool
	}{
		{"one outlier", 0, 400 * time.Millisecond, 1, false},
		{"above the default", 0, 150 * time.Millisecond, 10, true},
		{"below a raised limit", time.Second, 150 * time.Millisecond, 10, false},
		{"above a lowered limit", 10 * time.Millisecond, 20 * time.Millisecond, 10, true},
		{"disabled", -1, 400 * time.Millisecond, 10, false},
	} {
		testkit.Part(t, tc.name, func(t *testing.T) {
			disk := &slowDisk{ext: ".log", kinds: []errorfs.OpKind{errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo}}
			cfg := testConfig(testdisk.Faulty(vfs.NewMem(), disk), storage.Synced)
			cfg.Alerts.SlowSyncs = tc.limit
			n, ctx := openTest(t, cfg), testkit.Context(t)
			time.Sleep(3 * time.Minute) // the syncs of the start leave the window
			disk.took.Store(int64(tc.took))
			for i := range tc.syncs {
				if _, err := n.Write(ctx, put(numbered(i), "v"), base.RequestID{}); err != nil {
					t.Fatal(err)
				}
			}
			disk.took.Store(0)
			d, err := n.Diagnose(ctx)
			if got := slices.ContainsFunc(d.Problems, func(p base.Problem) bool { return p.Name == "slow_disk" }); got != tc.want || err != nil {
				t.Errorf("got %+v, %v; want slow_disk: %t", d, err, tc.want)
			}
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

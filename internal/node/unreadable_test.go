package node

import (
	"errors"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// Disks, and file systems with checksums, report damage as an error of the read. The alert outlasts a restart, and ends by itself if the
// error does, as after an outage of a disk in the network.
func TestAlertOfABadSector(t *testing.T) {
	if testkit.Simulate(t, TestAlertOfABadSector) {
		return
	}
	var sectors testdisk.BadSectors
	cfg, rnd := testConfig(testdisk.Faulty(vfs.NewMem(), &sectors), storage.Synced), testkit.Rand(t)
	n := openTest(t, cfg)
	for i := range 30 {
		mustWrite(t, n, put(base.K("k", strconv.Itoa(i)), string(testkit.Bytes(rnd, 4<<10))))
	}
	if err := n.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect := func(when string, alert bool) {
		t.Helper()
		if time.Sleep(2 * time.Minute); n.alerted(alertDamaged) != alert {
			t.Errorf("%s: the alerts are %+v", when, n.metrics.Alerts())
		}
	}
	sectors.Break(cfg.Dir)
	if err := n.Backup(t.Context(), t.TempDir(), false, nil); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	expect("after the failed read", true)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n = openTest(t, cfg)
	expect("after a restart", true)
	sectors.Mend()
	expect("on a disk that works again", false)
}

// A start without a descriptor for the events must not replace them: they also name a damaged file.
func TestEventsOutlastALackOfDescriptors(t *testing.T) {
	t.Parallel()
	lack := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen && strings.HasSuffix(op.Path, journal.FileName) {
			return syscall.EMFILE
		}
		return nil
	})
	n, err := Open(t.Context(), testConfig(testdisk.Faulty(vfs.NewMem(), lack), storage.Synced))
	if err == nil {
		err = n.Close()
	}
	if !errors.Is(err, syscall.EMFILE) || !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("the start gives %v", err)
	}
}

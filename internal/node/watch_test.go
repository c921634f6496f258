package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/backupjobs"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// openUnwatched opens a node whose watcher has ended, so that only the test looks: a look of the watcher
// could set an alert by a time that the clock of the test has left.
func openUnwatched(t *testing.T, cfg Config) *Node {
	t.Helper()
	n := openTest(t, cfg)
	n.stopWatch()
	n.workers.Wait()
	return n
}

func (n *Node) alerted(name string) bool {
	return slices.ContainsFunc(n.metrics.Alerts(), func(a base.Alert) bool { return a.Name == name })
}

// A clock that was ahead for a moment is told of for as long as versions are, also by the next
// start.
func TestAlertOfVersionsAhead(t *testing.T) {
	clock, cfg := testkit.NewClock(time.Time{}), testConfig(vfs.NewMem(), storage.Synced)
	cfg.Clock = clock.Now
	n := openUnwatched(t, cfg)
	clock.Advance(time.Hour)
	mustWrite(t, n, put(base.K("k", ""), "v"))
	if n.updateAlerts(); n.alerted(alertAhead) {
		t.Error("an alert while the clock is followed")
	}
	clock.Advance(-time.Hour)
	if n.updateAlerts(); !n.alerted(alertAhead) {
		t.Error("no alert of a clock that was set back by an hour")
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n = openUnwatched(t, cfg)
	if n.updateAlerts(); !n.alerted(alertAhead) {
		t.Error("no alert after a restart")
	}
	clock.Advance(101 * time.Hour)
	if n.updateAlerts(); n.alerted(alertAhead) {
		t.Error("an alert after the time has caught up")
	}
}

// Whatever part of the disk fails, there is an alert, which stays when the node is closed. So do the others: the next
// start finds out whether they still hold.
func TestAlertsAtTheEnd(t *testing.T) {
	if testkit.Simulate(t, TestAlertsAtTheEnd) {
		return
	}
	for failed, want := range map[error]string{nil: "", syscall.EIO: alertFenced} {
		n := openTest(t, testConfig(vfs.NewMem(), storage.Synced))
		n.metrics.Raise(backupjobs.AlertOld, "there is none")
		if failed != nil {
			n.life.fence(failed) // as when the raft log cannot be synced
			testkit.Eventually(t, time.Minute, "an alert", func() bool { return n.alerted(alertFenced) })
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if !n.alerted(backupjobs.AlertOld) || n.alerted(alertFenced) != (want != "") {
			t.Errorf("after %v: %v", failed, n.metrics.Alerts())
		}
	}
}

// A read that meets a damaged data file raises an alert, also if it is the only one.
func TestAlertOfDamagedData(t *testing.T) {
	t.Parallel()
	cfg, key := testConfig(vfs.Default, storage.Synced), base.K("k", "")
	cfg.Dir = t.TempDir()
	n := openUnwatched(t, cfg)
	mustWrite(t, n, put(key, strings.Repeat("a value ", 100)))
	if err := n.Compact(t.Context(), func(base.Progress) {}); err != nil {
		t.Fatal(err)
	}
	if n.updateAlerts(); n.alerted(alertDamaged) {
		t.Error("an alert for sound files")
	}
	tables, err := filepath.Glob(filepath.Join(cfg.Dir, "data", "*.sst"))
	for _, table := range tables {
		f, openErr := os.OpenFile(table, os.O_WRONLY, 0)
		_, writeErr := f.WriteAt([]byte("rot"), 10)
		err = errors.Join(err, openErr, writeErr, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.store.Space(n.host.ShardOf(key)).Get(key); !errors.Is(err, base.ErrCorrupt) {
		t.Fatal(err)
	}
	if n.updateAlerts(); !n.alerted(alertDamaged) {
		t.Error("no alert")
	}
}

// A start looks again at the file that was damaged: the alert goes on if it still is, and only then.
func TestDamageAfterARestart(t *testing.T) {
	t.Parallel()
	cfg, rnd := testConfig(vfs.Default, storage.Synced), testkit.Rand(t)
	cfg.Dir = t.TempDir()
	n := openUnwatched(t, cfg)
	restart := func() {
		t.Helper()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = openUnwatched(t, cfg)
	}
	key := func(i int) base.Key { return base.K("k", strconv.Itoa(i)) }
	for i := range 100 {
		mustWrite(t, n, put(key(i), string(testkit.Bytes(rnd, 4<<10))))
	}
	if err := n.Compact(t.Context(), func(base.Progress) {}); err != nil {
		t.Fatal(err)
	}
	flip := func() {
		tables, err := filepath.Glob(filepath.Join(cfg.Dir, "data", "*.sst"))
		for _, table := range tables {
			if buf, _ := os.ReadFile(table); len(buf) > 100<<10 {
				buf[len(buf)/2] ^= 1
				f, openErr := os.OpenFile(table, os.O_WRONLY, 0)
				_, writeErr := f.WriteAt(buf, 0)
				err = errors.Join(err, openErr, writeErr, f.Close())
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	restart()
	flip()
	for i := range 100 {
		_, _ = n.Get(t.Context(), key(i), base.ReadOptions{})
	}
	for _, damaged := range []bool{true, true, false} {
		if !damaged {
			flip()
		}
		restart()
		n.journal.RecheckDamage(t.Context())
		if n.updateAlerts(); n.alerted(alertDamaged) != damaged {
			t.Errorf("the file is damaged: %v; the alert says otherwise", damaged)
		}
	}
}

// The audit and the events do not call a change failed that may be in force.
func TestChangeWithAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	n, c := openUnwatched(t, testConfig(vfs.NewMem(), storage.Synced)), call{name: "putrole"}
	for cause, want := range map[error]string{base.ErrIndeterminate: "unknown", base.ErrUnavailable: "failed"} {
		err := n.manage(t.Context(), c, -1, n.auditable, func() error { return fmt.Errorf("%w; asking again: no leader", cause) })
		if got := outcomeOf(&c, err); got != want || outcomeUnknown(err) != (want == "unknown") {
			t.Errorf("%v: the audit says %q", err, got)
		}
	}
}

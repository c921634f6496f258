package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/node/internal/backupjobs"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// Backups are made, verified and removed by themselves, and their age is told.
func TestScheduledBackups(t *testing.T) {
	if testkit.Simulate(t, TestScheduledBackups) {
		return
	}
	dir := filepath.Join(t.TempDir(), "backups")
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	const every = 20 * time.Minute // each second of it is computed
	cfg.Backup = BackupConfig{Dir: dir, Every: every, Keep: 2}
	var looks atomic.Int64 // at the clock: each takes a moment, as nothing else does in simulated time
	cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(looks.Add(1)) * time.Microsecond) }
	n := openTest(t, cfg)
	first := time.Now().Unix()
	testkit.Eventually(t, 4*every, "three backups, of which two are kept", func() bool {
		list, err := backups.List(dir)
		return err == nil && len(list) == 2 && list[0].Verified != nil && list[1].Verified != nil && list[1].Created.Unix() > first+int64(every.Seconds())
	})
	stats, err := n.Stats(testkit.Context(t))
	if err != nil || stats.Backup.LastUnix < first || stats.Backup.Bytes == 0 || stats.Backup.Duration == 0 {
		t.Errorf("%+v, %v", stats.Backup, err)
	}
}

// A schedule that cannot be kept raises an alert, which says why.
func TestOverdueBackup(t *testing.T) {
	if testkit.Simulate(t, TestOverdueBackup) {
		return
	}
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Backup = BackupConfig{Dir: "/dev/null/backups", Every: time.Second, Keep: 2}
	if _, err := Open(testkit.Context(t), cfg); !errors.Is(err, base.ErrInvalid) {
		t.Fatalf("a place where no backup can ever be made: %v", err)
	}
	cfg.Backup.Dir = filepath.Join(t.TempDir(), "backups")
	n := openTest(t, cfg)
	spoilt := filepath.Join(t.TempDir(), "a file")
	if err := errors.Join(os.WriteFile(spoilt, nil, 0o600), os.RemoveAll(cfg.Backup.Dir), os.Symlink(spoilt, cfg.Backup.Dir)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the alert", func() bool {
		alerts, err := n.Alerts(testkit.Context(t))
		return err == nil && len(alerts) == 1 && alerts[0].Name == backupjobs.AlertOld
	})
	d, err := n.Diagnose(testkit.Context(t))
	if err != nil || len(d.Problems) != 1 || d.Problems[0].Do == "" || !d.OK {
		t.Errorf("%+v, %v", d, err)
	}
	n.backups.Set("elsewhere", base.BackupStats{LastUnix: time.Now().Add(5 * time.Minute).Unix()}) // another node has made one
	testkit.Eventually(t, time.Minute, "the end of the alert", func() bool {
		alerts, err := n.Alerts(testkit.Context(t))
		return err == nil && len(alerts) == 0
	})
}

// A backup that does not end, as with a disk or a key service that hangs, raises the alert too.
func TestHangingBackup(t *testing.T) {
	if testkit.Simulate(t, TestHangingBackup) {
		return
	}
	keys := &hangingKeys{Provider: testkit.Keys(1), answers: make(chan struct{})}
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Storage.Keys, cfg.Backup = keys, BackupConfig{Dir: t.TempDir(), Every: time.Second, Keep: 2}
	n := openTest(t, cfg)
	alerts := func(want int) func() bool {
		return func() bool {
			alerts, err := n.Alerts(testkit.Context(t))
			return err == nil && len(alerts) == want && (want == 0 || alerts[0].Name == backupjobs.AlertOld)
		}
	}
	keys.hang.Store(true)
	testkit.Eventually(t, time.Minute, "the alert", alerts(1))
	close(keys.answers)
	testkit.Eventually(t, time.Minute, "the end of the alert", alerts(0))
}

// hangingKeys unwraps no key while hang is set, until answers is closed.
type hangingKeys struct {
	cryptfs.Provider
	hang    atomic.Bool
	answers chan struct{}
}

func (k *hangingKeys) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	if k.hang.Load() {
		<-k.answers
	}
	return k.Provider.Unwrap(ctx, wrapped)
}

// unwrapping tells of each key that is unwrapped, and fails if that does.
type unwrapping struct {
	cryptfs.Provider
	tell func() error
}

func (u *unwrapping) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	if u.tell != nil {
		if err := u.tell(); err != nil {
			return nil, err
		}
	}
	return u.Provider.Unwrap(ctx, wrapped)
}

// A scheduled backup that is not sound does not count, and one that was made by hand while it was
// verified still does.
func TestUnsoundBackupDoesNotCount(t *testing.T) {
	t.Parallel()
	keys := &unwrapping{Provider: testkit.Keys(1)}
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Storage.Keys, cfg.Backup = keys, BackupConfig{Dir: t.TempDir(), Keep: 2}
	n := openTest(t, cfg)
	byHand := base.BackupStats{}
	keys.tell = func() error { // the backup is being verified
		n.backups.Set("elsewhere", byHand)
		return base.ErrUnavailable
	}
	for _, byHand = range []base.BackupStats{{}, {LastUnix: time.Now().Add(time.Minute).Unix(), Bytes: 1}} {
		err := n.schedule.BackUpNow(testkit.Context(t), time.Now().Add(time.Duration(byHand.Bytes)*time.Second))
		if got := n.backups.Stats(); err == nil || got != byHand {
			t.Errorf("%+v counts, want %+v; %v", got, byHand, err)
		}
	}
	if list, err := backups.List(cfg.Backup.Dir); err != nil || len(list) != 1 {
		t.Errorf("%v, %v: of the backups that are not sound the newest stays", list, err)
	}
}

// Backups that are not sound, such as while the keys cannot be unwrapped, do not fill the disk, and neither does what a
// crash has left. After a restart they do not count as backups.
func TestUnsoundBackupsDoNotPileUp(t *testing.T) {
	if testkit.Simulate(t, TestUnsoundBackupsDoNotPileUp) {
		return
	}
	dir, old := t.TempDir(), time.Now().Add(-time.Hour)
	left := filepath.Join(dir, backups.NameAt(old))
	stream := filepath.Join(left, "shard-0000.stream")
	if err := errors.Join(os.Mkdir(left, 0o700), os.WriteFile(stream, []byte("cut"), 0o600), os.Chtimes(stream, old, old)); err != nil {
		t.Fatal(err)
	}
	keys := &unwrapping{Provider: testkit.Keys(1)}
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Storage.Keys, cfg.Backup = keys, BackupConfig{Dir: dir, Keep: 2}
	n := openTest(t, cfg)
	keys.tell = func() error { return base.ErrUnavailable }
	for i := range 4 {
		if err := n.schedule.BackUpNow(testkit.Context(t), time.Now().Add(time.Duration(i)*time.Second)); err == nil {
			t.Fatal("a backup whose key cannot be unwrapped is sound")
		}
	}
	if list, err := backups.List(dir); err != nil || len(list) != 1 || list[0].Verified != nil {
		t.Errorf("%v, %v", list, err)
	}
	if _, err := os.Stat(left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("what a crash has left is still there: %v", err)
	}
	cfg = testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Backup = BackupConfig{Dir: dir, Every: time.Second, Keep: 2}
	n = openTest(t, cfg)
	testkit.Eventually(t, time.Minute, "a sound backup", func() bool {
		list, err := backups.List(dir)
		return err == nil && len(list) > 0 && list[0].Verified != nil && n.backups.Stats().LastUnix >= list[0].Created.Unix()
	})
}

// The node has stopped between a backup and its verification. The next one needs no more room than any other.
func TestBackupThatWasNotVerifiedToTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Backup = BackupConfig{Dir: t.TempDir(), Keep: 1}
		n := openTest(t, cfg)
		if err := n.schedule.BackUpNow(t.Context(), time.Now()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		name := backups.NameAt(time.Now())
		if err := n.Backup(t.Context(), filepath.Join(cfg.Backup.Dir, name), false, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		n.schedule.Tidy(t.Context(), time.Now())
		if list := n.schedule.Own(); len(list) != 1 || list[0].Name != name || list[0].Verified == nil {
			t.Errorf("%+v", list)
		}
	})
}

// The clock was a year ahead when the last backup was made: the next one is made and kept all the same, and counts.
func TestBackupOfTheFuture(t *testing.T) {
	if testkit.Simulate(t, TestBackupOfTheFuture) {
		return
	}
	dir := t.TempDir()
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Backup, cfg.NodeID = BackupConfig{Dir: dir, Keep: 2}, "n1"
	if err := openTest(t, cfg).schedule.BackUpNow(testkit.Context(t), time.Now()); err != nil {
		t.Fatal(err)
	}
	list, err := backups.List(dir)
	if err != nil || len(list) != 1 {
		t.Fatal(list, err)
	}
	backup := filepath.Join(dir, list[0].Name)
	text, err := os.ReadFile(filepath.Join(backup, "MANIFEST.json"))
	if err != nil {
		t.Fatal(err)
	}
	year := list[0].Created.Format(`"created": "2006-`)
	ahead := strings.Replace(string(text), year, list[0].Created.AddDate(1, 0, 0).Format(`"created": "2006-`), 1)
	if err := errors.Join(os.WriteFile(filepath.Join(backup, "MANIFEST.json"), []byte(ahead), 0o600), backups.Verified(backup, true)); err != nil {
		t.Fatal(err)
	}
	if list, err = backups.List(dir); err != nil || list[0].Verified == nil || time.Until(list[0].Created) < 24*time.Hour {
		t.Fatalf("%+v, %v", list, err)
	}
	cfg = testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Backup, cfg.NodeID = BackupConfig{Dir: dir, Every: 24 * time.Hour, Keep: 1}, "n1"
	time.Sleep(time.Second) // for another name
	n := openTest(t, cfg)
	n.backups.Set("elsewhere", base.BackupStats{LastUnix: list[0].Created.Unix()}) // as if this run had made it
	time.Sleep(90 * time.Second)
	first, err := backups.List(dir)
	if err != nil || len(first) != 2 {
		t.Fatalf("the next backup was not made, or not kept: %+v, %v", first, err)
	}
	time.Sleep(10 * time.Minute)
	if later, err := backups.List(dir); err != nil || len(later) != 2 || later[1].Name != first[1].Name {
		t.Errorf("more backups were made: %+v, %v", later, err)
	}
}

// Encrypted backups are known too: the oldest are removed, and the last counts after a restart.
func TestEncryptedBackupsAreKept(t *testing.T) {
	t.Parallel()
	dir, disk := t.TempDir(), testdisk.NewCrashFS()
	cfg := testConfig(disk, storage.Synced)
	cfg.Storage.Keys, cfg.Backup = testkit.Keys(1), BackupConfig{Dir: dir, Keep: 2}
	n := openTest(t, cfg)
	for i := range 4 {
		if err := n.schedule.BackUpNow(testkit.Context(t), time.Now().Add(time.Duration(i)*time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n = openTest(t, cfg)
	if list := n.schedule.Own(); len(list) != 2 || list[0].Verified == nil || list[0].Node != n.id {
		t.Errorf("%+v", list)
	}
}

// Two caches that share a directory leave the backups of each other alone, and do not take them for their own.
func TestBackupsOfOthers(t *testing.T) {
	t.Parallel()
	dir, ctx := t.TempDir(), testkit.Context(t)
	made := func(node string, at time.Time) *Node {
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Backup, cfg.NodeID = BackupConfig{Dir: dir, Keep: 1}, node
		n := openTest(t, cfg)
		if err := n.schedule.BackUpNow(ctx, at); err != nil {
			t.Fatal(err)
		}
		return n
	}
	now := time.Now()
	made("payments", now)
	orders := made("orders", now.Add(time.Second))
	if err := orders.schedule.BackUpNow(ctx, now.Add(2*time.Second)); err != nil {
		t.Fatal(err)
	}
	list, err := backups.List(dir)
	if err != nil || len(list) != 2 || len(backups.Own(list, "", "payments")) != 1 || len(orders.schedule.Own()) != 1 {
		t.Errorf("%+v, %v", list, err)
	}
}

// After a restart a month after the last backup, one that fails is overdue at once.
func TestOverdueBackupAfterARestart(t *testing.T) {
	t.Parallel()
	now := time.Now()
	keys := &unwrapping{Provider: testkit.Keys(1)}
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Storage.Keys, cfg.Backup = keys, BackupConfig{Dir: t.TempDir(), Every: 24 * time.Hour, Keep: 2}
	n := openTest(t, cfg)
	n.backups.Set("elsewhere", base.BackupStats{LastUnix: now.Add(-30 * 24 * time.Hour).Unix()})
	keys.tell = func() error { return base.ErrUnavailable }
	if err := n.schedule.BackUpIfDue(testkit.Context(t)); err == nil {
		t.Fatal("a backup whose key cannot be unwrapped is sound")
	}
	if alerts, err := n.Alerts(testkit.Context(t)); err != nil || len(alerts) != 1 || alerts[0].Name != backupjobs.AlertOld {
		t.Errorf("%v, %v", alerts, err)
	}
}

// A disk or a key service that hangs while a backup is made keeps no node from closing.
func TestCloseDuringAHangingBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := &hangingKeys{Provider: testkit.Keys(1), answers: make(chan struct{})}
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Storage.Keys, cfg.Backup = keys, BackupConfig{Dir: t.TempDir(), Every: time.Minute, Keep: 2}
		n, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		keys.hang.Store(true)
		time.Sleep(time.Minute) // a backup is being verified
		began := time.Now()
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took < outside.Grace || took > 2*outside.Grace {
			t.Errorf("closing took %v", took)
		}
		close(keys.answers)
	})
}

// A backup that another node could not open raises an alert with its name, until it has the key of that node too.
func TestAlertOfBackupKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, disk, ctx := newNet(t), testdisk.NewCrashFS(), t.Context()
		open := func(disk storage.FS, keys cryptfs.Provider, addr string, peers ...string) *Node {
			t.Helper()
			cfg := memberConfig(t, network, disk, addr, peers...)
			cfg.Storage.Keys = keys
			n, err := Open(ctx, cfg)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
		first := open(testdisk.NewCrashFS(), testkit.Keys(1), "a:1")
		requireNothing(t, first)
		second := open(disk, nil, "b:1", "a:1")
		dir := filepath.Join(t.TempDir(), "backup")
		if err := first.Backup(ctx, dir, false, nil); err != nil {
			t.Fatal(err)
		}
		told := func(a base.Alert) bool {
			return a.Name == backupjobs.AlertKeys && strings.Contains(a.Message, second.id+" (")
		}
		if alerts := first.metrics.Alerts(); !slices.ContainsFunc(alerts, told) {
			t.Errorf("one node has no master key: %+v", alerts)
		}
		if err := second.Backup(ctx, dir+"-clear", false, nil); !errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), "encrypts its data") {
			t.Errorf("a backup in the clear of an encrypted cluster: %v, %+v", err, second.metrics.Alerts())
		}
		if err := second.Close(); err != nil {
			t.Fatal(err)
		}
		if err := first.RekeyBackup(ctx, dir); !errors.Is(err, base.ErrUnavailable) || !strings.Contains(err.Error(), second.id) {
			t.Errorf("new keys while a node is down: %v", err)
		}
		second = open(disk, testkit.Keys(2), "b:1", "a:1")
		testkit.Eventually(t, time.Minute, "the end of the alert with the keys of both", func() bool {
			if err := first.RekeyBackup(ctx, dir); err != nil && !errors.Is(err, base.ErrUnavailable) {
				t.Fatal(err)
			}
			return !first.alerted(backupjobs.AlertKeys)
		})
		if err := storage.VerifyBackup(ctx, testkit.Keys(2), dir); err != nil {
			t.Error(err)
		}
		if err := errors.Join(second.Close(), first.Close()); err != nil {
			t.Error(err)
		}
	})
}

// rotating is a key service whose master key can be replaced.
type rotating struct{ current atomic.Uint32 }

func (r *rotating) Wrap(ctx context.Context, key []byte) ([]byte, error) {
	return testkit.Keys(r.current.Load()).Wrap(ctx, key)
}

func (r *rotating) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	return testkit.Keys(wrapped[0]).Unwrap(ctx, wrapped)
}

// After a node has rotated to another master key, without a restart, the backups of the others open with that key only.
func TestBackupsFollowARotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, ctx := newNet(t), t.Context()
		var service rotating
		service.current.Store(2)
		cfg := memberConfig(t, network, testdisk.NewCrashFS(), "a:1")
		cfg.Storage.Keys = testkit.Keys(1)
		first := openTest(t, cfg)
		cfg = memberConfig(t, network, testdisk.NewCrashFS(), "b:1", "a:1")
		cfg.Storage.Keys = &service
		second := openTest(t, cfg)
		synctest.Wait() // it has a key pair
		service.current.Store(3)
		dir := filepath.Join(t.TempDir(), "backup")
		if err := errors.Join(second.RotateKeys(ctx, nil), first.Backup(ctx, dir, false, nil)); err != nil {
			t.Fatal(err)
		}
		if err := storage.VerifyBackup(ctx, testkit.Keys(3), dir); err != nil {
			t.Errorf("with the new key: %v", err)
		}
		if err := storage.VerifyBackup(ctx, testkit.Keys(2), dir); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("with the old key: %v", err)
		}
	})
}

// A backup by hand stands in for a scheduled one only once it is verified.
func TestUnverifiedBackupDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Backup = BackupConfig{Dir: t.TempDir(), Every: time.Hour, Keep: 2}
		n, ctx, dir := openTest(t, cfg), t.Context(), filepath.Join(t.TempDir(), "by hand")
		if err := n.Backup(ctx, dir, false, nil); err != nil {
			t.Fatal(err)
		}
		if got := n.backups.Stats(); got.LastUnix != 0 {
			t.Errorf("before it is verified: %+v", got)
		}
		if err := n.VerifyBackup(ctx, dir); err != nil || n.backups.Stats().LastUnix != time.Now().Unix() {
			t.Errorf("after it is verified: %+v, %v", n.backups.Stats(), err)
		}
	})
}

// A schedule that another node than the one that makes the backups has is not kept, and the node says so. A backup that
// any node has made counts.
func TestScheduleOfAnotherNode(t *testing.T) {
	testkit.CITier(t)
	synctest.Test(t, func(t *testing.T) {
		network := newNet(t)
		open := func(cfg Config) *Node {
			t.Helper()
			n, err := Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
		config := func(addr string, peers ...string) Config {
			return memberConfig(t, network, testdisk.NewCrashFS(), addr, peers...)
		}
		first, cfg := open(config("a:1")), config("b:1", "a:1")
		cfg.Backup = BackupConfig{Dir: t.TempDir(), Every: time.Minute, Keep: 2}
		second := open(cfg)
		time.Sleep(time.Minute)
		if second.alerted(backupjobs.AlertOld) {
			t.Error("the alert comes as soon as a backup is due")
		}
		time.Sleep(20 * time.Second)
		if !second.alerted(backupjobs.AlertOld) {
			t.Error("nothing says that the schedule is not kept")
		}
		if err := first.Backup(t.Context(), filepath.Join(t.TempDir(), "by hand"), false, nil); err != nil {
			t.Error(err)
		}
		time.Sleep(20 * time.Second)
		if second.alerted(backupjobs.AlertOld) {
			t.Error("the alert stays though there is a backup")
		}
		if err := errors.Join(second.Close(), first.Close()); err != nil {
			t.Error(err)
		}
	})
}

// A backup that was dated ahead does not stand for a new one when its date comes, and goes before newer data.
func TestDateOfAMisdatedBackupComes(t *testing.T) {
	if testkit.Simulate(t, TestDateOfAMisdatedBackupComes) {
		return
	}
	clock, cfg := testkit.NewClock(time.Now()), testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Backup, cfg.NodeID, cfg.Clock = BackupConfig{Dir: t.TempDir(), Keep: 2}, "n1", clock.Now
	n, ctx := openTest(t, cfg), testkit.Context(t)
	if err := n.schedule.BackUpNow(ctx, clock.Now()); err != nil {
		t.Fatal(err)
	}
	first := n.schedule.Own()[0]
	manifest, date := filepath.Join(cfg.Backup.Dir, first.Name, "MANIFEST.json"), `"created": "2006-01-02`
	text, err := os.ReadFile(manifest)
	ahead := strings.Replace(string(text), first.Created.Format(date), first.Created.AddDate(0, 0, 2).Format(date), 1)
	if err = errors.Join(err, os.WriteFile(manifest, []byte(ahead), 0o600), backups.Verified(filepath.Dir(manifest), true)); err != nil {
		t.Fatal(err)
	}
	clock.Advance(time.Hour)
	if err := n.schedule.BackUpNow(ctx, clock.Now()); err != nil {
		t.Fatal(err)
	}
	clock.Advance(48 * time.Hour)
	if n.schedule.FindLast(ctx); n.backups.Stats().LastUnix > first.Created.Add(2*time.Hour).Unix() {
		t.Errorf("the last backup is taken to be of %v", time.Unix(n.backups.Stats().LastUnix, 0))
	}
	for _, n.schedule.Keep = range []int{2, 1} {
		n.schedule.Tidy(ctx, clock.Now())
		if left := n.schedule.Own(); len(left) != n.schedule.Keep || left[len(left)-1].Name == first.Name {
			t.Errorf("%d are to be kept: %+v", n.schedule.Keep, left)
		}
	}
}

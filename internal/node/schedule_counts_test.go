package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/testkit"
	"github.com/distributedcache/cache/storage"
)

// spoil damages a backup, and has the node find that.
func spoil(n *Node, dir string) error {
	if err := os.Truncate(filepath.Join(dir, "shard-0000.stream"), 1); err != nil {
		return err
	}
	if err := n.VerifyBackup(context.Background(), dir); !errors.Is(err, base.ErrCorrupt) {
		return errors.Join(err, errors.New("it is not found to be corrupt"))
	}
	return nil
}

func remove(n *Node, dir string) error { return n.RemoveBackup(context.Background(), dir) }

// A backup by hand postpones the schedule only while it is as good as one of the schedule.
func TestWhichBackupPostponesTheSchedule(t *testing.T) {
	for name, c := range map[string]struct {
		roles, postpones bool
		then             func(n *Node, dir string) error
	}{
		"sound":         {true, true, func(*Node, string) error { return nil }},
		"without roles": {false, false, func(*Node, string) error { return nil }},
		"removed":       {true, false, remove},
		"corrupt":       {true, false, spoil},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			cfg := testConfig(testkit.NewCrashFS(), storage.Synced)
			cfg.Backup = BackupConfig{Dir: t.TempDir(), Every: time.Hour, Keep: 2, Roles: true}
			n, ctx, dir := openTest(t, cfg), t.Context(), filepath.Join(cfg.Backup.Dir, "by hand")
			time.Sleep(time.Second)
			if err := errors.Join(n.Backup(ctx, dir, c.roles, nil), n.VerifyBackup(ctx, dir), c.then(n, dir)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * backupLook)
			if made := slices.ContainsFunc(n.ownBackups(), func(b base.BackupInfo) bool { return backups.Scheduled(b.Name) }); made == c.postpones {
				t.Errorf("the schedule has made one: %v", made)
			}
		}))
	}
}

// The node that makes the scheduled backups stops counting a backup that another node removes or finds corrupt.
func TestLostBackupCountsOnNoNode(t *testing.T) {
	for name, c := range map[string]struct {
		shared bool // the nodes have one directory for backups
		lose   func(n *Node, dir string) error
	}{"removed": {false, remove}, "corrupt": {false, spoil}, "removed, shared": {true, remove}, "corrupt, shared": {true, spoil}} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			network, root := newNet(t), t.TempDir()
			open := func(addr string, peers ...string) *Node {
				cfg := memberConfig(t, network, testkit.NewCrashFS(), addr, peers...)
				if !c.shared {
					root = t.TempDir()
				}
				cfg.Backup = BackupConfig{Dir: root, Every: time.Hour, Keep: 2}
				return openTest(t, cfg)
			}
			leader, other := open("a:1"), open("b:1", "a:1")
			dir := filepath.Join(root, "by hand")
			if err := errors.Join(other.Backup(t.Context(), dir, false, nil), other.VerifyBackup(t.Context(), dir)); err != nil {
				t.Fatal(err)
			}
			scheduled := func() bool {
				time.Sleep(2 * backupLook)
				return slices.ContainsFunc(leader.ownBackups(), func(b base.BackupInfo) bool { return backups.Scheduled(b.Name) })
			}
			if scheduled() {
				t.Fatal("a sound backup has not postponed the schedule")
			}
			if err := c.lose(other, dir); err != nil {
				t.Fatal(err)
			}
			if !scheduled() {
				t.Error("the lost backup still postpones the schedule")
			}
		}))
	}
}

// A name that only begins as those of the schedule is a person's.
func TestScheduleKeepsBackupsOfPeople(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(testkit.NewCrashFS(), storage.Synced)
		cfg.Backup = BackupConfig{Dir: t.TempDir(), Every: time.Minute, Keep: 1}
		n := openTest(t, cfg)
		names := []string{"auto-loans", backups.NameAt(time.Now()) + "-legal-hold"}
		for _, name := range names {
			if err := n.Backup(t.Context(), filepath.Join(cfg.Backup.Dir, name), false, nil); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3*time.Minute + time.Second)
		if list := n.ownBackups(); len(list) != len(names)+1 {
			t.Errorf("%+v are left, want %q and one of the schedule", list, names)
		}
	})
}

// Backups that have never succeeded raise the alert long before one is overdue.
func TestAlertIfNoBackupEverSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(testkit.NewCrashFS(), storage.Synced)
		cfg.Backup = BackupConfig{Dir: filepath.Join(t.TempDir(), "backups"), Every: 24 * time.Hour, Keep: 2}
		n := openTest(t, cfg)
		if err := errors.Join(os.RemoveAll(cfg.Backup.Dir), os.WriteFile(cfg.Backup.Dir, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * backupRetry * backupLook)
		if alerts, err := n.Alerts(t.Context()); err != nil || len(alerts) != 1 || alerts[0].Name != alertBackup {
			t.Errorf("%v, %v", alerts, err)
		}
	})
}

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
	"github.com/distributedcache/cache/internal/node/internal/backupjobs"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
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
		"corrupt, by a link": {true, false, func(n *Node, dir string) error {
			link := filepath.Join(t.TempDir(), "link")
			return errors.Join(os.Symlink(filepath.Dir(dir), link), spoil(n, filepath.Join(link, filepath.Base(dir))))
		}},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
			cfg.Backup = BackupConfig{Dir: t.TempDir(), Every: time.Hour, Keep: 2, Roles: true}
			n, ctx, dir := openTest(t, cfg), t.Context(), filepath.Join(cfg.Backup.Dir, "by hand")
			time.Sleep(time.Second)
			if err := errors.Join(n.Backup(ctx, dir, c.roles, nil), n.VerifyBackup(ctx, dir), c.then(n, dir)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * backupjobs.CheckInterval)
			if made := slices.ContainsFunc(n.schedule.Own(), func(b base.BackupInfo) bool { return backups.Scheduled(b.Name) }); made == c.postpones {
				t.Errorf("the schedule has made one: %v", made)
			}
		}))
	}
}

// The node that makes the scheduled backups stops counting a backup that another node removes or finds corrupt.
func TestLostBackupCountsOnNoNode(t *testing.T) {
	testkit.CITier(t)
	for name, c := range map[string]struct {
		shared bool // the nodes have one directory for backups
		lose   func(n *Node, dir string) error
	}{"removed": {false, remove}, "corrupt": {false, spoil}, "removed, shared": {true, remove}, "corrupt, shared": {true, spoil}} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			network, root := newNet(t), t.TempDir()
			open := func(addr string, peers ...string) *Node {
				cfg := memberConfig(t, network, testdisk.NewCrashFS(), addr, peers...)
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
				time.Sleep(2 * backupjobs.CheckInterval)
				return slices.ContainsFunc(leader.schedule.Own(), func(b base.BackupInfo) bool { return backups.Scheduled(b.Name) })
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
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Backup = BackupConfig{Dir: t.TempDir(), Every: time.Minute, Keep: 1}
		n := openTest(t, cfg)
		names := []string{"auto-loans", backups.NameAt(time.Now()) + "-legal-hold"}
		for _, name := range names {
			if err := n.Backup(t.Context(), filepath.Join(cfg.Backup.Dir, name), false, nil); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3*time.Minute + time.Second)
		if list := n.schedule.Own(); len(list) != len(names)+1 {
			t.Errorf("%+v are left, want %q and one of the schedule", list, names)
		}
	})
}

// Backups that have never succeeded raise the alert long before one is overdue.
func TestAlertIfNoBackupEverSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Backup = BackupConfig{Dir: filepath.Join(t.TempDir(), "backups"), Every: 24 * time.Hour, Keep: 2}
		n := openTest(t, cfg)
		if err := errors.Join(os.RemoveAll(cfg.Backup.Dir), os.WriteFile(cfg.Backup.Dir, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * backupjobs.RetryChecks * backupjobs.CheckInterval)
		if alerts, err := n.Alerts(t.Context()); err != nil || len(alerts) != 1 || alerts[0].Name != backupjobs.AlertOld {
			t.Errorf("%v, %v", alerts, err)
		}
	})
}

// A member without a schedule knows nothing of what the scheduled backups have to be, so its backups postpone none.
func TestBackupOfAMemberWithoutASchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newNet(t)
		cfg := memberConfig(t, network, testdisk.NewCrashFS(), "a:1")
		cfg.Backup = BackupConfig{Dir: t.TempDir(), Every: 10 * time.Minute, Keep: 2, Roles: true}
		leader, other := openTest(t, cfg), openTest(t, memberConfig(t, network, testdisk.NewCrashFS(), "b:1", "a:1"))
		if err := other.Backup(t.Context(), filepath.Join(t.TempDir(), "by hand"), false, nil); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(backupjobs.CheckInterval); len(leader.schedule.Own()) == 0 {
			t.Error("a backup without roles, which nobody has verified, has postponed the schedule")
		}
	})
}

// A restored copy runs without peers, with the name of a member and the directory of the cluster's backups.
func TestDrillPostponesNoBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		schedule := BackupConfig{Dir: t.TempDir(), Every: time.Minute, Keep: 2}
		cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.NodeID, cfg.Backup = "n1", schedule
		openTest(t, cfg)
		time.Sleep(22 * time.Second)
		cfg = memberConfig(t, newNet(t), testdisk.NewCrashFS(), "a:1")
		cfg.NodeID, cfg.Backup = "n1", schedule
		member := openTest(t, cfg)
		time.Sleep(3 * time.Minute)
		own := slices.DeleteFunc(member.schedule.Own(), func(b base.BackupInfo) bool { return b.Cluster == "" })
		if len(own) != schedule.Keep || time.Since(own[0].Created) > 2*schedule.Every {
			t.Errorf("the backups of the cluster: %+v", own)
		}
	})
}

// A backup whose verification met an outage of the key service is verified later, and then takes the place of an older one.
func TestBackupAfterAnOutageOfKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys, cfg := &unwrapping{Provider: testkit.Keys(1)}, testConfig(testdisk.NewCrashFS(), storage.Synced)
		cfg.Storage.Keys, cfg.Backup = keys, BackupConfig{Dir: t.TempDir(), Keep: 1}
		n := openTest(t, cfg)
		if err := n.schedule.BackUpNow(t.Context(), time.Now()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		keys.tell = func() error { return base.ErrUnavailable }
		if err := n.schedule.BackUpNow(t.Context(), time.Now()); err == nil {
			t.Fatal("it was verified without its key")
		}
		keys.tell = nil
		n.schedule.Tidy(t.Context(), time.Now())
		if list := n.schedule.Own(); len(list) != 1 || list[0].Verified == nil || time.Since(list[0].Created) >= time.Minute {
			t.Errorf("%+v", list)
		}
	})
}

// The node that has made a backup still knows after a restart whose keys do not open it.
func TestLackingKeysAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newNet(t)
		config := func(key uint32, addr string, peers ...string) Config {
			cfg := memberConfig(t, network, testdisk.NewCrashFS(), addr, peers...)
			cfg.Storage.Keys = testkit.Keys(key)
			return cfg
		}
		cfg, plain := config(1, "a:1"), config(2, "b:1", "a:1")
		cfg.Backup, plain.Storage.Keys = BackupConfig{Dir: t.TempDir(), Every: time.Hour, Keep: 2}, nil
		maker := openTest(t, cfg)
		requireNothing(t, maker)
		openTest(t, plain)
		time.Sleep(backupjobs.CheckInterval + 10*time.Second)
		if !maker.alerted(backupjobs.AlertKeys) || maker.Close() != nil {
			t.Fatal("no alert for a node without a master key")
		}
		maker = openTest(t, cfg)
		if time.Sleep(10 * time.Second); !maker.alerted(backupjobs.AlertKeys) {
			t.Error("the restart has ended the alert")
		}
	})
}

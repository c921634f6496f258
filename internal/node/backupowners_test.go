package node

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/node/internal/backupjobs"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// A restored copy has the node ID of the original, and so do two servers with the default one.
func TestStandaloneNodesWithOneIDKeepEachOthersBackups(t *testing.T) {
	if testkit.Simulate(t, TestStandaloneNodesWithOneIDKeepEachOthersBackups) {
		return
	}
	root := t.TempDir()
	configs := make([]Config, 2)
	for i := range configs {
		configs[i] = testConfig(testdisk.NewCrashFS(), storage.Synced)
		configs[i].Backup, configs[i].NodeID = BackupConfig{Dir: root, Keep: 2}, "n1"
	}
	var made [2][]string
	for _, i := range []int{0, 1, 0} {
		n := openTest(t, configs[i])
		for range 3 {
			time.Sleep(time.Second)
			now := time.Now()
			if err := n.schedule.BackUpNow(t.Context(), now); err != nil {
				t.Fatal(err)
			}
			made[i] = append(made[i], backups.NameAt(now))
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	list, err := backups.List(root)
	var names []string
	for _, b := range list {
		names = append(names, b.Name)
	}
	slices.Sort(names)
	if want := slices.Concat(made[1][1:], made[0][4:]); err != nil || !slices.Equal(names, want) {
		t.Errorf("got %q, want the newest two of each node, %q: %v", names, want, err)
	}
	if files, _ := filepath.Glob(filepath.Join(root, made[0][0]+"*")); len(files) > 0 {
		t.Errorf("a pruned backup has left %q", files)
	}
}

func TestNewBackupOnAnotherNodeEndsTheKeysAlert(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNewBackupOnAnotherNodeEndsTheKeysAlert) {
		return
	}
	c := openKeyedCluster(t, testkit.Keys(1), testkit.Keys(2))
	c.configs[0].Backup = BackupConfig{Dir: t.TempDir(), Every: 24 * time.Hour, Keep: 2}
	c.stop(0)
	c.start(0)
	if err := c.nodes[0].schedule.BackUpNow(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	cfg := memberConfig(t, c.network, testdisk.NewCrashFS(), "c:1", "a:1")
	cfg.Storage.Keys, cfg.Backup = testkit.Keys(3), c.configs[0].Backup
	joined := openTest(t, cfg)
	if time.Sleep(3 * time.Minute); !joined.alerted(backupjobs.AlertKeys) {
		t.Fatal("the new node cannot open the newest backup, and raises no alert")
	}
	c.wantOpenedBy(c.backUp(), 3)
	if time.Sleep(70 * time.Second); joined.alerted(backupjobs.AlertKeys) {
		t.Errorf("after a new backup: %+v", joined.metrics.Alerts())
	}
}

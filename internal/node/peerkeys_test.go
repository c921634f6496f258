package node

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/node/internal/backupjobs"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
	"github.com/distributedcache/cache/storage"
)

// keyedCluster has one node for each key provider.
type keyedCluster struct {
	t       *testing.T
	network *faultnet.Net
	configs []Config
	nodes   []*Node
}

func openKeyedCluster(t *testing.T, keys ...cryptfs.Provider) *keyedCluster {
	c := &keyedCluster{t: t, network: newNet(t)}
	addrs := []string{"a:1", "b:1", "c:1"}
	for i, key := range keys {
		cfg := memberConfig(t, c.network, testdisk.NewCrashFS(), addrs[i], addrs[:i]...)
		cfg.Storage.Keys = key
		cfg.Cluster.DeadNodeGrace = time.Hour
		c.configs = append(c.configs, cfg)
		c.nodes = append(c.nodes, openTest(t, cfg))
		if i == 0 && slices.Contains(keys, nil) {
			requireNothing(t, c.nodes[0])
		}
	}
	time.Sleep(30 * time.Second) // until all nodes have replicas
	return c
}

func (c *keyedCluster) stop(i int) {
	if err := c.nodes[i].Close(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *keyedCluster) start(i int) {
	c.nodes[i] = openTest(c.t, c.configs[i])
	time.Sleep(3 * backupjobs.PeerKeysRetry)
}

func (c *keyedCluster) backUp() string {
	dir := filepath.Join(c.t.TempDir(), "backup")
	if err := c.nodes[0].Backup(c.t.Context(), dir, false, nil); err != nil {
		c.t.Fatal(err)
	}
	return dir
}

func (c *keyedCluster) wantOpenedBy(dir string, keys ...testkit.Keys) {
	c.t.Helper()
	for _, key := range keys {
		if err := storage.VerifyBackup(c.t.Context(), key, dir); err != nil {
			c.t.Errorf("with key %d: %v", key, err)
		}
	}
	if lacking := backups.Lacking(dir); lacking != nil || c.nodes[0].alerted(backupjobs.AlertKeys) {
		c.t.Errorf("lacking %v, alerts %+v", lacking, c.nodes[0].metrics.Alerts())
	}
}

func TestBackupOpensWithKeyOfDownNode(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBackupOpensWithKeyOfDownNode) {
		return
	}
	var service rotating
	service.current.Store(3)
	c := openKeyedCluster(t, testkit.Keys(1), testkit.Keys(2), &service)
	c.stop(2)
	first := c.backUp()
	c.wantOpenedBy(first, 1, 2, 3)
	c.stop(0)
	c.start(0)
	second := c.backUp()
	c.wantOpenedBy(second, 1, 2, 3)

	service.current.Store(4)
	c.start(2)
	c.wantOpenedBy(first, 1, 2, 3, 4)
	c.wantOpenedBy(second, 1, 2, 3, 4)
	if err := storage.VerifyBackup(t.Context(), testkit.Keys(3), c.backUp()); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a later backup with the replaced key: %v", err)
	}
}

func TestSharedKeyRaisesNoAlert(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSharedKeyRaisesNoAlert) {
		return
	}
	c := openKeyedCluster(t, testkit.Keys(1), testkit.Keys(1), testkit.Keys(1))
	c.stop(2)
	c.wantOpenedBy(c.backUp(), 1)
}

func TestUnknownKeyIsAddedLater(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestUnknownKeyIsAddedLater) {
		return
	}
	c := openKeyedCluster(t, testkit.Keys(1), testkit.Keys(2), nil)
	c.stop(2)
	removed, kept := c.backUp(), c.backUp()
	if err := backups.Remove(removed); err != nil || !c.nodes[0].alerted(backupjobs.AlertKeys) {
		t.Fatalf("no alert about an unknown key: %v", err)
	}
	c.configs[2].Storage.Keys = testkit.Keys(3)
	returned := openTest(t, c.configs[2])
	returned.backupKeys.CheckOwn(t.Context(), kept, c.nodes[0].id) // as in a shared directory
	time.Sleep(4 * backupjobs.PeerKeysRetry)
	c.wantOpenedBy(kept, 1, 2, 3)
	if awaiting := c.nodes[0].journal.PeerKeys().Awaiting; len(awaiting) > 0 || returned.alerted(backupjobs.AlertKeys) {
		t.Errorf("awaiting %v, alerts %+v", awaiting, returned.metrics.Alerts())
	}
}

// interruptedKeys runs a function in the middle of wrapping a key.
type interruptedKeys struct {
	cryptfs.Provider
	meanwhile func() error
}

func (k interruptedKeys) Wrap(ctx context.Context, key []byte) ([]byte, error) {
	if err := k.meanwhile(); err != nil {
		return nil, err
	}
	return k.Provider.Wrap(ctx, key)
}

func TestAddingKeysDoesNotUndoARekey(t *testing.T) {
	ctx, dir, old := t.Context(), filepath.Join(t.TempDir(), "backup"), testkit.Keys(1)
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.Storage.Keys = old
	if err := openTest(t, cfg).Backup(ctx, dir, false, nil); err != nil {
		t.Fatal(err)
	}
	rekey := func() error { return storage.RekeyBackup(ctx, dir, old, storage.BackupKeys{Own: testkit.Keys(2)}) }
	if err := storage.AddBackupKeys(ctx, dir, storage.BackupKeys{Own: interruptedKeys{old, rekey}}); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("adding keys: %v", err)
	}
	if err := storage.OpenBackup(ctx, old, dir); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("with the replaced key: %v", err)
	}
}

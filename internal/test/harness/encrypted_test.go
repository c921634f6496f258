package harness

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestEncryptedNodesFillOneAnother has a node of an encrypted cluster lose its master key, under
// load and while all rotate their data keys. It starts over with an empty disk and gets images
// from the others, in the middle of which it loses power. Nothing is lost, and no disk shows
// what was written.
func TestEncryptedNodesFillOneAnother(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEncryptedNodesFillOneAnother) {
		return
	}
	rng := testkit.Rand(t)
	wrong := false // the next node that is opened has another master key
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 3, Seed: rng.Uint64(), Encrypted: true, Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 50, 1
		if wrong {
			cfg.Storage.Keys = testkit.Keys(2)
		}
	}})
	ctx := testkit.Context(t)
	keys := acknowledged(ctx, t, c.Client(0), "a-known-primary", 300)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	counters := newCounters(9)
	work, end := context.WithCancel(ctx)
	var callers sync.WaitGroup
	for i, k := range counters {
		callers.Go(func() {
			for work.Err() == nil {
				k.write(ctx, c.Client(i%2)) // through the nodes that stay
				time.Sleep(writePause)
			}
		})
	}
	callers.Go(func() { c.RotateKeys(work) })
	eachAdvances(t, "writes while keys are rotated", counters)

	c.Crash(rng, 50, 2)
	wrong = true
	if err := c.open(ctx, 2); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("with another master key: %v", err)
	}
	wrong = false
	c.members[2].disk = testdisk.NewCrashFS()
	c.Start(2)
	eachAdvances(t, "writes while a node is filled", counters)
	c.Crash(rng, 50, 2)
	c.Start(2)
	testkit.Eventually(t, settlePatience, "all replicas", func() bool {
		shards, err := c.node(0).Shards(ctx)
		return err == nil && c.node(2).Current() &&
			!slices.ContainsFunc(shards, func(s base.ShardInfo) bool { return len(s.Replicas) != 3 })
	})
	end()
	callers.Wait()
	for i := range c.Nodes() {
		mustFind(ctx, t, c.Client(i), keys)
		for _, k := range counters {
			k.check(ctx, t, c.Client(i), k.promised.Load())
		}
	}
	c.MustAgree(ctx)
	for i, m := range c.members {
		if shown := filesWith(t, m.disk, "/data", "a-known-primary"); len(shown) > 0 {
			t.Errorf("node %d shows what was written in %q", i, shown)
		}
	}
}

// filesWith returns the files below a directory that have a word in them.
func filesWith(t *testing.T, disk testdisk.CrashFS, dir, word string) (found []string) {
	t.Helper()
	names, err := disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := disk.PathJoin(dir, name)
		if info, err := disk.Stat(path); err != nil {
			t.Fatal(err)
		} else if info.IsDir() {
			found = append(found, filesWith(t, disk, path, word)...)
			continue
		}
		f, err := disk.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(f)
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(content, []byte(word)) {
			found = append(found, path)
		}
	}
	return found
}

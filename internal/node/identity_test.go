package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// trio is a cluster of the nodes n0, n1 and n2 at a:1, b:1 and c:1.
type trio struct {
	t     *testing.T
	net   *faultnet.Net
	disks [3]testdisk.CrashFS
	nodes [3]*Node
}

func newTrio(t *testing.T) *trio {
	c := &trio{t: t, net: newNet(t)}
	var group sync.WaitGroup
	for i := range c.nodes {
		c.disks[i] = testdisk.NewCrashFS()
		cfg := c.config(i, c.disks[i], "")
		group.Go(func() {
			var err error
			if c.nodes[i], err = Open(testkit.Context(t), cfg); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	if t.Failed() {
		t.FailNow()
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			_ = n.Close()
		}
	})
	return c
}

// config is that of a node, with another disk or at another address.
func (c *trio) config(i int, disk testdisk.CrashFS, addr string) Config {
	addrs := []string{"a:1", "b:1", "c:1"}
	if addr == "" {
		addr = addrs[i]
	}
	cfg := memberConfig(c.t, c.net, disk, addr, addrs...)
	cfg.NodeID, cfg.Shards, cfg.Cluster.Expect = fmt.Sprint("n", i), 2, len(addrs)
	return cfg
}

// copyDisk returns all that is on the disk of a node now, synced or not.
func (c *trio) copyDisk(i int) testdisk.CrashFS {
	return c.disks[i].Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: testkit.Rand(c.t)})
}

func (c *trio) close(i int) {
	c.t.Helper()
	if err := c.nodes[i].Close(); err != nil {
		c.t.Fatal(err)
	}
}

// open opens a closed node again with some disk.
func (c *trio) open(i int, disk testdisk.CrashFS) {
	c.t.Helper()
	n, err := Open(testkit.Context(c.t), c.config(i, disk, ""))
	if err != nil {
		c.t.Fatal(err)
	}
	c.nodes[i], c.disks[i] = n, disk
}

// refused opens a node that must not be taken in.
func (c *trio) refused(t *testing.T, cfg Config, want error, says ...string) {
	t.Helper()
	n, err := Open(testkit.Context(t), cfg)
	if err == nil {
		_ = n.Close()
	}
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
	for _, s := range says {
		if !strings.Contains(err.Error(), s) {
			t.Errorf("%q does not say %q", err, s)
		}
	}
}

// registered waits until the catalog knows the newest start of a node's directory, from when on
// older copies are recognized. What the node keeps of its cluster lists the starts that the
// catalog may know.
func (c *trio) registered(i int) {
	c.t.Helper()
	testkit.Eventually(c.t, time.Minute, "the start to be registered", func() bool {
		f, err := c.disks[i].Open("/db/cluster/MEMBERSHIP")
		if err != nil {
			c.t.Fatal(err)
		}
		defer func() { _ = f.Close() }()
		var known struct{ Boots []uint64 }
		if err := json.NewDecoder(f).Decode(&known); err != nil {
			c.t.Fatal(err)
		}
		return len(known.Boots) == 1
	})
}

func (c *trio) put(i int, key string) {
	c.t.Helper()
	mustWrite(c.t, c.nodes[i], put(base.K(key, ""), "v"))
}

func (c *trio) get(i int, key string) error {
	_, err := c.nodes[i].Get(testkit.Context(c.t), base.K(key, ""), base.ReadOptions{})
	return err
}

// What a directory is, and how new it has to be, is compared with what its cluster knows.
func TestDirectoryOfAMember(t *testing.T) {
	if testkit.Simulate(t, TestDirectoryOfAMember) {
		return
	}
	c := newTrio(t)
	c.put(0, "first")
	c.close(2)
	older := c.copyDisk(2)
	for name, spoil := range map[string]func(*Config) (had, asked string){
		"node":    func(c *Config) (string, string) { c.NodeID = "n7"; return "n2", "n7" },
		"shards":  func(c *Config) (string, string) { c.Shards = 7; return "2 shards", "not 7" },
		"cluster": func(c *Config) (string, string) { c.Cluster.Name = "other"; return `"test"`, `"other"` },
	} {
		testkit.Part(t, "another "+name, func(t *testing.T) {
			cfg := c.config(2, c.disks[2], "")
			had, asked := spoil(&cfg)
			c.refused(t, cfg, base.ErrInvalid, had, asked)
		})
	}
	c.open(2, c.disks[2])
	c.registered(2)
	c.put(0, "second")
	testkit.Part(t, "copies while the node runs", func(t *testing.T) {
		c.refused(t, c.config(2, older, "d:1"), base.ErrInUse, "c:1")
		c.refused(t, c.config(2, c.copyDisk(2), "d:1"), base.ErrInUse, "c:1")
	})
	testkit.Part(t, "an older copy", func(t *testing.T) {
		c.close(2)
		c.open(2, older)
		testkit.Eventually(t, time.Minute, "new replicas", func() bool {
			replicas := c.nodes[2].Replicas(testkit.Context(t))
			for _, r := range replicas {
				if r.Replica <= 3 {
					t.Fatalf("the older copy has replica %d of group %d, and may vote", r.Replica, r.Group)
				}
			}
			return len(replicas) == 2 && c.nodes[2].Current() // of the one group, and of the catalog
		})
		if err := errors.Join(c.get(2, "first"), c.get(2, "second")); err != nil {
			t.Error(err)
		}
	})
	testkit.Part(t, "a node that was removed", c.testRemoved)
}

func (c *trio) testRemoved(t *testing.T) {
	ctx := testkit.Context(t)
	if err := c.nodes[0].Drain(ctx, "n2", true, func(base.Progress) {}); err != nil {
		t.Fatal(err)
	}
	if err := c.nodes[0].Remove(ctx, "n2", true); err != nil {
		t.Fatal(err)
	}
	select {
	case <-c.nodes[2].Done():
	case <-ctx.Done():
		t.Fatal("it goes on to serve")
	}
	_, written := c.nodes[2].Write(ctx, put(base.K("third", ""), "v"), base.RequestID{})
	for _, err := range []error{c.get(2, "first"), written, c.nodes[2].Err()} {
		if !errors.Is(err, base.ErrRemoved) {
			t.Errorf("a call of it: %v", err)
		}
	}
	if h, err := c.nodes[2].Health(ctx); err != nil || h.OK || !strings.Contains(fmt.Sprint(h.Problems), "removed") {
		t.Errorf("its health: %+v, %v", h, err)
	}
	c.close(2)
	c.refused(t, c.config(2, c.disks[2], ""), base.ErrRemoved, "empty data directory")
}

// A member whose files of the cluster are lost founds no cluster of its own, which would leave it of no use.
func TestMemberWithoutItsMembership(t *testing.T) {
	if testkit.Simulate(t, TestMemberWithoutItsMembership) {
		return
	}
	c := newTrio(t)
	c.close(2)
	if err := c.disks[2].RemoveAll("/db/cluster"); err != nil {
		t.Fatal(err)
	}
	cfg := c.config(2, c.disks[2], "")
	cfg.Cluster.Peers, cfg.Cluster.Expect = nil, 0
	c.refused(t, cfg, base.ErrCorrupt, "MEMBERSHIP is missing")
	if _, err := c.disks[2].Stat("/db/cluster/MEMBERSHIP"); err == nil {
		t.Error("the directory has a new membership")
	}
}

package harness

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// smallFileFaults have no space for one of the small files of a node, where it is written or where it is synced.
func smallFileFaults(names ...string) (faults []DiskFault) {
	for i, name := range names {
		for _, sync := range []bool{false, true} {
			faults = append(faults, DiskFault{Dir: "/data", File: name, Sync: sync, Nth: 1 + i%2, Err: syscall.ENOSPC})
		}
	}
	return faults
}

func (f DiskFault) String() string { return fmt.Sprintf("%s, sync %v", f.File, f.Sync) }

// TestFullDiskAtTheFirstStart has no space for a small file of a node that founds a cluster with two others. The node
// starts once there is room, also if its first start has failed.
func TestFullDiskAtTheFirstStart(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFullDiskAtTheFirstStart) {
		return
	}
	for _, fault := range smallFileFaults("IDENTITY", "KEYS", "MEMBERSHIP", "FOUNDING", "CATALOG", "FORMAT") {
		var disk *Disk
		c := newCluster(t, ClusterConfig{Nodes: 3, Shards: 2, Seed: testkit.Seed(t), Encrypted: true, Tune: func(cfg *node.Config) {
			if cfg.NodeID == "node-0" && disk == nil {
				disk = NewDisk(cfg.Storage.FS)
				disk.Fail(fault)
				cfg.Storage.FS = disk
			}
		}})
		var founding sync.WaitGroup
		for i := 1; i < 3; i++ {
			founding.Go(func() { c.Start(i) })
		}
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		err := c.open(ctx, 0)
		cancel()
		hits := disk.Hits()
		disk.Fail(DiskFault{Dir: "no file"})
		if err != nil {
			if !errors.Is(err, base.ErrNoSpace) {
				t.Errorf("%v: %v", fault, err)
			}
			c.Start(0)
		}
		t.Logf("%v: hit %d times, first start: %v", fault, hits, err)
		founding.Wait()
		if err := c.Ready(context.Background()); err != nil || hits == 0 {
			t.Fatalf("%v: %v after %d hits", fault, err, hits)
		}
		c.MustAgree(context.Background())
		c.close()
	}
}

// TestFullDiskWhileSmallFilesChange has no space for the small files that a node writes while it runs. The node goes on
// and starts again with what was acknowledged.
func TestFullDiskWhileSmallFilesChange(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestFullDiskWhileSmallFilesChange) {
		return
	}
	ctx := context.Background()
	d := newDiskCluster(t, ClusterConfig{Nodes: 3, Shards: 2, Seed: testkit.Seed(t)})
	counters := newCounters(4)
	for _, fault := range smallFileFaults("MEMBERSHIP", "CATALOG") {
		disk := d.disk(0)
		disk.Fail(fault)
		for i := range 3 {
			if err := d.node(1).PutRole(ctx, access.Role{Name: fmt.Sprint("role-", i)}); err != nil {
				t.Errorf("%v: %v", fault, err)
			}
			time.Sleep(time.Minute) // a new boot number
		}
		stop := d.keepWriting(ctx, counters, -1)
		eachAdvances(t, "writes while a small file finds no space", counters)
		stop()
		if err := d.node(0).Err(); err != nil || disk.Hits() == 0 {
			t.Errorf("%v: the node ended with %v after %d hits", fault, err, disk.Hits())
		}
		d.Stop(0) // on the full disk
		d.Start(0)
		d.mustHave(ctx, t, counters)
	}
}

// TestFullDiskWithRoles has no space for the roles of a node by itself: a change is refused, or it is there after the next start.
func TestFullDiskWithRoles(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFullDiskWithRoles) {
		return
	}
	ctx, disk := context.Background(), NewDisk(testdisk.NewCrashFS())
	roles := 0
	for _, fault := range append(smallFileFaults("POLICY"), smallFileFaults("", "POLICY.copy")...) {
		n, err := node.Open(ctx, node.Config{Dir: "/data", Limits: base.DefaultLimits(), Storage: storage.Config{FS: disk, DiskReserveBytes: -1}})
		if err != nil {
			t.Fatalf("%v: %v", fault, err)
		}
		if all, err := n.Roles(ctx); err != nil || len(all) != roles {
			t.Errorf("%v: %d roles, want %d: %v", fault, len(all), roles, err)
		}
		disk.Fail(fault)
		for i := range 3 {
			err := n.PutRole(ctx, access.Role{Name: fmt.Sprint(fault, i)})
			if err == nil {
				roles++
			} else if !errors.Is(err, base.ErrNoSpace) {
				t.Errorf("%v: %v", fault, err)
			}
		}
		if err := n.Err(); err != nil {
			t.Errorf("%v: the node ended with %v", fault, err)
		}
		disk.Fail(DiskFault{Dir: "no file"})
		if err := n.PutRole(ctx, access.Role{Name: fmt.Sprint(fault, " with room")}); err != nil {
			t.Errorf("%v, with room: %v", fault, err)
		}
		roles++
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}
}

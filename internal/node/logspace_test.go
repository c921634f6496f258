package node

import (
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const valueBytes = 64 << 10

// overwrite writes the same few values again and again, so many bytes together, until one is
// refused.
func overwrite(t *testing.T, n *Node, bytes int) error {
	t.Helper()
	rng := testkit.Rand(t)
	for i := range bytes / valueBytes {
		time.Sleep(time.Millisecond)
		w := base.Write{Key: base.K(fmt.Sprint("k", i%8), ""), Value: testkit.Bytes(rng, valueBytes)}
		if _, err := n.Write(testkit.Context(t), w, base.RequestID{}); err != nil {
			return err
		}
	}
	return nil
}

// TestRaftLogIsBoundedByBytes looks at the raft log after much was written to few keys.
func TestRaftLogIsBoundedByBytes(t *testing.T) {
	testkit.NotShort(t)
	const atRest = 2 << 20
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), testkit.Bubble(func(t *testing.T) {
			net := newNet(t)
			var all []*Node
			var disks []vfs.FS
			for i := range nodes {
				disk := vfs.NewMem()
				cfg := memberConfig(t, net, disk, fmt.Sprint("n", i, ":1"), []string{"n0:1"}[:min(i, 1)]...)
				cfg.Cluster.Raft.LogBytes = atRest
				all, disks = append(all, openTest(t, cfg)), append(disks, disk)
			}
			if err := overwrite(t, all[0], 24<<20); err != nil {
				t.Fatal(err)
			}
			for i, disk := range disks {
				testkit.Eventually(t, 10*time.Minute, fmt.Sprintf("a small raft log on node %d", i), func() bool {
					return testdisk.TreeBytes(disk, "/db/"+raftDir) <= atRest
				})
			}
		}))
	}
}

// agedFS says that all files were written an hour earlier.
type agedFS struct{ vfs.FS }

// Stat implements vfs.FS.
func (f agedFS) Stat(name string) (vfs.FileInfo, error) {
	info, err := f.FS.Stat(name)
	return agedInfo{info}, err
}

type agedInfo struct{ vfs.FileInfo }

// ModTime implements fs.FileInfo.
func (i agedInfo) ModTime() time.Time { return i.FileInfo.ModTime().Add(-time.Hour) }

// TestIgnoredSnapshotIsRemoved puts snapshots beside those of a replica, as from another node: one that raft has
// ignored, since the replica was ahead of it, and one that it may still accept.
func TestIgnoredSnapshotIsRemoved(t *testing.T) {
	if testkit.Simulate(t, TestIgnoredSnapshotIsRemoved) {
		return
	}
	disk := agedFS{vfs.NewMem()}
	cfg := memberConfig(t, newNet(t), disk, "a:1")
	cfg.Cluster.Raft.LogBytes = 1 << 20
	n := openTest(t, cfg)
	if err := overwrite(t, n, 4<<20); err != nil {
		t.Fatal(err)
	}
	own := regexp.MustCompile(`^(.*/snapshot-[0-9]+-[0-9]+/snapshot-)[0-9A-F]{16}/.*gbsnap$`)
	var replica string
	testkit.Eventually(t, time.Minute, "a snapshot", func() bool {
		for path := range testdisk.Files(disk, "/db/"+raftDir) {
			if m := own.FindStringSubmatch(path); m != nil {
				replica = m[1]
			}
		}
		return replica != ""
	})
	ignored, awaited := replica+"0000000000000001", replica+"00000000FFFFFFFF"
	for _, dir := range []string{ignored, awaited} {
		if err := disk.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		f, err := disk.Create(disk.PathJoin(dir, "dragonboat.snapshot.message"), vfs.WriteCategoryUnspecified)
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, time.Minute, "the ignored snapshot to go", func() bool { _, err := disk.Stat(ignored); return err != nil })
	if _, err := disk.Stat(awaited); err != nil {
		t.Error("a snapshot that raft may accept:", err)
	}
	if err := disk.RemoveAll(awaited); err != nil {
		t.Fatal(err)
	}
}

// TestDeletesMakeRoom fills a small disk, of which nothing is left for anything but the log
// after that, and deletes everything.
func TestDeletesMakeRoom(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDeletesMakeRoom) {
		return
	}
	testkit.NotShort(t)
	disk := testdisk.Sized{FS: vfs.NewMem(), Total: 32 << 20}
	cfg := memberConfig(t, newNet(t), disk, "a:1")
	cfg.Storage.DiskReserveBytes = 2 << 20
	cfg.Cluster.Raft.LogBytes = 2 << 20
	n := openTest(t, cfg)
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	var keys []base.Key
	for err := error(nil); err == nil; {
		time.Sleep(time.Millisecond)
		key := base.K(fmt.Sprint("k", len(keys)), "")
		keys = append(keys, key)
		_, err = n.Write(ctx, base.Write{Key: key, Value: testkit.Bytes(rng, valueBytes)}, base.RequestID{})
		if err != nil && !errors.Is(err, base.ErrNoSpace) {
			t.Fatal(err)
		}
	}
	t.Logf("the disk took %d values of %d bytes", len(keys)-1, valueBytes)
	for _, key := range keys {
		testkit.Eventually(t, time.Minute, "a delete", func() bool {
			_, err := n.Write(ctx, base.Write{Kind: base.WriteDelete, Key: key}, base.RequestID{})
			return err == nil
		})
	}
	testkit.Eventually(t, time.Minute, "room again", func() bool { return overwrite(t, n, 4<<20) == nil })
}

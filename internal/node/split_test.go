package node

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// splitShards keeps the disk accesses of a split few enough to interrupt each.
const splitShards = 3

// unsplitNode is the disk of a standalone node with one shard, and what was written to it.
type unsplitNode struct {
	disk      testdisk.CrashFS
	encrypted bool
	writes    []base.Write
	ids       []base.RequestID
	items     []base.Item
}

func (u *unsplitNode) config(disk storage.FS, shards int) Config {
	cfg := testConfig(disk, storage.Synced)
	cfg.Shards, cfg.Storage.StartUnsplit = shards, true
	if u.encrypted {
		cfg.Storage.Keys = testkit.Keys(1)
	}
	return cfg
}

func newUnsplitNode(t *testing.T, encrypted bool) *unsplitNode {
	u := &unsplitNode{disk: testdisk.NewCrashFS(), encrypted: encrypted}
	n := openTest(t, u.config(u.disk, 0))
	for i := range 12 {
		w, id := put(base.K(fmt.Sprint("key\x00", i), "s"), "value"), base.NewRequestID()
		if i%2 == 0 {
			w.TTL, id = time.Hour, base.GenerateRequestID()
		}
		_, err := n.Write(t.Context(), w, id)
		it, getErr := n.Get(t.Context(), w.Key, base.ReadOptions{})
		if err := errors.Join(err, getErr); err != nil {
			t.Fatal(err)
		}
		u.writes, u.ids, u.items = append(u.writes, w), append(u.ids, id), append(u.items, it)
	}
	if shards := n.host.NumShards(); shards != 1 || n.Close() != nil {
		t.Fatalf("a new node has %d shards", shards)
	}
	return u
}

// check opens a disk, and wants all items and request IDs. It returns the number of shards.
func (u *unsplitNode) check(t *testing.T, disk storage.FS, shards int) int {
	t.Helper()
	n := openTest(t, u.config(disk, shards))
	defer func() { _ = n.Close() }()
	for i, want := range u.items {
		version, err := n.Write(t.Context(), u.writes[i], u.ids[i])
		got, getErr := n.Get(t.Context(), want.Key, base.ReadOptions{})
		same := got.Version == want.Version && got.ExpiresAt.Equal(want.ExpiresAt) && slices.Equal(got.Value, want.Value)
		if err := errors.Join(err, getErr); err != nil || !same || version != want.Version {
			t.Fatalf("%+v, want %+v; the retry has version %d: %v", got, want, version, err)
		}
	}
	remembered := 0
	for shard := range n.host.NumShards() {
		remembered += n.host.Status(base.ShardID(shard)).Requests
	}
	if remembered != len(u.ids) {
		t.Fatalf("%d request IDs are remembered, want %d", remembered, len(u.ids))
	}
	return n.host.NumShards()
}

// The power fails, or the disk does, at each write of a split in turn. The node then opens with one shard or with all, and has lost nothing.
func TestSplitIsInterruptedEverywhere(t *testing.T) {
	testkit.CITier(t)
	for name, fault := range map[string]error{"power": nil, "failure": syscall.EIO, "full": syscall.ENOSPC} {
		for _, encrypted := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/encrypted=", encrypted), testkit.Bubble(func(t *testing.T) {
				u, outcomes := newUnsplitNode(t, encrypted), map[int]int{}
				for at := int64(1); ; at += testkit.Sized[int64](1, 7) {
					left, reached := u.interruptSplit(t, at, fault)
					if !reached {
						break
					}
					outcomes[u.check(t, left, 0)]++
					u.check(t, left, splitShards)
				}
				t.Logf("interruptions, by the shard count after them: %v", outcomes)
				if outcomes[1] == 0 || outcomes[splitShards] == 0 || len(outcomes) != 2 {
					t.Error("want interruptions before and after the swap")
				}
			}))
		}
	}
}

// interruptSplit returns the disk that a split leaves if its write with some number fails, and all later ones for a while. Without a fault,
// the power fails there. reached is false if the split has fewer writes.
func (u *unsplitNode) interruptSplit(t *testing.T, at int64, fault error) (left storage.FS, reached bool) {
	disk := u.disk.Crash(vfs.CrashCloneCfg{})
	var writes atomic.Int64
	var crashed atomic.Pointer[vfs.MemFS]
	until := time.Now().Add(time.Minute) // a store waits for space
	faulty := testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
			return nil
		}
		count := writes.Add(1)
		if count == at {
			crashed.Store(disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * int(at%3), RNG: testkit.NewRand(uint64(at))}))
		}
		if count >= at && time.Now().Before(until) {
			return fault
		}
		return nil
	}))
	n, err := Open(t.Context(), u.config(faulty, splitShards))
	if reached = writes.Load() >= at; err == nil {
		_ = n.Close()
	}
	if fault == nil {
		return crashed.Load(), reached
	}
	return disk, reached
}

func TestSplitNeedsRoomForACopy(t *testing.T) {
	u := newUnsplitNode(t, false)
	const reserve = 1 << 20
	cfg := u.config(testdisk.Sized{FS: u.disk, Total: 1 << 30, Free: testdisk.Fixed(reserve + 100)}, splitShards)
	cfg.Storage.DiskReserveBytes = reserve
	if _, err := Open(t.Context(), cfg); !errors.Is(err, base.ErrNoSpace) {
		t.Fatalf("on a nearly full disk: %v", err)
	}
	if shards := u.check(t, u.disk, 0); shards != 1 {
		t.Errorf("%d shards after a refused split", shards)
	}
}

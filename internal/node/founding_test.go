package node

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// reader follows all changes with a cursor, and knows which there have to be.
type reader struct {
	t      *testing.T
	cursor string
	wrote  map[base.Key]base.Version // by callers who were answered; each key once
	seen   map[base.Key]base.Version
	last   base.Version
}

// write writes a transaction of three keys.
func (r *reader) write(n *Node) {
	r.t.Helper()
	var writes []base.Write
	for i := range 3 {
		writes = append(writes, put(base.K(fmt.Sprint("k", len(r.wrote)+i), ""), "v"))
	}
	results, err := n.MultiWrite(testkit.Context(r.t), writes, base.TxOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	for i, res := range results {
		r.wrote[writes[i].Key] = res.Version
	}
}

// read goes on with the cursor until so many changes have come; 0: until the watch is current.
func (r *reader) read(n *Node, changes int) {
	r.t.Helper()
	for e, err := range n.Watch(testkit.Context(r.t), base.All(), base.ReadOptions{Cursor: r.cursor, Limit: changes}) {
		if err != nil {
			r.t.Fatal(err)
		}
		r.cursor = e.Cursor()
		if e.Kind == base.EventCurrent {
			if changes == 0 {
				return
			}
			continue
		}
		if r.seen[e.Item.Key] != 0 || e.Item.Version != r.wrote[e.Item.Key] || e.Item.Version < r.last {
			r.t.Errorf("%v of %v has version %d behind %d; it was written with version %d, and seen with %d",
				e.Kind, e.Item.Key, e.Item.Version, r.last, r.wrote[e.Item.Key], r.seen[e.Item.Key])
		}
		r.seen[e.Item.Key], r.last = e.Item.Version, e.Item.Version
	}
}

// TestWatchOutlivesTheFounding: a reader of a node by itself goes on with its cursor when the node has become the first of a
// cluster, on each node of it, misses nothing and sees nothing twice.
func TestWatchOutlivesTheFounding(t *testing.T) {
	if testkit.Simulate(t, TestWatchOutlivesTheFounding) {
		return
	}
	for _, durability := range []storage.Durability{storage.Synced, storage.Relaxed} {
		net, disk := newNet(t), testdisk.NewCrashFS()
		alone := openTest(t, testConfig(disk, durability))
		r := &reader{t: t, wrote: map[base.Key]base.Version{}, seen: map[base.Key]base.Version{}}
		r.read(alone, 0)
		for range 10 {
			r.write(alone)
		}
		r.read(alone, 10) // in the middle of a transaction
		if err := alone.Close(); err != nil {
			t.Fatal(err)
		}
		nodes := []*Node{openTest(t, memberConfig(t, net, disk, "a:1"))}
		r.write(nodes[0])
		r.read(nodes[0], 10)
		for _, addr := range []string{"b:1", "c:1"} {
			nodes = append(nodes, openTest(t, memberConfig(t, net, testdisk.NewCrashFS(), addr, "a:1")))
		}
		for i := range 12 {
			r.write(nodes[i%3])
			r.read(nodes[(i+1)%3], 4)
		}
		r.read(nodes[1], 0)
		if len(r.seen) != len(r.wrote) {
			t.Errorf("%d of %d changes were seen", len(r.seen), len(r.wrote))
		}
	}
}

// A node whose roles and tokens cannot be read for now founds no cluster without them.
func TestFoundingWaitsForThePolicy(t *testing.T) {
	if testkit.Simulate(t, TestFoundingWaitsForThePolicy) {
		return
	}
	ctx, disk := t.Context(), testdisk.NewCrashFS()
	alone := openTest(t, testConfig(disk, storage.Synced))
	if err := errors.Join(alone.PutRole(ctx, readers()), alone.Close()); err != nil {
		t.Fatal(err)
	}
	cfg := memberConfig(t, newNet(t), testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.Contains(op.Path, "POLICY") && op.Kind == errorfs.OpOpen {
			return syscall.EACCES
		}
		return nil
	})), "a:1")
	if n, err := Open(ctx, cfg); err == nil {
		t.Error("the cluster was founded", n.Close())
	}
	if roles, err := openTest(t, memberConfig(t, newNet(t), disk, "a:1")).Roles(ctx); err != nil || len(roles) != 1 {
		t.Errorf("%v, %v", roles, err)
	}
}

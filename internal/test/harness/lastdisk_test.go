package harness

import (
	"errors"
	"flag"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

var recoveries = flag.Int("recoveries", 3, "how many times disks are recovered that have lost their power around a regrouping")

// TestRecoverAroundRegroupings takes the disk of one node at a random moment of a regrouping, under load, and that of another
// node from one of the regroupings before. The money adds up after a recovery from the first disk, and from both disks.
func TestRecoverAroundRegroupings(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRecoverAroundRegroupings) {
		return
	}
	d := newDirectories(t, func(*node.Config) {})
	stop := d.load()
	defer stop()
	type remains struct {
		node int
		disk testdisk.CrashFS
	}
	earlier, groups := []remains{{0, d.copyOf(0)}}, 1
	for range *recoveries {
		groups = 1 + (groups+d.rng.IntN(2))%3 // another number than before
		var regrouping sync.WaitGroup
		regrouping.Go(func() { _ = d.node(0).Regroup(d.ctx, groups) }) // it is asked for again below
		moment := func() { time.Sleep(time.Duration(d.rng.Int64N(int64(10*time.Millisecond) << d.rng.IntN(6)))) }
		moment()
		dead := earlier[d.rng.IntN(len(earlier))]
		last := remains{node: (dead.node + 1 + d.rng.IntN(2)) % 3}
		d.Net.OneWay(d.Address((last.node+1+d.rng.IntN(2))%3), d.Address(last.node)) // so that its logs end at different times
		moment()
		last.disk = d.copyOf(last.node)
		d.Net.Heal()
		regrouping.Wait()
		d.whole("a cut link")
		if err := d.node(0).Regroup(d.ctx, groups); err != nil {
			t.Fatal(err)
		}
		for _, from := range [][]string{{"/data"}, {"/dead", "/data"}} {
			disk := d.clone(last.disk)
			if _, err := vfs.Clone(dead.disk, disk, "/data", "/dead"); err != nil {
				t.Fatal(err)
			}
			n, report := d.recoverOn(disk, from...)
			t.Logf("%d groups, from %v: %d taken back, %d torn; %q", groups, from, report.Undone, len(report.Torn), report.Notes)
			if err := errors.Join(d.addsUp(n), n.Close()); err != nil && len(report.Torn) == 0 {
				t.Fatalf("from %v: %v\n%+v", from, err, report)
			}
		}
		earlier = append(earlier, last)
		time.Sleep(time.Duration(d.rng.Int64N(int64(time.Second))))
	}
}

// recoverFrom makes a node by itself out of one disk, which stays as it is, and opens it.
func (d *directories) recoverFrom(i int) (*node.Node, base.RecoverReport) {
	d.t.Helper()
	return d.recoverOn(d.clone(d.members[i].disk), "/data")
}

// recoverOn makes a node by itself out of directories on a disk, and opens it.
func (d *directories) recoverOn(disk testdisk.CrashFS, from ...string) (*node.Node, base.RecoverReport) {
	d.t.Helper()
	cfg := node.Config{
		Dir: "/recovered", Limits: base.DefaultLimits(),
		Storage: storage.Config{FS: disk, Keys: d.keys, DiskReserveBytes: -1, MemTableBytes: 2 << 20, BlockCacheBytes: 4 << 20, ReadCacheBytes: 2 << 20},
	}
	report, err := node.Recover(d.ctx, from, nil, cfg)
	if err != nil {
		d.t.Fatalf("recover from %v: %v, %+v", from, err, report)
	}
	n, err := node.Open(d.ctx, cfg)
	if err != nil {
		d.t.Fatalf("the recovered directory: %v", err)
	}
	return n, report
}

// recoverAll recovers from one of the disks of nodes that were stopped at the same place:
// nothing is missing.
func (d *directories) recoverAll() {
	last := d.rng.IntN(3)
	n, report := d.recoverFrom(last)
	if len(report.Torn) > 0 {
		d.t.Errorf("torn transactions of a cluster that was stopped: %+v", report)
	}
	d.members[last].instance.Store(&instance{Node: n, endpoint: d.Net.Node(d.Address(last))})
	d.check(last)
	if err := CheckSessions(d.rec.History()); err != nil {
		d.t.Errorf("after the recovery: %v", err)
	}
	d.Stop(last)
}

// loseTwo takes the power from all nodes and recovers what one disk has: all that its node had
// shown, and of each transfer all or nothing. Then the cluster goes on.
func (d *directories) loseTwo() {
	last := d.rng.IntN(3)
	shown := make([]base.Version, len(d.counters))
	for i, k := range d.counters {
		it, err := d.node(last).Get(d.ctx, k.key, base.ReadOptions{Stale: true})
		if err != nil && !errors.Is(err, base.ErrNotFound) {
			d.t.Fatal(err)
		}
		shown[i] = it.Version
	}
	d.Crash(d.rng, 50*d.rng.IntN(3), 0, 1, 2)
	n, report := d.recoverFrom(last)
	d.t.Logf("recovered from node %d; transactions taken back: %d, torn: %d", last, report.Undone, len(report.Torn))
	for i, k := range d.counters {
		it, err := n.Get(d.ctx, k.key, base.ReadOptions{})
		if shown[i] != 0 && err != nil || it.Version < shown[i] {
			d.t.Errorf("%v: the last disk had version %d, and %d after the recovery: %v", k.key, shown[i], it.Version, err)
		}
	}
	if err := d.addsUp(n); err != nil && len(report.Torn) == 0 {
		d.t.Error(err)
	}
	if err := n.Close(); err != nil {
		d.t.Error(err)
	}
	var starting sync.WaitGroup
	for i := range 3 {
		starting.Go(func() { d.Start(i) })
	}
	starting.Wait()
}

// addsUp compares the accounts on a node with the transfers whose rows are there.
func (d *directories) addsUp(n *node.Node) error {
	accounts, rows, err := books(d.ctx, n)
	if err != nil {
		return err
	}
	b := &Bank{Accounts: d.bank.Accounts, Balance: d.bank.Balance}
	for key, row := range rows {
		if row == declined {
			delete(rows, key)
			continue
		}
		t := &transfer{}
		if t.id, err = base.ParseRequestID(strings.TrimPrefix(key.Primary, "transfer/")); err != nil {
			return err
		}
		for i, part := range strings.Fields(row) {
			if *[]*int{&t.from, &t.to, &t.amount}[i], err = strconv.Atoi(part); err != nil {
				return err
			}
		}
		b.mu.transfers = append(b.mu.transfers, t)
	}
	b.compare(accounts, rows)
	return errors.Join(b.mu.faults...)
}

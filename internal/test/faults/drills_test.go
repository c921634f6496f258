package faults

import (
	"context"
	"errors"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
)

// restoreDrill makes a backup, and restores it on another machine.
func (o *operator) restoreDrill() {
	o.note("backup")
	spare := newMachine("spare")
	if err := node.Restore(o.t.Context(), o.backup(), true, o.config(spare)); err != nil {
		o.t.Fatal(err)
	}
	o.on(spare, o.audit)
}

// recoverDrill recovers the data from the disks of all nodes, also of some that were removed. One disk may be left out if CanStop
// can do without its node. Nothing may be missing.
func (o *operator) recoverDrill() {
	machines := slices.Concat(o.all(), o.removed[:o.rng.IntN(len(o.removed)+1)])
	if lost := o.pick(up); o.rng.IntN(2) == 0 && o.canStop(lost) {
		machines = slices.DeleteFunc(machines, func(m *machine) bool { return m == lost })
	}
	spare, _, err := o.recoverFrom(machines)
	if err != nil {
		o.t.Fatal(err)
	}
	o.on(spare, o.audit)
}

// salvageDrill recovers the data from any disks. Writes may be missing, but the report has to say so.
func (o *operator) salvageDrill() {
	one := o.pick(used)
	spare, report, err := o.recoverFrom(slices.DeleteFunc(slices.Concat(o.all(), o.removed), func(m *machine) bool { return m != one && o.rng.IntN(3) > 0 }))
	doubts := func(note string) bool { return strings.Contains(note, "partially applied") }
	switch {
	case errors.Is(err, base.ErrUnavailable): // no disk has some shard
	case err != nil:
		o.t.Fatal(err)
	case report.Complete:
		o.on(spare, func() { o.scan(base.ReadOptions{}) })
	case len(report.Torn) == 0 && !slices.ContainsFunc(report.Notes, doubts):
		o.on(spare, o.mustHaveOneBatch)
	}
}

// mustHaveOneBatch checks that all accounts are of the same write, or that there are none.
func (o *operator) mustHaveOneBatch() {
	o.do("scan", func(ctx context.Context, n *node.Node) error {
		got, err := collect(n.RangeScan(ctx, base.All(), base.ReadOptions{}))
		batches := map[int]int{}
		for _, value := range got {
			write, _ := strconv.Atoi(value[:8]) // see books.batch
			batches[(write-1)/len(o.values)]++
		}
		if len(got) > 0 && (len(batches) > 1 || len(got) != len(o.values)) {
			o.t.Fatalf("wrong data: accounts by their batch: %v", batches)
		}
		return err
	})
}

// used reports whether a machine has a data directory.
func used(m *machine) bool { return testdisk.TreeBytes(m.disk, m.dir) > 0 }

// recoverFrom is recoverDisks with a note in the history.
func (o *operator) recoverFrom(machines []*machine) (*machine, base.RecoverReport, error) {
	spare, report, err := o.recoverDisks(machines)
	o.note("recover: %v, %+v", err, report)
	return spare, report, err
}

// recoverDisks copies disks as a power loss would leave them to a spare machine, and recovers there. The cluster notices nothing.
func (w *world) recoverDisks(machines []*machine) (*machine, base.RecoverReport, error) {
	synctest.Wait() // all disks are of the same moment
	spare := newMachine("spare")
	var from []string
	for _, i := range w.rng.Perm(len(machines)) {
		m := machines[i]
		if !used(m) {
			continue
		}
		to, disk := path.Join("/remains", m.name), m.disk.Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * w.rng.IntN(2), RNG: w.rng})
		if _, err := vfs.Clone(disk, spare.disk, m.dir, to); err != nil {
			w.t.Fatal(err)
		}
		from = append(from, to)
	}
	report, err := node.Recover(w.t.Context(), from, nil, w.config(spare))
	return spare, report, err
}

// on runs a check with a spare machine as the victim.
func (o *operator) on(spare *machine, check func()) {
	defer func(before *machine) { o.stop(spare); o.victim = before }(o.victim)
	o.victim = spare
	check()
}

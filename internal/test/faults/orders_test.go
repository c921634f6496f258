package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
)

func (o *operator) join() {
	if len(o.all()) < maxMachines {
		o.boot(o.addMachine())
	}
}

// boot starts a node that knows the victim.
func (o *operator) boot(m *machine) {
	o.note("start %s", m.name)
	m.peers = []string{o.victim.name}
	known := o.schedule(m)
	o.openAll(m)
	time.Sleep(time.Until(known))
}

// startNode starts a node that is down, from an image of its disk if there is one.
func (o *operator) startNode() {
	m := o.pick(down)
	if m == nil {
		return
	}
	if image, found := o.images[m]; found && used(m) {
		o.note("put the image of %s back", m.name)
		m.disk = image
	}
	delete(o.images, m)
	o.boot(m)
}

// takeImages copies the disks of all nodes that run, as a hypervisor does.
func (o *operator) takeImages() {
	o.note("images")
	synctest.Wait()
	for _, m := range slices.DeleteFunc(o.all(), down) {
		o.images[m] = m.disk.Crash(vfs.CrashCloneCfg{})
	}
}

func (o *operator) canStop(m *machine) bool {
	var check base.StopCheck
	o.do("can-stop", func(ctx context.Context, n *node.Node) (err error) { check, err = n.CanStop(ctx, m.name); return err })
	o.note("can-stop %s: %v %s", m.name, check.OK, check.Reason)
	return check.OK
}

// stopNode ends a node if CanStop allows that: in order, by a power loss, or with the loss of its disk.
func (o *operator) stopNode() {
	m := o.pick(func(m *machine) bool { return up(m) && m != o.victim })
	if m == nil || !o.canStop(m) {
		return
	}
	time.Sleep(o.aWhile())
	switch o.rng.IntN(5) {
	case 0, 1:
		o.note("close %s", m.name)
		o.stop(m)
	case 2, 3:
		o.note("crash %s", m.name)
		o.crash(m)
	default:
		o.note("wipe %s", m.name)
		o.crash(m)
		m.disk = testdisk.NewCrashFS()
	}
}

func (o *operator) drain() {
	name, force := o.anyName(), o.rng.IntN(4) == 0
	_ = o.order(fmt.Sprintf("drain %s, force %v", name, force), o.aWhile(), func(ctx context.Context, n *node.Node) error {
		return n.Drain(ctx, name, force, func(base.Progress) {})
	})
}

// retire drains a node to the end, and removes it. A drain that does not end has to say why.
func (o *operator) retire() {
	m := o.pick(func(m *machine) bool { return m != o.victim })
	if m == nil {
		return
	}
	var last base.Progress
	force := o.rng.IntN(4) == 0
	err := o.order(fmt.Sprintf("retire %s, force %v", m.name, force), 2*callTimeout, func(ctx context.Context, n *node.Node) error {
		return n.Drain(ctx, m.name, force, func(p base.Progress) { last = p })
	})
	if errors.Is(err, context.DeadlineExceeded) && (last.Waits == "" || last.Done == last.Total) {
		o.logReplicas()
		o.t.Fatalf("wrong drain: it stands still without a reason: %+v", last)
	}
	if err == nil && !o.removeNode(m, false) {
		o.t.Fatal("wrong drain: the node cannot be removed")
	}
}

func (o *operator) undrain() {
	name := o.anyName()
	_ = o.order("undrain "+name, patience, func(ctx context.Context, n *node.Node) error { return n.Undrain(ctx, name) })
}

func (o *operator) remove() {
	if len(o.others) > 0 {
		o.removeNode(cmp.Or(o.pick(down), o.anyOther()), o.rng.IntN(4) == 0)
	}
}

func (o *operator) removeNode(m *machine, force bool) (removed bool) {
	remove := func(ctx context.Context, n *node.Node) error { return n.Remove(ctx, m.name, force) }
	if o.order(fmt.Sprintf("remove %s, force %v", m.name, force), callTimeout, remove) != nil {
		return false
	}
	o.stop(m)
	o.others = slices.DeleteFunc(o.others, func(other *machine) bool { return other == m })
	o.removed = append(o.removed, m)
	return true
}

func (o *operator) changeSettings() {
	to := base.ClusterSettings{
		ReplicationFactor: []int{1, 2, 3, 3, 5}[o.rng.IntN(5)], DeadNodeGrace: []time.Duration{10 * time.Second, time.Hour}[o.rng.IntN(2)],
	}
	_ = o.order(fmt.Sprintf("factor %d, grace %v", to.ReplicationFactor, to.DeadNodeGrace), patience, func(ctx context.Context, n *node.Node) error {
		_, err := n.ChangeSettings(ctx, to)
		return err
	})
}

func (o *operator) regroup() {
	groups := []int{0, 1, 2, 4, 8}[o.rng.IntN(5)]
	_ = o.order(fmt.Sprint("regroup ", groups), o.aWhile(), func(ctx context.Context, n *node.Node) error { return n.Regroup(ctx, groups) })
}

func (o *operator) drainLeaders() {
	name := o.anyName()
	_ = o.order("drain the leaders of "+name, o.aWhile(), func(ctx context.Context, n *node.Node) error { return n.DrainLeaders(ctx, name) })
}

func (o *operator) transferLeader() {
	name := o.anyName()
	_ = o.order("transfer a leader to "+name, o.aWhile(), func(ctx context.Context, n *node.Node) error { return n.TransferLeader(ctx, 0, name) })
}

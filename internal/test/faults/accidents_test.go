package faults

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// accident lets something happen that no check has allowed, and ends it. The cluster need not serve meanwhile.
func (o *operator) accident() {
	m, lasts := o.pick(up), 2*o.aWhile()
	switch o.rng.IntN(10) {
	case 0:
		o.blackOut(lasts, slices.DeleteFunc(o.all(), down)...)
	case 1:
		o.blackOut(lasts, m)
	case 2:
		o.note("isolate %s for %v", m.name, lasts)
		o.net.Isolate(m.ip)
		time.Sleep(lasts)
	case 3:
		o.note("cut %s from here for %v", m.name, lasts)
		o.block([]*machine{m, o.victim}, m, o.victim)
		time.Sleep(lasts)
	case 4:
		o.note("fill the disk of %s for %v", m.name, lasts)
		m.full.Store(true)
		time.Sleep(lasts)
		m.full.Store(false)
	case 5:
		o.note("a bad network for %v", lasts)
		o.net.SetFaults(faultnet.Faults{Drop: 0.1, Delay: 0.05, Duplicate: 0.05, Reorder: 0.05, Cut: 0.01, MaxDelay: time.Second})
		time.Sleep(lasts)
		o.net.SetFaults(faultnet.Faults{})
	case 6:
		skew := time.Duration(1-2*o.rng.IntN(2)) * 2 * time.Minute
		o.note("the clock of %s is off by %v for %v", m.name, skew, lasts)
		m.skew.Store(int64(skew))
		time.Sleep(lasts)
		m.skew.Store(0)
	case 7:
		limp := faultnet.SomeLimp(o.rng)
		o.note("%s limps for %v: %+v", m.name, lasts, limp)
		o.net.SetLimp(m.ip, limp)
		time.Sleep(lasts)
		o.net.SetLimp(m.ip, faultnet.Limp{})
	case 8:
		o.hang(m, patience+lasts)
	case 9:
		o.note("the logs of %s are removed", m.name)
		o.damage(m, `\.log$`, damages["removed"])
		time.Sleep(2 * time.Second)
		o.blackOut(lasts, m)
	}
	o.net.Heal()
	time.Sleep(settleTime)
}

// hang lets a disk hang for a while. If CanStop can do without its node, the others have to serve.
func (o *operator) hang(m *machine, lasts time.Duration) {
	kind, spare := testdisk.SomeHang(o.rng), m != o.victim && o.canStop(m)
	o.note("the disk of %s hangs for %v: %s", m.name, lasts, kind)
	m.hang.Begin(kind, o.rng)
	if time.Sleep(lasts); spare {
		o.do("a write to all shards", batchCall(o.world).run)
		o.restoreDrill()
	}
	m.hang.End()
	time.Sleep(settleTime) // the node waits for a relapse
}

// blackOut takes the power from machines for a while.
func (o *operator) blackOut(lasts time.Duration, machines ...*machine) {
	for _, m := range machines {
		o.note("no power for %s for %v", m.name, lasts)
		m.endpoint.Cut()
	}
	for _, m := range machines {
		o.crashKeeping(m, 50*o.rng.IntN(2))
	}
	time.Sleep(lasts)
	known := o.schedule(machines...)
	for _, m := range machines {
		m.peers = nil
		for _, peer := range o.all() {
			m.peers = append(m.peers, peer.name)
		}
	}
	o.openAll(machines...)
	time.Sleep(time.Until(known))
}

// openAll starts nodes at the same time, and waits until they serve.
func (o *operator) openAll(machines ...*machine) {
	var starts sync.WaitGroup
	for _, m := range machines {
		starts.Go(func() {
			if err := o.openAndWait(m); err != nil {
				o.t.Error(err)
			}
		})
	}
	if starts.Wait(); o.t.Failed() {
		o.t.FailNow()
	}
}

// openAndWait starts a node, and waits until the node serves.
func (o *operator) openAndWait(m *machine) error {
	ctx, cancel := context.WithTimeout(o.t.Context(), 2*callTimeout)
	defer cancel()
	err := o.open(ctx, m)
	if err == nil {
		err = m.Ready(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s does not start: %w", m.name, err)
	}
	return nil
}

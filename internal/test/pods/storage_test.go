package pods

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
)

const (
	// returnTime is how long the application may take to serve again once its storage does.
	returnTime = 30 * time.Second
	// diskBytes is the size of a machine's disk, and evictionBytes the free space below which its kubelet evicts pods.
	diskBytes     = 100 << 30
	evictionBytes = diskBytes / 100 * 15
	// pullTime is how long a new pod of the StatefulSet takes to start.
	pullTime = 30 * time.Second
)

// holders returns the workload that has the replicas.
func (w *world) holders() *workload {
	if w.data != nil {
		return w.data
	}
	return w.app
}

// loseStorage deletes all pods with replicas, and their disks. New ones start empty.
func (w *world) loseStorage() {
	time.Sleep(3 * time.Second) // the archive gets the last payments
	w.exitsExpected.Store(true)
	holders := w.holders()
	holders.scale(0)
	for _, p := range holders.live() {
		p.delete(0)
	}
	w.await("the pods to end", func() bool { return len(holders.addresses()) == 0 })
	if holders == w.data {
		holders.created = 0 // a StatefulSet uses its names again, and has no controller here
	}
	holders.scale(3)
	holders.reconcile()
}

// awaitReturn waits for the storage, and requires that the application serves soon after, without an operator.
func (w *world) awaitReturn() {
	w.await("the storage", func() bool { return len(w.holders().ready()) > 0 })
	began := time.Now()
	w.await("the application to serve again", func() bool {
		return slices.ContainsFunc(w.app.ready(), func(p *pod) bool { // the last probe may be from before the loss
			return p.serve(func(ctx context.Context, n *node.Node) error { return n.Ready(ctx) }) == nil
		})
	})
	took := time.Since(began)
	if w.t.Logf("the application was ready %v after its storage", took); took > returnTime {
		w.violate(peersStayDown, "no pod was ready for %v after the storage was", took)
	}
	w.awaitNormal()
	w.exitsExpected.Store(false)
}

// recreateStorage replaces the StatefulSet with an empty one, under running peers. There is no archive.
func (w *world) recreateStorage() {
	w.payments.whilePaused(func() {
		w.loseStorage()
		w.payments.forget()
		w.awaitReturn()
	})
}

// restoreStorage loses all replicas, and follows the manual's steps. With idle, the operator first lets the new pods run for a while.
func (w *world) restoreStorage(idle bool) {
	w.payments.whilePaused(func() {
		w.loseStorage()
		for began := time.Now(); idle && time.Since(began) < returnTime; time.Sleep(time.Second) {
			if ready := w.holders().ready(); len(ready) > 0 {
				w.violate(emptyStart, "%s serves an empty cache beside its archive", ready[0].name)
				w.violate(stuck, "the data is gone")
				return
			}
		}
		first := w.holders().live()[0]
		first.restores.Store(true)
		first.kill(first.container.Load())
		w.awaitReturn()
		w.payments.repeatFirst()
	})
}

// restore fills a new disk from the archive, and changes the options so that the node bootstraps a cluster.
func (p *pod) restore(ctx context.Context, cfg *node.Config) error {
	p.mu.Lock()
	p.disk = testdisk.NewCrashFS()
	cfg.Storage.FS = p.disk
	p.mu.Unlock()
	cfg.Cluster.Peers, cfg.Cluster.Expect = nil, 0
	_, err := node.RestoreArchive(ctx, cfg.Archive.Store, archiver.Target{}, false, *cfg)
	return err
}

// fillDisks lets the data grow for as long as the cache accepts payments, and then makes room again.
func (w *world) fillDisks(free *atomic.Uint64) {
	const growth = 256 << 20 // in each step
	free.Store(evictionBytes + 8*growth)
	defer free.Store(diskBytes / 2)
	for last := w.payments.count(); ; {
		time.Sleep(2 * time.Second)
		now := w.payments.count()
		if now == last {
			break
		}
		last = now
		if free.Store(free.Load() - growth); free.Load() < evictionBytes {
			w.violate(evicted, "payments were accepted until only %d MiB were free", free.Load()>>20)
			return
		}
	}
	free.Store(evictionBytes + growth)
	time.Sleep(time.Second)
	err := w.app.live()[0].serve(func(ctx context.Context, n *node.Node) error {
		_, err := n.Update(ctx, func(tx *node.Tx) error { return tx.Write(base.Write{Kind: base.WriteDelete, Key: base.K("old", "")}) }, base.TxOptions{})
		return err
	})
	if !errors.Is(err, base.ErrNoSpace) {
		w.violate(evicted, "a deletion just above the threshold returns %v", err)
	}
}

// replacesOnDelete reports whether the manifest of the reference service leaves the restarts of its StatefulSet to the operator.
func (w *world) replacesOnDelete() bool {
	manifest, err := os.ReadFile("../../../examples/payments/deploy/on-volumes.yaml")
	if err != nil {
		w.t.Fatal(err)
	}
	return strings.Contains(string(manifest), "updateStrategy: {type: OnDelete}")
}

// rollOutData changes the image of the StatefulSet while its first pod is down. With the policy Parallel, a rolling update goes from the
// last pod to the first, and waits only for the pods that it has replaced. With OnDelete, the operator asks the cluster before each.
func (w *world) rollOutData(onDelete bool) {
	pods := w.data.live()
	pods[0].restartAfter(pullTime + 10*time.Second)
	time.Sleep(5 * time.Second)
	for _, p := range slices.Backward(pods) {
		if onDelete {
			w.await("the permission to stop "+p.name, func() bool { return w.canStop(p) })
		}
		stopped := p.container.Load()
		if p == pods[len(pods)-1] {
			p.delay.Store(int64(pullTime)) // the other machines have the image
		}
		p.stop(gracePeriod)
		w.await(p.name+" to restart", func() bool { return p.container.Load() != stopped && p.readyFor(minReady) })
	}
}

// restartAfter kills the container, and delays the next one.
func (p *pod) restartAfter(delay time.Duration) {
	p.delay.Store(int64(delay))
	p.kill(p.container.Load())
}

// canStop asks a pod of the application whether a pod with data may be stopped.
func (w *world) canStop(p *pod) (ok bool) {
	if asked := w.anyOf(w.app.ready()); asked != nil {
		_ = asked.serve(func(ctx context.Context, n *node.Node) error { // without a response, the operator asks again
			check, err := n.CanStop(ctx, p.name)
			ok = err == nil && check.OK
			return err
		})
	}
	return ok
}

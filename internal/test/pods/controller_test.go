package pods

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
)

// controllerInterval is how fast the controller reacts.
const controllerInterval = 200 * time.Millisecond

// workload is a Deployment with maxSurge 1, maxUnavailable 0 and a disruption budget of one pod. A StatefulSet is one that is
// never rolled out, and whose pods restart on their volumes.
type workload struct {
	world  *world
	name   string
	leaves bool // the application calls Leave on SIGTERM
	// tune sets the options that differ between the layouts.
	tune func(p *pod, starts int, cfg *node.Config)

	mu       sync.Mutex // protects the fields below
	replicas int
	revision int
	created  int
	pods     []*pod // also those that are terminating, oldest first
}

// control creates and deletes pods until ctx ends.
func (w *workload) control(ctx context.Context) {
	for ok := true; ok; ok = backoff.Sleep(ctx, controllerInterval) {
		w.reconcile()
	}
}

// reconcile takes the next steps. Terminating pods do not hold it back.
func (w *workload) reconcile() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pods = slices.DeleteFunc(w.pods, func(p *pod) bool { return isClosed(p.gone) })
	live := slices.DeleteFunc(slices.Clone(w.pods), func(p *pod) bool { return p.deleted.Load() })
	old := slices.DeleteFunc(slices.Clone(live), func(p *pod) bool { return p.revision == w.revision })
	available := count(live, func(p *pod) bool { return p.readyFor(minReady) })
	most := w.replicas
	if len(old) > 0 {
		most++
	}
	for n, current := len(live), len(live)-len(old); n < most && current < w.replicas; n, current = n+1, current+1 {
		w.create()
	}
	switch {
	case len(live) > most:
		for _, p := range live[most:] {
			p.delete(gracePeriod)
		}
	case len(old) > 0 && available > w.replicas:
		old[0].delete(gracePeriod)
	case len(old) > 0 && available == w.replicas && !old[0].readyFor(0):
		old[0].delete(gracePeriod)
	}
}

func (w *workload) newPod(name string) *pod {
	return &pod{owner: w, name: name, revision: w.revision, gone: make(chan struct{}), disk: testdisk.NewCrashFS()}
}

// create adds a pod. REQUIRES: w.mu is held.
func (w *workload) create() {
	p := w.newPod(fmt.Sprintf("%s-%d", w.name, w.created))
	w.created++
	w.pods = append(w.pods, p)
	scheduling := w.world.upTo(3 * time.Second)
	w.world.background.Go(func() { p.run(scheduling) })
}

// selectPods returns the pods for which a condition holds.
func (w *workload) selectPods(wanted func(*pod) bool) []*pod {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.pods), func(p *pod) bool { return isClosed(p.gone) || !wanted(p) })
}

// live returns the pods that are not terminating.
func (w *workload) live() []*pod { return w.selectPods(func(p *pod) bool { return !p.deleted.Load() }) }

// ready returns the endpoints of the Service.
func (w *workload) ready() []*pod { return w.selectPods(func(p *pod) bool { return p.readyFor(0) }) }

// addresses returns what the name of a headless Service with publishNotReadyAddresses resolves to.
func (w *workload) addresses() (addrs []string) {
	for _, p := range w.selectPods(func(*pod) bool { return true }) {
		addrs = append(addrs, p.name)
	}
	return addrs
}

// size returns the number of pods that the workload asks for.
func (w *workload) size() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.replicas
}

// scale changes that number.
func (w *workload) scale(replicas int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.replicas = replicas
}

// beginRollout changes the template.
func (w *workload) beginRollout() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.revision++
}

// complete reports what "kubectl rollout status" waits for.
func (w *workload) complete() bool {
	live := w.live()
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(live) == w.replicas && count(live, func(p *pod) bool { return p.revision == w.revision && p.readyFor(minReady) }) == w.replicas
}

// evict deletes a pod as soon as the disruption budget allows it, as "kubectl drain" does.
func (w *workload) evict(p *pod) {
	w.world.await("the disruption budget", func() bool { return len(w.ready()) >= w.size() })
	p.delete(gracePeriod)
}

func count(pods []*pod, is func(*pod) bool) (n int) {
	for _, p := range pods {
		if is(p) {
			n++
		}
	}
	return n
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

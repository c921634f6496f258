package podtest

import (
	"fmt"
	"slices"
	"time"
)

// template is what the pods of one revision run.
type template struct {
	spec   podSpec
	binary string
}

// workload is a Deployment, or a StatefulSet with the policy Parallel. All its methods require that Cluster.mu is held.
type workload struct {
	cluster        *Cluster
	name           string
	stateful       bool
	onDelete       bool // the controller replaces no pod by itself
	restartsOnExit bool
	restarts       int
	replicas       int
	maxSurge       int
	maxUnavailable int
	minReady       time.Duration
	template       *template // another one begins a rollout
	pods           []*pod    // oldest first, also those that are terminating
	created        int
}

// reconcile takes the next steps toward the wanted state.
func (w *workload) reconcile() {
	w.pods = slices.DeleteFunc(w.pods, func(p *pod) bool { return p.gone })
	if w.stateful {
		w.reconcileStatefulSet()
	} else {
		w.reconcileDeployment()
	}
}

// reconcileDeployment is not held back by terminating pods.
func (w *workload) reconcileDeployment() {
	old, current := w.selectPods((*pod).isOld), w.selectPods((*pod).isCurrent)
	room := w.replicas + w.maxSurge - len(old) - len(current)
	for range min(room, w.replicas-len(current)) {
		w.create(fmt.Sprintf("%s-%d", w.name, w.created))
	}
	for _, p := range current[min(w.replicas, len(current)):] {
		p.delete()
	}
	spare := len(w.selectPods((*pod).isAvailable)) - (w.replicas - w.maxUnavailable)
	for _, p := range old {
		if spare > 0 && p.isAvailable() {
			p.delete()
			spare--
		} else if spare >= 0 && !p.isReady() {
			p.delete()
		}
	}
}

// reconcileStatefulSet creates a pod once its predecessor is gone. A rolling update goes from the last pod to the first, and waits
// only for the pods that it has replaced. It does not scale down.
func (w *workload) reconcileStatefulSet() {
	for ordinal := range w.replicas {
		name := fmt.Sprintf("%s-%d", w.name, ordinal)
		if !slices.ContainsFunc(w.pods, func(p *pod) bool { return p.name == name }) {
			w.create(name)
		}
	}
	for ordinal := w.replicas - 1; ordinal >= 0 && !w.onDelete; ordinal-- {
		p := w.selectPods(func(p *pod) bool { return p.name == fmt.Sprintf("%s-%d", w.name, ordinal) })[0]
		if p.isOld() {
			p.delete()
		}
		if !p.isAvailable() {
			return
		}
	}
}

func (w *workload) create(name string) {
	w.created++
	w.pods = append(w.pods, w.cluster.startPod(w, name))
}

func (w *workload) selectPods(wanted func(*pod) bool) []*pod {
	return slices.DeleteFunc(slices.Clone(w.pods), func(p *pod) bool { return p.gone || !wanted(p) })
}

// isComplete reports what "kubectl rollout status" waits for. Pods may still be terminating.
func (w *workload) isComplete() bool {
	current := w.selectPods((*pod).isCurrent)
	starting := slices.ContainsFunc(current, func(p *pod) bool { return !p.isAvailable() })
	return len(current) == w.replicas && !starting && len(w.selectPods((*pod).isOld)) == 0
}

// schedule returns the machine for a new pod: of those that are not cordoned, the first with the fewest pods of this workload.
func (w *workload) schedule() (machine int) {
	count := func(machine int) int { return len(w.selectPods(func(p *pod) bool { return p.machine == machine })) }
	exclusive := len(w.template.spec.Affinity.Anti.Required) > 0
	best := -1
	for machine := range w.cluster.machines {
		unfit := machine == w.cluster.cordoned || (exclusive && count(machine) > 0)
		if unfit {
			continue
		}
		if best < 0 || count(machine) < count(best) {
			best = machine
		}
	}
	if best < 0 { // as an autoscaler would
		best = w.cluster.machines
		w.cluster.machines++
	}
	return best
}

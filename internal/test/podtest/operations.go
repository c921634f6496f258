package podtest

import (
	"os"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// operationTimeout is many times what an operation takes on a loaded machine.
const operationTimeout = 4 * time.Minute

// RollOut applies a manifest, and replaces the pods of all its workloads with ones that run binary. It returns as
// "kubectl rollout status" does, when old pods may still be terminating. The container ports must be those of the first manifest.
func (c *Cluster) RollOut(manifest, binary string) {
	c.t.Helper()
	objects := c.parse(manifest)
	c.locked(func() {
		c.services, c.budgets = nil, nil
		for _, o := range objects {
			switch o.Kind {
			case "Service":
				c.services = append(c.services, o)
			case "PodDisruptionBudget":
				c.budgets = append(c.budgets, o)
			case "Deployment", "StatefulSet":
				c.applyWorkload(o, binary)
			}
		}
	})
	c.replaceOnDelete()
	c.awaitComplete("the rollout")
}

// replaceOnDelete is the operator who deletes the old pods of StatefulSets with the strategy OnDelete, each once MayDelete allows it.
func (c *Cluster) replaceOnDelete() {
	c.t.Helper()
	var old []*pod
	c.locked(func() {
		for _, w := range c.workloads {
			if w.onDelete {
				old = append(old, w.selectPods((*pod).isOld)...)
			}
		}
	})
	for _, p := range old {
		testkit.Eventually(c.t, operationTimeout, "the permission to delete "+p.name, func() bool {
			time.Sleep(time.Second)
			return c.MayDelete(p.name)
		})
		p.delete()
		c.await("the deletion of "+p.name, func() bool { return p.gone })
	}
}

// Recreate kills all pods of a StatefulSet, deletes their volumes, and applies it again from a manifest. It returns once one of the new
// pods is ready. All other workloads are left alone.
func (c *Cluster) Recreate(statefulSet, manifest, binary string) {
	c.t.Helper()
	var w *workload
	var lost []*pod
	c.locked(func() {
		w = c.workload(statefulSet)
		w.replicas, lost = 0, slices.Clone(w.pods)
		for _, p := range lost {
			p.kill()
		}
	})
	c.await("the pods to end", func() bool { return len(w.pods) == 0 })
	for _, p := range lost {
		if err := os.RemoveAll(p.dir()); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, o := range c.parse(manifest) {
		if o.Kind == "StatefulSet" && o.Metadata.Name == statefulSet {
			c.locked(func() { c.applyWorkload(o, binary) })
		}
	}
	c.await("a new pod", func() bool { return len(w.selectPods((*pod).isReady)) > 0 })
}

// RestartOnExit lets the containers of a workload exit with an error from now on. The kubelet then restarts them.
func (c *Cluster) RestartOnExit(workload string) {
	c.locked(func() { c.workload(workload).restartsOnExit = true })
}

// Restarts returns how many containers of a workload have been restarted.
func (c *Cluster) Restarts(workload string) (restarts int) {
	c.locked(func() { restarts = c.workload(workload).restarts })
	return restarts
}

// AwaitAvailable waits until all workloads have their pods.
func (c *Cluster) AwaitAvailable() {
	c.t.Helper()
	c.awaitComplete("all pods")
}

// applyWorkload creates or changes a workload. REQUIRES: c.mu is held.
func (c *Cluster) applyWorkload(o object, binary string) {
	w := c.workload(o.Metadata.Name)
	if w == nil {
		w = &workload{cluster: c, name: o.Metadata.Name, stateful: o.Kind == "StatefulSet"}
		c.workloads = append(c.workloads, w)
	}
	w.replicas = o.Spec.Replicas
	w.onDelete = o.Spec.UpdateStrategy.Type == "OnDelete"
	w.maxSurge = o.Spec.Strategy.RollingUpdate.MaxSurge
	w.maxUnavailable = o.Spec.Strategy.RollingUpdate.MaxUnavailable
	w.minReady = seconds(o.Spec.MinReadySeconds)
	w.template = &template{spec: o.Spec.Template.Spec, binary: binary}
}

// workload returns the workload with a name, or nil. REQUIRES: c.mu is held.
func (c *Cluster) workload(name string) *workload {
	if i := slices.IndexFunc(c.workloads, func(w *workload) bool { return w.name == name }); i >= 0 {
		return c.workloads[i]
	}
	return nil
}

// Scale changes the number of pods of a Deployment, and waits until that many are available.
func (c *Cluster) Scale(deployment string, replicas int) {
	c.t.Helper()
	c.locked(func() { c.workload(deployment).replicas = replicas })
	c.awaitComplete("the scaling")
}

// DrainMachines evicts the pods of each machine in turn, as fast as the disruption budgets allow. Like "kubectl drain", it goes on to
// the next machine once they are gone.
func (c *Cluster) DrainMachines() {
	c.t.Helper()
	var machines int
	c.locked(func() { machines = c.machines })
	for machine := range machines {
		c.locked(func() { c.cordoned = machine })
		c.await("the drain of a machine", func() bool {
			pods := c.podsOn(machine)
			for _, p := range pods {
				if c.allowsEviction(p.owner) {
					p.delete()
				}
			}
			return len(pods) == 0
		})
	}
	c.locked(func() { c.cordoned = noMachine })
	c.awaitComplete("the evicted pods")
}

// allowsEviction reports whether the budgets of a workload allow one more pod to be unavailable. Unlike a rollout, they ignore
// minReadySeconds. REQUIRES: c.mu is held.
func (c *Cluster) allowsEviction(w *workload) bool {
	unavailable := w.replicas - len(w.selectPods((*pod).isReady))
	return !slices.ContainsFunc(c.budgets, func(b object) bool { return b.Spec.Selector.selects(w) && unavailable >= b.Spec.MaxUnavailable })
}

// podsOn returns the pods of a machine. REQUIRES: c.mu is held.
func (c *Cluster) podsOn(machine int) (pods []*pod) {
	for _, w := range c.workloads {
		pods = append(pods, w.selectPods(func(p *pod) bool { return p.machine == machine })...)
	}
	return pods
}

// CrashMachine kills all pods on the machine of a workload's oldest ready pod, and returns at once. Only the volumes of
// StatefulSets survive.
func (c *Cluster) CrashMachine(workload string) {
	c.locked(func() {
		for _, p := range c.podsOn(c.workload(workload).selectPods((*pod).isReady)[0].machine) {
			p.kill()
		}
	})
}

// CrashAll kills all pods of a workload, and waits until all workloads are available again. The new pods have other addresses.
func (c *Cluster) CrashAll(workload string) {
	c.t.Helper()
	c.locked(func() {
		for _, p := range c.workload(workload).pods {
			p.kill()
		}
	})
	c.awaitComplete("the pods that have crashed")
}

// AwaitTermination waits until no pod is terminating.
func (c *Cluster) AwaitTermination() {
	c.t.Helper()
	c.await("the terminating pods", func() bool {
		return !slices.ContainsFunc(c.workloads, func(w *workload) bool { return len(w.selectPods((*pod).isDeleted)) > 0 })
	})
}

func (c *Cluster) awaitComplete(what string) {
	c.t.Helper()
	c.await(what, func() bool {
		return !slices.ContainsFunc(c.workloads, func(w *workload) bool { return !w.isComplete() })
	})
}

// await calls done, with c.mu held, until it returns true. It ends a test that has failed meanwhile.
func (c *Cluster) await(what string, done func() bool) {
	c.t.Helper()
	for began, finished := time.Now(), false; !finished; time.Sleep(controlInterval) {
		if c.t.Failed() || time.Since(began) > operationTimeout {
			c.t.Fatalf("gave up waiting for %s after %v", what, time.Since(began).Round(time.Second))
		}
		c.locked(func() { finished = done() })
	}
}

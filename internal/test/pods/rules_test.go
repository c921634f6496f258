package pods

import (
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// incident is a sequence of operations that broke the recipe of 0.5.0.
type incident struct {
	operation
	// finds is what the checker reports without Cluster.Transient.
	finds violation
}

func incidents() []incident {
	return []incident{
		{operation{"evictions", (*world).patchMachines}, failedLeave},
		{operation{"crash and rollout", func(w *world) {
			w.loseMachine()
			w.awaitRollout()
			w.rollOut()
		}}, failedLeave},
		{operation{"restart after Leave", func(w *world) {
			w.scaleTo(4)
			w.awaitNormal()
			w.failLiveness()
		}}, crashLoop},
	}
}

func TestCheckerFindsTheFaultsOfTheOldRecipe(t *testing.T) {
	testkit.CITier(t)
	for _, in := range incidents() {
		t.Run(in.name, testkit.Bubble(func(t *testing.T) {
			w := newWorld(t, oldRecipe, nil)
			in.run(w)
			found := w.finish()
			if len(found[in.finds]) == 0 || len(found[stuck]) == 0 {
				t.Errorf("want %q and %q", in.finds, stuck)
			}
			for kind, all := range found {
				t.Logf("%s: %s", kind, all[0])
			}
		}))
	}
}

func TestTransientPodsSurviveTheIncidents(t *testing.T) {
	for _, in := range incidents() {
		t.Run(in.name, testkit.Bubble(func(t *testing.T) {
			w := newWorld(t, onTransientPods, nil)
			in.run(w)
			w.mustHold()
		}))
	}
}

// Before format 8, the catalog does not record that a node is transient. Leave and Ready still protect a rollout.
func TestTransientPodsBeforeFinalization(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		w := newWorld(t, onTransientPods, func(cfg *node.Config) {
			cfg.Storage.HoldFormat, cfg.Storage.HeldFormat = true, base.Format050
		})
		w.rollOut()
		w.patchMachines()
		w.awaitNormal()
		w.failLiveness() // its Leave is interrupted
		w.scaleTo(4)
		w.awaitNormal()
		w.failLiveness() // its Leave completes
		w.mustHold()
		if status, err := w.pods()[0].cache().UpgradeStatus(t.Context()); err != nil || status.Format != base.Format050 {
			t.Errorf("the cluster has format %d, %v", status.Format, err)
		}
	})(t)
}

// perform runs an operation.
func (w *world) perform(op operation) {
	w.t.Logf("%s %s with %d pods", time.Now().Format(time.TimeOnly), op.name, w.app.size())
	op.run(w)
}

// shuffled returns each of the operations a number of times, in random order.
func (w *world) shuffled(operations []operation, times int) []operation {
	all := slices.Repeat(operations, times)
	for i := range all {
		j := w.intN(i + 1)
		all[i], all[j] = all[j], all[i]
	}
	return all
}

// Rule 1.
func TestPodsWithoutReplicasComeAndGo(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		w := newWorld(t, onVolumes, nil)
		operations := slices.Concat(routineOperations(), losses(), []operation{
			{"restart of the data", (*world).restartData},
			{"scaling to zero", func(w *world) {
				w.scaleTo(0)
				w.scaleTo(3)
			}},
			{"loss of all pods", func(w *world) {
				for _, p := range w.app.live() {
					p.delete(0)
				}
			}},
		})
		for _, op := range w.shuffled(operations, 1) {
			w.perform(op)
			time.Sleep(w.upTo(5 * time.Second))
		}
		w.mustHold()
	})(t)
}

// Rule 2.
func TestTransientPodsKeepTheData(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		w := newWorld(t, onTransientPods, nil)
		for _, op := range w.shuffled(slices.Concat(routineOperations(), losses()), 1) {
			isLoss := slices.ContainsFunc(losses(), func(loss operation) bool { return loss.name == op.name })
			if isLoss {
				w.awaitNormal()
			}
			w.perform(op)
			if isLoss {
				w.awaitRollout()
			}
			time.Sleep(w.upTo(5 * time.Second))
		}
		w.mustHold()
	})(t)
}

package pods

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// setRetention is how a user sets Requests.Retention.
func setRetention(cfg *node.Config, retention time.Duration) {
	cfg.Requests.Retention = retention
	cfg.Cluster.Chosen.RequestRetention = retention
}

// episode is a sequence of operations under rule 3. With defective, it runs with options or steps that defeat the rule.
type episode struct {
	name string
	run  func(t *testing.T, defective bool) *world
	// finds is what the checker reports if the episode is defective.
	finds []violation
}

func episodes() []episode {
	return []episode{
		{"weaker peers", weakerPeers, []violation{plainBackup, plainData, unaudited, appliedTwice}},
		{"restore", restoreUnderPeers, []violation{peersStayDown}},
		{"new storage", newStorageUnderPeers, []violation{peersStayDown}},
		{"scaling to zero", scaleToZero, []violation{emptyStart}},
		{"full disks", fullDisks, []violation{evicted}},
		{"rollout of the data", rolloutOfTheData, []violation{writesStop}},
	}
}

func weakerPeers(t *testing.T, defective bool) *world {
	w := newBankWorld(t, onVolumes, func(cfg *node.Config) {
		if defective { // a cluster has no requirements before it is finalized, and nobody encrypts
			cfg.Storage.HoldFormat, cfg.Storage.Keys = true, nil
		}
	})
	w.startWeakerPeers()
	w.retryLate()
	return w
}

func restoreUnderPeers(t *testing.T, defective bool) *world {
	w := newBankWorld(t, onVolumes, nil)
	w.ignoresDone.Store(defective)
	time.Sleep(5 * time.Second)
	w.restoreStorage(false)
	return w
}

func newStorageUnderPeers(t *testing.T, defective bool) *world {
	w := newWorld(t, onVolumes, nil)
	w.ignoresDone.Store(defective)
	w.recreateStorage()
	return w
}

func scaleToZero(t *testing.T, defective bool) *world {
	other, err := archiver.Dir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var hidden atomic.Bool
	w := newBankWorld(t, onTransientPods, func(cfg *node.Config) {
		if hidden.Load() {
			cfg.Archive.Store = other
		}
	})
	time.Sleep(5 * time.Second)
	hidden.Store(defective)
	w.restoreStorage(true)
	return w
}

func fullDisks(t *testing.T, defective bool) *world {
	var free atomic.Uint64
	free.Store(diskBytes / 2)
	w := newWorld(t, onTransientPods, func(cfg *node.Config) {
		cfg.Storage.FS, cfg.Storage.DiskReserveBytes = testdisk.Sized{FS: cfg.Storage.FS, Total: diskBytes, Free: free.Load}, 0
		if defective {
			cfg.Storage.DiskReserveBytes = 1 << 30
		}
	})
	w.fillDisks(&free)
	return w
}

func rolloutOfTheData(t *testing.T, defective bool) *world {
	w := newWorld(t, onVolumes, nil)
	w.rollOutData(w.replacesOnDelete() && !defective)
	return w
}

// Rule 3.
func TestNoPodWeakensTheCluster(t *testing.T) {
	testkit.RowOnly(t)
	for _, e := range episodes() {
		t.Run(e.name, testkit.Bubble(func(t *testing.T) { e.run(t, false).mustHold() }))
	}
}

func TestCheckerFindsAWeakenedCluster(t *testing.T) {
	testkit.RowOnly(t)
	for _, e := range episodes() {
		t.Run(e.name, testkit.Bubble(func(t *testing.T) {
			found := e.run(t, true).finish()
			for _, kind := range e.finds {
				if len(found[kind]) == 0 {
					t.Errorf("want %q, found %q", kind, found)
				} else {
					t.Logf("%s: %s", kind, found[kind][0])
				}
			}
		}))
	}
}

// A payment within one Raft group takes one log entry. So the additional pod of a rollout must not split the group.
func TestRolloutKeepsOneGroup(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		w := newWorld(t, onTransientPods, nil)
		groups := func() int {
			seen := map[int]bool{}
			for i := range accounts {
				seen[w.app.ready()[0].cache().GroupOf(accountKey(i))] = true
			}
			return len(seen)
		}
		w.scaleTo(4)
		time.Sleep(20 * time.Second)
		if n := groups(); n != 1 {
			t.Errorf("a short surge has split the shards into %d groups", n)
		}
		w.await("a pod that stays to get its share", func() bool { return groups() > 1 })
		w.scaleTo(3)
		w.await("the groups to merge", func() bool { return groups() == 1 })
		w.mustHold()
	})(t)
}

package changes

import (
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// TestModel: in random histories of shards that change their groups, leaders, replicas and clocks, readers miss nothing, see
// nothing twice and no transaction by halves. Little in it happens at the same time, so there is not much to find for the race
// detector.
func TestModel(t *testing.T) {
	testkit.CITier(t)
	rng, histories := testkit.Rand(t), 60
	if testing.Short() {
		histories = 6
	}
	for range histories {
		if fault := history(t, rng.Uint64(), ""); fault != "" {
			t.Fatal(fault)
		}
	}
}

// In this history a write gets the version of another that a restore has discarded.
func TestVersionOfADiscardedWrite(t *testing.T) {
	if fault := history(t, 12220977039978365414, ""); fault != "" {
		t.Fatal(fault)
	}
}

// TestGuards: each rule of a watch is needed. Without one of them the model finds a fault.
func TestGuards(t *testing.T) {
	testkit.CITier(t)
	testkit.NotShort(t)
	for _, guard := range []struct{ name, rule string }{
		{"prepared", "the resolved version stays below prepared writes"},
		{"applied", "the resolved version follows from the applied log, not from a clock"},
		{"before", "the resolved version is read before the changes"},
		{"sweep", "expiry leaves keys alone that a transaction is about to write"},
		{"late", "a delete in a late commit has the version of its transaction"},
		{"least", "several groups are merged up to the least of their resolved versions"},
		{"clocks", "a group that takes shards starts behind the clocks of their former groups"},
		{"since", "a history says since when it is complete, and a cursor from before that is refused"},
		{"image", "the image of a replica has the history"},
		{"key", "a cursor inside a transaction names the key at which the reader stopped"},
		{"lineage", "a cursor names the lineage of the history"},
		{"begun", "a watch from now on has begun once the resolved versions have reached its start"},
		{"newer", "a page of existing items leaves out those that are newer than the position of the watch"},
		{"scanned", "what was reported of the existing items follows up to each page"},
	} {
		t.Run(guard.name, func(t *testing.T) {
			for seed := range uint64(500) {
				fault := history(t, seed, guard.name)
				if fault == "" {
					continue
				}
				t.Logf("without the rule that %s: %s", guard.rule, fault)
				if fault := history(t, seed, ""); fault != "" {
					t.Errorf("with all rules: %s", fault)
				}
				return
			}
			t.Errorf("no fault is found without the rule that %s", guard.rule)
		})
	}
}

// history runs a random history until all readers have seen its end, and returns the first fault, if there is one.
func history(t *testing.T, seed uint64, off string) string {
	w := newWorld(t, seed, off)
	defer w.close()
	for w.step = 1; w.step <= 400 && w.fault == ""; w.step++ {
		w.now += base.Version(w.rng.IntN(4))
		w.act()
	}
	for len(w.open) > 0 {
		w.proceed(0)
	}
	w.now += 1000
	for id := range w.keys {
		w.sweep(base.ShardID(id))
	}
	w.now += 1000
	end := base.Version(never)
	w.advance()
	for _, g := range w.groups {
		end = min(end, w.nodes[0].groups[g.id].Clock())
	}
	w.finishing = true
	for _, x := range w.readers {
		for began := w.step; !x.caughtUp(end) && w.fault == ""; w.step++ {
			w.advance()
			for _, h := range w.client.hubs {
				w.poll(h)
			}
			if x.read(); w.step > began+100 {
				w.fail("a reader does not catch up with %d: it is at %+v, and waits for %d", end, x.watch.at, x.watch.complete)
			}
		}
		if w.fault == "" {
			x.check()
		}
	}
	return w.fault
}

// advance moves the clocks of all groups, as Config.Advance does for watches that wait, and has all replicas catch up.
func (w *world) advance() {
	w.now += 2 * maxSkew
	for _, g := range w.groups {
		w.append(g, logentry.Command{}, nil)
		w.catchUp(g)
	}
}

// act takes a step.
func (w *world) act() {
	id, g := base.ShardID(w.rng.IntN(modelShards)), w.groups[w.rng.IntN(len(w.groups))]
	switch p := w.rng.IntN(1000); {
	case p < 250:
		w.write(id)
	case p < 310:
		w.transfer(id, base.ShardID(w.rng.IntN(modelShards)))
	case p < 390 && len(w.open) > 0:
		w.proceed(w.rng.IntN(len(w.open)))
	case p < 440:
		w.sweep(id)
	case p < 470:
		w.propose(id, logentry.Command{})
	case p < 480:
		w.trim(id)
	case p < 485:
		w.regroup()
	case p < 490:
		w.replace(g, w.nodes[1+w.rng.IntN(modelNodes-1)])
	case p < 492:
		w.save()
	case p < 495:
		w.restore()
	case p < 505:
		g.leader = w.rng.IntN(modelNodes)
	case p < 530 && len(w.readers) < 7:
		w.newReader()
	case p < 600:
		w.nodes[w.rng.IntN(modelNodes)].catchUp(g, 1+w.rng.IntN(5))
	case p < 750:
		w.poll(w.client.hubs[g.id])
	case len(w.readers) > 0:
		w.readers[w.rng.IntN(len(w.readers))].read()
	}
}

package faults

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// A leader with a wrong value is found, serves no reads from then on, and is sound again with an empty directory.
func TestOutvotedReplica(t *testing.T) {
	testkit.RowOnly(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		if found := o.compare(); !found.OK || found.Items != int64(len(o.values)) {
			o.t.Fatalf("wrong comparison of %d items: %+v", len(o.values), found)
		}
		bad := holders[o.rng.IntN(len(holders))]
		o.falsify(bad, key, "wrong")
		o.do("transfer", func(ctx context.Context, n *node.Node) error { return n.TransferLeader(ctx, 0, bad.name) })
		testkit.Eventually(o.t, patience, "a read of the wrong value", func() bool {
			item, _ := bad.Get(o.t.Context(), key, base.ReadOptions{})
			return string(item.Value) == "wrong"
		})
		o.turnTo(o.pick(up))
		o.mustFind(base.Difference{Key: key, Outvoted: true, Nodes: []string{bad.name}})
		o.mustAlert("replica_outvoted", bad)
		o.mustReadRight(key)

		for _, dark := range [][]*machine{{bad}, o.all()} { // the node may win an election
			o.blackOut(time.Second, dark...)
			o.mustReadRight(key)
		}
		o.mustAlert("replica_outvoted", bad)
		o.turnTo(bad)
		o.mustServe()

		o.startEmpty(bad)
		o.mustComeToRest()
	})
}

// An outvoted node may win an election. Before it hands over, it must not acknowledge an add that only its own value allows.
func TestOutvotedLeaderAnswersNoWrite(t *testing.T) {
	testkit.CITier(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		bad := holders[0]
		o.falsify(bad, key, "100")
		o.compare()
		for range 3 {
			o.turnTo(bad)
			name := bad.NodesOf(key)[0]
			leader := o.pick(func(m *machine) bool { return m.name == name })
			if leader != bad {
				o.crash(leader)
				o.turnTo(o.pick(up))
				o.mustRefuseAdds(key)
				o.boot(leader)
			}
			o.settle()
			o.compare() // all replicas have caught up: the outvoted node would send no copy
		}
		o.must(bad.Err())
		o.audit()
	})
}

// An outvoted node passes its data on to no other node, and its alert ends with its last replica.
func TestOutvotedNodeIsDrained(t *testing.T) {
	testkit.CITier(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		bad := holders[0]
		o.falsify(bad, key, "wrong")
		o.compare()
		o.join()
		testkit.Eventually(o.t, patience, "the new node to answer", func() bool { // the node's name has just become known
			plan, err := bad.PlanDrain(o.t.Context(), bad.name)
			return err == nil && plan.Copies >= plan.Wanted
		})
		o.must(bad.Drain(o.t.Context(), bad.name, false, func(base.Progress) {}))
		o.mustHaveEqualReplicas()
		o.mustReadRight(key)
		testkit.Eventually(o.t, 2*time.Minute, "the alert to end", func() bool { return o.alertOf(bad, "replica_outvoted") == "" })
	})
}

// A lower replication factor leaves no shard with only the copy that is outvoted, nor too few copies to replace that.
func TestOutvotedNodeIsNotLeftAlone(t *testing.T) {
	testkit.CITier(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		bad := holders[o.rng.IntN(len(holders))]
		o.falsify(bad, key, "wrong")
		o.compare()
		o.lowerFactor()
		time.Sleep(time.Minute)
		for range 3 { // the node may win an election
			o.blackOut(time.Second, o.all()...)
			time.Sleep(5 * time.Second)
		}
		o.mustReadRight(key)
		if o.alertOf(bad, "replica_outvoted") != "" { // it still has its copy
			o.startEmpty(bad)
		}
		o.mustComeToRest()
	})
}

// The usual reason for a lower replication factor is a full disk. No shard is left with that node, which here is outvoted too.
func TestOutvotedFullNodeIsNotLeftAlone(t *testing.T) {
	testkit.CITier(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		bad := holders[o.rng.IntN(len(holders))]
		o.falsify(bad, key, "wrong")
		o.compare()
		bad.full.Store(true)
		time.Sleep(10 * time.Second) // until the others know
		o.turnTo(o.pick(func(m *machine) bool { return m != bad }))
		o.lowerFactor()
		testkit.Eventually(o.t, 2*time.Minute, "a single, sound copy", func() bool {
			nodes := o.victim.NodesOf(key)
			return len(nodes) == 1 && nodes[0] != bad.name
		})
		o.get()
	})
}

// The store of an outvoted node is flushed with its verdict, and so has applied the most. Recover takes its data only if no
// other directory has the newest writes, and says so.
func TestOutvotedNodeIsRecovered(t *testing.T) {
	testkit.CITier(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		bad := holders[0]
		o.falsify(bad, key, "wrong")
		o.compare()
		o.mustWrite()
		o.turnTo(bad)
		o.flush()
		mustRecover := func(from []*machine, sound bool) *machine {
			spare, report, err := o.recoverFrom(from)
			o.must(err)
			warns := slices.ContainsFunc(report.Notes, func(note string) bool { return strings.Contains(note, "wrong values") })
			if report.Complete != sound || warns == sound {
				o.t.Errorf("wrong report of %d directories: %+v", len(from), report)
			}
			for _, s := range report.Sources {
				if strings.Contains(s.Problem, "outvoted") != (s.Node == bad.name) {
					o.t.Errorf("wrong problem of %s: %q", s.Node, s.Problem)
				}
			}
			return spare
		}
		o.on(mustRecover(o.all(), true), o.audit)
		o.on(mustRecover(slices.DeleteFunc(o.all(), func(m *machine) bool { return m == holders[1] }), true), o.audit)
		mustRecover(slices.DeleteFunc(o.all(), func(m *machine) bool { return slices.Contains(holders[1:], m) }), false)

		o.stop(bad)
		report, err := node.Check(o.t.Context(), storage.Config{Dir: bad.dir, FS: bad.disk, Keys: o.keys})
		if err != nil || len(report.Problems) != 1 || !strings.Contains(report.Problems[0], "outvoted") {
			o.t.Errorf("wrong check: %+v, %v", report, err)
		}
	})
}

// Without a majority no node is blamed. A write of the key ends the difference.
func TestReplicasDiffer(t *testing.T) {
	testkit.CITier(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		bad, sound, absent := holders[0], holders[1], holders[2]
		o.falsify(bad, key, "wrong")
		o.crash(absent)
		o.mustFind(base.Difference{Key: key, Nodes: slices.Sorted(slices.Values([]string{bad.name, sound.name}))})
		o.mustAlert("replicas_differ", bad, sound)
		o.mustAlert("replica_outvoted")

		o.put(key.Primary, 200)
		found := o.compare()
		others := func(s base.SkippedReplica) bool { return s.Node != absent.name }
		if found.OK || len(found.Differences) > 0 || len(found.Skipped) == 0 || slices.ContainsFunc(found.Skipped, others) {
			o.t.Errorf("wrong comparison without %s: %+v", absent.name, found)
		}
		o.mustAlert("replicas_differ")

		o.crash(sound)
		if found, err := bad.CompareReplicas(o.t.Context()); found.OK || !errors.Is(err, base.ErrUnavailable) {
			o.t.Errorf("wrong comparison without a majority: %+v, %v", found, err)
		}
	})
}

// A cluster serves also if each replica is outvoted for another key.
func TestAllReplicasAreOutvoted(t *testing.T) {
	testkit.CITier(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		for i, w := range o.batch(key.Primary, len(holders)) {
			o.falsify(holders[i], w.Key, "wrong")
		}
		o.compare()
		o.mustAlert("replica_outvoted", holders...)
		time.Sleep(10 * time.Second)
		o.put(key.Primary, 200)
		o.blackOut(time.Second, o.all()...)
		time.Sleep(15 * time.Second) // the leaders first try to hand over
		for _, m := range o.all() {
			o.turnTo(m)
			o.mustServe()
		}
		o.restoreDrill()
		o.mustFind()
		o.mustAlert("replica_outvoted")
	})
}

func TestComparisonHidesKeys(t *testing.T) {
	testkit.CITier(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		o.falsify(holders[0], key, "wrong")
		for rights, want := range map[access.Access]base.Key{access.MayOperate: {}, access.MayOperate | access.MayRead: key} {
			o.must(o.victim.PutRole(o.t.Context(), access.Role{Name: "operator", Rules: []access.Rule{{Range: base.All(), Allow: rights}}}))
			session, err := o.victim.AsPrincipal(o.t.Context(), access.Principal{Name: "operator", Roles: []string{"operator"}})
			o.must(err)
			if found, err := session.CompareReplicas(o.t.Context()); err != nil || len(found.Differences) != 1 || found.Differences[0].Key != want {
				o.t.Errorf("with the rights %v: %+v, %v", rights, found, err)
			}
		}
	})
}

// A cluster finds a difference by itself, and its end.
func TestDailyComparison(t *testing.T) {
	testkit.RowOnly(t)
	inLedger(t, func(o *operator, key base.Key, holders []*machine) {
		o.falsify(holders[0], key, "wrong")
		turn := time.Now().Truncate(24 * time.Hour).Add(80 * time.Minute) // of the first shard
		o.blackOut(time.Until(turn)-45*time.Second, o.all()...)
		testkit.Eventually(o.t, 3*time.Minute, "the alert", func() bool { return o.alertOf(holders[0], "replica_outvoted") != "" })
		o.mustAlert("replica_outvoted", holders[0])
		o.put(key.Primary, 200)
		o.blackOut(time.Second, holders[0]) // saves the pause between two comparisons
		time.Sleep(80 * time.Second)
		o.mustAlert("replica_outvoted")
	})
}

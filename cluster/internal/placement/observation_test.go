package placement

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/catalogtest"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
)

// A node is gone after the grace only, and only observed downtime counts.
func TestFailureDetector(t *testing.T) {
	const grace, steady = 60 * time.Second, 10 * time.Second
	for _, test := range []struct {
		name  string
		looks string // one a second: s silent, h heard, P a pause of an hour
		gone  bool
		doubt bool
	}{
		{"always heard", strings.Repeat("h", 100), false, false},
		{"silent for less", strings.Repeat("s", 60), false, false},
		{"silent for as long", strings.Repeat("s", 62), true, false},
		{"twice for less", strings.Repeat("s", 50) + strings.Repeat("h", 15) + strings.Repeat("s", 50), false, false},
		{"now and then", strings.Repeat("sssssh", 14), false, true},
		{"now and then, and silent now", strings.Repeat("sssssh", 14) + "s", true, false},
		{"back", strings.Repeat("s", 70) + "hh", false, true},
		{"back for good", strings.Repeat("s", 70) + strings.Repeat("h", 20), false, false},
		{"nobody looked", "s" + "P" + "s", false, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			var d FailureDetector
			now := time.Now()
			for _, look := range test.looks {
				now = now.Add(time.Second)
				if look == 'P' {
					now = now.Add(time.Hour)
					continue
				}
				d.Observe([]string{"a", "b"}, func(node string) bool { return node == "a" && look == 's' }, now, steady)
			}
			if gone, doubt := d.DownFor("a", grace), d.Unstable("a", grace); gone != test.gone || doubt != test.doubt {
				t.Errorf("gone %v, doubtful %v", gone, doubt)
			}
			if d.DownFor("b", 0) || d.Unstable("b", 0) {
				t.Error("the other one is silent too")
			}
		})
	}
}

// A voter that its node cannot run does not work, though the node answers.
func TestUnderReplicatedGroups(t *testing.T) {
	o := &Observation{State: catalogtest.OnAll(t, 3, 3), Answers: map[string][]replication.ReplicaStatus{"n0": nil, "n1": nil, "n2": nil}}
	g := shard.GroupPlacement{Factor: 3}
	for i := range 3 {
		g.Replicas = append(g.Replicas, shard.Replica{ID: uint64(i + 1), Node: fmt.Sprint("n", i), Member: true, Voter: true})
	}
	if thin, _ := o.UnderReplicated([]shard.GroupPlacement{g}); thin != 0 {
		t.Errorf("%d thin groups", thin)
	}
	g.Replicas[2].Behind = true
	if thin, ofCatalog := o.UnderReplicated([]shard.GroupPlacement{g}); thin != 1 || ofCatalog {
		t.Errorf("%d thin groups with a voter that lags", thin)
	}
	c := g
	c.ID = base.CatalogGroup // which is no shard
	if thin, ofCatalog := o.UnderReplicated([]shard.GroupPlacement{g, c}); thin != 1 || !ofCatalog {
		t.Errorf("%d thin groups of one shard", thin)
	}
}

func TestObservedGroup(t *testing.T) {
	state := catalogtest.OnAll(t, 3, 3)
	voters := []replication.Member{catalogtest.On("n0", 1), catalogtest.On("n1", 2)}
	status := func(replica, leader, term, applied uint64) replication.ReplicaStatus {
		return replication.ReplicaStatus{Replica: replica, Leader: leader, Term: term, Applied: applied}
	}
	leads := func(replica, term uint64) replication.ReplicaStatus {
		s := status(replica, replica, term, 5000)
		s.Voters, s.Learners, s.ConfigChange = voters, []replication.Member{catalogtest.On("n2", 3)}, 77
		return s
	}
	plain := []shard.Replica{{ID: 1, Node: "n0"}, {ID: 2, Node: "n1"}, {ID: 3, Node: "n2"}}
	// with returns what raft says if one of the first two leads, and the other is silent.
	with := func(leader int, change func(r []shard.Replica) []shard.Replica) []shard.Replica {
		r := slices.Clone(plain)
		for i := range r {
			r[i].Member, r[i].Voter, r[i].Behind = true, i < 2, i == 1-leader
		}
		return change(r)
	}
	same := func(r []shard.Replica) []shard.Replica { return r }
	for _, test := range []struct {
		name    string
		answers map[string][]replication.ReplicaStatus
		leader  string
		want    []shard.Replica
	}{
		{"nobody answers", nil, "", plain},
		{"nobody leads", map[string][]replication.ReplicaStatus{"n0": {status(1, 2, 4, 10)}}, "", plain},
		{"the later term leads", map[string][]replication.ReplicaStatus{"n0": {leads(1, 3)}, "n1": {leads(2, 4)}}, "n1", with(1, same)},
		{"a learner that is far behind", map[string][]replication.ReplicaStatus{"n0": {leads(1, 3)}, "n2": {status(3, 1, 3, 3000)}}, "n0", with(0, same)},
		{"a learner of an earlier term", map[string][]replication.ReplicaStatus{"n0": {leads(1, 3)}, "n2": {status(3, 1, 2, 5000)}}, "n0", with(0, same)},
		{"another replica there", map[string][]replication.ReplicaStatus{"n0": {leads(1, 3)}, "n2": {status(9, 1, 3, 5000)}}, "n0", with(0, same)},
		{"a learner that has caught up", map[string][]replication.ReplicaStatus{"n0": {leads(1, 3)}, "n2": {status(3, 1, 3, 4990)}}, "n0",
			with(0, func(r []shard.Replica) []shard.Replica { r[2].CaughtUp = true; return r })},
		{"a voter that has come back, and lacks much", map[string][]replication.ReplicaStatus{"n0": {leads(1, 3)}, "n1": {status(2, 1, 3, 0)}}, "n0", with(0, same)},
		{"a voter that has caught up", map[string][]replication.ReplicaStatus{"n0": {leads(1, 3)}, "n1": {status(2, 1, 3, 4990)}}, "n0",
			with(0, func(r []shard.Replica) []shard.Replica { r[1].Behind = false; return r })},
	} {
		t.Run(test.name, func(t *testing.T) {
			o := &Observation{State: state, Answers: test.answers}
			g := o.Groups()[0]
			if g.Leader != test.leader || !reflect.DeepEqual(g.Replicas, test.want) {
				t.Errorf("leader %q, replicas %+v", g.Leader, g.Replicas)
			}
			if test.leader != "" && g.ConfigChange != 77 {
				t.Errorf("config change %d", g.ConfigChange)
			}
		})
	}
	t.Run("what raft has and the catalog has not, and the other way round", func(t *testing.T) {
		s := leads(1, 3)
		s.Voters, s.Learners, s.Removed = []replication.Member{catalogtest.On("n0", 1), catalogtest.On("n9", 9)}, nil, []uint64{2, 5}
		o := &Observation{State: state, Answers: map[string][]replication.ReplicaStatus{"n0": {s}}}
		want := []shard.Replica{
			{ID: 1, Node: "n0", Member: true, Voter: true}, {ID: 2, Node: "n1", Removed: true}, {ID: 3, Node: "n2"},
			{ID: 9, Node: "n9", Member: true, Voter: true, Behind: true, Orphan: true},
		}
		if got := o.Groups()[0].Replicas; !reflect.DeepEqual(got, want) {
			t.Errorf("replicas %+v", got)
		}
	})
}

// A node that has been down for too long keeps its replicas if the others are too few
// to take it, and without it no shard would survive more.
func TestIrreplaceableNode(t *testing.T) {
	for _, test := range []struct {
		nodes, replication int
		silent             string // with the replicas that they vote with
		suspect            string
	}{
		{3, 3, "n2:9", "n2"},
		{3, 3, "n2:0", ""},
		{3, 1, "n2:9", ""},
		{2, 3, "n1:9", ""},
		{4, 3, "n3:9", ""},
		{4, 3, "n1:2 n2:9 n3:2", ""},
		{4, 3, "n1:2 n3:9", "n3"},
		{5, 3, "n4:9", ""},
		{5, 5, "n4:9", "n4"},
		{5, 5, "n3:9 n4:9", ""},
	} {
		o := &Observation{State: catalogtest.OnAll(t, test.nodes, test.replication), Answers: map[string][]replication.ReplicaStatus{}}
		votes := map[string]int{}
		for s := range strings.FieldsSeq(test.silent) {
			votes[s[:2]] = int(s[3] - '0')
		}
		var all []string
		var led []replication.ReplicaStatus
		for _, n := range o.State.Members() {
			all = append(all, n.ID)
			for range votes[n.ID] {
				led = append(led, replication.ReplicaStatus{Voters: []replication.Member{catalogtest.On("n0", 1), catalogtest.On(n.ID, 2)}})
			}
			if _, silent := votes[n.ID]; !silent {
				o.Answers[n.ID] = nil
			}
		}
		o.Answers["n0"] = led
		var d FailureDetector
		d.Observe(all, o.Down, time.Now(), time.Second)
		for _, n := range o.Nodes(&d, 0) {
			want := shard.NodeActive
			if n.ID == test.suspect {
				want = shard.NodeSuspect
			} else if _, silent := votes[n.ID]; silent {
				want = shard.NodeGone
			}
			if n.State != want {
				t.Errorf("%+v: %s is %v", test, n.ID, n.State)
			}
		}
	}
}

// A node that drains is started anew, and so is the only one that could take its replicas. Its copies are kept until
// one of the two is back, unless the drain is forced.
func TestDrainingNodeRestarts(t *testing.T) {
	place := func(nodes []string) map[base.GroupID][]string {
		return map[base.GroupID][]string{0: nodes[:3], base.CatalogGroup: nodes[:3]}
	}
	for _, test := range []struct {
		forced       bool
		silent, full string
		want         int // steps
	}{
		{false, "n2 n3", "", 0},
		{true, "n2 n3", "", 2}, // one in each group
		{false, "n2", "", 2},
		{false, "n2", "n3", 0},
	} {
		state, writes := catalogtest.FoundedOn(t, 4, 1, 3, place)
		drain := catalog.Draining
		if test.forced {
			drain = catalog.ForcedDrain
		}
		more, err := state.SetState("n2", drain, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		o := &Observation{State: catalogtest.Applied(t, state, append(writes, more...)), Answers: map[string][]replication.ReplicaStatus{}}
		for _, group := range []base.GroupID{0, base.CatalogGroup} {
			voters := []replication.Member{catalogtest.On("n0", 1), catalogtest.On("n1", 2), catalogtest.On("n2", 3)}
			o.Answers["n0"] = append(o.Answers["n0"], replication.ReplicaStatus{Group: group, Replica: 1, Leader: 1, Term: 3, Voters: voters})
			o.Answers["n1"] = append(o.Answers["n1"], replication.ReplicaStatus{Group: group, Replica: 2, Leader: 1, Term: 3})
		}
		o.View.Full = map[string]bool{test.full: true}
		if !strings.Contains(test.silent, "n3") {
			o.Answers["n3"] = nil
		}
		if steps := Next(o, &FailureDetector{}, time.Hour).Steps; len(steps) != test.want {
			t.Errorf("%+v: %v", test, steps)
		}
	}
}

// A node that closes waits for others only where that will help soon.
func TestAwaitsReplacement(t *testing.T) {
	replica := func(id, applied uint64) []replication.ReplicaStatus {
		return []replication.ReplicaStatus{{Replica: id, Leader: 1, Term: 3, Applied: applied}}
	}
	leads := func(voters ...replication.Member) []replication.ReplicaStatus {
		return []replication.ReplicaStatus{{Replica: 1, Leader: 1, Term: 3, Applied: 5000, Voters: voters}}
	}
	elects := func(id uint64) []replication.ReplicaStatus {
		return []replication.ReplicaStatus{{Replica: id, Term: 4, Applied: 5000}}
	}
	a, b, c := catalogtest.On("n0", 1), catalogtest.On("n1", 2), catalogtest.On("n2", 3)
	for name, test := range map[string]struct {
		answers         map[string][]replication.ReplicaStatus
		members, coming int
		needs           bool
	}{
		"all vote":            {map[string][]replication.ReplicaStatus{"n0": leads(a, b, c), "n1": replica(2, 5000), "n2": replica(3, 5000)}, 3, 0, false},
		"one is behind":       {map[string][]replication.ReplicaStatus{"n0": leads(a, b, c), "n1": replica(2, 5000), "n2": replica(3, 5)}, 3, 0, true},
		"one does not answer": {map[string][]replication.ReplicaStatus{"n0": leads(a, b, c), "n1": replica(2, 5000)}, 3, 0, false},
		"the third learns":    {map[string][]replication.ReplicaStatus{"n0": leads(a, b), "n1": replica(2, 5000), "n2": replica(3, 5)}, 3, 0, true},
		"the third is coming": {map[string][]replication.ReplicaStatus{"n0": leads(a, b), "n1": replica(2, 5000)}, 2, 1, true},
		"there is no third":   {map[string][]replication.ReplicaStatus{"n0": leads(a, b), "n1": replica(2, 5000)}, 2, 0, false},
		"it has no vote":      {map[string][]replication.ReplicaStatus{"n0": leads(a), "n1": replica(2, 5000), "n2": replica(3, 5)}, 3, 0, false},
		"an election":         {map[string][]replication.ReplicaStatus{"n0": elects(1), "n1": elects(2), "n2": elects(3)}, 3, 0, true},
		"the leader is dead":  {map[string][]replication.ReplicaStatus{"n1": replica(2, 5000), "n2": replica(3, 5)}, 3, 0, false},
	} {
		o := &Observation{State: catalogtest.OnAll(t, test.members, 3), Answers: test.answers}
		if needs := o.AwaitsReplacement("n1", test.coming); needs != test.needs {
			t.Errorf("%s: %v", name, needs)
		}
	}
}

// A gone node keeps its vote in a group that only a full node could take, and loses it in none that another can.
func TestFullNodeIsNoPlace(t *testing.T) {
	place := func(nodes []string) map[base.GroupID][]string {
		return map[base.GroupID][]string{0: nodes[:3], base.CatalogGroup: nodes[:3]}
	}
	for _, test := range []struct {
		full   string
		forced bool
		want   []shard.Kind // one in each group
	}{
		{"n3", false, nil},
		{"n3", true, []shard.Kind{shard.RemoveMember, shard.RemoveMember}},
		{"n1", false, []shard.Kind{shard.AllocateReplica, shard.AllocateReplica}},
	} {
		state, writes := catalogtest.FoundedOn(t, 4, 1, 3, place)
		if test.forced {
			more, err := state.SetState("n2", catalog.ForcedDrain, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			state = catalogtest.Applied(t, state, append(writes, more...))
		}
		o := &Observation{State: state, Answers: map[string][]replication.ReplicaStatus{"n3": nil}}
		for _, group := range []base.GroupID{0, base.CatalogGroup} {
			voters := []replication.Member{catalogtest.On("n0", 1), catalogtest.On("n1", 2), catalogtest.On("n2", 3)}
			o.Answers["n0"] = append(o.Answers["n0"], replication.ReplicaStatus{Group: group, Replica: 1, Leader: 1, Term: 3, Voters: voters})
			o.Answers["n1"] = append(o.Answers["n1"], replication.ReplicaStatus{Group: group, Replica: 2, Leader: 1, Term: 3})
		}
		o.View.Full = map[string]bool{test.full: true}
		var d FailureDetector
		d.Observe(MemberIDs(state), o.Down, time.Now(), time.Second)
		steps := Next(o, &d, 0).Steps
		if !slices.EqualFunc(steps, test.want, func(s shard.Step, kind shard.Kind) bool { return s.Kind == kind }) {
			t.Errorf("%+v: %v", test, steps)
		}
	}
}

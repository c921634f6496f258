package shard_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/shard"
)

// parse reads a group as "A1 B2+ C3!": node A has replica 1, which leads if it
// comes first. A sign says what else the replica is: ~ a learner, + one that
// has caught up, . only in the catalog, ! lost, x removed by raft, ? only in
// raft. nodes lists states that are not active: "C=gone D=suspect".
func parse(t *testing.T, replicas, states string) (nodes []shard.Node, g shard.GroupPlacement) {
	t.Helper()
	g = shard.GroupPlacement{ID: 7, Factor: 3, ConfigChange: 42}
	state := map[string]shard.NodeState{}
	for s := range strings.FieldsSeq(states) {
		id, name, _ := strings.Cut(s, "=")
		for v := shard.NodeActive; v <= shard.NodeFull; v++ {
			if v.String() == name {
				state[id] = v
			}
		}
	}
	for _, id := range []string{"A", "B", "C", "D", "E", "F", "G"} {
		nodes = append(nodes, shard.Node{ID: id, State: state[id]})
	}
	for i, s := range strings.Fields(replicas) {
		r := shard.Replica{Node: s[:1], Member: true, Voter: true}
		var sign string
		if _, err := fmt.Sscanf(s[1:]+" ", "%d%s", &r.ID, &sign); err != nil && r.ID == 0 {
			t.Fatalf("%q: %v", s, err)
		}
		switch sign {
		case "<":
			r.Behind = true
		case "~":
			r.Voter = false
		case "+":
			r.Voter, r.CaughtUp = false, true
		case ".":
			r.Member, r.Voter = false, false
		case "!":
			r.Lost = true
		case "x":
			r.Member, r.Voter, r.Removed = false, false, true
		case "?":
			r.Voter, r.Orphan = false, true
		}
		if i == 0 {
			g.Leader = r.Node
		}
		g.Replicas = append(g.Replicas, r)
	}
	return nodes, g
}

// plan returns the next steps.
func plan(nodes []shard.Node, groups []shard.GroupPlacement, target [][]string, leaders []string) []shard.Step {
	steps, _ := shard.Plan(nodes, groups, target, leaders)
	return steps
}

// courses lists groups, the target, and the step that comes next.
var courses = []struct{ name, replicas, states, target, want string }{
	{"at rest", "A1 B2 C3", "", "ABC", ""},
	{"move: allocate", "A1 B2 C3", "", "ABD", "allocate replica 0 D"},
	{"move: add", "A1 B2 C3 D4.", "", "ABD", "add learner 4 D"},
	{"move: wait", "A1 B2 C3 D4~", "", "ABD", ""},
	{"move: promote", "A1 B2 C3 D4+", "", "ABD", "promote learner 4 D"},
	{"move: drop", "A1 B2 C3 D4", "", "ABD", "remove member 3 C"},
	{"move: forget", "A1 B2 D4 C3.", "", "ABD", "delete replica 3 C"},
	{"move of the leader: it hands over first", "C3 A1 B2 D4+", "", "ABD", "transfer leader 1 A"},
	{"or later, if it has not", "C3 A1 B2 D4", "", "ABD", "transfer leader 1 A"},
	{"a leader that is alone", "A1 B2+", "", "B", "promote learner 2 B"},
	{"move, not of the leader", "C3 A1 B2 D4~", "", "ABD", ""},

	{"the only dead one waits for its replacement", "A1 B2 C3 D4~", "C=gone", "ABD", ""},
	{"once that is ready, it is dropped first", "A1 B2 C3 D4+", "C=gone", "ABD", "remove member 3 C"},
	{"and then the other promoted", "A1 B2 D4+", "C=gone", "ABD", "promote learner 4 D"},
	{"unless that was done before", "A1 B2 C3 D4", "C=gone", "ABD", "remove member 3 C"},
	{"not if a majority is known with it only", "A1 B2< C3 D4+", "C=gone", "ABD", "promote learner 4 D"},
	{"two dead ones of five: dropped at once", "A1 B2 C3 D4 E5", "D=gone E=gone", "ABCFG", "remove member 4 D"},
	{"the second of them too", "A1 B2 C3 E5", "E=gone", "ABCFG", "remove member 5 E"},
	{"then their replacements come in a pair", "A1 B2 C3 F6+ G7~", "", "ABCFG", ""},
	{"both", "A1 B2 C3 F6+ G7+", "", "ABCFG", "promote learner 6 F"},
	{"dead, and no node to replace it", "A1 B2 C3", "C=gone", "A", "remove member 3 C"},
	{"two of three gone, but it has a leader: nobody knows which one works", "A1 B2 C3", "B=gone C=gone", "ADE", "allocate replica 0 D"},
	{"one gone, one lost: the lost one is not it", "A1 B2 C3!", "B=gone", "ADE", "remove member 3 C"},
	{"two of four gone: one of them works, or none is needed", "A1 B2 C3 D4", "B=gone C=gone", "ADE", "remove member 2 B"},
	{"lost, on the node that gets the new one", "A1 B2 C3!", "", "ABC", "remove member 3 C"},
	{"lost and dropped", "A1 B2 C3x", "", "ABC", "delete replica 3 C"},
	{"lost and forgotten", "A1 B2", "", "ABC", "allocate replica 0 C"},

	{"draining leader hands over at once", "A1 B2 C3", "A=draining", "BCD", "transfer leader 2 B"},
	{"draining follower stays until it is replaced", "B2 A1 C3 D4~", "A=draining", "BCD", ""},
	{"draining leader, alone", "A1", "A=draining", "B", "allocate replica 0 B"},
	{"draining leader, no longer alone", "A1 B2", "A=draining", "B", "transfer leader 2 B"},
	{"leader to be gone that still leads", "A1 B2 C3", "A=gone", "BCD", "transfer leader 2 B"},

	{"one to three: the first waits for the second", "A1 B2+ C3~", "", "ABC", ""},
	{"one to three: a pair", "A1 B2+ C3+", "", "ABC", "promote learner 2 B"},
	{"one to three: the second", "A1 B2 C3+", "", "ABC", "promote learner 3 C"},
	{"one to three: two at a time", "A1 B2~", "", "ABC", "allocate replica 0 C"},
	{"one to three: the second does not wait for a silent one", "A1 B2+ C3~", "C=suspect", "ABC", "promote learner 2 B"},
	{"nor for one that is silent and had caught up", "A1 B2+ C3+", "C=suspect", "ABC", "promote learner 2 B"},
	{"one to three: the second does not wait for one without room", "A1 B2+ C3~", "C=full", "ABC", "promote learner 2 B"},
	{"one to three: nothing is begun on one without room", "A1 B2", "C=full", "ABC", ""},
	{"a voter on a full node that is not wanted", "A1 B2 C3 D4", "C=full", "ABD", "remove member 3 C"},
	{"three to five: an even number gains nothing", "A1 B2 C3 D4+ E5~", "E=suspect", "ABCDE", ""},
	{"one to five: a silent learner holds nobody up", "A1 B2~ C3+", "B=suspect", "ABCDE", "allocate replica 0 D"},
	{"three to one", "A1 B2 C3", "", "A", "remove member 2 B"},
	{"all three elsewhere: one at a time", "A1 B2 C3 D4~", "", "DEF", ""},
	{"three to one elsewhere: first the copy", "A1 B2 C3", "", "D", "allocate replica 0 D"},

	{"a learner that nobody wants", "A1 B2 C3 D4~", "", "ABC", "remove member 4 D"},
	{"a member that the catalog does not know", "A1 B2 C3 D4?", "", "ABC", "remove member 4 D"},
	{"an id that was given and never used", "A1 B2 C3 D4.", "", "ABC", "delete replica 4 D"},
	{"an id that cannot come back", "A1 B2 C3x", "", "ABC", "delete replica 3 C"},

	{"suspect nodes are left alone", "A1 B2 C3", "C=suspect", "ABC", ""},
	{"a suspect leader is asked for nothing", "A1 B2 C3 D4+", "A=suspect", "ABD", ""},
	{"a learner on a suspect node is not promoted", "A1 B2 C3 D4+", "D=suspect", "ABD", ""},
	{"nothing is dropped that a majority needs", "A1 B2 C3 D4", "A=suspect", "D", ""},
	{"no node at all", "A1 B2 C3", "", "", ""},
}

// What follows a step that has left an even number of voters is planned from what the step has changed.
func TestPlanAfterAStep(t *testing.T) {
	for _, c := range []struct{ replicas, states, target, first, then string }{
		{"A1 B2 C3 D4+", "", "ABD", "promote learner 4 D", "remove member 3 C"},
		{"A1 B2 C3 D4+", "C=gone", "ABD", "remove member 3 C", "promote learner 4 D"},
		{"A1 B2+ C3+", "", "ABC", "promote learner 2 B", "promote learner 3 C"},
	} {
		nodes, g := parse(t, c.replicas, c.states)
		for _, want := range []string{c.first, c.then} {
			steps := plan(nodes, []shard.GroupPlacement{g}, [][]string{strings.Split(c.target, "")}, []string{"A"})
			if len(steps) != 1 || fmt.Sprintf("%v %d %s", steps[0].Kind, steps[0].Replica, steps[0].Node) != want {
				t.Fatalf("%+v: got %v, want %s", c, steps, want)
			}
			before := g.Voters()
			if g = g.After(steps[0]); (g.Voters()-before)*(g.Voters()-before) != 1 {
				t.Errorf("%+v: %d voters, %d before", c, g.Voters(), before)
			}
		}
		if g.Voters() != 3 {
			t.Errorf("%+v: %d voters", c, g.Voters())
		}
	}
}

func TestPlanStepByStep(t *testing.T) {
	for _, c := range courses {
		nodes, g := parse(t, c.replicas, c.states)
		target := [][]string{strings.Split(c.target, "")}
		if c.target == "" {
			target[0] = nil
		}
		groups := []shard.GroupPlacement{g}
		leaders := shard.Leaders(nodes, groups, target)
		// Leaders are another test's business, unless the leader has to go.
		if leaders[0] != "" && slices.Contains(target[0], g.Leader) {
			leaders[0] = g.Leader
		}
		got := ""
		for _, s := range plan(nodes, groups, target, leaders) {
			got += fmt.Sprintf("%v %d %s", s.Kind, s.Replica, s.Node)
			if s.Group != 7 || s.ConfigChange != 42 {
				t.Errorf("%s: %+v", c.name, s)
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestPlanIsUrgentFirst(t *testing.T) {
	nodes, balance := parse(t, "A1 B2 C3", "E=gone F=draining")
	_, drains := parse(t, "A1 B2 F3 C4+", "")
	_, degraded := parse(t, "A1 B2 E3 C4+", "")
	balance.ID, drains.ID, degraded.ID = 1, 2, 3
	catalog := degraded
	catalog.ID = base.CatalogGroup
	target := [][]string{{"A", "B", "D"}, {"A", "B", "C"}, {"A", "B", "C"}, {"A", "B", "C"}}
	var order []base.GroupID
	for _, s := range plan(nodes, []shard.GroupPlacement{balance, drains, degraded, catalog}, target, []string{"A", "A", "A", "A"}) {
		order = append(order, s.Group)
	}
	if !slices.Equal(order, []base.GroupID{base.CatalogGroup, 3, 2, 1}) {
		t.Errorf("order %v", order)
	}
}

func TestPlanReportsRepairs(t *testing.T) {
	for _, c := range []struct {
		replicas, states, target string
		short                    bool
	}{
		{"A1 B2 C3", "", "ABC", false},
		{"A1 B2 C3", "", "ABD", false},
		{"A1 B2 C3", "C=draining", "ABD", false},
		{"A1 B2 C3", "C=suspect", "ABC", false},
		{"A1 B2 C3 D4+", "", "ABD", false},
		{"A1 B2", "", "ABC", true},
		{"A1 B2 C3+", "", "ABC", true},
		{"A1 B2 C3", "C=gone", "ABD", true},
		{"A1 B2 C3!", "", "ABC", true},
	} {
		nodes, g := parse(t, c.replicas, c.states)
		_, whole := parse(t, "A1 B2 C3", "")
		groups := []shard.GroupPlacement{whole, g}
		target := [][]string{{"A", "B", "C"}, strings.Split(c.target, "")}
		if _, short := shard.Plan(nodes, groups, target, []string{"A", "A"}); short != c.short {
			t.Errorf("%s, %s: short %v", c.replicas, c.states, short)
		}
	}
}

// A voter that has just come back may lack all that was written since: the copy that it is
// to replace stays until it has that.
func TestNothingRestsOnAVoterThatIsBehind(t *testing.T) {
	for replicas, dropped := range map[string]bool{"A1 B2 C3": true, "A1 B2< C3": false} {
		nodes, g := parse(t, replicas, "C=draining")
		steps := plan(nodes, []shard.GroupPlacement{g}, [][]string{{"A", "B"}}, []string{"A"})
		drops := slices.ContainsFunc(steps, func(s shard.Step) bool { return s.Kind == shard.RemoveMember && s.Node == "C" })
		if drops != dropped {
			t.Errorf("%s: %v", replicas, steps)
		}
	}
}

func TestPlanLimitsTransfers(t *testing.T) {
	nodes, g := parse(t, "A1 B2 C3", "")
	var groups []shard.GroupPlacement
	var target [][]string
	for i := range 20 {
		g.ID = base.GroupID(i)
		groups, target = append(groups, g), append(target, []string{"A", "B", "C"})
	}
	leaders := shard.Leaders(nodes[:3], groups, target)
	if steps := plan(nodes[:3], groups, target, leaders); len(steps) != 4 {
		t.Errorf("%d steps: %v", len(steps), steps)
	}
}

// TestPlanOfRandomClusters takes any observation, however odd.
func TestPlanOfRandomClusters(t *testing.T) {
	r := testkit.Rand(t)
	kinds := map[shard.Kind]int{}
	for range 3000 {
		s := shape{nodes: 12, zones: 4, shards: 24, factor: 7, states: true}
		nodes := randomNodes(r, s)
		groups := randomGroups(r, s, nodes)
		target := shard.Target(nodes, groups)
		leaders := shard.Leaders(nodes, groups, target)
		steps, short := shard.Plan(nodes, groups, target, leaders)
		if again := plan(nodes, groups, target, leaders); !slices.Equal(steps, again) {
			t.Fatalf("two plans: %v, %v", steps, again)
		}
		checkLimits(t, short, nodes, groups, steps)
		for _, step := range steps {
			kinds[step.Kind]++
			if step.Kind != shard.AllocateReplica {
				continue
			}
			for _, g := range groups {
				if g.ID == step.Group && slices.ContainsFunc(g.Replicas, func(r shard.Replica) bool { return r.Node == step.Node }) {
					t.Fatalf("%v, which has one: %+v", step, g)
				}
			}
		}
	}
	for k := shard.AllocateReplica; k <= shard.DeleteReplica; k++ {
		if kinds[k] < 100 {
			t.Errorf("only %d times: %v", kinds[k], k)
		}
	}
}

func TestMoves(t *testing.T) {
	nodes, moving := parse(t, "A1 B2 C3", "C=gone")
	_, shrinking := parse(t, "B1 A2 D3", "")
	_, growing := parse(t, "A1", "")
	moves := shard.Moves(nodes, []shard.GroupPlacement{moving, shrinking, growing}, [][]string{{"A", "B", "D"}, {"B"}, {"A", "E", "F"}})
	want := []base.Move{{Shard: 7, From: "C", To: "D"}, {Shard: 7, From: "A"}, {Shard: 7, From: "D"}, {Shard: 7, To: "E"}, {Shard: 7, To: "F"}}
	if !slices.Equal(moves, want) {
		t.Errorf("got %v, want %v", moves, want)
	}
	if moves := shard.Moves(nodes, []shard.GroupPlacement{growing}, [][]string{nil}); len(moves) != 0 {
		t.Errorf("nowhere to go: %v", moves)
	}
}

func TestCheckRemove(t *testing.T) {
	for _, c := range []struct {
		replicas, states, node, says string
		want                         error
	}{
		{"A1 B2 C3", "", "C", "", nil},
		{"A1 B2 C3", "", "D", "", nil},
		{"A1 B2 C3", "C=gone", "C", "", nil},
		{"A1 B2 C3~", "", "C", "", nil},
		{"A1 B2 C3", "", "Z", "no node", base.ErrInvalid},
		{"A1 B2 C3", "A=gone B=gone D=gone E=gone F=draining G=suspect", "C", "no active node is left", base.ErrInvalid},
		{"A1 B2 C3", "C=gone", "B", "not a quorum", base.ErrUnavailable},
		{"A1 B2 C3", "C=suspect", "A", "not a quorum", base.ErrUnavailable},
		{"A1 B2 C3!", "", "A", "not a quorum", base.ErrUnavailable},
		{"A1 B2 C3", "B=gone C=gone", "C", "only 1 of 3", base.ErrUnavailable},
		{"A1 B2", "", "B", "not a quorum", base.ErrUnavailable},
		{"A1 B2~", "", "A", "the only replica", base.ErrUnavailable},
	} {
		nodes, g := parse(t, c.replicas, c.states)
		err := shard.CheckRemove(nodes, []shard.GroupPlacement{g}, c.node)
		if !errors.Is(err, c.want) || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%v: got %v", c, err)
		}
	}
	nodes, g := parse(t, "A1 B2 C3", "")
	g.Leader = ""
	if err := shard.CheckRemove(nodes, []shard.GroupPlacement{g}, "A"); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("no leader: got %v", err)
	}
	if full, g := parse(t, "A1 B2 C3", "A=full B=full C=suspect"); shard.CheckRemove(full[:3], []shard.GroupPlacement{g}, "C") != nil {
		t.Error("a dead node stays since the others are full")
	}
	if err := shard.CheckRemove(nodes, []shard.GroupPlacement{g}, "D"); err != nil {
		t.Errorf("no leader of a shard that is not there: got %v", err)
	}
}

// Learners that are stuck on a full node hold up neither their shards nor others.
func TestFullNodeHoldsNobodyUp(t *testing.T) {
	nodes, stuck := parse(t, "A1 C2~", "C=full")
	_, alone := parse(t, "A1", "")
	var groups []shard.GroupPlacement
	for i := range 10 {
		g := alone
		if i < 3 {
			g = stuck
		}
		g.ID = base.GroupID(i)
		groups = append(groups, g)
	}
	nodes = nodes[:3]
	target := shard.Target(nodes, groups)
	steps := plan(nodes, groups, target, shard.Leaders(nodes, groups, target))
	allocated := 0
	for _, s := range steps {
		if s.Kind == shard.AllocateReplica {
			allocated++
			if s.Node != "B" {
				t.Errorf("%v", s)
			}
		}
	}
	if allocated != 2 { // as many as A may feed
		t.Errorf("%d replicas for B: %v", allocated, steps)
	}
}

// Whatever a cluster looks like, nothing new goes to a full node, and the target is stable.
func TestTargetWithFullNodes(t *testing.T) {
	r := testkit.Rand(t)
	for range 1000 {
		s := shape{nodes: 12, zones: 4, shards: 24, factor: 7, states: true}
		nodes := randomNodes(r, s)
		groups := randomGroups(r, s, nodes)
		full := map[string]bool{}
		for i := range nodes {
			if nodes[i].State == shard.NodeActive && r.IntN(3) == 0 {
				nodes[i].State, full[nodes[i].ID] = shard.NodeFull, true
			}
		}
		target := shard.Target(nodes, groups)
		for i, g := range groups {
			for _, node := range target[i] {
				if full[node] && !slices.ContainsFunc(g.Replicas, func(r shard.Replica) bool { return r.Node == node }) {
					t.Fatalf("shard %d is to go to %s, which is full\nnodes %v\ngroup %+v", g.ID, node, nodes, g)
				}
			}
		}
		for _, step := range plan(nodes, groups, target, shard.Leaders(nodes, groups, target)) {
			if full[step.Node] && (step.Kind == shard.AllocateReplica || step.Kind == shard.AddLearner) {
				t.Fatalf("%v, which is full", step)
			}
		}
	}
}

// A group that shrinks keeps a voter on a full node only if it has too few others. If all nodes are full, all get room.
func TestShrinkLeavesFullNodes(t *testing.T) {
	for _, c := range []struct {
		replicas, states string
		factor           int
		kept             string // by any of the groups
	}{
		{"A1 B2 C3", "A=full", 1, "BC"},
		{"A1 B2 C3", "A=full C=full", 1, "B"},
		{"A1 B2", "B=full", 1, "A"},
		{"A1 B2 C3 D4 E5", "B=full D=full", 3, "ACE"},
		{"A1 B2 C3", "A=full B=full C=full", 1, "ABC"},
	} {
		nodes, g := parse(t, c.replicas, c.states)
		groups := make([]shard.GroupPlacement, 12)
		for i := range groups {
			g.ID, g.Factor = base.GroupID(i), c.factor
			groups[i] = g
		}
		kept := slices.Concat(shard.Target(nodes[:len(g.Replicas)], groups)...)
		slices.Sort(kept)
		if got := strings.Join(slices.Compact(kept), ""); got != c.kept {
			t.Errorf("%s with %s: copies stay on %s, want %s", c.replicas, c.states, got, c.kept)
		}
	}
}

// A copy on a draining node stays while the group would have too few without it.
func TestDrainKeepsCopies(t *testing.T) {
	for _, c := range []struct {
		replicas, states, target string
		keep                     int
		want                     string
	}{
		{"A1 B2 C3", "C=draining", "AB", 3, ""},
		{"A1 B2 C3", "C=draining", "AB", 2, "remove member 3 C"},
		{"A1 B2 C3", "C=draining", "AB", 0, "remove member 3 C"},
		{"A1 B2 C3 D4", "C=draining D=suspect", "ABD", 3, ""},
		{"A1 B2 C3 D4", "C=draining D=suspect", "ABD", 0, "remove member 3 C"},
		{"A1 B2 C3 D4", "C=draining", "ABD", 3, "remove member 3 C"},
		{"A1 B2 C3 D4", "C=draining D=gone", "AB", 3, "remove member 4 D"},
		{"A1 B2 C3 D4", "", "ABD", 5, "remove member 3 C"},
		{"A1 B2 C3 D4 E5", "E=draining", "ABC", 5, ""},
	} {
		nodes, g := parse(t, c.replicas, c.states)
		g.Keep = c.keep
		got := ""
		for _, s := range plan(nodes, []shard.GroupPlacement{g}, [][]string{strings.Split(c.target, "")}, []string{"A"}) {
			got += fmt.Sprintf("%v %d %s", s.Kind, s.Replica, s.Node)
		}
		if got != c.want {
			t.Errorf("%s, %s, keep %d: got %q, want %q", c.replicas, c.states, c.keep, got, c.want)
		}
	}
}

func TestCopiesWithout(t *testing.T) {
	for _, c := range []struct {
		states string // of A to G, of which all that are not named are gone
		node   string
		want   int
	}{
		{"A=active B=active C=active D=active", "A", 3},
		{"A=active B=active C=active D=draining", "A", 2},
		{"A=active B=active C=active D=suspect", "A", 2},
		{"A=active B=active C=active D=full", "A", 2}, // it has no copy, and takes none
		{"A=active B=active C=full D=active", "A", 3}, // it has one
		{"A=active B=active C=suspect D=active E=active", "A", 3},
		{"A=active B=active", "A", 1},
		{"A=active B=active C=active D=active", "D", 3},
	} {
		nodes, g := parse(t, "A1 B2 C3", c.states)
		nodes = slices.DeleteFunc(nodes, func(n shard.Node) bool { return !strings.Contains(c.states, n.ID+"=") })
		catalog := shard.GroupPlacement{ID: base.CatalogGroup, Factor: 1}
		if got := shard.ReplicasWithout(nodes, []shard.GroupPlacement{g, catalog}, c.node); got != c.want {
			t.Errorf("%s without %s: %d copies, want %d", c.states, c.node, got, c.want)
		}
	}
}

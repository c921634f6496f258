package placement

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/catalogtest"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// drainOfTheLeader observes nodes of which the first three have all replicas. n0 leads and drains.
func drainOfTheLeader(t *testing.T, nodes int, drain catalog.NodeState, silent string) *Observation {
	state, writes := catalogtest.FoundedOn(t, nodes, 1, 3, func(nodes []string) map[base.GroupID][]string {
		return map[base.GroupID][]string{0: nodes[:3], base.CatalogGroup: nodes[:3]}
	})
	more, err := state.SetState("n0", drain, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	o := &Observation{State: catalogtest.Applied(t, state, append(writes, more...)), Answers: map[string][]replication.ReplicaStatus{"n3": nil}}
	voters := []replication.Member{catalogtest.On("n0", 1), catalogtest.On("n1", 2), catalogtest.On("n2", 3)}
	for _, group := range []base.GroupID{0, base.CatalogGroup} {
		for _, v := range voters {
			o.Answers[v.Node] = append(o.Answers[v.Node], replication.ReplicaStatus{Group: group, Replica: v.Replica, Leader: 1, Term: 3, Voters: voters})
		}
	}
	delete(o.Answers, silent)
	return o
}

func TestDrainWaits(t *testing.T) {
	for _, c := range []struct {
		nodes              int
		drain              catalog.NodeState
		silent, full, want string
	}{
		{4, catalog.Draining, "", "", ""},
		{4, catalog.Draining, "n3", "", "node n3 is not responding"},
		{4, catalog.Draining, "", "n3", "the disk of node n3 is full"},
		{3, catalog.Draining, "", "", "too few nodes"},
		{3, catalog.ForcedDrain, "", "", "node n1 refuses to lead"},
	} {
		o := drainOfTheLeader(t, c.nodes, c.drain, c.silent)
		o.View.Full, o.View.RefusesToLead = map[string]bool{c.full: true}, map[string]bool{"n1": true, "n2": true}
		p := Next(o, new(FailureDetector), time.Hour)
		if got := DrainBlockedReason(o, &p, "n0"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

// Each of these nodes could stop now.
func TestStopCheckAhead(t *testing.T) {
	for _, c := range []struct {
		name         string
		nodes        int
		drain        catalog.NodeState
		silent, node string
		want         bool
	}{
		{"a move among sound nodes", 4, catalog.Draining, "", "n3", true},
		{"the new replica is needed beside a silent one", 4, catalog.Draining, "n2", "n3", false},
		{"two replicas will be left", 3, catalog.ForcedDrain, "", "n1", false},
		{"the node that leaves", 3, catalog.ForcedDrain, "", "n0", true},
		{"a drain that stands still", 3, catalog.Draining, "", "n1", true},
		{"a drain that waits for a silent node", 4, catalog.Draining, "n3", "n1", true},
	} {
		o := drainOfTheLeader(t, c.nodes, c.drain, c.silent)
		now, ahead := o.StopCheck(c.node, nil), o.StopCheckAhead(c.node, nil, o.Nodes(new(FailureDetector), time.Hour))
		if !now.OK || ahead.OK != c.want {
			t.Errorf("%s: now %+v, ahead %+v", c.name, now, ahead)
		}
	}
}

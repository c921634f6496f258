package placement

import (
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalogtest"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
)

// tooManyCopies observes a shard with a copy on each node, in a cluster that wants one.
func tooManyCopies(t *testing.T, voters []replication.Member, leader replication.Member) *Observation {
	state, _ := catalogtest.FoundedOn(t, len(voters), 1, 1, func(nodes []string) map[base.GroupID][]string {
		return map[base.GroupID][]string{0: nodes, base.CatalogGroup: nodes}
	})
	o := &Observation{State: state, Answers: map[string][]replication.ReplicaStatus{}}
	for _, v := range voters {
		o.Answers[v.Node] = []replication.ReplicaStatus{{Replica: v.Replica, Leader: leader.Replica, Term: 3, Voters: voters}}
	}
	return o
}

// removed returns the node whose voter the next step removes; "" if there is none.
func removed(o *Observation) (node string, p Plan) {
	p = Next(o, new(FailureDetector), time.Hour)
	if i := slices.IndexFunc(p.Steps, func(s shard.Step) bool { return s.Kind == shard.RemoveMember }); i >= 0 {
		node = p.Steps[i].Node
	}
	return node, p
}

func TestShrinkKeepsSoundCopies(t *testing.T) {
	t.Parallel()
	all := []replication.Member{catalogtest.On("n0", 1), catalogtest.On("n1", 2), catalogtest.On("n2", 3)}
	for _, voters := range [][]replication.Member{all, all[:2]} {
		for _, leader := range voters {
			for _, unfit := range voters {
				o := tooManyCopies(t, voters, leader)
				o.View.RefusesToLead = map[string]bool{unfit.Node: true}
				got, p := removed(o)
				ok := got == "" || got == unfit.Node && unfit != leader
				if len(voters) == 3 {
					ok = unfit == leader && got == "" && slices.Contains(p.Unfit, leader.Node) || unfit != leader && got == unfit.Node
				}
				if !ok {
					t.Errorf("wrong removal of %q: %d voters, %s leads, %s is unfit", got, len(voters), leader.Node, unfit.Node)
				}
				o.View.Full = o.View.RefusesToLead
				got, p = removed(o)
				if ok = got == unfit.Node; unfit == leader { // another voter goes, or the leader hands over
					ok = len(p.Steps) > 0 && !slices.Contains(p.Target[0], unfit.Node)
				}
				if !ok {
					t.Errorf("wrong steps %v: %d voters, %s leads, %s is full", p.Steps, len(voters), leader.Node, unfit.Node)
				}
			}
		}
	}
}

package placement

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/catalogtest"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// A node may leave if as many copies are left as the user asked for, counted with the nodes
// that work and do not leave themselves.
func TestMayLeave(t *testing.T) {
	for _, test := range []struct {
		nodes, factor int
		drains, dead  string
		refusal       string // part of the error; "" = n0 may leave
	}{
		{4, 3, "", "", ""},
		{4, 3, "n1", "", "2 of the 3"},
		{4, 3, "", "n1", "bring back node n1"},
		{5, 3, "", "n1", ""},
		{5, 3, "n2", "n1", "2 of the 3"},
		{3, 3, "", "", "2 of the 3"},
		{2, 3, "", "", "add a node first"},
		{3, 2, "", "", ""},
		{2, 2, "", "", "1 of the 2"},
		{2, 1, "", "", ""},
		{5, 5, "", "", "3 of the 5"},
		{4, 4, "", "", ""},
	} {
		state, writes := catalogtest.Founded(t, test.nodes, test.factor)
		if test.drains != "" {
			drain, err := state.SetState(test.drains, catalog.Draining, state.Settings().Founded)
			if err != nil {
				t.Fatal(err)
			}
			state = catalogtest.Applied(t, state, slices.Concat(writes, drain))
		}
		seen := &Observation{Answers: map[string][]replication.ReplicaStatus{}}
		for i := range test.nodes {
			if node := fmt.Sprint("n", i); node != test.dead {
				seen.Answers[node] = nil
			}
		}
		err := seen.CheckReplicasWithout(state, "n0", &FailureDetector{}, 0)
		if (err == nil) != (test.refusal == "") || err != nil && (!errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), test.refusal)) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

func TestEvenFactorLeavesNoNodeEmpty(t *testing.T) {
	for _, test := range []struct{ nodes, factor int }{{4, 4}, {8, 4}, {6, 6}} {
		state, _ := catalogtest.Founded(t, test.nodes, test.factor)
		used := map[string]bool{}
		for _, on := range FirstPlacement(state.Members(), catalog.Settings{Shards: 30, Replication: test.factor}) {
			for _, node := range on {
				used[node] = true
			}
		}
		if len(used) != test.nodes {
			t.Errorf("%+v: %d nodes have data", test, len(used))
		}
	}
}

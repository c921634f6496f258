package diagnosis

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// A link that both of its ends miss is one problem, which names both.
func TestCutLink(t *testing.T) {
	v := healthy()
	alert(0, "link_down:node3", "the network between node1 and node3 is cut")(&v)
	alert(2, "link_down:node1", "the network between node3 and node1 is cut")(&v)
	d := Of(v)
	if !d.OK || len(d.Problems) != 1 || d.Problems[0].Name != "link_down" || d.Problems[0].Do == "" ||
		!strings.Contains(d.Problems[0].Message, "between node1 and node3") {
		t.Errorf("%+v", d)
	}
}

// Failed connections are put down to as few nodes as possible, and those are no part of a quorum once node1 has stopped.
func TestFailedConnections(t *testing.T) {
	for _, c := range []struct {
		name   string
		fails  func(from, to string) bool
		cause  base.LinkCause
		want   []string // a part of each message
		advice string
		unfit  []string
	}{
		{"one node has no DNS", func(from, _ string) bool { return from == "node3" }, base.LinkNoName,
			[]string{"node3 at node3:9080 is running, but cannot open connections"}, "DNS resolver of node3", []string{"node3"}},
		{"two nodes accept nothing", func(_, to string) bool { return to != "node1" }, base.LinkSilent,
			[]string{"node2 at node2:9080 is running, but accepts no new", "node3 at node3:9080 is running, but accepts no new"}, "firewalls", []string{"node2"}},
		{"the node that stops accepts nothing", func(_, to string) bool { return to == "node1" }, base.LinkRefused,
			[]string{"node1 at node1:9080 is running, but accepts no new"}, "firewall", nil},
		{"one record is stale", func(from, to string) bool { return from == "node2" && to == "node3" }, base.LinkOtherNode,
			[]string{"node2 cannot open connections to node3"}, "DNS record", []string{"node2"}},
		{"one link is cut", func(from, to string) bool { return from != "node2" && to != "node2" }, base.LinkSilent,
			[]string{"between node1 and node3"}, "firewalls", nil},
	} {
		v := healthy()
		dial(&v, func(from, to string) base.Link {
			if c.fails(from, to) {
				return base.Link{Cause: c.cause}
			}
			return base.Link{}
		})
		matches := func(p base.Problem, want string) bool {
			return p.Name == linkDown && strings.Contains(p.Message, want) && strings.Contains(p.Do, c.advice)
		}
		if d := Of(v); !slices.EqualFunc(d.Problems, c.want, matches) {
			t.Errorf("%s: %+v", c.name, d.Problems)
		}
		if unfit := v.Unfit("node1", time.Time{}); !slices.Equal(slices.Sorted(maps.Keys(unfit)), c.unfit) {
			t.Errorf("%s: unfit are %v", c.name, unfit)
		}
	}
}

// A node of an older release sends no evidence, and calls the nodes that it cannot reach silent.
func TestOlderNodeBlamesTheOthers(t *testing.T) {
	v := healthy()
	alert(2, "node_silent:node1", "node node1 is not responding")(&v)
	if d := Of(v); len(d.Problems) != 1 || d.Problems[0].Message != "node3 gets no response from node1, which is running" {
		t.Errorf("%+v", d.Problems)
	}
	if unfit := v.Unfit("node2", time.Time{}); len(unfit) > 0 || v.CannotRestart("node3") != "" {
		t.Errorf("it is judged by evidence that it cannot send: %v", unfit)
	}
}

func TestOnlyAServingNodeWithReplicasMustBeAbleToRestart(t *testing.T) {
	v := healthy()
	for _, r := range v.Reports {
		v.Evidence[r.Node] = Evidence{CannotRestart: "no key"}
	}
	v.Reports[0].Applied, v.Reports[1].Applied = map[int]uint64{0: 1}, map[int]uint64{0: 1}
	v.Reports[1].Health.Reads = false
	if got := []string{v.CannotRestart("node1"), v.CannotRestart("node2"), v.CannotRestart("node3")}; !slices.Equal(got, []string{"no key", "", ""}) {
		t.Errorf("%q", got)
	}
}

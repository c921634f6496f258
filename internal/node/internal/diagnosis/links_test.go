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

// With two faults at once, each node gets its own cause, and the node that is most certainly out of service comes first.
func TestTwoFaults(t *testing.T) {
	for _, c := range []struct {
		name       string
		nodes      int
		silent     []int // the indexes of the nodes that do not respond
		notServing int
		result     func(from, to string) base.Link
		want       []string // a part of each message
	}{
		{"two links fail for different reasons", 3, []int{1}, 0, func(from, to string) base.Link {
			if from == "node3" && to == "node2" {
				return base.Link{}
			}
			return map[string]base.Link{"node2": {Cause: base.LinkUntrusted}, "node3": {Cause: base.LinkSilent}}[to]
		}, []string{"to node2: certificate verification failed", "to node3: connections fail", "no leader"}},
		{"no other node responds", 3, []int{1, 2}, 0, func(_, _ string) base.Link {
			return base.Link{Cause: base.LinkRefused, Heard: true}
		}, []string{"to node2: connections are refused", "to node3: connections are refused", "no leader"}},
		{"two nodes have bad certificates", 3, []int{1}, 2, func(from, _ string) base.Link {
			return map[string]base.Link{"node1": {Cause: base.LinkUntrusted}, "node3": {Cause: base.LinkRejected}}[from]
		}, []string{"between node1 and node3", "node2 at node2:9080 is running, but accepts no", "no leader"}},
		{"this node has no DNS, and no connection to one node", 3, []int{1}, 0, func(from, _ string) base.Link {
			return map[string]base.Link{"node1": {Cause: base.LinkNoName}}[from]
		}, []string{"cannot tell the state of node2", "no leader"}},
		{"this node is cut off, and one port is closed", 5, []int{1, 2, 3, 4}, 0, func(_, to string) base.Link {
			if to == "node5" {
				return base.Link{Cause: base.LinkRefused}
			}
			return base.Link{Cause: base.LinkSilent}
		}, []string{"node1 cannot reach 3 of 5 nodes", "no leader", "node5 at node5:9080 is unreachable"}},
		{"a stopped node beside one that loses large packets", 5, []int{4}, 1, func(from, to string) base.Link {
			if from == "node2" || to == "node2" {
				return base.Link{Cause: base.LinkLargePackets}
			}
			return map[string]base.Link{"node5": {Cause: base.LinkRefused}}[to]
		}, []string{"node5 at node5:9080 is unreachable: connections are refused", "node2 at node2:9080 is running", "no leader"}},
		{"a node without DNS beside one that accepts nothing", 5, []int{1}, 4, func(from, to string) base.Link {
			if from == "node5" {
				return base.Link{Cause: base.LinkNoName}
			}
			return map[string]base.Link{"node2": {Cause: base.LinkSilent, Heard: true}}[to]
		}, []string{"node5 cannot serve requests", "accepts no new connections from the other nodes: connections fail", "no leader"}},
	} {
		v := healthy()
		for _, node := range []string{"node4", "node5"}[:c.nodes-len(v.Reports)] {
			v.Reports = append(v.Reports, base.NodeReport{Node: node, Addr: node + ":9080", Health: v.Reports[0].Health})
		}
		for _, i := range c.silent {
			v.Reports[i].Error = "no response"
		}
		v.Reports[c.notServing].Health, v.Shards[0].Leader = base.Health{}, ""
		dial(&v, c.result)
		matches := func(p base.Problem, want string) bool { return strings.Contains(p.Message, want) }
		if d := Of(v); !slices.EqualFunc(d.Problems, c.want, matches) {
			t.Errorf("%s: %+v", c.name, d.Problems)
		}
	}
}

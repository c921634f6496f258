package diagnosis

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Evidence holds the results of the tests that a node runs for a diagnosis, or for a check whether some node can be stopped
// safely. It is sent as JSON together with the node's report. Older releases send none.
type Evidence struct {
	Links []base.Link `json:"links,omitempty"`
	// CutOffFor is how long no shard has responded to the node's probes; 0 if the node can serve.
	CutOffFor time.Duration `json:"cut_off_ns,omitempty"`
	// CannotRestart is why the node would fail to start again. It is set only if the node was asked to check that.
	CannotRestart string `json:"cannot_restart,omitempty"`
}

// standing is the state of a node, as the reports of all nodes together show it.
type standing uint8

const (
	responded standing = iota
	// running means that the node did not respond, but another node has reached it or heard from it.
	running
	// down means that the node's port is closed, or that at least half of the nodes responded and none can reach it.
	down
	// unknown means that the node is silent, but the nodes that responded are a minority, which may itself be cut off.
	unknown
)

// edge is an attempt of one node to connect to another.
type edge struct {
	from string
	base.Link
}

// showsLife reports whether the attempt shows that the process of the target node is running.
func (e edge) showsLife() bool {
	return e.Cause == "" || e.Heard || e.Cause == base.LinkUntrusted || e.Cause == base.LinkRejected
}

// edges returns the attempts of all nodes that responded, in the order of their reports.
func (v *View) edges() (all []edge) {
	for i := range v.Reports {
		from := v.Reports[i].Node
		for _, link := range v.Evidence[from].Links {
			all = append(all, edge{from, link})
		}
	}
	return all
}

// edgesTo returns the attempts to connect to a node.
func edgesTo(edges []edge, node string) []edge {
	return slices.DeleteFunc(slices.Clone(edges), func(e edge) bool { return e.To != node })
}

// responses returns how many members have responded.
func (v *View) responses() (n int) {
	for i := range v.Reports {
		if v.Reports[i].Error == "" {
			n++
		}
	}
	return n
}

// standings returns the standing of each member.
func (v *View) standings() map[string]standing {
	edges, responses := v.edges(), v.responses()
	all := map[string]standing{}
	for i := range v.Reports {
		r := &v.Reports[i]
		attempts := edgesTo(edges, r.Node)
		refused := slices.ContainsFunc(attempts, func(e edge) bool { return e.Cause == base.LinkRefused })
		switch {
		case r.Error == "":
			all[r.Node] = responded
		case slices.ContainsFunc(attempts, edge.showsLife):
			all[r.Node] = running
		case refused || 2*responses >= len(v.Reports):
			all[r.Node] = down
		default:
			all[r.Node] = unknown
		}
	}
	return all
}

// serves reports whether a node has reported that it serves reads.
func (v *View) serves(node string) bool {
	r := v.report(node)
	return r.Error == "" && r.Health.Reads
}

// linkFault is the simplest explanation of a set of failed attempts: a node that can reach no other, a node that no other can
// reach, or a single broken link.
type linkFault struct {
	node     string // the node at fault; "" for a single link
	outgoing bool   // the node's outgoing attempts fail, rather than its incoming ones
	edges    []edge
}

// linkFaults groups the failed attempts between running nodes into faults.
func (v *View) linkFaults(standings map[string]standing) []linkFault {
	edges := slices.DeleteFunc(v.edges(), func(e edge) bool { return standings[e.To] == down || standings[e.To] == unknown })
	faults, edges := v.unreachedNodes(edges)
	faults = append(faults, v.nodeFaults(edges)...)
	for _, e := range edges {
		if e.Cause == "" || slices.ContainsFunc(faults, func(f linkFault) bool { return slices.Contains(f.edges, e) }) {
			continue
		}
		isReverse := func(f linkFault) bool { return f.node == "" && f.edges[0].from == e.To && f.edges[0].To == e.from }
		if i := slices.IndexFunc(faults, isReverse); i >= 0 {
			faults[i].edges = append(faults[i].edges, e)
		} else {
			faults = append(faults, linkFault{edges: []edge{e}})
		}
	}
	return faults
}

// unreachedNodes returns a fault for each node that has not responded and that several others cannot connect to. It also returns the
// remaining attempts, because a failure to reach such a node says nothing about the node that tried.
func (v *View) unreachedNodes(edges []edge) (faults []linkFault, rest []edge) {
	rest = slices.Clone(edges)
	for i := range v.Reports {
		r := &v.Reports[i]
		if attempts := edgesTo(edges, r.Node); r.Error != "" && len(attempts) >= 2 && allFail(attempts) {
			faults = append(faults, linkFault{node: r.Node, edges: attempts})
			rest = slices.DeleteFunc(rest, func(e edge) bool { return e.To == r.Node })
		}
	}
	return faults, rest
}

// allFail reports whether none of the attempts has succeeded.
func allFail(edges []edge) bool {
	return !slices.ContainsFunc(edges, func(e edge) bool { return e.Cause == "" })
}

// shareACause reports whether at least two attempts have the same cause. If all causes differ, they suggest separate faults at
// the other ends of the links.
func shareACause(edges []edge) bool {
	causes := map[base.LinkCause]bool{}
	for _, e := range edges {
		causes[e.Cause] = true
	}
	return len(causes) < len(edges)
}

// nodeFaults returns a fault for each node whose attempts in one direction have all failed. It omits a fault that the others explain
// completely. For example, if two of three nodes accept no connections, the third cannot reach any node either, but is not at fault.
func (v *View) nodeFaults(edges []edge) (faults []linkFault) {
	for _, outgoing := range []bool{true, false} {
		for i := range v.Reports {
			node := v.Reports[i].Node
			own := edgesTo(edges, node)
			if outgoing {
				own = slices.DeleteFunc(slices.Clone(edges), func(e edge) bool { return e.from != node })
			}
			// With only one report, two failed attempts may equally be the faults of the two other nodes.
			ambiguous := len(own) == 2 && v.responses() == 1
			if allFail(own) && shareACause(own) && !ambiguous {
				faults = append(faults, linkFault{node: node, outgoing: outgoing, edges: own})
			}
		}
	}
	explanations := map[edge]int{}
	for _, f := range faults {
		for _, e := range f.edges {
			explanations[e]++
		}
	}
	return slices.DeleteFunc(faults, func(f linkFault) bool {
		if slices.ContainsFunc(f.edges, func(e edge) bool { return explanations[e] == 1 }) {
			return false
		}
		for _, e := range f.edges {
			explanations[e]--
		}
		return true
	})
}

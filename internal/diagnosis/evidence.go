package diagnosis

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Evidence is what a node has just found out for a diagnosis or a stop check. It travels as JSON beside the node's report.
// Older releases send none.
type Evidence struct {
	Links []base.Link `json:"links,omitempty"`
	// CutOffFor is for how long no shard has confirmed the node's probes; 0 if the node can serve.
	CutOffFor time.Duration `json:"cut_off_ns,omitempty"`
	// CannotRestart is why the node would not start again, if it was asked.
	CannotRestart string `json:"cannot_restart,omitempty"`
}

// standing is what the reports of all nodes together show about one of them.
type standing uint8

const (
	responded standing = iota
	// running: it did not respond, but another node has reached it or heard from it.
	running
	// down: its port is closed, or a majority cannot reach it.
	down
	// unknown: it is silent, and the nodes that responded are a minority, which may be cut off itself.
	unknown
)

// edge is an attempt of one node to connect to another.
type edge struct {
	from string
	base.Link
}

// showsLife reports whether the attempt shows that a process runs as the other node.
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

// standings returns the standing of each member.
func (v *View) standings() map[string]standing {
	edges, responses := v.edges(), 0
	for i := range v.Reports {
		if v.Reports[i].Error == "" {
			responses++
		}
	}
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

// serves reports whether a node has said that it serves reads.
func (v *View) serves(node string) bool {
	r := v.report(node)
	return r.Error == "" && r.Health.Reads
}

// linkFault is the simplest explanation of some failed attempts: a node that reaches nobody, a node that nobody reaches, or a
// single link.
type linkFault struct {
	node     string // "" for a single link
	outgoing bool   // the node's own attempts fail
	edges    []edge
}

// linkFaults explains the failed attempts between nodes that run.
func (v *View) linkFaults(standings map[string]standing) []linkFault {
	edges := slices.DeleteFunc(v.edges(), func(e edge) bool { return standings[e.To] == down || standings[e.To] == unknown })
	faults := v.nodeFaults(edges)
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

// nodeFaults returns the nodes for which all attempts in one direction have failed. If two nodes of three accept no
// connection, the third reaches nobody, too; such a fault is left out, because the others explain all of it.
func (v *View) nodeFaults(edges []edge) (faults []linkFault) {
	for _, outgoing := range []bool{true, false} {
		for i := range v.Reports {
			node := v.Reports[i].Node
			own := edgesTo(edges, node)
			if outgoing {
				own = slices.DeleteFunc(slices.Clone(edges), func(e edge) bool { return e.from != node })
			}
			if len(own) >= 2 && !slices.ContainsFunc(own, func(e edge) bool { return e.Cause == "" }) {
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

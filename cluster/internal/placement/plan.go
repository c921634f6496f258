package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
)

// Plan holds the target placement for an Observation, and the next steps toward it.
type Plan struct {
	Nodes   []shard.Node
	Groups  []shard.GroupPlacement
	Target  [][]string // by index in Groups: the nodes that should have a replica
	Leaders []string   // by index in Groups: the node that should lead
	Steps   []shard.Step
	Short   bool // some group lacks a voter, or has a dead one
	// Pieces is the number of groups that the shards must be split into before they are transferred, or 0 if no split is needed.
	Pieces int
	// Unfit lists the nodes whose refusal to lead keeps a group from shrinking; see keepIntactReplicas.
	Unfit []string
}

// Next plans the next steps from an observation.
func Next(o *Observation, failures *FailureDetector, grace time.Duration) Plan {
	p := Plan{Nodes: o.Nodes(failures, grace), Groups: o.Groups()}
	if o.State.Regrouping().Phase == catalog.RegroupingPrepared {
		// The replicas of these groups must stay the same until the regrouping is decided.
		p.Groups = slices.DeleteFunc(p.Groups, func(g shard.GroupPlacement) bool { return g.ID != base.CatalogGroup })
	}
	o.markAbandoned(&p)
	p.Target = shard.Target(p.Nodes, p.Groups)
	o.markLarge(&p)
	p.Leaders = shard.Leaders(o.LeaderCandidates(p.Nodes), o.markTrailing(p.Groups), p.Target)
	p.Steps, p.Short = shard.Plan(p.Nodes, p.Groups, p.Target, p.Leaders)
	p.Steps = slices.DeleteFunc(p.Steps, func(s shard.Step) bool { return o.dropsIrreplaceable(&p, s) })
	p.Steps = slices.DeleteFunc(p.Steps, func(s shard.Step) bool { return o.balancesToSlow(&p, s) })
	o.keepIntactReplicas(&p)
	o.divideFirst(&p)
	p.transferCatalogLast()
	return p
}

// dropsIrreplaceable applies the rule of keepIrreplaceable to one group. It reports whether a step would remove a voter on a gone
// node, and leave an even number of voters, while all nodes that could replace that voter are full or unresponsive.
func (o *Observation) dropsIrreplaceable(p *Plan, s shard.Step) bool {
	record, _ := o.State.Node(s.Node)
	gone := func(n shard.Node) bool { return n.ID == s.Node && n.State == shard.NodeGone }
	if s.Kind != shard.RemoveMember || record.Drains() || !slices.ContainsFunc(p.Nodes, gone) {
		return false
	}
	i := slices.IndexFunc(p.Groups, func(g shard.GroupPlacement) bool { return g.ID == s.Group })
	g, target := &p.Groups[i], p.Target[i]
	kept := 0 // intact voters that are in the target, plus the one that the step removes
	for _, r := range g.Replicas {
		if r.Voter && !r.Lost && !r.Orphan && (r.ID == s.Replica || slices.Contains(target, r.Node)) {
			kept++
		}
	}
	return len(target)%2 == 0 && kept == len(target)+1 && kept == g.Voters()
}

// WantedGroups returns how many groups there should be: the operator's choice, or else what the node count and the pending snapshot
// transfers require. It returns 0 if that cannot be determined now. Unless merge is set, the automatic count never decreases.
func WantedGroups(state *catalog.State, p *Plan, merge bool) int {
	wanted, now := state.Regrouping().Wanted, len(state.Serving())
	groups := func(now int) int {
		return shard.Groups(p.Nodes, Copies(state.Settings()), state.Settings().Shards, now)
	}
	if want := cmp.Or(wanted, max(groups(now), p.Pieces)); wanted != 0 || want == 0 || want > now {
		return want
	}
	fewer := groups(1)
	if fewest := state.FewestGroups(); fewest > fewer { // pending moves may still reduce that minimum
		fewer, merge = fewest, merge && len(p.Steps) == 0
	}
	for fewer < now && groups(fewer) > fewer { // skip counts that would be split again at once
		fewer++
	}
	if !merge || 2*fewer > now { // a merge must at least halve the count to be worthwhile
		return now
	}
	return fewer
}

// AllCaughtUp reports whether all replicas of all groups, except the catalog's, are caught up with their leaders. A regrouping needs
// that, because a replica that is receiving a snapshot could not confirm the seal in time.
func AllCaughtUp(groups []shard.GroupPlacement) bool {
	return !slices.ContainsFunc(groups, func(g shard.GroupPlacement) bool {
		return g.ID != base.CatalogGroup && slices.ContainsFunc(g.Replicas, func(r shard.Replica) bool {
			return !r.Orphan && (r.Lost || !r.CaughtUp && (!r.Voter || r.Behind))
		})
	})
}

// Holders returns the nodes that have replicas of shards, sorted by ID. Only these nodes take part in a regrouping.
func Holders(state *catalog.State) (nodes []string) {
	for _, rec := range state.Serving() {
		for _, r := range rec.Replicas {
			nodes = append(nodes, r.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// RegroupWaits explains what blocks a regrouping into want groups, or returns "" if nothing does. want is 0 if the wanted count
// is unknown.
func RegroupWaits(o *Observation, p *Plan, want int) string {
	now := len(o.State.Serving())
	if want == 0 { // some nodes are suspect; check whether a regrouping would be due if they were active
		nodes := slices.Clone(p.Nodes)
		for i := range nodes {
			if nodes[i].State == shard.NodeSuspect {
				nodes[i].State = shard.NodeActive
			}
		}
		want = max(now, shard.Groups(nodes, Copies(o.State.Settings()), o.State.Settings().Shards, now))
	}
	if want == now {
		return ""
	}
	var silent, full []string
	for _, n := range p.Nodes {
		if n.State == shard.NodeSuspect {
			silent = append(silent, n.ID)
		}
		if n.State == shard.NodeFull {
			full = append(full, n.ID)
		}
	}
	switch {
	case len(silent) > 0 && (o.State.Regrouping().Wanted == 0 || !AllCaughtUp(p.Groups)):
		return fmt.Sprintf("no response from %s; restart it, or remove it permanently", strings.Join(silent, " and "))
	case len(full) > 0 && !AllCaughtUp(p.Groups):
		return fmt.Sprintf("replicas are lagging and the disk of %s is full; free up space, or drain it", strings.Join(full, " and "))
	case p.Short && p.Pieces == 0 || !AllCaughtUp(p.Groups):
		return "replicas are still being created"
	case o.State.Regrouping().Wanted != 0 && p.drains():
		return "a node is still being drained"
	}
	return ""
}

// drains reports whether the plan has a step for a group with a replica on a draining node. No replica moves during a regrouping,
// so an operator's back-to-back regroupings could otherwise block a drain forever.
func (p *Plan) drains() bool {
	draining := func(r shard.Replica) bool {
		return slices.ContainsFunc(p.Nodes, func(n shard.Node) bool { return n.ID == r.Node && n.State == shard.NodeDraining })
	}
	return slices.ContainsFunc(p.Groups, func(g shard.GroupPlacement) bool {
		return slices.ContainsFunc(g.Replicas, draining) && slices.ContainsFunc(p.Steps, func(s shard.Step) bool { return s.Group == g.ID })
	})
}

// Prepared reports whether all replicas of the new groups run and know their leaders, and those of the old ones keep up.
func (o *Observation) Prepared(m catalog.Regrouping) bool {
	return AllCaughtUp(o.Groups()) && o.Started(m)
}

// Started reports whether all replicas of the new groups run and know their leaders.
func (o *Observation) Started(m catalog.Regrouping) bool {
	for _, id := range m.Targets {
		rec, _ := o.State.Group(id)
		for _, r := range rec.Replicas {
			led := func(s replication.ReplicaStatus) bool { return s.Group == id && s.Replica == r.ID && s.Leader != 0 }
			if !slices.ContainsFunc(o.Answers[r.Node], led) {
				return false
			}
		}
	}
	return true
}

// MaxCatalog is the maximum number of replicas of the catalog. With five, any two may fail.
const MaxCatalog = 5

// FirstPlacement returns the initial groups of a new cluster, each with the nodes of its replicas.
func FirstPlacement(nodes []catalog.NodeRecord, settings catalog.Settings) map[base.GroupID][]string {
	var planned []shard.Node
	for _, n := range nodes {
		planned = append(planned, shard.Node{ID: n.ID, Zone: n.Zone})
	}
	groups := make([]shard.GroupPlacement, shard.Groups(planned, Copies(settings), settings.Shards, 0))
	for i := range groups {
		groups[i] = shard.GroupPlacement{ID: base.FirstGroup + base.GroupID(i), Factor: Copies(settings)}
	}
	placement := make(map[base.GroupID][]string, len(groups)+1)
	for i, on := range shard.Target(planned, groups) {
		placement[groups[i].ID] = on
	}
	return placement
}

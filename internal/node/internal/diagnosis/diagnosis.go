package diagnosis

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/alertkind"
	"github.com/distributedcache/cache/internal/base/keytext"
)

// View is what is known of a cluster.
type View struct {
	Self     string // the node that has asked the others
	Nodes    []base.NodeInfo
	Shards   []base.ShardInfo
	Reports  []base.NodeReport   // of all members; with Error those that did not answer
	Evidence map[string]Evidence // by node
	// Expired has since when the certificates are expired that nodes have shown last.
	Expired map[string]time.Time
	Standby base.StandbyStatus
	// UnfinishedIndexes describes the indexes that wait for an operator, if there are any.
	UnfinishedIndexes string
}

// The names of problems that are no alerts.
const (
	noLeader         = "no_leader"
	nodeSilent       = "node_silent"
	underReplicated  = "under_replicated"
	copiesSlow       = "copies_slow"
	noMajority       = "no_majority"
	slowDisk         = "slow_disk"
	diskHangs        = "disk_hangs"
	diskSpace        = "disk_space"
	outOfDescriptors = "out_of_descriptors"
	linkMTU          = "link_mtu"
	hotKey           = "hot_key"
	notServing       = "not_serving"
	regroupWaits     = "regroup_waits"
	zoneQuorum       = "zone_quorum"
	indexUnfinished  = "index_unfinished"
)

// The alerts about the archive. They concern the cluster, whichever node raises them.
const (
	archiveBehind   = "archive_behind"
	archiveConflict = "archive_conflict"
	archiveDamaged  = "archive_damaged"
	archiveGap      = "archive_gap"
	archivePruning  = "archive_pruning"
)

const (
	// regroupTime is how long shards may wait for other raft groups: copies have to be made before.
	regroupTime = time.Minute
	// A key is hot that takes at least hotShare of all operations, and hotRate a second: one
	// leader serves all of them.
	hotShare = 0.3
	hotRate  = 500
	// countsPerRate is how large the count of a key is for each operation a second: counts
	// halve every 30 s.
	countsPerRate = 30 / math.Ln2
)

// Of returns the diagnosis.
func Of(v View) base.Diagnosis {
	everyone := v.Reports
	v.Reports = slices.DeleteFunc(slices.Clone(v.Reports), func(r base.NodeReport) bool { return r.NoReplicas })
	v.Nodes = slices.DeleteFunc(slices.Clone(v.Nodes), func(n base.NodeInfo) bool { return n.NoReplicas })
	d := &doctor{View: v, everyone: everyone, unreachable: map[string]string{}, lags: v.findLags(), standings: v.standings()}
	d.faults = v.linkFaults(d.standings)
	for _, r := range v.Reports {
		if r.Error != "" {
			d.unreachable[r.Node] = r.Error
		}
	}
	d.links()
	d.nodes()
	d.shards()
	d.indexes()
	d.alerts()
	d.disks()
	d.laggards()
	d.standby()
	d.hot()
	d.zones()
	d.rest()
	d.dropSymptomsOfDisks()
	d.sort()
	ok := len(d.leaderless) == 0
	var reached []string
	for _, r := range v.Reports {
		if r.Error == "" {
			ok, reached = ok && r.Health.OK, append(reached, r.Node)
		}
	}
	return base.Diagnosis{OK: ok, Problems: append([]base.Problem{}, d.problems...), Reached: reached}
}

// sort puts the worst problem first. Among equal ones, a node that has said that it cannot serve precedes one that has not responded.
func (d *doctor) sort() {
	isolation := slices.ContainsFunc(d.problems, func(p base.Problem) bool { return p.Name == nodeIsolated })
	// An isolated node may still serve some calls, and one that is down serves none. Only a majority can tell which it is.
	downFirst := isolation && 2*d.responses() > len(d.Reports)
	urgency := func(p base.Problem) int {
		if downFirst && d.standings[p.Node] == down {
			return -1
		}
		return d.urgency(p)
	}
	slices.SortStableFunc(d.problems, func(a, b base.Problem) int {
		return cmp.Or(
			cmp.Compare(urgency(a), urgency(b)),
			cmp.Compare(alertkind.Rank(a.Name), alertkind.Rank(b.Name)),
			cmp.Compare(d.standings[a.Node], d.standings[b.Node]),
			cmp.Compare(a.Node, b.Node),
		)
	})
}

// urgency orders the problems of an outage first, then those of nodes that run and may be serving their own callers, then the others.
func (d *doctor) urgency(p base.Problem) int {
	stopsCluster := p.Node == "" && alertkind.Rank(p.Name) <= alertkind.Rank(siteSuperseded)
	switch {
	case slices.ContainsFunc(d.everyone, func(r base.NodeReport) bool { return r.Node == p.Node && r.NoReplicas }):
		return 2
	case d.standings[p.Node] == running && len(d.leaderless) == 0:
		return 1
	case stopsCluster, p.Node != "" && !d.serves(p.Node):
		return 0
	}
	return 2
}

// doctor collects problems.
type doctor struct {
	View                          // without the nodes that have no replicas, which count for no verdict
	everyone    []base.NodeReport // with those nodes, for their own alerts and hot keys
	unreachable map[string]string // nodes that do not answer, and why
	leaderless  []base.ShardInfo  // shards without a leader
	lags        map[string]lag    // by node
	standings   map[string]standing
	faults      []linkFault
	problems    []base.Problem
}

func (d *doctor) add(node, name, do, format string, args ...any) {
	d.problems = append(d.problems, base.Problem{Node: node, Name: name, Message: fmt.Sprintf(format, args...), Do: do})
}

// has reports whether a node has a problem of that name.
func (d *doctor) has(node, name string) bool {
	return slices.ContainsFunc(d.problems, func(p base.Problem) bool { return p.Node == node && p.Name == name })
}

// dropSymptomsOfDisks removes the problems whose advice is wrong for a node whose disk hangs, is full or waits for a descriptor.
func (d *doctor) dropSymptomsOfDisks() {
	d.problems = slices.DeleteFunc(slices.Clone(d.problems), func(p base.Problem) bool {
		return p.Name == slowDisk && (d.has(p.Node, diskHangs) || d.has(p.Node, diskSpace) || d.has(p.Node, outOfDescriptors))
	})
}

// missing returns how many shards have fewer copies than they should.
func (d *doctor) missing() (shards int) {
	for _, s := range d.Shards {
		if s.Missing > 0 {
			shards++
		}
	}
	return shards
}

// Down says which of all nodes are down.
func Down(nodes []string, all int) string {
	are := "are"
	if len(nodes) == 1 {
		are = "is"
	}
	return fmt.Sprintf("%d of %d nodes %s down: %s", len(nodes), all, are, some(nodes))
}

// FollowsFromSilence reports whether an alert only says what follows from nodes that are down.
func FollowsFromSilence(alert string) bool {
	kind, _, _ := strings.Cut(alert, ":")
	return kind == nodeSilent || kind == underReplicated || kind == noMajority
}

// some returns the first words of a list.
func some(words []string) string {
	const shown = 10
	if len(words) > shown {
		return strings.Join(words[:shown], ", ") + ", ..."
	}
	return strings.Join(words, ", ")
}

// alerts takes over what the nodes have raised, each once.
func (d *doctor) alerts() {
	seen := map[string]bool{}
	for _, r := range d.everyone {
		for _, a := range r.Alerts {
			kind, subject, _ := strings.Cut(a.Name, ":")
			node := r.Node
			switch kind {
			case nodeSilent: // the attempts to connect decide that, not the view of one node
				continue
			case replicaBehind:
				node = subject
			case underReplicated, noMajority, copiesSlow, archiveBehind, archiveConflict, archiveDamaged, archiveGap, archivePruning, standbyBehind, siteSuperseded,
				siteConflict, standbySilent, siteLostWrites, lagNearBound, lagUnbounded, indexUnfinished:
				node = ""
			}
			key := a.Name + " " + node
			if seen[key] || d.has(node, kind) || d.follows(kind) {
				continue
			}
			seen[key] = true
			d.add(node, kind, Advice(kind), "%s", named(node, a.Message))
		}
	}
}

// indexes names the unfinished indexes at once, while their alert waits for an hour.
func (d *doctor) indexes() {
	if d.UnfinishedIndexes != "" {
		d.add("", indexUnfinished, Advice(indexUnfinished), "%s", d.UnfinishedIndexes)
	}
}

// follows reports whether an alert says what another problem has said: copies are missing since a node is away, cut off or lags, or the
// copying takes long, and the catalog has no majority like other shards. Shards without a leader, hot keys and links are looked for
// in all nodes together.
func (d *doctor) follows(kind string) bool {
	switch kind {
	case underReplicated:
		return len(d.unreachable) > 0 || len(d.lags) > 0 || len(d.faults) > 0 || d.copiesSlow()
	case noMajority:
		return len(d.leaderless) > 0 || len(d.faults) > 0
	case noLeader, hotKey, linkDown, nodeIsolated:
		return true
	}
	return false
}

// copiesSlow reports whether a node says why the copying takes long.
func (d *doctor) copiesSlow() bool {
	return slices.ContainsFunc(d.Reports, func(r base.NodeReport) bool {
		return slices.ContainsFunc(r.Alerts, func(a base.Alert) bool { return a.Name == copiesSlow })
	})
}

// named puts the node in front of a message, unless that is about the cluster or names the node itself. The id of a node may be any
// word, so it is no use to look for it in the text.
func named(node, message string) string {
	if node == "" || strings.HasPrefix(message, "node "+node+" ") || strings.HasPrefix(message, "a replica on "+node+" ") ||
		strings.HasPrefix(message, "a copy on "+node+" ") { // the wording of older nodes
		return message
	}
	return node + ": " + message
}

// disks reports slow disks before the alert has had time to fire. Each node applies its own limit.
func (d *doctor) disks() {
	for _, r := range d.Reports {
		if r.Error != "" || r.SlowSync == 0 || d.has(r.Node, slowDisk) {
			continue
		}
		var others strings.Builder
		for _, o := range d.Reports {
			if o.Node != r.Node && o.Error == "" && o.Stats.Storage.SyncP99 > 0 {
				fmt.Fprintf(&others, ", %s %v", o.Node, round(o.Stats.Storage.SyncP99))
			}
		}
		d.add(r.Node, slowDisk, Advice(slowDisk), "%s has a slow disk: p99 fsync latency is above %v%s", r.Node, round(r.SlowSync), others.String())
	}
}

func round(t time.Duration) time.Duration {
	if t < 10*time.Millisecond {
		return t.Round(100 * time.Microsecond)
	}
	return t.Round(time.Millisecond)
}

// hot finds a key that takes a large part of all operations.
func (d *doctor) hot() {
	var total uint64
	counts := map[base.Key]uint64{}
	for _, r := range d.everyone {
		total += r.HotTotal
		for _, k := range r.HotKeys {
			counts[k.Key] += k.Count - min(k.Error, k.Count)
		}
	}
	for key, count := range counts {
		rate, share := float64(count)/countsPerRate, float64(count)/float64(max(total, 1))
		if rate >= hotRate && share >= hotShare {
			d.add("", hotKey, Advice(hotKey), "the key with primary %s and secondary %s receives %.0f%% of all operations (about %.0f per second), all served by one node",
				keytext.Word(key.Primary), keytext.Word(key.Secondary), 100*share, rate)
		}
	}
}

// rest finds missing replicas although all nodes answer, before there is an alert, and nodes that do not
// serve for a reason that is no other problem.
func (d *doctor) rest() {
	if n := d.missing(); n > 0 && !d.follows(underReplicated) && !d.has("", underReplicated) {
		d.add("", underReplicated, Advice(underReplicated), "%d of %d shards are under-replicated; new replicas are created if enough nodes are available", n, len(d.Shards))
	}
	for _, r := range d.Reports {
		if r.RegroupWaits != "" && r.RegroupWaitsFor >= regroupTime {
			d.add("", regroupWaits, Advice(regroupWaits), "shards cannot be regrouped: %s", r.RegroupWaits)
		}
		said := len(d.leaderless) > 0 || slices.ContainsFunc(d.problems, func(p base.Problem) bool { return p.Node == r.Node })
		said = said || slices.ContainsFunc(r.Alerts, func(a base.Alert) bool { return a.Name == lagNearBound })
		if r.Error == "" && !r.Health.OK && !said && len(r.Health.Problems) > 0 {
			d.add(r.Node, notServing, "check again in a few seconds, then read the log of "+r.Node, "%s", named(r.Node, r.Health.Problems[0]))
		}
	}
}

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

// View is the input of a diagnosis: the state of the cluster, and the reports of its nodes.
type View struct {
	Self     string // the node that collected the reports
	Nodes    []base.NodeInfo
	Shards   []base.ShardInfo
	Reports  []base.NodeReport   // one for each member; Error is set if it did not respond
	Evidence map[string]Evidence // by node
	// Expired maps the nodes whose last presented certificates have expired to the time of expiry.
	Expired map[string]time.Time
	Standby base.StandbyStatus
	// UnfinishedIndexes describes the indexes that wait for an operator, if there are any.
	UnfinishedIndexes string
}

// The names of problems that the diagnosis finds itself. Some of them are also the names of alerts.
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
	// regroupTime is how long shards may wait for a regrouping before that is a problem. Replicas have to be created first.
	regroupTime = time.Minute
	// A key is hot if it receives at least hotShare of all operations, and at least hotRate operations per second. That is a problem
	// because a single leader serves all of them.
	hotShare = 0.3
	hotRate  = 500
	// countsPerRate converts the count of a hot key into operations per second. Counts halve every 30 s, so a steady rate of one per
	// second settles at this count.
	countsPerRate = 30 / math.Ln2
)

// Of returns the diagnosis of a cluster.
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
	d.hotKeys()
	d.zones()
	d.remainingProblems()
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

// sort puts the worst problem first. Among equal problems, a node that has reported that it cannot serve precedes one that has
// not responded.
func (d *doctor) sort() {
	isolation := slices.ContainsFunc(d.problems, func(p base.Problem) bool { return p.Name == nodeIsolated })
	// An isolated node may still serve some calls, whereas a node that is down serves none. But only reports from a majority can
	// tell the two apart.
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

// urgency ranks a problem for sorting. It returns 0 for an outage, 1 for a node that did not respond but is running and may be
// serving its own callers, and 2 for everything else.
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

// doctor collects the problems of one diagnosis.
type doctor struct {
	View                          // without the nodes that have no replicas, which do not affect the cluster's health
	everyone    []base.NodeReport // the reports including those nodes, for their own alerts and hot keys
	unreachable map[string]string // the nodes that did not respond, with the errors
	leaderless  []base.ShardInfo  // shards without a leader
	lags        map[string]lag    // by node
	standings   map[string]standing
	faults      []linkFault
	problems    []base.Problem
}

// add records a problem. node is "" if the problem concerns the whole cluster, and do is the advice for the operator.
func (d *doctor) add(node, name, do, format string, args ...any) {
	d.problems = append(d.problems, base.Problem{Node: node, Name: name, Message: fmt.Sprintf(format, args...), Do: do})
}

// has reports whether a node has a problem of that name.
func (d *doctor) has(node, name string) bool {
	return slices.ContainsFunc(d.problems, func(p base.Problem) bool { return p.Node == node && p.Name == name })
}

// dropSymptomsOfDisks removes the slow_disk problem of a node whose disk hangs or is full, or that is out of file descriptors.
// The advice for a slow disk would be wrong there.
func (d *doctor) dropSymptomsOfDisks() {
	d.problems = slices.DeleteFunc(slices.Clone(d.problems), func(p base.Problem) bool {
		return p.Name == slowDisk && (d.has(p.Node, diskHangs) || d.has(p.Node, diskSpace) || d.has(p.Node, outOfDescriptors))
	})
}

// underReplicatedShards returns how many shards have fewer replicas than they should.
func (d *doctor) underReplicatedShards() (shards int) {
	for _, s := range d.Shards {
		if s.Missing > 0 {
			shards++
		}
	}
	return shards
}

// Down returns a message that lists the nodes that are down. all is the total number of nodes.
func Down(nodes []string, all int) string {
	are := "are"
	if len(nodes) == 1 {
		are = "is"
	}
	return fmt.Sprintf("%d of %d nodes %s down: %s", len(nodes), all, are, abbreviate(nodes))
}

// FollowsFromSilence reports whether an alert is only a consequence of nodes being down.
func FollowsFromSilence(alert string) bool {
	kind, _, _ := strings.Cut(alert, ":")
	return kind == nodeSilent || kind == underReplicated || kind == noMajority
}

// abbreviate joins the first ten words with commas, and adds an ellipsis if there are more.
func abbreviate(words []string) string {
	const shown = 10
	if len(words) > shown {
		return strings.Join(words[:shown], ", ") + ", ..."
	}
	return strings.Join(words, ", ")
}

// alerts adds the alerts that the nodes have raised as problems, without duplicates.
func (d *doctor) alerts() {
	seen := map[string]bool{}
	for _, r := range d.everyone {
		for _, a := range r.Alerts {
			kind, subject, _ := strings.Cut(a.Name, ":")
			node := r.Node
			switch kind {
			case nodeSilent: // decided from the connection attempts of all nodes, not from one node's view
				continue
			case replicaBehind:
				node = subject
			case underReplicated, noMajority, copiesSlow, archiveBehind, archiveConflict, archiveDamaged, archiveGap, archivePruning, standbyBehind, siteSuperseded,
				siteConflict, standbySilent, siteLostWrites, lagNearBound, lagUnbounded, indexUnfinished:
				node = ""
			}
			key := a.Name + " " + node
			if seen[key] || d.has(node, kind) || d.isRedundant(kind) {
				continue
			}
			seen[key] = true
			d.add(node, kind, Advice(kind), "%s", prefixWithNode(node, a.Message))
		}
	}
}

// indexes reports unfinished indexes immediately, whereas their alert fires only after an hour.
func (d *doctor) indexes() {
	if d.UnfinishedIndexes != "" {
		d.add("", indexUnfinished, Advice(indexUnfinished), "%s", d.UnfinishedIndexes)
	}
}

// isRedundant reports whether an alert is redundant. Replicas are missing as a consequence of a node that is down, cut off or
// lagging, or of slow snapshot transfers. The catalog lacks a quorum for the same reasons as other shards. Alerts about
// leaderless shards, hot keys and links are always redundant, because the diagnosis derives those problems from the reports of
// all nodes together.
func (d *doctor) isRedundant(kind string) bool {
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

// copiesSlow reports whether any node has raised the alert about slow snapshot transfers.
func (d *doctor) copiesSlow() bool {
	return slices.ContainsFunc(d.Reports, func(r base.NodeReport) bool {
		return slices.ContainsFunc(r.Alerts, func(a base.Alert) bool { return a.Name == copiesSlow })
	})
}

// prefixWithNode prefixes a message with the node's ID, unless the message concerns the whole cluster or already begins by naming
// the node. It checks only known prefixes, because a node ID may be any word and could occur in the text by chance.
func prefixWithNode(node, message string) string {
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

// hotKeys reports the keys that receive a large share of all operations.
func (d *doctor) hotKeys() {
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

// remainingProblems reports the remaining problems: replicas that are missing although all nodes respond, before their alert fires;
// regroupings that are stuck; and nodes that do not serve for a reason that no other problem explains.
func (d *doctor) remainingProblems() {
	if n := d.underReplicatedShards(); n > 0 && !d.isRedundant(underReplicated) && !d.has("", underReplicated) {
		d.add("", underReplicated, Advice(underReplicated), "%d of %d shards are under-replicated; new replicas are created if enough nodes are available", n, len(d.Shards))
	}
	for _, r := range d.Reports {
		if r.RegroupWaits != "" && r.RegroupWaitsFor >= regroupTime {
			d.add("", regroupWaits, Advice(regroupWaits), "shards cannot be regrouped: %s", r.RegroupWaits)
		}
		explained := len(d.leaderless) > 0 || slices.ContainsFunc(d.problems, func(p base.Problem) bool { return p.Node == r.Node })
		explained = explained || slices.ContainsFunc(r.Alerts, func(a base.Alert) bool { return a.Name == lagNearBound })
		if r.Error == "" && !r.Health.OK && !explained && len(r.Health.Problems) > 0 {
			d.add(r.Node, notServing, "check again in a few seconds, then read the log of "+r.Node, "%s", prefixWithNode(r.Node, r.Health.Problems[0]))
		}
	}
}

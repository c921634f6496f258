package diagnosis

import (
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	replicaBehind = "replica_behind"
	linkSlow      = "link_slow"

	// lagEntries is the lag, in log entries, from which a replica is reported. It is half the lag at which a replica counts as
	// missing, because the reports of the nodes are taken at different moments.
	lagEntries = 500
	// catchUpTime is how long after its start a node may lag because it was down.
	catchUpTime = time.Minute
)

// lag is how far a node is behind the leader, on the shard where it lags the most.
type lag struct {
	entries uint64
	leader  string
}

// findLags returns the nodes that respond, but leave shards under-replicated by lagging.
func (v *View) findLags() map[string]lag {
	lags := map[string]lag{}
	for _, s := range v.Shards {
		if s.Missing == 0 || s.State != "serving" {
			continue
		}
		newest := v.report(s.Leader).Applied[s.Shard]
		for _, node := range s.Replicas {
			applied, known := v.report(node).Applied[s.Shard]
			if known && newest > applied+max(lagEntries, lags[node].entries) {
				lags[node] = lag{entries: newest - applied, leader: s.Leader}
			}
		}
	}
	return lags
}

// report returns the report of a node, or an empty one.
func (v *View) report(node string) *base.NodeReport {
	for i := range v.Reports {
		if v.Reports[i].Node == node {
			return &v.Reports[i]
		}
	}
	return &base.NodeReport{}
}

func (v *View) zoneOf(node string) string {
	for _, n := range v.Nodes {
		if n.ID == node {
			return n.Zone
		}
	}
	return ""
}

// laggards reports the lagging nodes. If a node's leader is in another zone and the node shows no cause of its own, it blames the
// link between the zones.
func (d *doctor) laggards() {
	for _, node := range slices.Sorted(maps.Keys(d.lags)) {
		l := d.lags[node]
		from, to := d.zoneOf(l.leader), d.zoneOf(node)
		ownCause := slices.ContainsFunc([]string{slowDisk, diskHangs, diskSpace, "apply_busy"}, func(name string) bool { return d.has(node, name) })
		switch {
		case from != to && !ownCause && d.report(node).Stats.Uptime >= catchUpTime:
			d.add(node, linkSlow, Advice(linkSlow), "the link from zone %q to zone %q is not keeping up with the writes: %s is %d log entries behind %s, and reports no slow disk",
				from, to, node, l.entries, l.leader)
		case !d.has(node, replicaBehind):
			d.add(node, replicaBehind, Advice(replicaBehind), "a replica on %s is %d log entries behind its leader on %s, which reduces fault tolerance", node, l.entries, l.leader)
		}
	}
}

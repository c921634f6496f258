package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/internal/node/internal/standby"
	"github.com/distributedcache/cache/storage"
)

// Events returns the latest events of all nodes, the newest first.
func (n *Node) Events(ctx context.Context, most int) ([]base.ClusterEvent, error) {
	return inspect(ctx, n, "events", func() ([]base.ClusterEvent, error) {
		all := []base.ClusterEvent{}
		for _, r := range n.askAll(ctx, question{Events: most, RangeKeys: true, everyone: true}) {
			all = append(all, r.Events...)
		}
		slices.SortStableFunc(all, func(a, b base.ClusterEvent) int { return cmp.Or(b.At.Compare(a.At), cmp.Compare(a.Node, b.Node)) })
		if n.who != nil && n.who.MayScan(base.All()) != nil {
			hideRanges(all)
		}
		return all[:min(len(all), most)], nil
	})
}

// noteCall adds an administrative call that changes something to the event log. Denied calls appear only in the audit log.
func (n *Node) noteCall(c *call, err error) {
	if !c.administers() || c.name == "renewtoken" { // services renew their tokens too often for the event log
		return
	}
	by := process
	if n.who != nil {
		by = n.who.principal.Name
	}
	what := strings.TrimSpace(c.title() + " " + c.about)
	switch {
	case err == nil:
		n.journal.Addf(journal.KindCall, by, "%s", what)
	case refusal(err):
	case outcomeUnknown(err):
		n.journal.Addf(journal.KindCall, by, "%s has an unknown outcome: %v", what, err)
	default:
		n.journal.Addf(journal.KindCall, by, "%s failed: %v", what, err)
	}
}

// clusterTracker holds the state of the cluster as the alert loop last saw it, so that changes can be recorded as events.
type clusterTracker struct {
	known   bool
	leads   int // the number of shards that this node leads
	members cluster.Summary
}

// recordChanges records an event for each change since its previous call. leads is the number of shards that this node leads now. Only the
// leader of the catalog records cluster-wide changes, so that each appears once.
func (f *clusterTracker) recordChanges(n *Node, leads int) {
	if n.member == nil {
		return
	}
	next, leadsCatalog := n.member.cluster.Summary(), n.member.cluster.LeadsCatalog()
	if f.known && leads > f.leads {
		n.journal.Addf(journal.KindLeader, "", "this node leads %d shards, %d more than before", leads, leads-f.leads)
	}
	if f.known && leadsCatalog {
		for _, change := range changes(&f.members, &next) {
			n.journal.Addf(change[0], "", "%s", change[1])
		}
	}
	f.known, f.leads, f.members = true, leads, next
}

// changes compares two summaries of the cluster, and returns the event kind and the message for each difference.
func changes(was, is *cluster.Summary) (list [][2]string) {
	tell := func(kind, format string, args ...any) {
		list = append(list, [2]string{kind, fmt.Sprintf(format, args...)})
	}
	for _, node := range slices.Sorted(maps.Keys(is.Nodes)) {
		switch before, state := was.Nodes[node], is.Nodes[node]; {
		case before == "":
			tell(journal.KindNode, "%s joined the cluster", node)
		case before != state:
			tell(journal.KindNode, "%s is now %s (was %s)", node, state, before)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(was.Nodes)) {
		if is.Nodes[node] == "" {
			tell(journal.KindNode, "%s left the cluster permanently", node)
		}
	}
	if was.Groups != is.Groups && was.Groups > 0 {
		tell(journal.KindChange, "the number of raft groups is now %d (was %d)", is.Groups, was.Groups)
	}
	if was.Replication != is.Replication && was.Replication > 0 {
		tell(journal.KindChange, "the replication factor is now %d (was %d)", is.Replication, was.Replication)
	}
	return list
}

// noteOrigin records in the event log of a new data directory where its data came from. A failure is only logged, because the data
// is complete without that record.
func noteOrigin(ctx context.Context, cfg Config, site standby.Origin, format string, args ...any) {
	engine := cfg.engine()
	engine.Keys = cryptfs.Bind(ctx, engine.Keys)
	dir, err := storage.Claim(engine)
	if err == nil {
		defer dir.Release()
		var id storage.Identity
		if id, _, err = dir.Identity(); err == nil {
			origin := base.ClusterEvent{At: cfg.Clock(), Node: id.NodeID, By: process, Message: fmt.Sprintf(format, args...)}
			err = journal.SaveOrigin(dir, origin, site)
		}
	}
	if err != nil {
		cfg.Logger.Warn("cannot add the origin of the data to the event log", "error", err)
	}
}

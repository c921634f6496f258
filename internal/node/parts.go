package node

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
)

// measure fills p with the measurements of the shards and the store.
func (n *Node) measure(p *metrics.Parts) {
	n.host.Instruments().Measure(p)
	syncs := n.store.Syncs()
	p.Syncs["wal"], p.Syncs["data"] = syncs.Log.Read(), p.Syncs["data"].Add(syncs.Data.Read())
	p.SlowSyncs += syncs.Slow()
	p.SyncTail = max(p.SyncTail, syncs.Tail())
	p.SyncP99, p.DiskWaits = max(p.SyncP99, syncs.P99()), max(p.DiskWaits, syncs.Silent())
	p.Work.Store = metrics.DiskWork{Stalled: syncs.Stalled.Total(), Slowed: syncs.Slowed.Total()}
}

// scrape returns the node's values for Prometheus, except the per-operation metrics.
func (n *Node) scrape() (base.Stats, metrics.Parts) {
	p := n.parts()
	return n.statsWith(&p), p
}

// parts collects the measurements of all components of the node.
func (n *Node) parts() metrics.Parts {
	health := n.health(context.Background()) // blocks, for up to shardTimeout, only if shards do not respond
	p := metrics.Parts{
		Build: n.buildInfo(), Reads: health.Reads, Writes: health.Writes,
		Nodes:   map[string]int{"active": 1, "joining": 0, "draining": 0, "failed": 0},
		Repairs: map[string]int64{"made": 0, "refused": 0, "failed": 0},
	}
	if end := n.credentials.Expiry(n.cfg.Clock()); end != nil {
		p.CertExpiry = *end
	}
	n.measure(&p)
	watches := n.host.WatchStats()
	p.Watches, p.Events, p.WatchesTooOld, p.HistoryBytes = watches.Watches, watches.Events, watches.TooOld, n.host.HistoryBytes()
	p.WatchBehind = watches.Behind
	if p.Watches+p.Events+p.HistoryBytes > 0 {
		n.watched.Store(true)
	}
	p.Watched, p.Eviction, p.Archive = n.watched.Load(), n.host.Evictor.Status(), n.measureArchive()
	p.Site = n.site.Status()
	if n.member == nil {
		return p
	}
	in := n.member.cluster.Instruments()
	p.Nodes, p.UnderReplicated = in.Nodes, in.UnderReplicated
	p.ZoneDependent = in.ZoneDependent
	p.WithoutReplicas = in.WithoutReplicas
	p.Transient, p.NoReplicas = n.cfg.Cluster.Transient, n.cfg.Cluster.NoReplicas
	_, p.RegroupWaits = n.member.cluster.RegroupWaits()
	p.Repairs = map[string]int64{"made": in.Repairs.Steps, "refused": in.Repairs.Refused, "failed": in.Repairs.Failed}
	for _, peer := range in.Peers {
		p.Peers = append(p.Peers, metrics.PeerPart(peer))
	}
	return p
}

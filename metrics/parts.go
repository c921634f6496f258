package metrics

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache/internal/base"
)

// Parts holds the measurements that the collector reads from the components of a node, in addition to base.Stats. A standalone node
// reports what a cluster of one node would, so that the same alert rules and dashboards work for both.
type Parts struct {
	stats base.Stats // set by the collector

	Build         base.BuildInfo
	Reads, Writes bool // whether this node serves reads and writes; see base.Health

	Shards        []ShardPart // the shards that have a replica on this node
	LeaderChanges uint64
	// LeaderTransfers counts the planned changes among LeaderChanges.
	LeaderTransfers uint64
	QueueEntries    int64 // queued writes that are not yet in a log entry
	QueueBytes      int64

	LeaseReads map[string]uint64 // by result; nil without read leases

	Stages  map[string]base.Timings // the latency of writes, by stage
	Barrier base.Timings            // how long reads waited for a quorum to confirm the leader
	Syncs   map[string]base.Timings // the latency of fsyncs, by kind of file
	// SlowSyncs is the time spent in slow fsyncs, and SyncP99 the 99th percentile of all fsyncs, both over the last minute or two.
	// They are not exported from here, because Prometheus can compute them from Syncs.
	SlowSyncs, SyncP99 time.Duration
	SyncTail           time.Duration // a lower bound of SyncP99 that ignores isolated outliers, for alerts
	DiskWaits          time.Duration // how long the disk has had pending work without completing an fsync; not exported
	Work               Work

	Peers           []PeerPart
	Nodes           map[string]int   // the number of nodes by state; every state has an entry
	UnderReplicated int              // the number of under-replicated shards
	Repairs         map[string]int64 // the number of repair and rebalancing steps, by result
	CertExpiry      time.Time        // when the node's certificate expires; zero if it has none

	Transient       bool // the cluster may forget this node
	NoReplicas      bool // this node stores nothing
	WithoutReplicas int  // nodes of the cluster that store nothing

	ZoneDependent int           // shards that would lose quorum if one zone failed
	RegroupWaits  time.Duration // how long regrouping has been blocked

	// Watches is the number of active watches on this node, Events the number of events delivered, and WatchesTooOld the number of
	// watches that fell behind the retained history. HistoryBytes is the approximate size of that history.
	Watches, Events, WatchesTooOld, HistoryBytes int64
	WatchBehind                                  time.Duration // the lag of the slowest watch
	// Watched is set once watches have been used. It stays set, so that their metrics do not disappear again.
	Watched bool

	Eviction []base.EvictionStatus
	Archive  *ArchivePart // nil without an archive
	Site     base.StandbyStatus
}

// ArchivePart describes this node's share of continuous backup. The counters are totals since the node started.
type ArchivePart struct {
	Status                 base.ArchiveStatus
	Uploaded, Errors, Gaps int64
}

// Work holds the time that components of a node have spent working or waiting, as totals since the node started.
type Work struct {
	Apply          []time.Duration // for each goroutine that applies log entries
	Store, RaftLog DiskWork
	// Sending is the time spent sending snapshots to other nodes, Limited the part of it spent waiting for the bandwidth limit, and
	// CopyBytes the size of the snapshots.
	Sending, Limited time.Duration
	CopyBytes        uint64
}

// DiskWork is the time for which a storage engine has delayed writes because the disk did not keep up.
type DiskWork struct {
	Stalled time.Duration // writes stopped until flushes or compactions had caught up
	Slowed  time.Duration // writes were slowed down, so that compactions keep up
}

// Held returns for how long flushes and compactions have held up writes.
func (w *DiskWork) Held() time.Duration { return w.Stalled + w.Slowed }

// Instruments measure the shards of a node.
type Instruments interface {
	// Measure fills in the fields of p that describe shards and their logs.
	Measure(p *Parts)
	// Explain returns the time per stage of a write to shard that has just finished, after the duration took.
	Explain(shard base.ShardID, took time.Duration) base.Stages
}

// ShardPart describes this node's replica of a shard.
type ShardPart struct {
	Shard            int
	HasLeader, Leads bool
	Applied          uint64
}

// PeerPart holds the round-trip time to another node, and how far its clock is ahead of the local clock.
type PeerPart struct {
	Node             string
	RoundTrip, Ahead time.Duration
}

// part defines a metric that is read from Parts. Either value is set or, for a histogram, timings.
type part struct {
	name, help string
	kind       prometheus.ValueType
	labels     []string
	value      func(p *Parts, emit func(v float64, labels ...string))
	timings    func(p *Parts, emit func(t base.Timings, labels ...string))
}

// leaseReads describes the counter of reads that may use a read lease.
func leaseReads() part {
	return part{
		name:   "lease_reads_total",
		help:   "Linearizable reads that a read lease served locally (hit), or that had to ask other nodes (miss).",
		kind:   prometheus.CounterValue,
		labels: []string{"result"},
		value: func(p *Parts, emit func(float64, ...string)) {
			for result, n := range p.LeaseReads {
				emit(float64(n), result)
			}
		},
	}
}

// perShard emits one value for each local shard.
func perShard(read func(s *ShardPart) float64) func(*Parts, func(float64, ...string)) {
	return func(p *Parts, emit func(float64, ...string)) {
		for i := range p.Shards {
			emit(read(&p.Shards[i]), strconv.Itoa(p.Shards[i].Shard))
		}
	}
}

// partList lists the general metrics that come from Parts.
func partList() []part {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	type value = func(v float64, labels ...string)
	type timings = func(t base.Timings, labels ...string)
	one := func(read func(p *Parts) float64) func(*Parts, func(float64, ...string)) {
		return func(p *Parts, emit func(float64, ...string)) { emit(read(p)) }
	}
	shard, peer := []string{"shard"}, []string{"peer"}
	return []part{
		{name: "build_info", help: "Build information in the labels. The value is always 1.", kind: gauge, labels: []string{"version", "revision", "format"},
			value: func(p *Parts, emit value) {
				emit(1, p.Build.Version, p.Build.Revision, strconv.Itoa(p.Build.DataFormat))
			}},
		{name: "up_reads", help: "1 if this node serves reads.", kind: gauge, value: one(func(p *Parts) float64 { return flag(p.Reads) })},
		{name: "up_writes", help: "1 if this node serves writes.", kind: gauge, value: one(func(p *Parts) float64 { return flag(p.Writes) })},

		{name: "raft_has_leader", help: "1 if the local replica knows the shard's leader.", kind: gauge, labels: shard,
			value: perShard(func(s *ShardPart) float64 { return flag(s.HasLeader) })},
		{name: "raft_is_leader", help: "1 if this node leads the shard.", kind: gauge, labels: shard,
			value: perShard(func(s *ShardPart) float64 { return flag(s.Leads) })},
		{name: "raft_applied_index", help: "Index of the last log entry applied by the local replica.", kind: gauge, labels: shard,
			value: perShard(func(s *ShardPart) float64 { return float64(s.Applied) })},
		{name: "raft_leader_changes_total", help: "Shard leader changes seen by this node.", kind: counter,
			value: one(func(p *Parts) float64 { return float64(p.LeaderChanges) })},
		{name: "raft_queue_entries", help: "Writes queued for the shard logs.", kind: gauge,
			value: one(func(p *Parts) float64 { return float64(p.QueueEntries) })},
		{name: "raft_queue_bytes", help: "Size of the writes queued for the shard logs.", kind: gauge,
			value: one(func(p *Parts) float64 { return float64(p.QueueBytes) })},

		{name: "write_stage_seconds", help: "Sampled write latency by stage: queueing, forwarding to the leader, reaching a quorum, and applying.", labels: []string{"stage"},
			timings: func(p *Parts, emit timings) { each(p.Stages, emit) }},
		{name: "read_barrier_seconds", help: "Time that reads waited for a quorum to confirm the leader.",
			timings: func(p *Parts, emit timings) { emit(p.Barrier) }},
		leaseReads(),
		{name: "disk_sync_duration_seconds", help: "Latency of fsync calls.", labels: []string{"file"},
			timings: func(p *Parts, emit timings) { each(p.Syncs, emit) }},

		{name: "peer_round_trip_seconds", help: "Latest round-trip time to another node.", kind: gauge, labels: peer,
			value: func(p *Parts, emit value) {
				for _, n := range p.Peers {
					emit(n.RoundTrip.Seconds(), n.Node)
				}
			}},
		{name: "clock_offset_seconds", help: "How far another node's clock is ahead of the local clock.", kind: gauge, labels: peer,
			value: func(p *Parts, emit value) {
				for _, n := range p.Peers {
					emit(n.Ahead.Seconds(), n.Node)
				}
			}},
		{name: "nodes", help: "Nodes that hold data, by state, as seen by this node.", kind: gauge, labels: []string{"state"},
			value: func(p *Parts, emit value) { each(p.Nodes, number[int](emit)) }},
		{name: "under_replicated_shards", help: "Shards with fewer healthy replicas than the replication factor.", kind: gauge,
			value: one(func(p *Parts) float64 { return float64(p.UnderReplicated) })},
		{name: "zone_dependent_shards", help: "Shards that would lose quorum with one of several zones. Absent if there are none.", kind: gauge,
			value: unlessZero(func(p *Parts) float64 { return float64(p.ZoneDependent) })},
		{name: "regroup_waiting_seconds", help: "Time for which regrouping has been blocked. Absent if it is not.", kind: gauge,
			value: unlessZero(func(p *Parts) float64 { return p.RegroupWaits.Seconds() })},
		{name: "repair_steps_total", help: "Repair and rebalancing steps executed by this node.", kind: counter, labels: []string{"result"},
			value: func(p *Parts, emit value) { each(p.Repairs, number[int64](emit)) }},
		{name: "certificate_expiry_timestamp_seconds", help: "Unix time at which this node's certificate expires. Absent without a certificate.", kind: gauge,
			value: func(p *Parts, emit value) {
				if !p.CertExpiry.IsZero() {
					emit(float64(p.CertExpiry.Unix()))
				}
			}},
	}
}

// watchList lists the metrics of watches. A node on which nothing was watched has none of them.
func watchList() []part {
	one := func(read func(p *Parts) int64) func(*Parts, func(float64, ...string)) {
		return func(p *Parts, emit func(float64, ...string)) {
			if p.Watched {
				emit(float64(read(p)))
			}
		}
	}
	return []part{
		{name: "watches", help: "Active watches on this node.", kind: prometheus.GaugeValue, value: one(func(p *Parts) int64 { return p.Watches })},
		{name: "watch_events_total", help: "Events delivered by watches on this node.", kind: prometheus.CounterValue,
			value: one(func(p *Parts) int64 { return p.Events })},
		{name: "watch_too_old_total", help: "Watches that fell behind the retained history.", kind: prometheus.CounterValue,
			value: one(func(p *Parts) int64 { return p.WatchesTooOld })},
		{name: "watch_behind_seconds", help: "Lag of the slowest watch on this node.", kind: prometheus.GaugeValue,
			value: one(func(p *Parts) int64 { return int64(p.WatchBehind.Seconds()) })},
		{name: "history_bytes", help: "Estimated size of the change history retained on this node.", kind: prometheus.GaugeValue,
			value: one(func(p *Parts) int64 { return p.HistoryBytes })},
	}
}

// archiveList lists the metrics of continuous backup. A node without an archive has none of them.
func archiveList() []part {
	one := func(name, help string, kind prometheus.ValueType, read func(*ArchivePart) float64) part {
		return part{name: name, help: help, kind: kind, value: func(p *Parts, emit func(float64, ...string)) {
			if p.Archive != nil {
				emit(read(p.Archive))
			}
		}}
	}
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	return []part{
		one("archive_active", "1 on the archiving node, 0 on the others.", gauge,
			func(a *ArchivePart) float64 { return float64(min(len(a.Status.Node), 1)) }),
		one("archive_lag_seconds", "Age of the oldest commit that may be missing from the archive. It is 0 on nodes that do not archive.", gauge,
			func(a *ArchivePart) float64 { return a.Status.Lag.Seconds() }),
		one("archive_last_base_timestamp_seconds", "Unix time of the newest usable base backup, or 0 if there is none or this node does not archive.", gauge,
			func(a *ArchivePart) float64 { return float64(max(a.Status.LastBase.Unix(), 0)) }),
		one("archive_uploaded_bytes_total", "Bytes that this node has uploaded to the archive.", counter,
			func(a *ArchivePart) float64 { return float64(a.Uploaded) }),
		one("archive_errors_total", "Failed attempts to upload to the archive or to prune it.", counter,
			func(a *ArchivePart) float64 { return float64(a.Errors) }),
		one("archive_gaps_total", "Gaps that this node has recorded in the archive.", counter,
			func(a *ArchivePart) float64 { return float64(a.Gaps) }),
	}
}

// siteList lists the metrics of the site's role. They are absent on a primary without an archive, which can have no standby.
func siteList() []part {
	hasSites := func(p *Parts) bool {
		isPrimary := p.Site.Role == "" || p.Site.Role == base.SitePrimary
		return p.Archive != nil || !isPrimary
	}
	role := func(p *Parts, emit func(float64, ...string)) {
		if hasSites(p) {
			emit(1, string(p.Site.Role))
		}
	}
	lag := func(p *Parts, emit func(float64, ...string)) {
		if hasSites(p) {
			emit(p.Site.Lag.Seconds())
		}
	}
	return []part{
		{name: "site_role", help: "1 for the role of this site: primary, standby, superseded or drill.", kind: prometheus.GaugeValue, labels: []string{"role"}, value: role},
		{name: "standby_lag_seconds", help: "How far a standby is behind its primary, including its delay. It is 0 on other sites.", kind: prometheus.GaugeValue, value: lag},
	}
}

// evictionList lists the metrics of eviction rules. The prefix of a rule for all keys is empty.
func evictionList() []part {
	perRule := func(name, help string, kind prometheus.ValueType, read func(*base.EvictionStatus) int64) part {
		return part{name: name, help: help, kind: kind, labels: []string{"prefix"}, value: func(p *Parts, emit func(float64, ...string)) {
			for i := range p.Eviction {
				emit(float64(read(&p.Eviction[i])), p.Eviction[i].Prefix)
			}
		}}
	}
	return []part{
		perRule("eviction_bytes", "Size of the keys and values under an eviction rule in the whole cluster, as last measured.", prometheus.GaugeValue,
			func(s *base.EvictionStatus) int64 { return s.Bytes }),
		perRule("eviction_max_bytes", "Bound of an eviction rule.", prometheus.GaugeValue,
			func(s *base.EvictionStatus) int64 { return s.MaxBytes }),
		perRule("evicted_keys_total", "Keys evicted by this node.", prometheus.CounterValue,
			func(s *base.EvictionStatus) int64 { return s.Evicted }),
	}
}

func flag(on bool) float64 {
	if on {
		return 1
	}
	return 0
}

// each emits the values of a map in the order of their labels.
func each[V any](values map[string]V, emit func(v V, labels ...string)) {
	for _, label := range slices.Sorted(maps.Keys(values)) {
		emit(values[label], label)
	}
}

func number[N int | int64](emit func(float64, ...string)) func(N, ...string) {
	return func(n N, labels ...string) { emit(float64(n), labels...) }
}

// partMetric is a part with its Prometheus descriptor.
type partMetric struct {
	part
	desc *prometheus.Desc
}

func (m *partMetric) collect(ch chan<- prometheus.Metric, p *Parts) {
	if m.value != nil {
		m.value(p, func(v float64, labels ...string) { emit(ch, m.desc, m.kind, v, labels...) })
		return
	}
	m.timings(p, func(t base.Timings, labels ...string) {
		buckets, total := make(map[float64]uint64, base.TimerBuckets), uint64(0)
		for i := range base.TimerBuckets {
			total += t.Buckets[i]
			buckets[base.TimerBound(i).Seconds()] = total
		}
		emitHistogram(ch, m.desc, t.Count, t.Sum, buckets, labels...)
	})
}

// unlessZero returns a part.value function that emits nothing while the value is 0. It is for metrics about rare problems.
func unlessZero(read func(*Parts) float64) func(*Parts, func(float64, ...string)) {
	return func(p *Parts, emit func(float64, ...string)) {
		if n := read(p); n != 0 {
			emit(n)
		}
	}
}

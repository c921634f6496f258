package raftnode

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication/internal/inflight"
)

// Instruments measure where writes and reads of replicated shards spend their time.
type Instruments struct {
	Forward base.Timer // writes forwarded to the leader on another node
	Quorum  base.Timer // writes proposed here, from the batch being proposed until it is applied
	Apply   base.Timer // batches of entries
	Barrier base.Timer // read barriers, from the first waiting reader

	Trips inflight.Trips // the stages of slow writes

	lastApply atomic.Int64 // duration of the last Apply, in ns
	// applying accumulates the time that each apply worker spends on entries, except for the entries of the catalog.
	applying [ApplyWorkers]base.BusyTime
	// LeaderChanges counts the shards that went from one leader to another, as seen by this node.
	LeaderChanges atomic.Uint64
	// leaderTransfers is the part of LeaderChanges in which the old leader handed over.
	leaderTransfers atomic.Uint64
	transferTerms   sync.Map // by base.GroupID: the latest term that began with a transfer
}

func (in *Instruments) noteTransfer(group, term uint64) { in.transferTerms.Store(GroupOf(group), term) }

// countLeaderChange records that a group has a new leader in a term. It counts one change for each of the group's shards.
func (in *Instruments) countLeaderChange(group base.GroupID, term uint64, shards int) {
	in.LeaderChanges.Add(uint64(shards))
	if in.transferTerms.CompareAndDelete(group, term) {
		in.leaderTransfers.Add(uint64(shards))
	}
}

// ObserveApply records how long a batch of entries took to apply.
func (in *Instruments) ObserveApply(d time.Duration) {
	in.Apply.Observe(d)
	in.lastApply.Store(int64(d))
}

// ObserveWrite records a finished write whose batch was proposed at the time began. here reports whether this node leads the group.
func (in *Instruments) ObserveWrite(group base.GroupID, began time.Time, here bool) {
	took := time.Since(began)
	s := base.Stages{Forward: took}
	if here { // the apply time is estimated from the last batch
		s = base.Stages{Apply: min(time.Duration(in.lastApply.Load()), took)}
		s.Quorum = took - s.Apply
		in.Quorum.Observe(s.Quorum)
	} else {
		in.Forward.Observe(took)
	}
	in.Trips.Note(group, s)
}

// applierOf returns the busy time of the worker that applies the entries of a group, or nil for the catalog.
func (in *Instruments) applierOf(group base.GroupID) *base.BusyTime {
	if group == base.CatalogGroup {
		return nil
	}
	return &in.applying[RaftID(group)%ApplyWorkers] // as dragonboat assigns them
}

// listener receives leader changes, on one goroutine of dragonboat.
type listener struct {
	onLeader func(base.GroupID) // may be nil
	counts   *Instruments
	shards   func(base.GroupID) int
	last     map[uint64]uint64 // raft ID of a group -> its last known leader
}

// LeaderUpdated implements raftio.IRaftEventListener. The first leader that a replica sees after it starts does not count as a change.
func (l listener) LeaderUpdated(info raftio.LeaderInfo) {
	if info.LeaderID != 0 {
		if last := l.last[info.ShardID]; last != 0 && last != info.LeaderID {
			group := GroupOf(info.ShardID)
			l.counts.countLeaderChange(group, info.Term, max(l.shards(group), 1))
		}
		l.last[info.ShardID] = info.LeaderID
	}
	if l.onLeader != nil {
		l.onLeader(GroupOf(info.ShardID))
	}
}

// Explain breaks the duration of a write to a group down into stages. The write must have just finished.
func (n *Node) Explain(group base.GroupID, took time.Duration) base.Stages {
	s := n.Instruments.Trips.Of(group, took)
	if s != (base.Stages{}) {
		s.Slowest = n.slowest(group, &s)
	}
	return s
}

// slowest returns the node that a just finished write waited for. Normally that is the follower that responded last. It is the
// leader if the write was forwarded, or if the followers responded long ago, in which case the write waited for this node's disk.
func (n *Node) slowest(group base.GroupID, s *base.Stages) string {
	slowest, _ := n.Leader(group)
	if s.Forward == 0 {
		if replica, ago := n.transport.LastResponse(RaftID(group)); replica != 0 && ago < s.Apply+s.Quorum/2 {
			slowest = replica
		}
	}
	return n.NodeOf(group, slowest)
}

// LogSyncs returns the syncs of the raft log since the start.
func (n *Node) LogSyncs() base.Timings { return n.logs.Syncs().Log.Read() }

// Measure adds this node's raft metrics to p. They do not include the writes that are waiting to be proposed.
func (n *Node) Measure(p *metrics.Parts) {
	in, syncs := &n.Instruments, n.logs.Syncs()
	p.Stages = map[string]base.Timings{"forward": in.Forward.Read(), "quorum": in.Quorum.Read(), "apply": in.Apply.Read()}
	p.LeaderTransfers = in.leaderTransfers.Load() // first, so that it never exceeds LeaderChanges
	p.Barrier, p.LeaderChanges = in.Barrier.Read(), in.LeaderChanges.Load()
	p.Shards = n.shards()
	p.Syncs = map[string]base.Timings{"raftlog": syncs.Log.Read(), "data": syncs.Data.Read()}
	p.SlowSyncs, p.SyncP99, p.DiskWaits = syncs.Slow(), syncs.P99(), syncs.Silent()
	p.SyncTail = syncs.Tail()
	p.Work = metrics.Work{Apply: make([]time.Duration, len(in.applying)), RaftLog: metrics.DiskWork{Stalled: syncs.Stalled.Total()}}
	for i := range in.applying {
		p.Work.Apply[i] = in.applying[i].Total()
	}
	p.Work.Sending, p.Work.Limited, p.Work.CopyBytes = n.transport.SnapshotSendStats()
}

// shardsOf returns how many shards the replica of a group has on this node.
func (n *Node) shardsOf(group base.GroupID) (count int) {
	n.stateMachines.Range(func(local, m any) bool {
		if local.(ReplicaID).Group == group {
			count = max(count, len(m.(*StateMachine).Group.Machines()))
		}
		return true
	})
	return count
}

// shards describes the shards of the replicas of this node, without the catalog.
func (n *Node) shards() (parts []metrics.ShardPart) {
	newest := map[base.GroupID]uint64{}
	n.stateMachines.Range(func(local, _ any) bool {
		r := local.(ReplicaID)
		newest[r.Group] = max(newest[r.Group], r.Replica)
		return true
	})
	delete(newest, base.CatalogGroup)
	for group, replica := range newest {
		m, found := n.stateMachines.Load(ReplicaID{Group: group, Replica: replica})
		if !found {
			continue
		}
		leader, _ := n.Leader(group)
		for _, shard := range m.(*StateMachine).Group.Machines() {
			parts = append(parts, metrics.ShardPart{
				Shard: int(shard.Shard()), HasLeader: leader != 0, Leads: leader == replica, Applied: shard.Index(),
			})
		}
	}
	return parts
}

// Counters counts the work of a node since it was opened. Tests use it to check that none of this work grows with the total amount
// of data ever written.
type Counters struct {
	EntriesRead, BytesRead uint64 // read from the raft log, to be applied again or sent to followers
	BytesSent              uint64 // bytes of entries and snapshots sent
	SnapshotChunks         uint64 // snapshot chunks sent
	ReplayBytes            uint64 // size of the entries that would be applied again if the process died now
}

// Counters returns the counters.
func (n *Node) Counters() Counters {
	sent, chunks := n.transport.Sent()
	entries, bytes := n.logs.Read()
	return Counters{
		EntriesRead: entries, BytesRead: bytes, BytesSent: sent, SnapshotChunks: chunks,
		ReplayBytes: uint64(n.sizes(true).uncovered),
	}
}

// DiskBytes returns the size of the files of raft: the log, and snapshots in transfer.
func (n *Node) DiskBytes() int64 { return diskio.BytesBelow(n.cfg.FS, n.cfg.Dir) }

// transferRetentionTime is how long the logs keep retaining entries after the last report of a snapshot transfer (PrioritizeSnapshots).
// It bridges the time that a new leader of the catalog needs to find out which transfers are running.
const transferRetentionTime = 2 * time.Minute

// PrioritizeSnapshots tells the node about the state of the cluster. underReplicated means that shards lack replicas, so fast
// snapshot transfers matter more than the latency of callers. copying means that snapshot transfers are running, so the logs must
// retain the entries that their receivers will need.
func (n *Node) PrioritizeSnapshots(underReplicated, copying bool) {
	n.underReplicated.Store(underReplicated)
	if copying {
		n.transferReportedAt.Store(time.Now().UnixNano())
	}
	n.paceTransfers()
}

// paceTransfers sets how much the sending and installing of snapshots is throttled. Throttling stops while writes outpace a
// transfer, because the log of its group grows until the transfer is done.
func (n *Node) paceTransfers() {
	outrun := uint64(0)
	for _, log := range n.logs.List() {
		if n.isTransferring(&log) {
			outrun += log.Bytes
		}
	}
	switch {
	case outrun > uint64(n.cfg.LogBytes):
		n.pacer.Set(0)
	case n.underReplicated.Load():
		n.pacer.Set(urgentSnapshotPauseFactor)
	default:
		n.pacer.Set(snapshotPauseFactor)
	}
}

// FailingTransfers returns the receivers of this node's outgoing snapshot transfers that are slow, have restarted, or are outpaced by
// writes. In the last case the log would not retain the entries after the snapshot, so the receiver would need another snapshot.
func (n *Node) FailingTransfers() (receivers []ReplicaID) {
	data, _ := n.cfg.Store.Sizes()
	for _, t := range n.transport.Transfers() {
		group := GroupOf(t.Group)
		grown := n.logs.BytesAfter(t.Group, n.shardInfo(group).ReplicaID, t.Index)
		outrun := int64(grown) > transferLogBytes(data, n.cfg.LogBytes)
		if t.Struggling || outrun {
			receivers = append(receivers, ReplicaID{Group: group, Replica: t.Replica})
		}
	}
	return receivers
}

// LogWriteBlocker returns the error, such as a full disk, that is holding up a write to the raft log. It returns nil if no write is held up.
func (n *Node) LogWriteBlocker() error { return n.logs.Waiting() }

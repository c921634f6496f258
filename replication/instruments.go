package replication

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication/internal/raftnode"
)

// ApplyWorkers is how many goroutines of a node apply writes. Each applies those of some raft groups.
const ApplyWorkers = raftnode.ApplyWorkers

// Instruments returns what measures the shards of this node.
func (h *Host) Instruments() metrics.Instruments { return h.log }

// Explain implements metrics.Instruments.
func (l *raftLog) Explain(shard base.ShardID, took time.Duration) base.Stages {
	return l.engine.Explain(l.groupIDOf(shard), took)
}

// Measure implements metrics.Instruments.
func (l *raftLog) Measure(p *metrics.Parts) {
	l.engine.Measure(p)
	if leases := l.reads.Reader.Leases; leases != nil {
		p.LeaseReads = map[string]uint64{"hit": leases.Hits.Load(), "miss": leases.Misses.Load()}
	}
	p.Stages["queue"] = l.admission.Waited.Read()
	p.QueueEntries, p.QueueBytes = 0, 0
	for _, g := range l.allGroups() { // writes that are in no batch yet
		g.mu.Lock()
		p.QueueEntries, p.QueueBytes = p.QueueEntries+int64(len(g.mu.queue)), p.QueueBytes+g.mu.queueBytes
		g.mu.Unlock()
	}
}

// LogSyncs returns the syncs of the raft log since the start. The Host must be that of a cluster.
func (h *Host) LogSyncs() base.Timings { return h.raft.engine.LogSyncs() }

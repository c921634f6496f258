package replication

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication/internal/raftnode"
)

// ApplyWorkers is the number of goroutines that apply log entries on a node. Each serves a subset of the Raft groups.
const ApplyWorkers = raftnode.ApplyWorkers

// Instruments returns the source of the metrics of this node's shards.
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

// LogSyncs returns the timings of the Raft log's fsyncs since startup. It must not be called on a standalone node.
func (h *Host) LogSyncs() base.Timings { return h.raft.engine.LogSyncs() }

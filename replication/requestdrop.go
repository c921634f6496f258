package replication

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
)

// RequestDrop describes request IDs that the count limit removed before their retention had passed.
type RequestDrop struct {
	Shard base.ShardID
	Age   time.Duration // of the youngest ID
	At    time.Time
}

// LastRequestDrop returns the latest drop on a shard that this node led, or nil.
func (h *Host) LastRequestDrop() *RequestDrop { return h.requestDrop.Load() }

// noteRequestDrop checks a sweep that is about to remove the requests up to a sequence number. now is in microseconds.
func (h *Host) noteRequestDrop(shard base.ShardID, m *kvfsm.Machine, to, now uint64) {
	if to == 0 || m.Requests() <= h.cfg.MaxRequests {
		return
	}
	decided, err := m.RequestDecided(to)
	if err != nil || decided == 0 {
		return // the sweep reports an unreadable request
	}
	if age := base.Version(now).Time().Sub(decided.Time()); age < h.cfg.RequestRetention {
		h.requestDrop.Store(&RequestDrop{Shard: shard, Age: age, At: time.Now()})
	}
}

package replication

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
)

// RequestDrop describes request IDs that the count limit removed before their retention had passed.
type RequestDrop struct {
	Shard base.ShardID
	Age   time.Duration // of the youngest removed ID
	At    time.Time
}

// LastRequestDrop returns the latest drop on a shard that this node led, or nil.
func (h *Host) LastRequestDrop() *RequestDrop { return h.requestDrop.Load() }

// KeepRequests sets minimum limits for the retention of request IDs. They override lower limits in the configuration.
func (h *Host) KeepRequests(least base.RequestLimits) { h.minRequestLimits.Store(&least) }

// RequireRequests is KeepRequests for the cluster-wide settings. The larger limits of the two calls apply.
func (h *Host) RequireRequests(least base.RequestLimits) { h.clusterRequests.Store(&least) }

// OwnRequestLimits returns the limits that follow from the configuration alone.
func (h *Host) OwnRequestLimits() base.RequestLimits {
	if early := h.cfg.RequestsBeforeFormat070; early.Retention != 0 && !h.UsesFormat(base.Format070) {
		return early
	}
	return base.RequestLimits{Retention: h.cfg.RequestRetention, PerShard: h.cfg.MaxRequests}
}

// RequestLimits returns the limits in force.
func (h *Host) RequestLimits() base.RequestLimits {
	limits := h.OwnRequestLimits()
	for _, least := range [...]*base.RequestLimits{h.minRequestLimits.Load(), h.clusterRequests.Load()} {
		if least != nil {
			limits = limits.AtLeast(*least)
		}
	}
	return limits
}

// noteRequestDrop records a RequestDrop if a sweep is about to remove requests whose retention has not passed. to is the highest
// sequence number that the sweep removes. now is in microseconds.
func (h *Host) noteRequestDrop(shard base.ShardID, m *kvfsm.Machine, to, now uint64) {
	limits := h.retention()
	if to == 0 || m.CallerRequests() <= limits.Requests {
		return
	}
	decided, err := m.RequestDecided(to)
	if err != nil || decided == 0 {
		return // the sweep reports an unreadable request
	}
	if age := base.Version(now).Time().Sub(decided.Time()); age < limits.Retention {
		h.requestDrop.Store(&RequestDrop{Shard: shard, Age: age, At: time.Now()})
	}
}

package replication

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// Format reports and raises the format that all members of a cluster can read.
type Format interface {
	// UsesFormat reports whether the directories of all members are marked with the format or a newer one. It does not wait.
	UsesFormat(format int) bool
	// Raise moves the cluster to a format that needs no finalization. If a member refuses or does not respond, the error wraps
	// base.ErrUnavailable and names that member.
	Raise(ctx context.Context, format int) error
}

// UsesFormat reports whether this node may store and send data that requires a cluster format, such as base.Format040. It does
// not wait. Nodes learn of a finalization at different times, so a state machine must not depend on the result. The proposer of
// a command decides instead.
func (h *Host) UsesFormat(format int) bool {
	if h.raft == nil {
		return h.Store.ClusterFormat() >= format
	}
	return h.raft.usesFormat(format)
}

func (l *raftLog) finalized() bool { return l.usesFormat(base.Format030) }

func (l *raftLog) usesFormat(format int) bool {
	return l.cfg.Format == nil || l.cfg.Format.UsesFormat(format)
}

// Finalized is UsesFormat(base.Format030): it reports whether the features of 0.3.0 are available.
func (h *Host) Finalized() bool { return h.UsesFormat(base.Format030) }

// raiseInterval is the time between two attempts to raise the format for hot keys, and the timeout of each.
const raiseInterval = 10 * time.Second

// HotFormatRaised implements inflight.Shards.
func (s shards) HotFormatRaised() bool { return s.usesFormat(base.Format020) }

// WantHotFormat implements inflight.Shards. It raises the format in the background. The format is raised on demand so that an
// upgraded cluster can be downgraded until its transactions first contend for a hot key, or until the first update of a single
// key with a request ID (see rememberAs).
func (s shards) WantHotFormat() {
	now, next := time.Now(), s.nextRaise.Load()
	if s.cfg.Format == nil || now.UnixNano() < next || !s.nextRaise.CompareAndSwap(next, now.Add(raiseInterval).UnixNano()) {
		return
	}
	s.reads.Tasks.Spawn(func() {
		ctx, cancel := context.WithTimeout(s.reads.Background(), raiseInterval)
		defer cancel()
		_ = s.cfg.Format.Raise(ctx, base.Format020) // a member is down or not upgraded; a later conflict tries again
	})
}

// raiseFormat returns once this node, or its cluster, uses the format that a transaction needs. A standalone node does not
// store commands, so its format matters only for what it does store: request results with sums, and watch histories.
func (h *Host) raiseFormat(ctx context.Context, txn *logentry.Txn) error {
	startsHistory := txn.Parts[0].Command.Step.Kind.KeepsHistory()
	storesSums := !txn.Request.IsZero() && txn.Adds()
	switch {
	case h.raft == nil && (storesSums || startsHistory):
		return h.Store.RaiseFormat()
	case h.raft == nil || shards{h.raft}.FormatRaised():
		return nil
	}
	return h.raft.cfg.Format.Raise(ctx, base.Format010)
}

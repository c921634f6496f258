package replication

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// Format is what the members of a cluster can read. The release 2142add cannot read commands of version 2, so no node
// proposes one before all members are newer.
type Format interface {
	// Raised reports whether all members can read commands of version 2. It does not wait.
	Raised() bool
	// Raise asks the members, unless Raised. The error wraps base.ErrUnavailable and names a member that cannot, or that does not
	// answer.
	Raise(ctx context.Context) error
}

// HotFormat is a Format that also tells whether the members can read commands of version 4, which transactions with hot keys use. The
// release 7ec2b156 cannot. Without it such transactions lock their keys like any other.
type HotFormat interface {
	// HotRaised and RaiseHot are Format.Raised and Format.Raise for those commands.
	HotRaised() bool
	RaiseHot(ctx context.Context) error
}

// FinalFormat is a Format that also tells whether the upgrade from 0.2.0 has been finalized.
type FinalFormat interface {
	// Finalized reports whether the directories of all members are marked with base.Format030. It does not wait.
	Finalized() bool
}

// NumberedFormat is a Format that answers for any cluster format, such as base.Format040.
type NumberedFormat interface {
	// UsesFormat reports whether the directories of all members are marked with the format or a newer one. It does not wait.
	UsesFormat(format int) bool
}

// UsesFormat reports whether this node may store and send what needs a cluster format, such as base.Format040. It does not
// wait. The nodes of a cluster learn of finalization at different times, so a state machine must not depend on it: the
// proposer decides.
func (h *Host) UsesFormat(format int) bool {
	if h.raft == nil {
		return h.Store.ClusterFormat() >= format
	}
	return h.raft.usesFormat(format)
}

func (l *raftLog) finalized() bool { return l.usesFormat(base.Format030) }

func (l *raftLog) usesFormat(format int) bool {
	switch members := l.cfg.Format.(type) {
	case nil:
		return true
	case NumberedFormat:
		return members.UsesFormat(format)
	case FinalFormat:
		return format <= base.Format030 && members.Finalized()
	}
	return false
}

// Finalized is UsesFormat(base.Format030): it reports whether the features of 0.3.0 are available.
func (h *Host) Finalized() bool { return h.UsesFormat(base.Format030) }

// raiseInterval is the time between two attempts to raise the HotFormat, and the timeout of each.
const raiseInterval = 10 * time.Second

// HotFormatRaised implements inflight.Shards.
func (s shards) HotFormatRaised() bool {
	format, ok := s.cfg.Format.(HotFormat)
	return s.cfg.Format == nil || ok && format.HotRaised()
}

// WantHotFormat implements inflight.Shards. An upgraded cluster can be downgraded until its transactions first contend for a hot key,
// or until the first update of a single key with a request ID, see rememberAs.
func (s shards) WantHotFormat() {
	format, ok := s.cfg.Format.(HotFormat)
	now, next := time.Now(), s.nextRaise.Load()
	if !ok || now.UnixNano() < next || !s.nextRaise.CompareAndSwap(next, now.Add(raiseInterval).UnixNano()) {
		return
	}
	s.reads.Tasks.Spawn(func() {
		ctx, cancel := context.WithTimeout(s.reads.Background(), raiseInterval)
		defer cancel()
		_ = format.RaiseHot(ctx) // a member is down or not upgraded; a later conflict tries again
	})
}

// raiseFormat returns once this node, or its cluster, may store what the release 2142add cannot read. A node without peers
// stores no commands, only the results of requests, and histories.
func (h *Host) raiseFormat(ctx context.Context, txn *logentry.Txn) error {
	step := txn.Parts[0].Command.Step.Kind
	startsHistory := step == logentry.StepKeep || step == logentry.StepKeepKeys
	storesSums := !txn.Request.IsZero() && txn.Adds()
	switch {
	case h.raft == nil && (storesSums || startsHistory):
		return h.Store.RaiseFormat()
	case h.raft == nil || shards{h.raft}.FormatRaised():
		return nil
	}
	return h.raft.cfg.Format.Raise(ctx)
}

package replication

import (
	"context"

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

// raiseFormat returns once this node, or its cluster, may store what the release 2142add cannot read. A node without peers
// stores no commands, only the results of requests, and histories.
func (h *Host) raiseFormat(ctx context.Context, txn *logentry.Txn) error {
	switch {
	case h.raft == nil && (!txn.Request.IsZero() && txn.Adds() || txn.Parts[0].Command.Step.Kind == logentry.StepKeep):
		return h.Store.RaiseFormat()
	case h.raft == nil || shards{h.raft}.FormatRaised():
		return nil
	}
	return h.raft.cfg.Format.Raise(ctx)
}

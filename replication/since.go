package replication

import (
	"errors"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// An origin is the random number that identifies a node's entries, and each start of a node creates a new one. A group remembers
// the entries of a bounded number of origins. If many processes start and stop, it may therefore have forgotten an entry that
// is being retried. logentry.Entry.Since, a log index from before the entry's first proposal, lets the group refuse such an
// entry instead of applying it twice.
//
// A node changes its Since only while none of its entries is undecided. The floor of its next entry then rules out all earlier
// entries.

// originExpiredError says that a group has refused an entry, because it may have forgotten its origin. That attempt was not applied.
type originExpiredError struct {
	index uint64 // of the refused entry, which serves as the next Since
}

// originExpiredDetails identifies the error details with which an originExpiredError is sent to another process.
const originExpiredDetails = transport.NotLeaderDetails + 1

// Error implements error.
func (e *originExpiredError) Error() string {
	return fmt.Sprintf("too many other nodes have written since this node last did, so entry %d was refused", e.index)
}

// WireDetails implements base.WireDetailer.
func (e *originExpiredError) WireDetails() (kind uint8, details []byte) {
	return originExpiredDetails, wire.AppendUint64(nil, e.index)
}

// Unwrap returns a sentinel for which the router does not retry.
func (e *originExpiredError) Unwrap() error { return base.ErrConflict }

// originExpiredAt returns the error for the index in the result of a refused entry, or in the details of a remote error.
func originExpiredAt(encoded []byte) *originExpiredError {
	return &originExpiredError{index: wire.NewReader(encoded).Uint64()}
}

// asOriginExpired returns the originExpiredError in err, which may come from another node; nil if there is none.
func asOriginExpired(err error) *originExpiredError {
	if remote, ok := errors.AsType[*base.RemoteError](err); ok && remote.Kind == originExpiredDetails {
		return originExpiredAt(remote.Details)
	}
	expired, _ := errors.AsType[*originExpiredError](err)
	return expired
}

// expire records that the group has refused a batch, and returns the error of that batch. Its writes can be proposed again,
// unless an earlier attempt may have been applied.
func (g *groupLog) expire(b *proposalBatch, refusal *originExpiredError) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.refusedAt = max(g.mu.refusedAt, refusal.index)
	return b.failure(refusal)
}

// renewSince sets the Since of the next batch, and reports whether that batch may start. After a refusal, the next batch has to
// wait for the batches in flight. REQUIRES: g.mu is held, and no batch is unresolved.
func (g *groupLog) renewSince() (mayStart bool) {
	if len(g.mu.inFlight) > 0 {
		return g.mu.refusedAt <= g.mu.since
	}
	if !g.log.usesFormat(base.Format060) {
		return true
	}
	g.mu.since = max(g.mu.since, g.mu.refusedAt, 1)
	if r := g.Replica.Load(); r != nil {
		g.mu.since = max(g.mu.since, r.Group.Index())
	}
	return true
}

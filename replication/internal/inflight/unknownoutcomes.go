package inflight

import (
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// maxOutcomes is how many of the newest writes an UnknownOutcomes remembers. They take about 2 MB.
const maxOutcomes = 1 << 14

// UnknownOutcomes tracks the writes without a request ID whose callers got an unknown outcome, for example because their context
// ended while the entry was being proposed. It assigns each an ID under which the eventual outcome can be looked up. Other
// writes get no ID, and cost nothing. Its methods may be called concurrently, and its lock is a leaf.
type UnknownOutcomes struct {
	Node string // set before the first call; "" on a standalone node

	mu     sync.Mutex // protects what follows
	byID   map[base.RequestID]finalOutcome
	ids    []base.RequestID // a ring buffer once it has maxOutcomes elements
	oldest int              // index of the oldest ID in the full ring
	open   map[base.RequestID]*logentry.Txn
}

// finalOutcome is the final outcome of a write.
type finalOutcome struct {
	outcome base.Outcome
	version base.Version
}

// AssignID assigns an ID to a transaction that has no request ID, if err says that its outcome is unknown. It returns a copy of err
// with that ID. In all other cases, it returns err unchanged.
func (u *UnknownOutcomes) AssignID(txn *logentry.Txn, err error) error {
	e, ok := err.(*base.Error) //nolint:errorlint // only the outermost error describes this transaction
	if !ok || e.Outcome != base.OutcomeUnknown || !txn.Request.IsZero() {
		return err
	}
	if txn.Decision != nil {
		txn = txn.Decision
	}
	named := *e
	named.RequestID = base.NewNodeRequestID(u.Node)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byID == nil {
		u.byID, u.open = map[base.RequestID]finalOutcome{}, map[base.RequestID]*logentry.Txn{}
	}
	if len(u.ids) < maxOutcomes {
		u.ids = append(u.ids, named.RequestID)
	} else {
		delete(u.byID, u.ids[u.oldest])
		delete(u.open, u.ids[u.oldest])
		u.ids[u.oldest] = named.RequestID
		u.oldest = (u.oldest + 1) % maxOutcomes
	}
	u.open[named.RequestID] = txn
	return &named
}

// Open returns the transactions whose outcome is still unknown.
func (u *UnknownOutcomes) Open() []*logentry.Txn {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.open) == 0 {
		return nil
	}
	open := make([]*logentry.Txn, 0, len(u.open))
	for _, txn := range u.open {
		open = append(open, txn)
	}
	return open
}

// Settle records the outcomes that have become known, and drops the references to those transactions, whose values take memory.
func (u *UnknownOutcomes) Settle() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for id, txn := range u.open {
		if outcome, version, known := txn.Outcome(); known {
			u.byID[id] = finalOutcome{outcome, version}
			delete(u.open, id)
		}
	}
}

// Outcome returns the outcome of a write. open is true if the outcome is not known yet. found is false if no write had the ID,
// or if it was forgotten.
func (u *UnknownOutcomes) Outcome(id base.RequestID) (outcome base.Outcome, version base.Version, open, found bool) {
	u.Settle()
	u.mu.Lock()
	defer u.mu.Unlock()
	if one, found := u.byID[id]; found {
		return one.outcome, one.version, false, true
	}
	_, open = u.open[id]
	return base.OutcomeUnknown, 0, open, open
}

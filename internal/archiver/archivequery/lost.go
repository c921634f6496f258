package archivequery

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// maxLostRequests bounds the request IDs in memory, to about 400 MB. It allows for an hour of 2,000 payments per second.
const maxLostRequests = 10_000_000

// LostTransaction is a transaction that a forced promotion or a restore has discarded.
type LostTransaction struct {
	Lineage   string
	Version   base.Version
	RequestID base.RequestID // zero if it had none
	// Applied reports that the current primary has since applied a retry with the same request ID.
	Applied bool
	Changes []base.Event // an add appears as a put of the resulting value
}

// LostTransactions yields the discarded transactions in the archives of both sites, oldest first, until yield returns false. If
// the list may be incomplete, it returns an incompleteList at the end.
func LostTransactions(ctx context.Context, pair *archiver.Pair, yield func(LostTransaction) bool) error {
	lost, kept, doubt, err := pair.Divide(ctx)
	if err != nil {
		return err
	}
	l := lostList{pair: pair, applied: map[base.RequestID]bool{}, yield: yield}
	hole, err := l.findRetries(ctx, lost, kept)
	if err != nil {
		return err
	}
	doubt = cmp.Or(doubt, hole)
	for _, stretch := range lost {
		hole, err := l.report(ctx, stretch)
		if errors.Is(err, errStopIteration) {
			return nil
		}
		if err != nil {
			return err
		}
		doubt = cmp.Or(hole, doubt)
	}
	if doubt != nil {
		return incompleteList{doubt}
	}
	return nil
}

// incompleteList is the error of a list that may lack transactions. It matches base.ErrIndeterminate.
type incompleteList struct{ cause error }

// Error implements error.
func (e incompleteList) Error() string { return "the list may be incomplete: " + e.cause.Error() }

// Unwrap returns the kind of the error, and its cause.
func (e incompleteList) Unwrap() []error { return []error{base.ErrIndeterminate, e.cause} }

// lostList produces the list of discarded transactions. It reads the discarded logs twice, first to collect their request IDs and
// then to report them, so that only the IDs stay in memory.
type lostList struct {
	pair    *archiver.Pair
	applied map[base.RequestID]bool // by the request ID of each lost transaction: whether a retry was applied
	yield   func(LostTransaction) bool
}

// findRetries fills l.applied: it collects the request IDs in the discarded logs (lost), and searches the surviving logs (kept) for
// them. hole describes a missing or corrupt part of the surviving logs, if that part could hold a retry that was not found.
func (l *lostList) findRetries(ctx context.Context, lost, kept []archiver.Stretch) (hole, _ error) {
	for i, stretch := range append(lost[:len(lost):len(lost)], kept...) {
		isLost := i < len(lost)
		if !isLost && len(l.applied) == 0 {
			break
		}
		skipped, err := stretch.Changes(ctx, l.pair.Keys, func(c *storage.Change) error {
			_, id, err := replication.DecodeChange(c)
			lostWithID := isLost && !id.IsZero()
			if _, known := l.applied[id]; known || lostWithID {
				l.applied[id] = !isLost
			}
			if len(l.applied) > maxLostRequests {
				return fmt.Errorf("%w: more than %d transactions were discarded", base.ErrTooLarge, maxLostRequests)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		if !isLost && skipped != nil {
			hole = fmt.Errorf("retries may not be shown as applied: %w", skipped)
		}
	}
	for _, applied := range l.applied {
		if !applied {
			return hole, nil
		}
	}
	return nil, nil
}

// report yields the transactions in a part of a discarded log. Transactions of different Raft groups can have the same version.
// Their changes cannot be told apart, so each of them is reported with all of those changes. hole describes changes that the log
// lacks.
func (l *lostList) report(ctx context.Context, stretch archiver.Stretch) (hole, _ error) {
	next := LostTransaction{Lineage: archiver.LineageName(stretch.ID)}
	var ids []base.RequestID
	flush := func() error {
		if len(ids) == 0 && len(next.Changes) > 0 {
			ids = append(ids, base.RequestID{})
		}
		for _, id := range ids {
			next.RequestID, next.Applied = id, l.applied[id]
			if !l.yield(next) {
				return errStopIteration
			}
		}
		ids, next.Changes = nil, nil
		return nil
	}
	hole, err := stretch.Changes(ctx, l.pair.Keys, func(c *storage.Change) error {
		if c.Version != next.Version {
			if err := flush(); err != nil {
				return err
			}
			next.Version = c.Version
		}
		items, id, err := replication.DecodeChange(c)
		if !id.IsZero() {
			ids = append(ids, id)
		}
		if items != nil && items.Kind != base.EventExpire {
			next.Changes = append(next.Changes, eventOfChange(items))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return hole, flush()
}

func eventOfChange(c *storage.Change) base.Event {
	e := base.Event{Kind: c.Kind, Item: base.Item{Key: c.Key, Version: c.Version}, End: c.End}
	if c.Kind == base.EventPut {
		e.Item = itemOfRecord(c.Key, c.Record)
	}
	return e
}

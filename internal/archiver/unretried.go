package archiver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

const (
	// maxTrackedRequests bounds the request IDs of one lineage that a primary holds in memory, to about 40 MB. A lineage with more
	// discarded transactions is never pruned, and stays until the operator deletes it.
	maxTrackedRequests = 1_000_000
	// reconcileTime bounds one call of Reconcile. The next call continues where it stopped.
	reconcileTime = 20 * time.Second
)

// loss tracks the transactions of one lineage that a takeover has discarded, and which of them clients have applied again.
type loss struct {
	after     base.Version            // the changes after this version were discarded
	readTo    base.Version            // how far the discarded log has been read
	complete  bool                    // readTo is the end of the discarded log
	unread    error                   // why a segment of the discarded log was skipped, if any was
	untracked int                     // counts the transactions without a request ID, or beyond maxTrackedRequests
	pending   map[base.RequestID]bool // the request IDs for which no retry was found yet
	// searched says how far each later lineage has been searched for retries, and retries names the segments that have one.
	searched map[uint32]base.Version
	retries  map[string]bool
}

// pruneHolds lists the lineages and segments that pruning must keep, because the list of lost transactions needs them. It is
// immutable.
type pruneHolds struct {
	lineages  map[uint32]bool         // ended lineages with discarded transactions that have no retry yet, or were not read yet
	segments  map[string]bool         // segments with retries; without them, the retried transactions would be listed as not applied
	searched  map[uint32]base.Version // how far each lineage was searched for retries; later segments may have some
	unretried string                  // describes the transactions without a retry, for the status
}

// keeps reports whether a lineage must not be deleted.
func (h *pruneHolds) keeps(lineage uint32) bool {
	_, unsearched := h.searched[lineage]
	hasRetry := slices.ContainsFunc(slices.Collect(maps.Keys(h.segments)), func(name string) bool { return strings.HasPrefix(name, lineageName(lineage)) })
	return h.lineages[lineage] || unsearched || hasRetry
}

// Unretried describes the discarded transactions that the last call of Reconcile has found without a retry, or is empty.
func (a *Archiver) Unretried() string {
	if s := a.current(); s != nil {
		return s.held.Load().unretried
	}
	return ""
}

// Reconcile looks for the transactions that takeovers have discarded, and for their retries in later logs. The result tells pruning
// what to keep. It reads each segment once, and no later log while all discarded transactions have been applied again. If the
// survey has failed, it keeps the last result and returns false.
func (a *Archiver) Reconcile(ctx context.Context, survey *Survey) (done bool) {
	s, err := a.running()
	if err != nil || survey.Err != nil || s.reconciling.Acquire(ctx, 1) != nil {
		return false
	}
	defer s.reconciling.Release(1)
	ctx, cancel := context.WithTimeout(ctx, reconcileTime)
	defer cancel()
	lost, kept, _ := survey.divide(survey.Lineage(s.id))
	current := map[uint32]*loss{}
	next := &pruneHolds{lineages: map[uint32]bool{}, segments: map[string]bool{}, searched: map[uint32]base.Version{}}
	var notes []string
	for _, stretch := range lost {
		l := s.losses[stretch.ID]
		if l == nil || l.after != stretch.After {
			l = &loss{after: stretch.After, readTo: stretch.After, pending: map[base.RequestID]bool{}, retries: map[string]bool{}}
		}
		current[stretch.ID] = l
		l.read(ctx, a.pair, stretch)
		for _, later := range kept {
			if searched, done := l.search(ctx, a.pair, later); !done {
				next.searched[later.ID] = earliest(next.searched[later.ID], searched)
			}
		}
		maps.Copy(next.segments, l.retries)
		note := l.describe(stretch.ID)
		next.lineages[stretch.ID] = note != "" || !l.complete
		if note != "" {
			notes = append(notes, note)
		}
	}
	next.unretried = strings.Join(notes, "; ")
	s.losses = current
	s.held.Store(next)
	return true
}

func (l *loss) describe(lineage uint32) string {
	switch count := l.untracked + len(l.pending); {
	case count > 0:
		return fmt.Sprintf("a takeover has discarded transactions of lineage %s, and %d of them have not been applied again", lineageName(lineage), count)
	case l.unread != nil:
		return fmt.Sprintf("a takeover may have discarded transactions of lineage %s, which cannot be read: %v", lineageName(lineage), l.unread)
	}
	return ""
}

// read continues reading the discarded log, and collects its request IDs. New IDs restart the search for retries.
func (l *loss) read(ctx context.Context, p *Pair, stretch Stretch) {
	skipped, err := stretch.walk(ctx, p, &l.readTo, func(_ Segment, transaction []storage.Change) {
		ids := p.requestsOf(transaction)
		if len(ids) == 0 && changesItems(transaction) {
			l.untracked++
		}
		for _, id := range ids {
			if len(l.pending) == maxTrackedRequests {
				l.untracked++
				continue
			}
			l.pending[id] = true
			l.searched = map[uint32]base.Version{}
		}
	})
	l.complete = err == nil
	if skipped != nil {
		l.unread = skipped
	}
}

// search continues searching a later log for retries. It returns the version up to which it has searched, and whether it has finished.
func (l *loss) search(ctx context.Context, p *Pair, later Stretch) (searched base.Version, done bool) {
	searched = max(l.searched[later.ID], l.after, 1)
	if later.Store == nil || later.To <= searched || len(l.pending) == 0 && l.complete {
		return searched, true
	}
	if !l.complete {
		return searched, false
	}
	_, err := later.walk(ctx, p, &searched, func(s Segment, transaction []storage.Change) {
		for _, id := range p.requestsOf(transaction) {
			if l.pending[id] {
				delete(l.pending, id)
				l.retries[s.Name] = true
			}
		}
	})
	l.searched[later.ID] = searched
	return searched, err == nil
}

// requestsOf returns the request IDs among some changes.
func (p *Pair) requestsOf(changes []storage.Change) (ids []base.RequestID) {
	for i := range changes {
		if id := p.RequestOf(&changes[i]); !id.IsZero() {
			ids = append(ids, id)
		}
	}
	return ids
}

// changesItems reports whether any of the changes is a write of a caller, as opposed to an expiry or bookkeeping in the feed.
func changesItems(changes []storage.Change) bool {
	return slices.ContainsFunc(changes, func(c storage.Change) bool { return c.Kind != base.EventExpire && countsAsChange(&c) })
}

// walk calls visit once for each version of the stretch after *at, with the changes of that version. It advances *at after each
// segment. Its memory does not grow with the log. skipped is the error of a segment that is corrupt, or that the master key does
// not open.
func (k Stretch) walk(ctx context.Context, p *Pair, at *base.Version, visit func(Segment, []storage.Change)) (skipped, _ error) {
	var reader *Reader
	for *at < k.To {
		page, err := NewTail(k.Store, k.ID, nil).page(ctx, *at+1, k.To)
		if err == nil && reader == nil && len(page.Segments) > 0 {
			reader, err = openReader(ctx, k.Store, page, p.Keys)
		}
		if err != nil || len(page.Segments) == 0 {
			return skipped, err
		}
		segments := page.Segments
		for changes, err := range reader.segments(ctx, segments) {
			if err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
				return skipped, err
			}
			if err != nil {
				skipped = err
			}
			changes = changes[:countUpTo(changes, k.To)]
			for changes = changes[countUpTo(changes, *at):]; len(changes) > 0; {
				n := countUpTo(changes, changes[0].Version)
				visit(segments[0], changes[:n])
				changes = changes[n:]
			}
			*at = max(*at, segments[0].To)
			segments = segments[1:]
		}
		if len(page.Segments) < pageObjects {
			break
		}
	}
	return skipped, nil
}

package changes

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/storage"
)

// maxMarkDelay bounds the delay between two attempts of a query about write marks.
const maxMarkDelay = 100 * time.Millisecond

// Mark creates a write mark (base.WriteMark), which lets a transaction detect any later put to a primary, even if the key is deleted
// again. It makes the shard record the puts of the primary, and returns a version that every later put exceeds, but no put that was
// acknowledged before the call. It returns 0 if the shard cannot record the puts.
func (s *Service) Mark(ctx context.Context, primary string) (base.Version, error) {
	r := base.Primary(primary)
	a, err := s.askWithRetries(ctx, &query{kind: askMark, shards: s.cfg.Reader.ShardsIn(r), rng: r})
	if err != nil {
		return 0, err
	}
	return a.clock, nil
}

// errOnePrimary reports that a query would have to go to a node that may not know askPutsOf.
var errOnePrimary = errors.New("until the upgrade is finalized, another node can be asked about only one primary")

// Follow checks the history of a shard for puts after some of its marks. If it finds one, it sets Written of that mark and returns true.
// Otherwise it advances Since of all marks, so that the next check reads only newer changes. With current, it sees all puts that were
// acknowledged before the call.
func (s *Service) Follow(ctx context.Context, shard base.ShardID, marks base.WriteMarks, current bool) (written bool, err error) {
	for size := maxQueryPrimaries; len(marks) > 0; {
		some := marks[:min(size, len(marks))]
		written, err = s.followInOnePass(ctx, shard, some, current)
		switch {
		case errors.Is(err, errOnePrimary):
			size = 1
		case written || err != nil:
			return written, err
		default:
			marks = marks[len(some):]
		}
	}
	return false, nil
}

func (s *Service) followInOnePass(ctx context.Context, shard base.ShardID, marks base.WriteMarks, current bool) (written bool, _ error) {
	q := putsQuery(shard, marks)
	q.current = current
	resolved := base.Version(math.MaxInt64)
	for {
		a, err := s.askWithRetries(ctx, q)
		if err != nil {
			return false, err
		}
		if mark := firstWritten(marks, a.changes); mark != nil {
			mark.Written = true
			return true, nil
		}
		resolved = min(resolved, a.clock)
		if !a.more {
			break
		}
		q.after = a.reached
	}
	for _, mark := range marks {
		mark.Since = max(mark.Since, resolved)
	}
	return false, nil
}

// putsQuery returns the query for the puts after the oldest of some marks.
func putsQuery(shard base.ShardID, marks base.WriteMarks) *query {
	q := &query{kind: askPuts, shards: []base.ShardID{shard}, after: base.Position{Version: marks[0].Since}}
	if len(marks) == 1 {
		q.rng = base.Primary(marks[0].Primary)
		return q
	}
	q.kind = askPutsOf
	for _, mark := range marks {
		q.primaries = append(q.primaries, mark.Primary)
		q.after.Version = min(q.after.Version, mark.Since)
	}
	return q
}

// firstWritten returns the first mark that one of the puts violates, by writing a key that it covers after its Since version, or nil.
func firstWritten(marks base.WriteMarks, puts []storage.Change) *base.WriteMark {
	if len(puts) == 0 {
		return nil
	}
	byPrimary := make(map[string]*base.WriteMark, len(marks))
	for _, mark := range marks {
		byPrimary[mark.Primary] = mark
	}
	for i := range puts {
		put := &puts[i]
		if mark := byPrimary[put.Key.Primary]; mark != nil && put.Version > mark.Since && mark.Covers(put.Key) {
			return mark
		}
	}
	return nil
}

// askWithRetries retries a query while its shard moves, changes its group or elects a leader, for at most the CallTimeout.
func (s *Service) askWithRetries(ctx context.Context, q *query) (*answer, error) {
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	for failures := 0; ; failures++ {
		a, err := s.ask(ctx, q)
		if !errors.Is(err, base.ErrUnavailable) || !backoff.Sleep(ctx, backoff.Delay(time.Millisecond, maxMarkDelay, failures)) {
			return a, err
		}
		q.current = true // the retry may reach a replica that lags behind the one that the caller has read
	}
}

// mark answers askMark.
func (s *Service) mark(ctx context.Context, q *query, m *kvfsm.Machine) (*answer, error) {
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	now, quarter := base.VersionAt(s.cfg.Reader.Now()), base.Version(s.cfg.Retention.Microseconds()/4)
	for needed := now + 4*quarter; ; needed = 1 { // after the first pass, accept the range that was just proposed, however soon it expires
		if err := s.cfg.Reader.Log.WaitCurrent(ctx, q.shards); err != nil {
			return nil, err
		}
		if err := awaitWriters(ctx, m, q.rng); err != nil {
			return nil, err
		}
		since := s.resolvedIn(m, q.rng)
		until := m.KeysKeptUntil(q.rng, since)
		if until >= needed {
			return &answer{clock: since}, nil
		}
		if m.Site().Fenced || !m.Consistent() {
			return &answer{}, nil
		}
		err := s.cfg.KeepKeys(ctx, m.Shard(), q.rng, now+8*quarter)
		refused := errors.Is(err, base.ErrNoSpace) || errors.Is(err, base.ErrStandby)
		switch {
		case refused && until > 0:
			return &answer{clock: since}, nil
		case refused:
			return &answer{}, nil
		case errors.Is(err, base.ErrIndeterminate): // report a retryable error: the command is idempotent, and the caller has written nothing
			return nil, fmt.Errorf("%w: shard %d has not confirmed that it records its changes", base.ErrUnavailable, m.Shard())
		case err != nil:
			return nil, err
		}
		if replica := s.cfg.Reader.Shard(m.Shard()).Replica(); replica == nil || replica.Machine != m {
			return nil, errNotHere(m.Shard())
		}
	}
}

// awaitWriters waits until the prepared transactions that write in r have finished. Some of them may have been acknowledged already, and
// their puts must not count as later than the mark.
func awaitWriters(ctx context.Context, m *kvfsm.Machine, r base.Range) error {
	for _, t := range m.WriteLocks() {
		if !t.WritesIn(r) {
			continue
		}
		for released := m.Unlocked(t.Txn); released != nil; released = m.Unlocked(t.Txn) {
			select {
			case <-released:
			case <-ctx.Done():
				return base.ContextEndedError(ctx)
			}
		}
	}
	return nil
}

// resolvedIn returns the version up to which the history of a range is complete.
func (s *Service) resolvedIn(m *kvfsm.Machine, r base.Range) base.Version {
	if s.cfg.Reader.Log.ConsistentSnapshots() {
		return s.cfg.Log.Resolved(m)
	}
	return m.ResolvedIn(r)
}

// puts answers askPuts and askPutsOf. It also returns puts after the resolved version, since a snapshot may show them.
func (s *Service) puts(ctx context.Context, q *query, m *kvfsm.Machine) (*answer, error) {
	if q.current {
		if err := s.cfg.Reader.Log.WaitCurrent(ctx, q.shards); err != nil {
			return nil, err
		}
	}
	primaries := q.primaries
	if q.kind == askPuts {
		primaries = []string{q.rng.Start.Primary}
	}
	a := &answer{clock: math.MaxInt64}
	for _, primary := range primaries { // must come before the history is read
		a.clock = min(a.clock, s.resolvedIn(m, base.Primary(primary)))
	}
	for put, err := range m.Puts(ctx, primaries, q.after) {
		if err != nil {
			return nil, err
		}
		if len(a.changes) == pageItems {
			a.more = true
			break
		}
		a.changes = append(a.changes, put)
		a.reached = put.Position()
	}
	return a, nil
}

package changes

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/backoff"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/storage"
)

// maxMarkDelay bounds the delay between two attempts at a query of a mark.
const maxMarkDelay = 100 * time.Millisecond

// Mark has the puts of a primary be recorded. It returns a version that every later put exceeds, and no put that was acknowledged
// before the call. That is 0 if the shard cannot record them.
func (s *Service) Mark(ctx context.Context, primary string) (base.Version, error) {
	r := base.Primary(primary)
	a, err := s.askPatiently(ctx, &query{kind: askMark, shards: s.cfg.Reader.ShardsIn(r), rng: r})
	if err != nil {
		return 0, err
	}
	return a.clock, nil
}

// Follow reads the history after a mark. It sets Written, or else advances Since, so that the next check reads only what is
// newer. With current, it sees all puts that were acknowledged before the call.
func (s *Service) Follow(ctx context.Context, mark *base.WriteMark, current bool) error {
	r := base.Primary(mark.Primary)
	q := &query{kind: askPuts, shards: s.cfg.Reader.ShardsIn(r), rng: r, after: base.Position{Version: mark.Since}, current: current}
	resolved := base.Version(math.MaxInt64)
	for {
		a, err := s.askPatiently(ctx, q)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(a.changes, func(c storage.Change) bool { return mark.Covers(c.Key) }) {
			mark.Written = true
			return nil
		}
		resolved = min(resolved, a.clock)
		if !a.more {
			mark.Since = max(mark.Since, resolved)
			return nil
		}
		q.after = a.reached
	}
}

// askPatiently repeats a query while its shard moves, changes its group or elects a leader, for at most the CallTimeout.
func (s *Service) askPatiently(ctx context.Context, q *query) (*answer, error) {
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	for failures := 0; ; failures++ {
		a, err := s.ask(ctx, q)
		if !errors.Is(err, base.ErrUnavailable) || !backoff.Sleep(ctx, backoff.Delay(time.Millisecond, maxMarkDelay, failures)) {
			return a, err
		}
		q.current = true // the next replica may be behind the one that the caller has read
	}
}

// mark answers askMark.
func (s *Service) mark(ctx context.Context, q *query, m *kvfsm.Machine) (*answer, error) {
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	now, quarter := base.VersionAt(s.cfg.Reader.Now()), base.Version(s.cfg.Retention.Microseconds()/4)
	for needed := now + 4*quarter; ; needed = 1 { // a range that was just proposed counts, however soon it ends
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
		case errors.Is(err, base.ErrIndeterminate): // the step can be repeated, and the caller has written nothing
			return nil, fmt.Errorf("%w: shard %d has not confirmed that it records its changes", base.ErrUnavailable, m.Shard())
		case err != nil:
			return nil, err
		}
		if replica := s.cfg.Reader.Shard(m.Shard()).Replica(); replica == nil || replica.Machine != m {
			return nil, errNotHere(m.Shard())
		}
	}
}

// awaitWriters waits until the prepared transactions that write in r have ended. Some may have been acknowledged, and their puts
// must not count as later ones.
func awaitWriters(ctx context.Context, m *kvfsm.Machine, r base.Range) error {
	for _, t := range m.WriteLocks() {
		if !t.WritesIn(r) {
			continue
		}
		for released := m.Unlocked(t.Txn); released != nil; released = m.Unlocked(t.Txn) {
			select {
			case <-released:
			case <-ctx.Done():
				return base.GivenUp(ctx)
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

// puts answers askPuts. It also returns puts after the resolved version, since a snapshot may show them.
func (s *Service) puts(ctx context.Context, q *query, m *kvfsm.Machine) (_ *answer, err error) {
	if q.current {
		if err := s.cfg.Reader.Log.WaitCurrent(ctx, q.shards); err != nil {
			return nil, err
		}
	}
	a := &answer{clock: s.resolvedIn(m, q.rng)} // before the history is read
	if !m.MayHavePuts(q.rng.Start.Primary, q.after.Before()) {
		return a, nil
	}
	if ctx.Err() != nil {
		return nil, base.GivenUp(ctx)
	}
	const end = math.MaxInt64
	a.changes, a.reached, err = s.cfg.Reader.Store.Changes(nil, storage.ChangeRequest{
		Shard: m.Shard(), After: q.after, To: end, Range: q.rng, PutKeys: true, MaxItems: pageItems, MaxSkipped: pageSkipped,
	})
	a.more = a.reached.Version != end
	return a, err
}

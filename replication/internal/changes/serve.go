package changes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/storage"
)

const (
	pageItems = 1000
	pageBytes = 1 << 20
	// pageSkipped bounds the changes of other ranges that a page passes over in each shard, and so the time for which it holds up other watches.
	pageSkipped = 10 * pageItems
	// maxAnswerBytes bounds the pages of all shards together. Each has one change at least, and an answer has to fit in a message.
	maxAnswerBytes = 8 << 20
	// freshness is the greatest age of a state from which a replica may tell that nothing has changed.
	freshness = 2 * time.Second
	// maxKeeping is how many shards are asked at a time to keep a range.
	maxKeeping = 32
)

// ask has this node answer, if it has current replicas of all shards, or else another one.
func (s *Service) ask(ctx context.Context, q *query) (*answer, error) {
	local, others := s.cfg.Reader.Split(q.shards, base.ReadOptions{})
	if len(others) == 0 {
		return s.serve(ctx, q, local)
	}
	if q.kind == askPutsOf && !s.cfg.UsesFormat(base.Format060) {
		return nil, errOnePrimary
	}
	if s.cfg.CallTimeout != 0 { // a node whose disk hangs still answers pings
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.patience())
		defer cancel()
	}
	buf, err := s.cfg.Reader.Remote.Changes(ctx, others[0], q.append(nil))
	if err != nil {
		return nil, err
	}
	return decodeAnswer(buf)
}

// Handle answers a query of another node.
func (s *Service) Handle(ctx context.Context, request []byte) ([]byte, error) {
	q, err := decodeQuery(request)
	if err != nil {
		return nil, err
	}
	for _, id := range q.shards {
		if int(id) >= len(s.cfg.Reader.Shards) {
			return nil, fmt.Errorf("%w: there is no shard %d", base.ErrInvalid, id)
		}
	}
	local, others := s.cfg.Reader.Split(q.shards, base.ReadOptions{})
	if len(others) > 0 {
		return nil, errNotHere(others[0])
	}
	q.current = true
	a, err := s.serve(ctx, q, local)
	if err != nil {
		return nil, err
	}
	return a.append(nil), nil
}

func errNotHere(id base.ShardID) error {
	return fmt.Errorf("%w: this node has no up-to-date replica of shard %d", base.ErrUnavailable, id)
}

// serve answers a query from the replicas of this node.
func (s *Service) serve(ctx context.Context, q *query, local reads.Local) (a *answer, err error) {
	machines := make([]*kvfsm.Machine, len(q.shards))
	for i, id := range q.shards {
		r := s.cfg.Reader.Shard(id).Replica()
		if r == nil {
			return nil, errNotHere(id)
		}
		machines[i] = r.Machine
	}
	switch q.kind {
	case askBegin:
		if a, err = s.begin(ctx, q, machines); err == nil {
			// If a crash took back the version at which the watch begins, later writes could get lower ones.
			err = s.cfg.Reader.Log.WaitDurable(ctx, q.shards[0], a.clock)
		}
	case askItems:
		if a, err = s.items(ctx, q, machines); err == nil {
			// If a crash took back the write for which an item was left out, no change would report that item.
			err = s.cfg.Reader.Log.WaitDurable(ctx, q.shards[0], a.clock)
		}
	case askMark:
		a, err = s.mark(ctx, q, machines[0])
	case askPuts, askPutsOf:
		a, err = s.puts(ctx, q, machines[0])
	default:
		a, err = s.changes(ctx, q, local, machines)
	}
	if err == nil && (inFlux(machines) || !s.cfg.Reader.Unchanged(local)) {
		err = errNotHere(q.shards[0])
	}
	if err != nil {
		return nil, err
	}
	return a, nil
}

// inFlux reports whether a replica installs a snapshot, or has given up its shards. Its machines may not describe its data then.
func inFlux(machines []*kvfsm.Machine) bool {
	return slices.ContainsFunc(machines, func(m *kvfsm.Machine) bool { return !m.Consistent() })
}

// begin has the changes of a range be kept, and returns since when they are, and the newest version that this node knows after a
// read barrier.
func (s *Service) begin(ctx context.Context, q *query, machines []*kvfsm.Machine) (*answer, error) {
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	// A watch asks again after a quarter of the retention at the latest. Whenever it ends, its range has to be kept for all of the retention.
	now, quarter := base.VersionAt(s.cfg.Reader.Now()), base.Version(s.cfg.Retention.Microseconds()/4)
	keep := s.cfg.Keep
	if q.previous {
		keep = s.cfg.KeepPrevious
	}
	var all errgroup.Group
	all.SetLimit(maxKeeping)
	for _, m := range machines {
		_, until, kept := m.KeptFor(q.rng, q.previous)
		if kept && until > now+6*quarter {
			continue
		}
		all.Go(func() error {
			err := keep(ctx, m.Shard(), q.rng, now+8*quarter)
			if kept && until > now+quarter && errors.Is(err, base.ErrNoSpace) {
				return nil // there may be space when the watch asks again
			}
			if errors.Is(err, base.ErrIndeterminate) { // the step can be repeated, and the caller has written nothing
				return fmt.Errorf("%w: shard %d has not confirmed that it records its changes", base.ErrUnavailable, m.Shard())
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	if err := s.cfg.Reader.Log.WaitCurrent(ctx, q.shards); err != nil {
		return nil, err
	}
	if q.previous && slices.ContainsFunc(machines, func(m *kvfsm.Machine) bool { return m.HasSharedAdds(q.rng) }) {
		return nil, fmt.Errorf("%w: the group of shard %d is not recording all previous values yet", base.ErrUnavailable, q.shards[0])
	}
	a := &answer{clock: s.newest(machines)}
	for _, m := range machines {
		since, _, kept := m.KeptFor(q.rng, q.previous)
		if !kept {
			return nil, fmt.Errorf("%w: shard %d is not recording its changes yet", base.ErrUnavailable, m.Shard())
		}
		a.reached.Version = max(a.reached.Version, since)
	}
	// A history that has begun for another watch in this moment may be known before its version is.
	a.clock = max(a.clock, a.reached.Version)
	return a, nil
}

// newest returns a version that nothing exceeds which the replicas show.
func (s *Service) newest(machines []*kvfsm.Machine) (newest base.Version) {
	if s.cfg.Reader.Log.ConsistentSnapshots() {
		return s.cfg.Reader.Log.NewestVersion()
	}
	for _, m := range machines {
		newest = max(newest, m.Clock())
	}
	return newest
}

// resolved returns the version up to which the histories of all replicas are complete.
func (s *Service) resolved(machines []*kvfsm.Machine) base.Version {
	least := s.cfg.Log.Resolved(machines[0])
	for _, m := range machines[1:] {
		least = min(least, s.cfg.Log.Resolved(m))
	}
	return least
}

// changes returns the changes behind a position. If there are none, it waits for a while.
func (s *Service) changes(ctx context.Context, q *query, local reads.Local, machines []*kvfsm.Machine) (*answer, error) {
	if err := s.recent(ctx, q.shards); err != nil {
		return nil, err
	}
	s.cfg.Reader.ExpectCommits(ctx, q.shards, q.wait)
	to, err := s.await(ctx, q, local, machines)
	if err == nil && q.wait > 0 && to <= q.after.Before() && s.heldUp(machines, to) {
		err = fmt.Errorf("%w: an unresolved transaction is delaying the changes of shard %d", base.ErrUnavailable, q.shards[0])
	}
	if err != nil || to <= q.after.Before() {
		return &answer{reached: q.after}, err
	}
	if q.to != 0 {
		to = min(to, q.to)
	}
	if q.kind == askProgress {
		changed := slices.ContainsFunc(machines, func(m *kvfsm.Machine) bool { return max(m.Changed(), m.Dropped()) > q.after.Before() })
		return &answer{reached: base.Position{Version: to}, more: changed}, nil
	}
	if err := s.beginReading(ctx); err != nil {
		return nil, err
	}
	defer func() { <-s.reading }()
	a, err := s.read(q, machines, to)
	if err != nil {
		return nil, err
	}
	if inFlux(machines) {
		return nil, errNotHere(q.shards[0])
	}
	// The histories were read first, and only then is asked which changes were removed: see Machine.KeptSince.
	if q.kind == askKeys {
		a.more = slices.ContainsFunc(machines, func(m *kvfsm.Machine) bool { return max(m.TrimmedTo(), m.Dropped()) > q.after.Before() })
		return a, nil
	}
	for _, m := range machines {
		if since, _, kept := m.KeptFor(q.rng, q.previous); !kept || since > q.after.Before() {
			return nil, fmt.Errorf("%w: the history of shard %d starts at %v", base.ErrTooOld, m.Shard(), since.Time())
		}
	}
	lacksPrevious := func(c storage.Change) bool { return c.Kind == base.EventPut && c.Previous == nil }
	if q.previous && slices.ContainsFunc(a.changes, lacksPrevious) {
		return nil, fmt.Errorf("%w: the history lacks the previous value of a change", base.ErrTooOld)
	}
	return a, nil
}

// heldUp reports whether replicas whose histories are complete up to a version show later writes. To say "nothing new" would be untrue then.
func (s *Service) heldUp(machines []*kvfsm.Machine, to base.Version) bool {
	return !s.cfg.Reader.Log.ConsistentSnapshots() && slices.ContainsFunc(machines, func(m *kvfsm.Machine) bool {
		return m.ShownClock() > to && m.Resolved() == to
	})
}

// recent returns once the replicas of this node lack no write that was acknowledged longer than freshness ago.
func (s *Service) recent(ctx context.Context, shards []base.ShardID) error {
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	return s.cfg.Reader.Log.WaitRecent(ctx, shards, freshness)
}

// await returns how far the histories are complete, once that is behind the position of the query or its time is over. It fails as soon
// as the replicas are replaced, or are those of several groups: no progress of theirs would end the wait.
func (s *Service) await(ctx context.Context, q *query, local reads.Local, machines []*kvfsm.Machine) (base.Version, error) {
	var over <-chan time.Time
	progress := s.cfg.Log.Progress(machines[0])
	for {
		seen := progress.Reached()
		to := s.resolved(machines)
		if to > q.after.Before() || q.wait == 0 {
			return to, nil
		}
		rearranged := s.cfg.Reader.Rearranged.Changed()
		if !s.cfg.Reader.Unchanged(local) || slices.ContainsFunc(machines, func(m *kvfsm.Machine) bool { return s.cfg.Log.Progress(m) != progress }) {
			return 0, errNotHere(q.shards[0])
		}
		if over == nil {
			timer := time.NewTimer(q.wait)
			defer timer.Stop()
			over = timer.C
		}
		ready := progress.Await(seen + 1)
		if ready == nil {
			continue
		}
		select {
		case <-ready:
			continue
		case <-rearranged:
			progress.Forget(ready)
		case <-over:
			progress.Forget(ready)
			return to, nil
		case <-ctx.Done():
			progress.Forget(ready)
			return 0, base.GivenUp(ctx)
		case <-s.ctx.Done():
			progress.Forget(ready)
			return 0, base.ErrClosed
		}
	}
}

func (s *Service) beginReading(ctx context.Context) error {
	select {
	case s.reading <- struct{}{}:
		return nil
	case <-ctx.Done():
		return base.GivenUp(ctx)
	}
}

// read returns a page of the changes up to a version, of all shards together.
func (s *Service) read(q *query, machines []*kvfsm.Machine, to base.Version) (a *answer, err error) {
	a = &answer{reached: base.Position{Version: to}}
	read, bytes := 0, 0
	wanted := q.rng
	if q.kind == askChanges && wanted != base.Feed() { // a hub asks for the keys of all watches, the feed included
		wanted = base.WithoutFeedRecords(wanted)
	}
	for _, m := range machines {
		if m.Changed() <= q.after.Before() {
			continue
		}
		var reached base.Position
		before := len(a.changes)
		a.changes, reached, err = s.cfg.Reader.Store.Changes(a.changes, storage.ChangeRequest{
			// What is behind the page of another shard would be read again.
			Shard: m.Shard(), After: q.after, To: a.reached.Version, Range: wanted, KeysOnly: q.keysOnly || q.kind == askKeys,
			Previous: q.previous, MaxItems: pageItems, MaxSkipped: pageSkipped, MaxBytes: max(pageBytes/len(machines), pageBytes/16),
		})
		if err != nil {
			return nil, err
		}
		if read++; reached.Compare(a.reached) < 0 {
			a.reached = reached
		}
		if bytes += bytesOf(a.changes[before:]); bytes > maxAnswerBytes {
			a.changes = merge(a.changes, a.reached)
			a.cut(maxAnswerBytes / 2) // so that the next shard does not cause another merge
			bytes = bytesOf(a.changes)
		}
	}
	if read > 1 {
		a.changes = merge(a.changes, a.reached)
	}
	return a, nil
}

func bytesOf(list []storage.Change) (bytes int) {
	for i := range list {
		bytes += list[i].Bytes()
	}
	return bytes
}

// cut ends an answer, whose changes are in their order, with the change that reaches a size.
func (a *answer) cut(bytes int) {
	for i := 1; i < len(a.changes); i++ {
		last, next := &a.changes[i-1], &a.changes[i]
		if bytes -= last.Bytes(); bytes > 0 || last.Position() == next.Position() {
			continue
		}
		if a.reached = last.Position(); last.Version < next.Version {
			a.reached = base.Position{Version: next.Version - 1}
		}
		a.changes = slices.Delete(a.changes, i, len(a.changes))
		return
	}
}

// merge returns the changes up to a position in their order. It sorts their places, since a change is large.
func merge(list []storage.Change, to base.Position) []storage.Change {
	type place struct {
		version base.Version
		at      int
	}
	places := make([]place, 0, len(list))
	for i := range list {
		if list[i].Position().Compare(to) <= 0 {
			places = append(places, place{list[i].Version, i})
		}
	}
	slices.SortFunc(places, func(x, y place) int {
		if x.version != y.version {
			return cmp.Compare(x.version, y.version)
		}
		return list[x.at].Position().Compare(list[y.at].Position())
	})
	merged := make([]storage.Change, len(places))
	for i, p := range places {
		merged[i] = list[p.at]
	}
	return merged
}

// items returns the items behind a key, as of the version of a position up to which everything is final. An item that has
// changed since is left out: the change is in the history behind that version.
func (s *Service) items(ctx context.Context, q *query, machines []*kvfsm.Machine) (*answer, error) {
	if err := s.recent(ctx, q.shards); err != nil {
		return nil, err
	}
	if s.resolved(machines) < q.to {
		return nil, fmt.Errorf("%w: this replica of shard %d lags behind", base.ErrUnavailable, q.shards[0])
	}
	if err := s.beginReading(ctx); err != nil {
		return nil, err
	}
	defer func() { <-s.reading }()
	sn, err := s.cfg.Reader.Store.NewSnapshot()
	if err != nil {
		return nil, err
	}
	defer func() { _ = sn.Close() }()
	a, err := s.readItems(ctx, sn, q)
	if err != nil {
		return nil, err
	}
	a.clock = s.newest(machines)
	for _, m := range machines {
		if since, _, kept := m.KeptFor(q.rng, q.previous); !kept || since > q.to {
			return nil, fmt.Errorf("%w: the history of shard %d starts at %v", base.ErrTooOld, m.Shard(), since.Time())
		}
	}
	return a, nil
}

// readItems reads one answer of existing items. Merging several shards reads ahead on each of them, and that work
// is lost when the answer ends. So the answer continues until it is twice as large as the read-ahead, if it may.
func (s *Service) readItems(ctx context.Context, sn *storage.Snapshot, q *query) (*answer, error) {
	perShard := max(pageBytes/len(q.shards), pageBytes/16)
	scan := sn.ScanShards(q.shards, storage.PageRequest{
		Range: q.rng.After(q.after.Key, false), KeysOnly: q.keysOnly, Now: uint64(max(base.VersionAt(s.cfg.Reader.Now()), q.to)),
		MaxBytes: perShard,
	})
	defer scan.Close()
	a, items, bytes := &answer{}, 0, 0
	for {
		page, more, err := scan.Page(ctx, pageItems-items)
		if err != nil {
			return nil, err
		}
		a.more, a.changes = more, slices.Grow(a.changes, len(page))
		for _, it := range page {
			if bytes >= maxAnswerBytes {
				a.more = true
				return a, nil
			}
			c := changeOf(it)
			a.reached.Key, items, bytes, perShard = it.Key, items+1, bytes+c.Bytes(), max(perShard, c.Bytes())
			if it.Version <= q.to {
				a.changes = append(a.changes, c)
			}
		}
		if !more || items >= pageItems || bytes >= min(2*(len(q.shards)-1)*perShard, maxAnswerBytes) {
			return a, nil
		}
	}
}

func changeOf(it base.Item) storage.Change {
	return storage.Change{
		Kind: base.EventPut, Version: it.Version, Key: it.Key,
		Record: storage.Record{Version: it.Version, ExpiresAt: uint64(base.VersionAt(it.ExpiresAt)), Value: it.Value},
	}
}

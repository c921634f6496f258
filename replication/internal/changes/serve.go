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
	// pageSkipped bounds the changes of other ranges that a page skips in each shard, and thus how long it holds up other watches.
	pageSkipped = 10 * pageItems
	// maxAnswerBytes bounds the pages of all shards together. Each page has at least one change, and an answer has to fit in a message.
	maxAnswerBytes = 8 << 20
	// maxStaleness is how stale a replica may be at most when it reports that nothing has changed.
	maxStaleness = 2 * time.Second
	// maxParallelKeeps is how many shards are asked at a time to record the changes of a range.
	maxParallelKeeps = 32
)

// ask answers a query on this node if it has current replicas of all the shards, and otherwise sends it to another node.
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
		ctx, cancel = context.WithTimeout(ctx, s.silenceTimeout())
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
			// If a crash undid the version at which the watch begins, later writes could get lower versions.
			err = s.cfg.Reader.Log.WaitDurable(ctx, q.shards[0], a.clock)
		}
	case askItems:
		if a, err = s.items(ctx, q, machines); err == nil {
			// An item is left out if a newer write has replaced it. If a crash undid that write, no change would report the item.
			err = s.cfg.Reader.Log.WaitDurable(ctx, q.shards[0], a.clock)
		}
	case askMark:
		a, err = s.mark(ctx, q, machines[0])
	case askPuts, askPutsOf:
		a, err = s.puts(ctx, q, machines[0])
	default:
		a, err = s.changes(ctx, q, local, machines)
	}
	if err == nil && (anyInconsistent(machines) || !s.cfg.Reader.Unchanged(local)) {
		err = errNotHere(q.shards[0])
	}
	if err != nil {
		return nil, err
	}
	return a, nil
}

// anyInconsistent reports whether a replica is installing a snapshot, or has given up its shards. Its machines may not describe its data then.
func anyInconsistent(machines []*kvfsm.Machine) bool {
	return slices.ContainsFunc(machines, func(m *kvfsm.Machine) bool { return !m.Consistent() })
}

// begin answers askBegin. It makes the shards record the changes of a range. It returns the version from which they are recorded, and
// the newest version that this node knows after a read barrier.
func (s *Service) begin(ctx context.Context, q *query, machines []*kvfsm.Machine) (*answer, error) {
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	// A watch renews its range after a quarter of the retention at the latest, and the range must stay recorded for the whole retention
	// after the watch ends. So a range is extended to twice the retention once less than one and a half remain.
	now, quarter := base.VersionAt(s.cfg.Reader.Now()), base.Version(s.cfg.Retention.Microseconds()/4)
	keep := s.cfg.Keep
	if q.previous {
		keep = s.cfg.KeepPrevious
	}
	var all errgroup.Group
	all.SetLimit(maxParallelKeeps)
	for _, m := range machines {
		_, until, kept := m.KeptFor(q.rng, q.previous)
		if kept && until > now+6*quarter {
			continue
		}
		all.Go(func() error {
			err := keep(ctx, m.Shard(), q.rng, now+8*quarter)
			if kept && until > now+quarter && errors.Is(err, base.ErrNoSpace) {
				return nil // the range is recorded until the next renewal, and there may be space by then
			}
			if errors.Is(err, base.ErrIndeterminate) { // report a retryable error: the command is idempotent, and the caller has written nothing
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
	// If another watch has just started the history, its starting version can be known before the shard's clock shows it.
	a.clock = max(a.clock, a.reached.Version)
	return a, nil
}

// newest returns a version that no visible write of the replicas exceeds.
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

// changes answers askProgress, askKeys and askChanges. If there are no changes after the query's position, it waits for up to q.wait.
func (s *Service) changes(ctx context.Context, q *query, local reads.Local, machines []*kvfsm.Machine) (*answer, error) {
	if err := s.waitRecent(ctx, q.shards); err != nil {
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
	if anyInconsistent(machines) {
		return nil, errNotHere(q.shards[0])
	}
	// Check for removed changes only after reading the histories, so that no removal is missed; see kvfsm.Machine.KeptSince.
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

// heldUp reports whether a replica shows writes after the version to, although an unresolved transaction keeps its history complete
// only up to that version. It would then be wrong to report that nothing has changed.
func (s *Service) heldUp(machines []*kvfsm.Machine, to base.Version) bool {
	return !s.cfg.Reader.Log.ConsistentSnapshots() && slices.ContainsFunc(machines, func(m *kvfsm.Machine) bool {
		return m.VisibleClock() > to && m.Resolved() == to
	})
}

// waitRecent waits until the replicas of this node have every write that was acknowledged more than maxStaleness ago.
func (s *Service) waitRecent(ctx context.Context, shards []base.ShardID) error {
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	return s.cfg.Reader.Log.WaitRecent(ctx, shards, maxStaleness)
}

// await returns the version up to which the histories are complete, once that is past the query's position or q.wait has elapsed. It
// fails as soon as the replicas are replaced or belong to several groups, because the progress that it waits for might then never come.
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
			return 0, base.ContextEndedError(ctx)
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
		return base.ContextEndedError(ctx)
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
			// Changes beyond the end of another shard's page would be discarded and read again.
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
			a.truncate(maxAnswerBytes / 2) // so that the next shard does not cause another merge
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

// truncate truncates an answer after the change at which its size reaches bytes. The changes must be sorted by position.
func (a *answer) truncate(bytes int) {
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

// merge returns the changes up to a position, sorted by position. It sorts their indexes, since a storage.Change is large.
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

// items answers askItems. It returns the items after a key as of the version q.to, up to which the histories must be complete. An item
// that has changed since then is left out, because the history reports that change.
func (s *Service) items(ctx context.Context, q *query, machines []*kvfsm.Machine) (*answer, error) {
	if err := s.waitRecent(ctx, q.shards); err != nil {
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

// readItems reads one answer of existing items. Merging several shards reads ahead on each of them, and that work is lost when the
// answer ends. So the answer continues until it is twice as large as the read-ahead, within pageItems and maxAnswerBytes.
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

package kvfsm

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// These limits decide what replicas store, so they are part of the format of logentry.StepClear.
const (
	// maxListedKeys is the number of keys up to which the deletion of a primary is reported key by key.
	maxListedKeys = 256
	// maxRemovalPages is the number of pages after which a command stops at the next primary, so that it delays other writes by
	// only milliseconds.
	maxRemovalPages = 16
)

// removals lists the events that watches get for a range deletion on one shard. No event spans primaries, because other shards
// delete theirs at other versions.
type removals struct {
	scanner *storage.Scanner
	shard   base.ShardID
	version base.Version

	changes []storage.Change
	pages   int      // number of non-empty pages read
	listed  base.Key // the keys before this one are in changes
	resume  base.Key // if not zero, the list is full and the command deletes only the keys before this one
}

// listRemovals returns the events for the watched keys in r. resume is the key at which the deletion has to stop, or zero if it
// may cover all of r. It reads from storage, not from a batch, see logentry.Command.ScansStore.
func (m *Machine) listRemovals(r base.Range, version base.Version) (_ []storage.Change, resume base.Key, _ error) {
	var watched []base.Range
	for _, w := range m.history.list() {
		if !w.isFeed() && !w.KeysOnly && w.Range.Overlaps(r) {
			watched = append(watched, base.Intersection(w.Range, r))
		}
	}
	if len(watched) == 0 {
		return nil, resume, nil
	}
	slices.SortStableFunc(watched, func(a, b base.Range) int { return a.Start.Compare(b.Start) })
	snap, err := m.store.NewSnapshot()
	if err != nil {
		return nil, resume, err
	}
	defer snap.Close()
	list := removals{scanner: snap.Scan(), shard: m.shard, version: version}
	defer list.scanner.Close()
	for _, span := range watched {
		for more := true; more && list.resume.IsZero(); {
			if more, err = list.addPage(base.Intersection(span, base.Range{Start: list.listed})); err != nil {
				return nil, resume, err
			}
		}
	}
	return list.changes, list.resume, nil
}

// addPage lists the first primaries of a range, and reports whether the range may have more.
func (l *removals) addPage(r base.Range) (more bool, _ error) {
	items, _, err := l.scanner.Page(context.Background(), nil, storage.PageRequest{
		Shard: l.shard, Range: r, KeysOnly: true, MaxItems: maxListedKeys + 1,
	})
	if err != nil || len(items) == 0 {
		return false, err
	}
	first, last := items[0].Key.Primary, items[len(items)-1].Key.Primary
	if l.pages >= maxRemovalPages && first != l.listed.Primary {
		l.resume = base.Key{Primary: first}
		return false, nil
	}
	l.pages++
	more = len(items) > maxListedKeys
	if more && first == last {
		gone := base.Intersection(r, base.Primary(first))
		l.changes = append(l.changes, storage.Change{Kind: base.EventDeleteRange, Version: l.version, Key: gone.Start, End: gone.End})
		l.listed = gone.End
		return true, nil
	}
	for _, item := range items {
		if more && item.Key.Primary == last { // left for the next page, which shows how many keys this primary has
			break
		}
		kind := base.EventDelete
		if !item.ExpiresAt.IsZero() && base.VersionAt(item.ExpiresAt) <= l.version {
			kind = base.EventExpire
		}
		l.changes = append(l.changes, storage.Change{Kind: kind, Version: l.version, Key: item.Key})
		l.listed = base.OneKey(item.Key).End
	}
	return more, nil
}

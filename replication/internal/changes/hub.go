package changes

import (
	"context"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

const (
	// hubWait is how long a hub's query waits for a change. The next query checks again that the serving replica is current.
	hubWait = 2 * time.Second
	// hubLinger is how long a hub keeps running without watches, because a client that polls will be back.
	hubLinger = 10 * time.Second
	// hubPause is the pause after a failed request, and between two commands that advance a clock.
	hubPause = 10 * time.Millisecond
	// fewWatches is the number of watches up to which a hub wakes all of them after any change, since that costs less than finding out
	// which of them are affected.
	fewWatches = 4
)

// hub learns of new changes in the shards of one raft group, and wakes the watches that they affect.
type hub struct {
	s      *Service
	group  base.GroupID
	shards []base.ShardID // all shards of the group, sorted

	mu        sync.Mutex    // protects the fields below, and the mutable fields of the subscriptions
	at        base.Position // the subscriptions have been told of all changes up to here; zero at first
	freshAsOf time.Time     // the position at includes all writes that were acknowledged before this time
	stopped   bool          // the hub has stopped: it was unused, the group's shards have changed, or the Service is closed
	idle      time.Time     // when the last watch left
	count     int
	narrow    map[string]map[*subscription]struct{} // watches of a single primary, by that primary
	wide      map[*subscription]struct{}            // all others
	waiting   map[*subscription]struct{}            // watches that wait for the hub to reach a version
	advancing bool                                  // a goroutine is running advance
}

// subscription is the registration of a watch with a hub. Its mutable fields are protected by hub.mu.
type subscription struct {
	hub *hub
	r   base.Range
	// wake has a capacity of 1, and belongs to the watch.
	wake chan struct{}
	// first and last bound the versions of the changes in r that the watch may not have read yet. last is 0 if there are none.
	first, last base.Version
	want        base.Version // while in hub.waiting: the version at which the watch is woken
}

// subscribe registers a watch with the hub of a group, and starts the hub if necessary. read is the version up to which the
// watch has read all changes.
func (s *Service) subscribe(group base.GroupID, r base.Range, read base.Version, wake chan struct{}) *subscription {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hubs[group]
	if h == nil {
		h = s.newHub(group)
		s.hubs[group] = h
	}
	sub := &subscription{hub: h, r: r, wake: wake}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.at.Version > read { // even if the hub has processed only a part of that version
		sub.first, sub.last = read+1, h.at.Version
	}
	h.count++
	if p, single := r.SinglePrimary(); single {
		if h.narrow[p] == nil {
			h.narrow[p] = map[*subscription]struct{}{}
		}
		h.narrow[p][sub] = struct{}{}
	} else {
		h.wide[sub] = struct{}{}
	}
	return sub
}

// newHub starts the hub of a group.
func (s *Service) newHub(group base.GroupID) *hub {
	h := &hub{
		s: s, group: group,
		narrow: map[string]map[*subscription]struct{}{}, wide: map[*subscription]struct{}{}, waiting: map[*subscription]struct{}{},
	}
	for _, id := range s.cfg.Reader.AllShards {
		if s.cfg.GroupOf(id) == group {
			h.shards = append(h.shards, id)
		}
	}
	if !s.tasks.Spawn(h.run) {
		h.stopped = true
	}
	return h
}

// end removes a subscription from its hub.
func (sub *subscription) end() {
	h := sub.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.waiting, sub)
	if p, single := sub.r.SinglePrimary(); !single {
		delete(h.wide, sub)
	} else if delete(h.narrow[p], sub); len(h.narrow[p]) == 0 {
		delete(h.narrow, p)
	}
	if h.count--; h.count == 0 {
		h.idle = time.Now()
	}
}

// state is a snapshot of a subscription and its hub. The hub has seen all changes up to the version seen; freshAsOf and stopped are
// copies of its fields.
type state struct {
	seen      base.Version
	freshAsOf time.Time
	last      base.Version // the highest version of the changes that the watch has not read; 0 if there are none
	stopped   bool
}

func (sub *subscription) state() state {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	return state{sub.hub.at.Before(), sub.hub.freshAsOf, sub.last, sub.hub.stopped}
}

// mayHave reports whether there may be changes in (after, to] that the watch has not read. No unread change is older than first.
func (sub *subscription) mayHave(after, to base.Version) (first base.Version, may bool) {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	return sub.first, sub.last > after && sub.first <= to
}

// unreadAfter returns a version up to which the watch has read all changes in its range.
func (sub *subscription) unreadAfter() base.Version {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	if sub.last != 0 {
		return sub.first - 1
	}
	return sub.hub.at.Before()
}

// read records that the watch has read all changes up to a version.
func (sub *subscription) read(to base.Version) {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	if sub.last <= to {
		sub.first, sub.last = 0, 0
	} else {
		sub.first = max(sub.first, to+1)
	}
}

// await arranges for the watch to be woken once the hub has seen version v. If necessary, the hub advances the group's clock that far.
func (sub *subscription) await(v base.Version) {
	h := sub.hub
	h.mu.Lock()
	if h.at.Before() >= v {
		h.mu.Unlock()
		sub.signal()
		return
	}
	sub.want, h.waiting[sub] = v, struct{}{}
	advancing := h.advancing
	h.advancing = true
	h.mu.Unlock()
	if !advancing {
		h.s.tasks.Spawn(h.advance) // refused only once the Service is closed
	}
}

func (sub *subscription) signal() {
	select {
	case sub.wake <- struct{}{}:
	default:
	}
}

// changed records that there are changes with versions in [from, to], and wakes the watch. REQUIRES: hub.mu is held.
func (sub *subscription) changed(from, to base.Version) {
	if sub.last == 0 || from < sub.first {
		sub.first = from
	}
	sub.last = max(sub.last, to)
	sub.signal()
}

// run follows the changes of the group until its shards change, or nobody watches it.
func (h *hub) run() {
	defer h.stop()
	ctx := h.s.ctx
	for ctx.Err() == nil && h.current() && !h.abandoned() {
		q := h.next()
		began := time.Now()
		a, err := h.s.ask(ctx, q)
		if err != nil {
			h.pause()
			continue
		}
		h.handleAnswer(a, began.Add(-maxStaleness))
	}
}

// current reports whether the group still has its shards.
func (h *hub) current() bool {
	for _, id := range h.shards {
		if h.s.cfg.GroupOf(id) != h.group {
			return false
		}
	}
	return len(h.shards) > 0
}

// covers reports whether the hub follows all these shards. It may not if it was started during a regrouping, while the node was
// assigning the shards to their new group one by one.
func (h *hub) covers(shards []base.ShardID) bool {
	return !slices.ContainsFunc(shards, func(id base.ShardID) bool { _, found := slices.BinarySearch(h.shards, id); return !found })
}

// abandoned reports whether the hub was stopped, or has had no watch for hubLinger. In the second case it marks the hub as stopped.
func (h *hub) abandoned() bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped = h.stopped || h.count == 0 && !h.idle.IsZero() && time.Since(h.idle) >= hubLinger
	return h.stopped
}

// stop unregisters the hub and wakes all its watches, which then subscribe to a new hub.
func (h *hub) stop() {
	h.s.mu.Lock()
	if h.s.hubs[h.group] == h {
		delete(h.s.hubs, h.group)
	}
	h.s.mu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped = true
	for sub := range h.all {
		sub.signal()
	}
}

// all yields the subscriptions. REQUIRES: mu is held.
func (h *hub) all(yield func(*subscription) bool) {
	for _, subs := range h.narrow {
		for sub := range subs {
			if !yield(sub) {
				return
			}
		}
	}
	for sub := range h.wide {
		if !yield(sub) {
			return
		}
	}
}

// next returns the query for the changes after the position of the hub.
func (h *hub) next() *query {
	h.mu.Lock()
	defer h.mu.Unlock()
	q := &query{kind: askKeys, shards: h.shards, after: h.at, wait: hubWait, keysOnly: true}
	if h.at == (base.Position{}) || h.count <= fewWatches && h.at.Key.IsZero() {
		q.kind = askProgress
	}
	return q
}

// handleAnswer processes the answer to a query of the hub: it wakes the affected watches, and advances the hub's position.
func (h *hub) handleAnswer(a *answer, fresh time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if a.reached.Compare(h.at) > 0 {
		if a.more {
			for sub := range h.all {
				sub.changed(h.at.Before()+1, a.reached.Version)
			}
		}
		h.dispatch(a.changes)
		h.at = a.reached
	}
	if fresh.After(h.freshAsOf) {
		h.freshAsOf = fresh
	}
	for sub := range h.waiting {
		if sub.want <= h.at.Before() {
			delete(h.waiting, sub)
			sub.signal()
		}
	}
}

// dispatch passes changes to the subscriptions that they affect. It sorts the list by key, and each subscription searches it once for its
// range. So larger pages take little longer, and a hub that lags can catch up. REQUIRES: mu is held.
func (h *hub) dispatch(list []storage.Change) {
	list = slices.DeleteFunc(list, func(c storage.Change) bool {
		if c.Kind == base.EventDeleteRange {
			h.dispatchRangeDeletion(&c)
		}
		return c.Kind == base.EventDeleteRange
	})
	if len(list) == 0 {
		return
	}
	slices.SortFunc(list, func(a, b storage.Change) int { return a.Key.Compare(b.Key) })
	for i := range list {
		if primary := list[i].Key.Primary; i == 0 || primary != list[i-1].Key.Primary {
			for sub := range h.narrow[primary] {
				sub.search(list[i:])
			}
		}
	}
	for sub := range h.wide {
		sub.search(list)
	}
}

// dispatchRangeDeletion passes a range deletion, which is within one primary, to the subscriptions that it affects. REQUIRES: mu is held.
func (h *hub) dispatchRangeDeletion(c *storage.Change) {
	for _, subs := range [...]map[*subscription]struct{}{h.narrow[c.Key.Primary], h.wide} {
		for sub := range subs {
			if c.Touches(sub.r) {
				sub.changed(c.Version, c.Version)
			}
		}
	}
}

// search records those changes of a list that are in the subscription's range. The list is sorted by key. REQUIRES: hub.mu is held.
func (sub *subscription) search(list []storage.Change) {
	at := sort.Search(len(list), func(i int) bool { return list[i].Key.Compare(sub.r.Start) >= 0 })
	first, last := base.Version(math.MaxUint64), base.Version(0)
	for ; at < len(list) && sub.r.Contains(list[at].Key); at++ {
		first, last = min(first, list[at].Version), max(last, list[at].Version)
	}
	if last != 0 {
		sub.changed(first, last)
	}
}

// advance moves the clock of the group up to the present, so that an idle group does not hold up the changes of other groups. It repeats
// that while watches wait, because a command may fail, or get a version below the one that they wait for.
func (h *hub) advance() {
	for h.s.ctx.Err() == nil && h.awaited() {
		ctx, cancel := context.WithTimeout(h.s.ctx, hubWait)
		_ = h.s.cfg.Advance(ctx, h.shards[0])
		cancel()
		h.pause()
	}
}

// awaited reports whether watches are waiting, so that advance must continue. If not, the next call of await starts advance again.
func (h *hub) awaited() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.advancing = len(h.waiting) > 0 && !h.stopped
	return h.advancing
}

func (h *hub) pause() {
	select {
	case <-time.After(hubPause):
	case <-h.s.ctx.Done():
	}
}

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
	// hubWait is how long a hub waits for a change before it looks whether the replica that answers is current.
	hubWait = 2 * time.Second
	// hubLinger is how long a hub goes on without watches: a client that polls comes again.
	hubLinger = 10 * time.Second
	// hubPause is the pause after a failed request, and between two commands that advance a clock.
	hubPause = 10 * time.Millisecond
	// fewWatches is up to how many watches a hub wakes all of them after a change, since that costs less than to find the
	// watches that it concerns.
	fewWatches = 4
)

// hub learns of new changes in the shards of one raft group, and tells the watches that they concern.
type hub struct {
	s      *Service
	group  base.GroupID
	shards []base.ShardID // all of the group, in their order

	mu        sync.Mutex    // protects what follows, and what subscriptions say
	at        base.Position // up to which the watches know where there are changes; zero at first
	fresh     time.Time     // at includes all writes that were acknowledged before
	over      bool          // the group has other shards now, or the Service is closed
	idle      time.Time     // since when there are no watches
	count     int
	narrow    map[string]map[*subscription]struct{} // watches of one primary
	wide      map[*subscription]struct{}            // all others
	waiting   map[*subscription]struct{}            // those that want a version
	advancing bool                                  // a goroutine runs advance
}

// subscription is a watch as its hub knows it. Its fields are protected by hub.mu.
type subscription struct {
	hub *hub
	r   base.Range
	// wake has one slot, and belongs to the watch.
	wake chan struct{}
	// first and last are the versions between which there may be changes in r that the watch has not read; last is 0 if there
	// are none.
	first, last base.Version
	want        base.Version // the watch is woken once this is seen, if it is in hub.waiting
}

// subscribe returns a subscription to the hub of a group for a watch that has read all changes up to a version.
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
	if h.at.Version > read { // also if the hub has told only a part of that version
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
		h.over = true
	}
	return h
}

// end ends a subscription.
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

// state tells a watch how far its hub is.
type state struct {
	seen  base.Version
	fresh time.Time
	last  base.Version // of the changes that the watch has not read; 0 = none
	over  bool
}

func (sub *subscription) state() state {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	return state{sub.hub.at.Before(), sub.hub.fresh, sub.last, sub.hub.over}
}

// mayHave reports whether there may be changes in (after, to] that the watch has not read. There are none before first.
func (sub *subscription) mayHave(after, to base.Version) (first base.Version, may bool) {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	return sub.first, sub.last > after && sub.first <= to
}

// unreadAfter returns a version up to which there are no changes that the watch has not read.
func (sub *subscription) unreadAfter() base.Version {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	if sub.last != 0 {
		return sub.first - 1
	}
	return sub.hub.at.Before()
}

// read says that the watch has read all changes up to a version.
func (sub *subscription) read(to base.Version) {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	if sub.last <= to {
		sub.first, sub.last = 0, 0
	} else {
		sub.first = max(sub.first, to+1)
	}
}

// await has the watch be woken once a version is seen. If the clock of the group has to move for that, it does.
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

// changed notes changes in (from, to], and wakes the watch. REQUIRES: hub.mu is held.
func (sub *subscription) changed(from, to base.Version) {
	if sub.last == 0 || from < sub.first {
		sub.first = from
	}
	sub.last = max(sub.last, to)
	sub.signal()
}

// run follows the group until it has other shards, or nobody watches.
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
		h.note(a, began.Add(-freshness))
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

// covers reports whether the hub follows these shards. It does not if it was started while a node gave shards to their new group one by one.
func (h *hub) covers(shards []base.ShardID) bool {
	return !slices.ContainsFunc(shards, func(id base.ShardID) bool { _, found := slices.BinarySearch(h.shards, id); return !found })
}

// abandoned reports whether the hub was stopped, or has had no watch for a while. Then no watch can subscribe any more.
func (h *hub) abandoned() bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.over = h.over || h.count == 0 && !h.idle.IsZero() && time.Since(h.idle) >= hubLinger
	return h.over
}

// stop has all watches look for the hub that takes over.
func (h *hub) stop() {
	h.s.mu.Lock()
	if h.s.hubs[h.group] == h {
		delete(h.s.hubs, h.group)
	}
	h.s.mu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.over = true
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

// next returns the query for the changes behind the position of the hub.
func (h *hub) next() *query {
	h.mu.Lock()
	defer h.mu.Unlock()
	q := &query{kind: askKeys, shards: h.shards, after: h.at, wait: hubWait, keysOnly: true}
	if h.at == (base.Position{}) || h.count <= fewWatches && h.at.Key.IsZero() {
		q.kind = askProgress
	}
	return q
}

// note takes in an answer.
func (h *hub) note(a *answer, fresh time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if a.reached.Compare(h.at) > 0 {
		if a.more {
			for sub := range h.all {
				sub.changed(h.at.Before()+1, a.reached.Version)
			}
		}
		h.tell(a.changes)
		h.at = a.reached
	}
	if fresh.After(h.fresh) {
		h.fresh = fresh
	}
	for sub := range h.waiting {
		if sub.want <= h.at.Before() {
			delete(h.waiting, sub)
			sub.signal()
		}
	}
}

// tell notes changes with the watches that they concern. Each watch searches for its range once, so a hub that is behind takes
// little longer for its larger pages, and catches up. tell reorders the list. REQUIRES: mu is held.
func (h *hub) tell(list []storage.Change) {
	list = slices.DeleteFunc(list, func(c storage.Change) bool {
		if c.Kind == base.EventDeleteRange {
			h.tellRemoval(&c)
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

// tellRemoval notes the removal of a range, which is within one primary. REQUIRES: mu is held.
func (h *hub) tellRemoval(c *storage.Change) {
	for _, subs := range [...]map[*subscription]struct{}{h.narrow[c.Key.Primary], h.wide} {
		for sub := range subs {
			if c.Touches(sub.r) {
				sub.changed(c.Version, c.Version)
			}
		}
	}
}

// search notes those changes of a list, which is ordered by key, that are in the range. REQUIRES: hub.mu is held.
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

// advance moves the clock of the group up to the present, so that it does not hold up changes of other groups. It does so again while
// watches wait: a command may fail, or be stamped before the version that they want.
func (h *hub) advance() {
	for h.s.ctx.Err() == nil && h.awaited() {
		ctx, cancel := context.WithTimeout(h.s.ctx, hubWait)
		_ = h.s.cfg.Advance(ctx, h.shards[0])
		cancel()
		h.pause()
	}
}

// awaited reports whether advance has to go on. If not, the next watch that waits starts it again.
func (h *hub) awaited() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.advancing = len(h.waiting) > 0 && !h.over
	return h.advancing
}

func (h *hub) pause() {
	select {
	case <-time.After(hubPause):
	case <-h.s.ctx.Done():
	}
}

package harness

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// Followed is a cluster that a Follower can watch.
type Followed interface {
	// follow calls fn with a node that is up, if it finds one; which comes first is chosen by i.
	follow(i int, fn func(source) error) error
}

// source is what a Follower needs of a node.
type source interface {
	Watch(context.Context, base.Range, base.ReadOptions) iter.Seq2[base.Event, error]
	RangeScan(context.Context, base.Range, base.ReadOptions) iter.Seq2[base.Item, error]
}

func (c *Cluster) follow(i int, fn func(source) error) error {
	return c.reach(i, func(n *node.Node) error { return fn(n) })
}

// Follower watches a range of a cluster under faults, on one node after the other, and checks the events: each change comes once,
// in order, with the item before it, and at the end of each transaction the right total.
type Follower struct {
	Cluster Followed
	Range   base.Range
	// Total is what all values together have to be in each state of the range; below 0 it is not known.
	Total int
	// MayReset says that the history may begin anew, as after a recovery.
	MayReset bool
	// NoPrevious leaves out the check of previous items, for a cluster that is not finalized or must share its adds.
	NoPrevious bool
	// Most is how many events a watch of Run takes at most before the next one goes on with its cursor; 0 = 2,000.
	Most int
	Rand *rand.Rand

	items    map[base.Key]base.Item
	sum      int
	cursor   string
	last     base.Version
	complete bool // the items are of one moment whenever a transaction has ended
	stats    FollowerStats
}

// FollowerStats counts what a Follower has seen.
type FollowerStats struct {
	Events, Watches, Failed, Resets int
}

// String lists the counts.
func (s FollowerStats) String() string {
	return fmt.Sprintf("%d events in %d watches, %d of which failed, %d resets", s.Events, s.Watches, s.Failed, s.Resets)
}

// Stats returns what the Follower has seen. REQUIRES: Run has returned.
func (f *Follower) Stats() FollowerStats { return f.stats }

// Run follows the range until ctx ends. Each watch goes on where the one before was left, or has failed.
func (f *Follower) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := f.watch(ctx, 1+f.Rand.IntN(cmp.Or(f.Most, 2000)), nil); err != nil {
			return err
		}
		time.Sleep(time.Duration(f.Rand.IntN(100)) * time.Millisecond)
	}
	return nil
}

// expiryPatience is how long Check waits for the events of values that have run out.
const expiryPatience = 10 * time.Minute

// Check follows the range until it is complete, and compares the result with a scan. REQUIRES: nobody writes.
func (f *Follower) Check(ctx context.Context) error {
	err := f.watchUntil(ctx, func(e base.Event) bool {
		return e.Kind == base.EventCurrent // the first one comes when everything from before the call was reported
	})
	if err != nil {
		return err
	}
	left := maps.Clone(f.items)
	if err := f.Cluster.follow(0, func(n source) error { return f.compare(ctx, n, left) }); err != nil {
		return err
	}
	gone := func(base.Event) bool {
		maps.DeleteFunc(left, func(key base.Key, _ base.Item) bool { _, ok := f.items[key]; return !ok })
		return len(left) == 0
	}
	if gone(base.Event{}) {
		return nil
	}
	patient, cancel := context.WithTimeout(ctx, expiryPatience)
	defer cancel()
	if err := f.watchUntil(patient, gone); err != nil {
		return err
	}
	for key, item := range left {
		return fmt.Errorf("%v with version %d ran out at %v, and no watch has said so", key, item.Version, item.ExpiresAt)
	}
	return nil
}

// compare takes out of left what a scan finds, and wants it to be the same. The rest must have run out: a scan knows that before a watch
// says so.
func (f *Follower) compare(ctx context.Context, n source, left map[base.Key]base.Item) error {
	for item, err := range n.RangeScan(ctx, f.Range, base.ReadOptions{}) {
		if err != nil {
			return err
		}
		if have := left[item.Key]; have.Version != item.Version || string(have.Value) != string(item.Value) {
			return fmt.Errorf("%v has version %d and %q, the watches have reported %d and %q", item.Key, item.Version, item.Value, have.Version, have.Value)
		}
		delete(left, item.Key)
	}
	for key, item := range left {
		if item.ExpiresAt.IsZero() {
			return fmt.Errorf("%v is not there, the watches have reported version %d and %q", key, item.Version, item.Value)
		}
	}
	return nil
}

// watchUntil watches, again and again, until done says so after an event, or ctx ends.
func (f *Follower) watchUntil(ctx context.Context, done func(base.Event) bool) error {
	for over := false; !over && ctx.Err() == nil; {
		if err := f.watch(ctx, 0, func(e base.Event) bool { over = done(e); return !over }); err != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond) // a node that refuses at once must not hold up simulated time
	}
	return nil
}

// watch takes in the events of one watch, at most so many, 0 = no limit, and until more says no. Its error is a fault of what was
// reported; that a watch ends is none.
func (f *Follower) watch(ctx context.Context, most int, more func(base.Event) bool) error {
	if f.items == nil {
		f.items = map[base.Key]base.Item{}
	}
	f.stats.Watches++
	var fault error
	err := f.Cluster.follow(f.Rand.IntN(1<<20), func(n source) error {
		for e, err := range n.Watch(ctx, f.Range, base.ReadOptions{Cursor: f.cursor, Snapshot: f.cursor == "" || f.MayReset, Previous: !f.NoPrevious}) {
			if err != nil {
				return err
			}
			if fault = f.take(e); fault != nil {
				return nil
			}
			if most--; most == 0 || more != nil && !more(e) {
				return nil
			}
		}
		return nil
	})
	if err != nil {
		f.stats.Failed++
	}
	if errors.Is(err, base.ErrTooOld) || errors.Is(err, base.ErrInvalid) || errors.Is(err, base.ErrCorrupt) {
		fault = err
	}
	return fault
}

// take checks an event and applies it.
func (f *Follower) take(e base.Event) error {
	f.stats.Events++
	f.cursor = e.Cursor()
	key, old := e.Item.Key, f.items[e.Item.Key]
	if err := f.checkPrevious(e, old); err != nil {
		return err
	}
	switch e.Kind {
	case base.EventReset:
		f.items, f.sum, f.last, f.complete = map[base.Key]base.Item{}, 0, 0, false
		f.stats.Resets++
		return nil
	case base.EventCurrent:
		f.complete = true
	case base.EventPut:
		f.items[key] = e.Item
		if f.Total >= 0 {
			f.sum += number(e.Item) - number(old)
		}
	case base.EventDelete, base.EventExpire:
		delete(f.items, key)
		if f.Total >= 0 {
			f.sum -= number(old)
		}
	case base.EventDeleteRange:
		maps.DeleteFunc(f.items, func(key base.Key, it base.Item) bool {
			if e.Removes(key) && f.Total >= 0 {
				f.sum -= number(it)
			}
			return e.Removes(key)
		})
	default:
		return fmt.Errorf("an event of kind %v", e.Kind)
	}
	if e.Kind != base.EventCurrent && old.Version >= e.Item.Version {
		return fmt.Errorf("%v of %v with version %d after %d", e.Kind, key, e.Item.Version, old.Version)
	}
	if !f.complete {
		return nil
	}
	if e.Item.Version < f.last {
		return fmt.Errorf("%v of %v with version %d after %d", e.Kind, key, e.Item.Version, f.last)
	}
	f.last = e.Item.Version
	if f.Total >= 0 && !e.More && f.sum != f.Total {
		return fmt.Errorf("after %v of %v with version %d there are %d, not %d", e.Kind, key, e.Item.Version, f.sum, f.Total)
	}
	return nil
}

// checkPrevious requires that a change has the item that the events before it have left.
func (f *Follower) checkPrevious(e base.Event, old base.Item) error {
	changesKey := e.Kind == base.EventPut || e.Kind == base.EventDelete || e.Kind == base.EventExpire
	mayBeRangeDeletion := e.Kind != base.EventPut && !e.Previous.Exists()
	missedBySnapshot := !old.Exists() && (!f.complete || !e.Previous.ExpiresAt.IsZero()) // it had changed, or expired
	if f.NoPrevious || !changesKey || mayBeRangeDeletion || missedBySnapshot {
		return nil
	}
	if e.Previous.Version != old.Version || !bytes.Equal(e.Previous.Value, old.Value) || !e.Previous.ExpiresAt.Equal(old.ExpiresAt) {
		return fmt.Errorf("%v of %v with version %d replaces %+v, but the watches have reported %+v", e.Kind, e.Item.Key, e.Item.Version, e.Previous, old)
	}
	return nil
}

func number(it base.Item) int {
	n, _ := strconv.Atoi(string(it.Value)) // 0 for an item that is not there
	return n
}

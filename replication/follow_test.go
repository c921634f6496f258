package replication

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// follower watches all keys of a cluster under faults, on one node after the other.
type follower struct {
	c   *cluster
	rng *rand.Rand
	// whole checks all items after a transaction, and the writes of the transaction.
	whole func(items map[base.Key]base.Item, written []base.Item)

	items    map[base.Key]base.Item
	written  []base.Item // by the transaction that is being reported
	cursor   string
	complete bool // the items that were there in the beginning have been reported
	events   int
}

// follow starts a follower. Once all writers have ended, end compares the reported items with the stored items.
func (c *cluster) follow(ctx context.Context, rng *rand.Rand, whole func(map[base.Key]base.Item, []base.Item)) (end func()) {
	f := &follower{c: c, rng: rng, whole: whole, items: map[base.Key]base.Item{}}
	f.catchUp(ctx)
	running, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for running.Err() == nil {
			f.watch(running, false)
		}
	}()
	c.t.Cleanup(func() { stop(); <-done })
	return func() {
		stop()
		<-done
		f.catchUp(ctx)
		f.compare(ctx)
	}
}

func (f *follower) catchUp(ctx context.Context) {
	for !f.c.t.Failed() && !f.watch(ctx, true) {
	}
}

// watch takes in the events of one watch, and reports whether it has ended because it was current.
func (f *follower) watch(ctx context.Context, untilCurrent bool) bool {
	time.Sleep(10 * time.Millisecond) // a node that refuses at once must not hold up simulated time
	h := f.c.hostOf(f.rng.IntN(len(f.c.nodes)))
	if h == nil {
		return false
	}
	left := 1 + f.rng.IntN(100)
	for e, err := range h.Watch(ctx, WatchRequest{Range: base.All(), Cursor: f.cursor, Snapshot: f.cursor == ""}) {
		if errors.Is(err, base.ErrTooOld) || errors.Is(err, base.ErrInvalid) {
			f.c.t.Errorf("watch: %v", err)
		}
		if err != nil {
			break
		}
		f.take(e)
		if left--; untilCurrent && e.Kind == base.EventCurrent || left == 0 {
			return e.Kind == base.EventCurrent
		}
	}
	return false
}

func (f *follower) take(e base.Event) {
	f.cursor = e.Cursor()
	switch {
	case e.Kind == base.EventCurrent:
		f.complete = true
	case e.Kind == base.EventReset && !f.complete:
		clear(f.items)
	case e.Kind != base.EventPut || e.Item.Version <= f.items[e.Item.Key].Version:
		f.c.t.Errorf("watch: %v of %v with version %d after %d", e.Kind, e.Item.Key, e.Item.Version, f.items[e.Item.Key].Version)
	default:
		f.events++
		if f.items[e.Item.Key] = e.Item; !f.complete {
			return
		}
		if f.written = append(f.written, e.Item); !e.More {
			f.whole(f.items, f.written)
			f.written = nil
		}
	}
}

func (f *follower) compare(ctx context.Context) {
	var left map[base.Key]base.Item
	err := f.c.hostOf(0).View(ctx, base.DefaultLimits(), 0, func(tx *Tx) error {
		left = maps.Clone(f.items)
		for it, err := range tx.RangeScan(base.All(), base.ReadOptions{}) {
			if err != nil {
				return err
			}
			if seen := left[it.Key]; seen.Version != it.Version {
				f.c.t.Errorf("%v has version %d, the watches have reported %d", it.Key, it.Version, seen.Version)
			}
			delete(left, it.Key)
		}
		return nil
	})
	if err != nil || len(left) > 0 || f.events == 0 {
		f.c.t.Errorf("the watches have reported %d changes, and %d keys that are not there: %v", f.events, len(left), err)
	}
	f.c.t.Logf("the watches have reported %d changes", f.events)
}

package changes

import (
	"context"
	"errors"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// reader is an application that follows a range, stops anywhere, and goes on with its cursor. It has a copy of the items.
type reader struct {
	w        *world
	rng      base.Range
	snapshot bool
	watch    *watch // nil between two
	waiting  bool   // watch has to resume
	ended    bool   // its cursor was too old
	cursor   string

	begun  int // step of the first EventCurrent; 0 = there was none
	items  map[base.Key]base.Version
	newest map[base.Key]base.Version
	last   base.Version
	seen   map[change]bool
}

func (w *world) newReader() {
	x := &reader{w: w, snapshot: w.rng.IntN(2) > 0}
	if w.rng.IntN(3) == 0 {
		x.rng = base.Primary(w.keys[w.rng.IntN(modelShards)][0].Primary)
	}
	x.forget()
	w.readers = append(w.readers, x)
}

func (x *reader) forget() {
	x.begun, x.last = 0, 0
	x.items, x.newest, x.seen = map[base.Key]base.Version{}, map[base.Key]base.Version{}, map[change]bool{}
}

// read is what watch.run and watch.follow do between two waits.
func (x *reader) read() {
	if x.ended {
		return
	}
	x.w.asking = x
	var err error
	if x.watch == nil {
		x.watch = &watch{
			s: x.w.client, ctx: context.Background(), yield: x.take, wake: make(chan struct{}, 1), served: time.Now(),
			Request: Request{Range: x.rng, Snapshot: x.snapshot, Cursor: x.cursor},
		}
		x.w.must(x.watch.setStart())
		x.waiting = true
	}
	if x.waiting {
		x.waiting = false
		err = x.watch.resume()
		if x.w.off == "begun" && !x.snapshot && x.begun == 0 {
			x.begun = x.w.step
		}
	}
	if err == nil {
		_, _, err = x.watch.pass()
	}
	switch {
	case x.watch.stopped:
		x.watch.unsubscribe()
		x.watch = nil
	case err == nil:
	case errors.Is(err, errRegrouped), transient(err):
		x.watch.unsubscribe()
		x.waiting = true
	case errors.Is(err, base.ErrTooOld):
		x.watch.unsubscribe()
		x.waiting, x.ended = true, !x.watch.restart()
	default:
		x.w.must(err)
	}
}

// take takes in an event, and looks whether it may come.
func (x *reader) take(e base.Event, _ error) bool {
	if x.cursor = e.Cursor(); x.w.off == "key" {
		at, err := base.DecodeWatchCursor(x.cursor)
		x.w.must(err)
		at.At.Key = base.Key{}
		x.cursor = at.Encode()
	}
	switch e.Kind {
	case base.EventReset:
		x.forget()
		return true
	case base.EventCurrent:
		if x.begun == 0 {
			x.begun = x.w.step
		}
		return true
	}
	key, version := e.Item.Key, e.Item.Version
	_, known := x.w.changes[change{key, version}]
	switch {
	case !known:
		x.w.fail("%v of %s has version %d, and its caller was told another", e.Kind, key.Primary, version)
	case version <= x.newest[key]:
		x.w.fail("version %d of %s comes after %d", version, key.Primary, x.newest[key])
	case x.begun > 0 && version < x.last:
		x.w.fail("version %d comes after %d", version, x.last)
	}
	x.newest[key], x.last, x.seen[change{key, version}] = version, version, true
	if delete(x.items, key); e.Kind == base.EventPut {
		x.items[key] = version
	}
	for _, part := range x.w.together[version] {
		if !e.More && x.begun > 0 && x.rng.Contains(part) && x.newest[part] < version {
			x.w.fail("%s is missing at the end of its transaction, version %d", part.Primary, version)
		}
	}
	return x.w.finishing || x.w.rng.IntN(8) > 0
}

// caughtUp reports whether the reader has everything up to a version.
func (x *reader) caughtUp(to base.Version) bool {
	return x.ended || x.watch != nil && !x.waiting && !x.watch.at.Scanning && x.begun > 0 && x.watch.at.At.Version >= to
}

// check compares what the reader has in the end with the store.
func (x *reader) check() {
	if x.ended {
		return
	}
	for at, o := range x.w.changes {
		if o.put && o.step > x.begun && x.rng.Contains(at.key) && !x.seen[at] {
			x.w.fail("version %d of %s, told to its caller in step %d, is missing for a reader that has begun in step %d", at.version, at.key.Primary, o.step, x.begun)
		}
	}
	for id, keys := range x.w.keys {
		for _, key := range keys {
			rec, err := x.w.nodes[0].store.Space(base.ShardID(id)).Get(key)
			x.w.must(err)
			if have := x.items[key]; x.rng.Contains(key) && have != rec.Version && (x.snapshot || x.newest[key] != 0) {
				x.w.fail("the reader has version %d of %s, the store %d", have, key.Primary, rec.Version)
			}
		}
	}
}

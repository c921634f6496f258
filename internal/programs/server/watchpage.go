package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache"
)

const (
	// gather is the time for which a page takes in further changes after the first, so that one page has those that come together.
	gather = 5 * time.Millisecond
	// catchUp bounds the time for which a page takes in changes of the past: it occupies memory, and the client waits for it.
	catchUp = time.Second
)

// pageRequest is what a page shall have.
type pageRequest struct {
	Range    cache.Range
	Cursor   string // of the page before, or of an event; "" = now
	Snapshot bool
	KeysOnly bool
	Previous bool

	MaxEvents int
	MaxBytes  int // of keys and values; a page has at least one event
	// Wait is the time to wait for changes. 0 ends the page once all is reported that there is.
	Wait time.Duration
	// Grace is the time beyond Wait for the watch to report anything at all. Without it a client that waits briefly would never get on.
	Grace time.Duration
	// Stop ends a page that waits when it ends; nil is never.
	Stop context.Context
	// Enter is called before the first event is kept, as the page takes memory from then on. Its error is like one of Keep.
	Enter func() error
	// Keep, unless nil, is called for each event that the page is about to take. An error ends the page before the event. If that
	// is the first one, readChangesPage returns the error, and a page with only the cursor from which to read again.
	Keep func(cache.Event) error
}

// changesPage is a part of what a watch reports.
type changesPage struct {
	Events []cache.Event // without those of kind cache.EventCurrent
	// Next is the cursor of the next page. It also moves on while nothing changes.
	Next string
	// Current is the version up to which all changes were reported; 0 if more of them may exist.
	Current cache.Version
}

// errOver ends the watch of a page.
var errOver = errors.New("the page is complete")

// readChangesPage returns a page. Changes are not lost with an error: the next page has them, or the same error.
func readChangesPage(ctx context.Context, w cache.Watcher, r *pageRequest) (changesPage, error) {
	watching, end := context.WithCancelCause(ctx)
	defer end(nil)
	p := pager{pageRequest: r, changesPage: changesPage{Next: r.Cursor}, began: time.Now()}
	p.timer = time.AfterFunc(r.Wait+r.Grace, func() { end(errOver) })
	defer p.timer.Stop()
	if r.Stop != nil {
		defer context.AfterFunc(r.Stop, func() { end(errOver) })()
	}
	var opts []cache.ReadOption
	if r.Snapshot {
		opts = append(opts, cache.Snapshot())
	}
	if r.Previous {
		opts = append(opts, cache.WithPrevious())
	}
	if r.KeysOnly {
		opts = append(opts, cache.KeysOnly())
	}
	for e, err := range w.Watch(watching, r.Range, append(opts, cache.From(r.Cursor))...) {
		if err == nil {
			var full bool
			if full, err = p.add(e); err == nil && !full {
				continue
			}
		}
		return p.result(watching, e, err)
	}
	return p.changesPage, nil
}

// pager is a page that is being put together.
type pager struct {
	*pageRequest
	changesPage
	began    time.Time
	first    time.Time   // of the first event
	timer    *time.Timer // ends the watch
	bytes    int
	caughtUp bool // all changes up to the latest event were reported
	refused  bool // by Enter or Keep
}

// add takes in an event, and reports whether the page is complete.
func (p *pager) add(e cache.Event) (full bool, _ error) {
	if e.Kind == cache.EventCurrent {
		p.caughtUp, p.Current, p.Next = true, e.Item.Version, e.Cursor()
		left := p.Wait - time.Since(p.began)
		p.timer.Reset(left)
		return len(p.Events) > 0 || left <= 0, nil
	}
	if len(p.Events) == 0 {
		if err := p.Enter(); err != nil {
			p.refused = true
			return false, err
		}
		p.first = time.Now()
	}
	pause := catchUp // also for the rest of a transaction
	if p.caughtUp && !e.More {
		pause = gather
	}
	p.timer.Reset(pause - time.Since(p.first))
	if p.bytes += e.Item.Key.Bytes() + len(e.Item.Value) + len(e.Previous.Value); p.bytes > p.MaxBytes && len(p.Events) > 0 {
		return true, nil // the next page begins with the event
	}
	if p.Keep != nil {
		if err := p.Keep(e); err != nil {
			p.refused = true
			return false, err
		}
	}
	if e.Kind == cache.EventReset {
		p.caughtUp = false
	}
	p.Events, p.Next, p.Current = append(p.Events, e), e.Cursor(), 0
	if p.caughtUp && !e.More {
		p.Current = e.Item.Version
	}
	return len(p.Events) == p.MaxEvents, nil
}

// result returns the page, or why there is none. last is the event with which the watch has ended.
func (p *pager) result(ctx context.Context, last cache.Event, err error) (changesPage, error) {
	over := errors.Is(context.Cause(ctx), errOver)
	switch {
	case p.refused && len(p.Events) == 0: // also if the time to gather events has passed meanwhile
		return changesPage{Next: p.Next}, err
	case err == nil, len(p.Events) > 0, over && p.Current != 0:
		return p.changesPage, nil
	case over && p.Cursor != "" && last.Cursor() != "" && last.Cursor() != p.Cursor: // it has passed over changes of other keys
		return changesPage{Next: last.Cursor()}, nil
	case over:
		return changesPage{}, fmt.Errorf("%w: the watch has made no progress yet; retry with the same cursor", cache.ErrUnavailable)
	}
	return changesPage{}, err
}

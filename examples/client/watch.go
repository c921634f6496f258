package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"time"

	"github.com/distributedcache/cache/internal/base/callopt"
)

const (
	// pollWait is how long a server waits for changes before it responds. After a response without changes, the watch yields
	// EventCurrent. A watch must yield that event at least every 10 s.
	pollWait = 5 * time.Second
	// pollTimeout is how long a server may take beyond pollWait before the client tries another server, so that a hung server
	// does not stall a watch for long. A healthy server stays within it: even while it is busy skipping changes of keys outside
	// the watched range, it responds with its progress after at most 5 s.
	pollTimeout = 6 * time.Second
)

// Watch yields the changes in r in version order. It accepts [Snapshot], [From], [WithPrevious], [KeysOnly] and [Limit].
//
// Watch uses long polling and occupies one connection. If a server fails or restarts, it resumes on another one after the last
// event it yielded. It ends with [ErrUnavailable] if no server responds within [Options].Timeout.
func (c *Client) Watch(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		q := &request{op: "watch", method: http.MethodGet}
		read, err := callopt.DescribeRead(opts...)
		switch {
		case err != nil:
			err = q.failed(OutcomeNotApplied, errors.Unwrap(err))
		case read.Stale || read.Reverse || !read.After.IsZero():
			err = q.failed(OutcomeNotApplied, fmt.Errorf("%w: Watch accepts only Snapshot, From, WithPrevious, KeysOnly and Limit", ErrInvalid))
		case ctx == nil:
			err = q.failed(OutcomeNotApplied, fmt.Errorf("%w: the context is nil", ErrInvalid))
		}
		w := &watch{c: c, ctx: ctx, r: r, read: read, cursor: read.Cursor}
		for err == nil {
			var page *changesJSON
			if page, err = w.poll(); err == nil && !w.report(page, yield) {
				return
			}
		}
		yield(Event{}, err)
	}
}

// watch is the state of one call of Watch.
type watch struct {
	c           *Client
	ctx         context.Context
	r           Range
	read        callopt.ReadRequest
	cursor      string    // where the next poll resumes: just after the last response whose events were all yielded
	yielded     int       // the number of changes yielded so far, which counts toward the Limit option
	lastCurrent time.Time // when EventCurrent was last yielded; zero if it has not been since the start or the last EventReset
}

// changesJSON is a server's response to one poll.
type changesJSON struct {
	Events     []eventJSON `json:"events"`
	NextCursor string      `json:"next_cursor"`
	Current    Version     `json:"current"` // all changes up to this version were reported; 0 if there may be more

	events []Event
}

type eventJSON struct {
	itemJSON
	Kind     string    `json:"kind"`
	End      Key       `json:"end"`
	More     bool      `json:"more"`
	Cursor   string    `json:"cursor"`
	Previous *itemJSON `json:"previous"`
}

// poll returns the next changes. If EventCurrent is due, it asks the server to respond at once instead of waiting for changes.
func (w *watch) poll() (*changesJSON, error) {
	v := pageOf(w.r, &w.read, w.cursor, w.read.Limit-w.yielded)
	q := &request{op: "watch", primary: primaryOfRange(w.r), method: http.MethodGet, longer: pollTimeout}
	if time.Since(w.lastCurrent) < pollWait {
		q.wait = pollWait
	}
	v.Set("wait", q.wait.String())
	if w.read.Snapshot {
		v.Set("snapshot", "true")
	}
	if w.read.Previous {
		v.Set("previous", "true")
	}
	q.path = "/api/watch" + query(v)
	ctx, cancel := context.WithTimeout(w.ctx, q.wait+w.c.options.Timeout)
	defer cancel()
	page, err := receive[changesJSON](ctx, w.c, q)
	if err != nil {
		return nil, err
	}
	if page.NextCursor == "" {
		return nil, q.unreadable(errors.New("the cursor is missing"))
	}
	for i := range page.Events {
		e, err := page.Events[i].event(w.read.KeysOnly)
		if err != nil {
			return nil, q.unreadable(err)
		}
		page.events = append(page.events, e)
	}
	return &page, nil
}

// report yields the events of a response, followed by EventCurrent if that is due. It reports whether the watch should continue.
func (w *watch) report(page *changesJSON, yield func(Event, error) bool) bool {
	for _, e := range page.events {
		if w.ctx.Err() != nil {
			return true // the next poll fails with the context's error, which Watch then yields
		}
		if !yield(e, nil) {
			return false
		}
		if e.Kind == EventReset {
			w.lastCurrent = time.Time{}
			continue
		}
		if w.yielded++; w.yielded == w.read.Limit {
			return false
		}
	}
	w.cursor = page.NextCursor
	if page.Current == 0 || len(page.events) > 0 && time.Since(w.lastCurrent) < pollWait {
		return true
	}
	w.lastCurrent = time.Now()
	return yield(Event{Kind: EventCurrent, Item: Item{Version: page.Current}}.WithCursor(w.cursor), nil)
}

// event converts the JSON form of an event to an Event.
func (j *eventJSON) event(keysOnly bool) (e Event, err error) {
	e.End, e.More = j.End, j.More
	for e.Kind = EventPut; e.Kind.String() != j.Kind; e.Kind++ {
		if e.Kind == EventReset {
			return e, fmt.Errorf("unknown event kind %q", j.Kind)
		}
	}
	if e.Kind != EventReset {
		e.Item, err = j.item(keysOnly || e.Kind != EventPut)
	}
	if err == nil && j.Previous != nil {
		e.Previous, err = j.Previous.item(keysOnly)
	}
	return e.WithCursor(j.Cursor), err
}

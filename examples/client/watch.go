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
	// pollWait is the time that a server waits for changes before it answers. After an answer without any the watch says that it
	// is current, which must come every 10 s.
	pollWait = 5 * time.Second
	// pollTimeout is how long a server may take beyond pollWait before another one is asked: a process that stands still must not
	// hold up a watch for long. A server that passes over changes of other keys tells its progress after 5 s at most.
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

// watch is one call of Watch.
type watch struct {
	c       *Client
	ctx     context.Context
	r       Range
	read    callopt.ReadRequest
	cursor  string    // behind what was yielded
	told    int       // changes
	current time.Time // of the latest EventCurrent; zero: there is none since the watch began, or began anew
}

// changesJSON is the answer of a server to a watch.
type changesJSON struct {
	Events     []eventJSON `json:"events"`
	NextCursor string      `json:"next_cursor"`
	Current    Version     `json:"current"` // all changes up to it were reported; 0: there may be more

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

// poll returns the next changes. A watch that has not been current for a while does not wait for any.
func (w *watch) poll() (*changesJSON, error) {
	v := pageOf(w.r, &w.read, w.cursor, w.read.Limit-w.told)
	q := &request{op: "watch", primary: primaryOfRange(w.r), method: http.MethodGet, longer: pollTimeout}
	if time.Since(w.current) < pollWait {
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

// report yields what an answer has, and reports whether the watch goes on.
func (w *watch) report(page *changesJSON, yield func(Event, error) bool) bool {
	for _, e := range page.events {
		if w.ctx.Err() != nil {
			return true // the next poll says so
		}
		if !yield(e, nil) {
			return false
		}
		if e.Kind == EventReset {
			w.current = time.Time{}
			continue
		}
		if w.told++; w.told == w.read.Limit {
			return false
		}
	}
	w.cursor = page.NextCursor
	if page.Current == 0 || len(page.events) > 0 && time.Since(w.current) < pollWait {
		return true
	}
	w.current = time.Now()
	return yield(Event{Kind: EventCurrent, Item: Item{Version: page.Current}}.WithCursor(w.cursor), nil)
}

// event returns the event that a server has described.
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

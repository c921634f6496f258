package server

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// script is a watch that reports its steps: "@3s" sleeps, "!" fails, "current 5" and "put 6" are events of these versions, "put+ 6"
// one that others of its transaction follow. "skip c7" passes over changes of other keys up to a cursor.
type script string

var errScript = fmt.Errorf("%w: as the script says", cache.ErrTooOld)

func (s script) Watch(ctx context.Context, _ cache.Range, _ ...cache.ReadOption) iter.Seq2[cache.Event, error] {
	return func(yield func(cache.Event, error) bool) {
		var last cache.Event
		for step := range strings.SplitSeq(string(s)+", @1000h", ", ") {
			if cursor, is := strings.CutPrefix(step, "skip "); is {
				last = last.WithCursor(cursor)
				continue
			}
			if pause, is := strings.CutPrefix(step, "@"); is {
				d, err := time.ParseDuration(pause)
				if err != nil {
					panic(err)
				}
				select {
				case <-time.After(d):
					continue
				case <-ctx.Done():
					yield(last, fmt.Errorf("%w: %w", cache.ErrUnavailable, ctx.Err()))
					return
				}
			}
			if step == "!" {
				yield(cache.Event{}, errScript)
				return
			}
			if !yield(event(step), nil) {
				return
			}
		}
	}
}

func event(step string) cache.Event {
	var e cache.Event
	var kind string
	if _, err := fmt.Sscan(step, &kind, &e.Item.Version); err != nil {
		panic(err)
	}
	e.Kind, e.More = cache.EventPut, strings.HasSuffix(kind, "+")
	switch kind {
	case "current":
		e.Kind = cache.EventCurrent
	case "reset":
		e.Kind = cache.EventReset
	}
	e.Item.Key = cache.K("k", "12345678")
	return e.WithCursor(fmt.Sprint("c", e.Item.Version))
}

// TestPages: what a page has, and when it ends.
func TestPages(t *testing.T) {
	if testkit.Simulate(t, TestPages) {
		return
	}
	for _, c := range []struct {
		name    string
		watch   script
		wait    time.Duration
		want    string // versions, cursor, current
		after   time.Duration
		failure error
	}{
		{"nothing changes: the cursor moves on", "current 5, @6s, current 9", 10 * time.Second, "[] c9 9", 10 * time.Second, nil},
		{"what comes together is one page", "current 5, @6s, put 7, @1ms, put 8, @1s, put 10", time.Minute, "[7 8] c8 8", 6*time.Second + gather, nil},
		{"no wait", "put 3, @20ms, put 4, current 5, put 6", 0, "[3 4] c5 5", 20 * time.Millisecond, nil},
		{"no wait, and nothing has changed", "@20ms, current 5, put 6", 0, "[] c5 5", 20 * time.Millisecond, nil},
		{"a wait that is shorter than the begin of the watch", "@3s, current 5", time.Second, "[] c5 5", 3 * time.Second, nil},
		{"a watch that reports nothing", "@1h", time.Second, "", 6 * time.Second, cache.ErrUnavailable},
		{"many changes of other keys", "skip c7", 0, "[] c7 0", 5 * time.Second, nil},
		{"a watch that does not get on", "skip c1", 0, "", 5 * time.Second, cache.ErrUnavailable},
		{"the past comes slowly", "put 3, @2s, put 4", time.Minute, "[3] c3 0", catchUp, nil},
		{"a full page", "current 2, put 3, put+ 4, put 4, put 4, put 4", time.Minute, "[3 4 4] c4 4", 0, nil},
		{"a page that ends inside a transaction", "current 2, put+ 4, put+ 4, put+ 4, put 4", time.Minute, "[4 4 4] c4 0", 0, nil},
		{"a transaction that comes slowly", "current 2, put+ 4, @20ms, put 4, @1ms, put 5", time.Minute, "[4 4] c4 4", 20 * time.Millisecond, nil},
		{"a failure behind changes", "current 5, put 7, !", time.Minute, "[7] c7 7", 0, nil},
		{"a failure", "current 5, @1s, !", time.Minute, "", time.Second, errScript},
		{"all begins anew", "current 5, reset 0, put 2", time.Minute, "[0 2] c2 0", catchUp, nil},
	} {
		began := time.Now()
		page, err := readChangesPage(t.Context(), c.watch, &pageRequest{
			Cursor: "c1", MaxEvents: 3, MaxBytes: 1000, Wait: c.wait, Grace: 5 * time.Second, Enter: func() error { return nil },
		})
		took := time.Since(began)
		if got := show(page); got != c.want && err == nil || !errors.Is(err, c.failure) || took != c.after {
			t.Errorf("%s: %s, %v after %v; want %s, %v after %v", c.name, got, err, took, c.want, c.failure, c.after)
		}
	}
}

func show(p changesPage) string {
	versions := []cache.Version{}
	for _, e := range p.Events {
		versions = append(versions, e.Item.Version)
	}
	return fmt.Sprint(versions, " ", p.Next, " ", uint64(p.Current))
}

// TestPageEndsEarly: with its bytes, with the server, with its client, or if there is no place for it.
func TestPageEndsEarly(t *testing.T) {
	if testkit.Simulate(t, TestPageEndsEarly) {
		return
	}
	request := func() *pageRequest {
		return &pageRequest{Cursor: "c1", MaxEvents: 10, MaxBytes: 20, Wait: time.Hour, Enter: func() error { return nil }}
	}
	if page, err := readChangesPage(t.Context(), script("put 3, put 4, put 5"), request()); err != nil || show(page) != "[3 4] c4 0" {
		t.Errorf("two keys fit: %s, %v", show(page), err)
	}
	r := request()
	stopping, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	r.Stop = stopping
	if page, err := readChangesPage(t.Context(), script("current 5"), r); err != nil || show(page) != "[] c5 5" {
		t.Errorf("the server stops: %s, %v", show(page), err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if page, err := readChangesPage(ctx, script("current 5"), request()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the client has gone: %s, %v", show(page), err)
	}
	r = request()
	r.Enter = func() error { return cache.ErrOverloaded }
	if page, err := readChangesPage(t.Context(), script("put 3"), r); !errors.Is(err, cache.ErrOverloaded) {
		t.Errorf("there is no place: %s, %v", show(page), err)
	}
}

// A page that waits for memory beyond its own time must report the refusal, and must not pass over the event.
func TestLateRefusalKeepsTheEvent(t *testing.T) {
	if testkit.Simulate(t, TestLateRefusalKeepsTheEvent) {
		return
	}
	refuseLate := func() error {
		time.Sleep(time.Minute)
		return cache.ErrOverloaded
	}
	for name, r := range map[string]pageRequest{
		"Enter": {Enter: refuseLate},
		"Keep":  {Enter: func() error { return nil }, Keep: func(cache.Event) error { return refuseLate() }},
	} {
		r.Cursor, r.MaxEvents, r.MaxBytes, r.Grace = "c1", 10, 1000, 5*time.Second
		if page, err := readChangesPage(t.Context(), script("put 3"), &r); !errors.Is(err, cache.ErrOverloaded) || page.Next != "c1" {
			t.Errorf("%s refuses: %s, %v", name, show(page), err)
		}
	}
}

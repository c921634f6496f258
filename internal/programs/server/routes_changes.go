package server

import (
	"cmp"
	"net/http"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// The time for which a request waits for changes. Many proxies give up after 30 or 60 s without an answer.
const (
	defaultWatchWait = 20 * time.Second
	maxWatchWait     = time.Minute
)

// changesJSON is what has changed in a range.
type changesJSON struct {
	Events     []eventJSON   `json:"events"`
	NextCursor string        `json:"next_cursor"`
	Current    cache.Version `json:"current,omitempty"` // all changes up to this version were reported
	Warning    string        `json:"warning,omitempty"`
}

// eventJSON is one change. Its cursor resumes right behind it.
type eventJSON struct {
	Kind string `json:"kind"`
	itemJSON
	End          string    `json:"end,omitempty"` // of a deleted range, without it; "" is the end of all keys
	EndPrimary   *string   `json:"end_primary,omitempty"`
	EndSecondary *string   `json:"end_secondary,omitempty"`
	More         bool      `json:"more,omitempty"`
	Cursor       string    `json:"cursor"`
	Previous     *itemJSON `json:"previous,omitempty"`
}

// maxWatchGrace bounds the time beyond its wait after which a watch tells its progress: clients then turn to another server.
const maxWatchGrace = 5 * time.Second

// changes answers GET /api/watch: it waits for changes in a range, and returns those that there are.
func (s *server) changes(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, "start", "end", "prefix", "from_primary", "to_primary", "primary", "limit", "cursor", "snapshot", "previous", "keys_only", "encoding", "wait")
	read := &pageRequest{
		Range: q.keys(), Cursor: q.get("cursor"), Snapshot: q.flag("snapshot"), KeysOnly: q.flag("keys_only"), Previous: q.flag("previous"),
		MaxEvents: q.number("limit", defaultPageItems, maxPageItems), MaxBytes: maxPageBytes,
		Wait: q.wait(), Grace: min(s.requestTimeout, maxWatchGrace), Stop: s.stopping,
	}
	encoded := q.base64()
	if err := q.orBody(w, r); err != nil {
		return err
	}
	s.places.noteRange(w, read.Range)
	if read.Wait > 0 {
		select {
		case s.waits <- struct{}{}:
			defer func() { <-s.waits }()
		default:
			return refusedf(cache.ErrOverloaded, "too many waiting watch requests (limit %d, half of --max-connections)", cap(s.waits))
		}
	}
	var out changesJSON
	err := readWithin(w, r, func(claim *memory.Claim) (err error) {
		out, err = s.readChanges(r, read, claim, encoded)
		return err
	})
	if err != nil {
		return err
	}
	out.Warning = q.warning()
	s.writeHeavy(w, out)
	return nil
}

// readChanges reads a page, which ends early if memory is short. If not even the first event fits, it sets the cursor of
// read to where the next attempt finds that event.
func (s *server) readChanges(r *http.Request, read *pageRequest, claim *memory.Claim, encoded bool) (changesJSON, error) {
	leave := func() {}
	defer func() { leave() }()
	attempt, events := *read, []eventJSON{}
	attempt.Enter = func() error { // requests that wait take no place
		_, free, err := s.enterHeavy(r)
		if err == nil {
			leave = free
		}
		return err
	}
	attempt.Keep = func(e cache.Event) error {
		event := newEventJSON(e, encoded, read.KeysOnly)
		bytes := event.memory()
		if event.Previous != nil {
			bytes += event.Previous.memory()
		}
		err := claim.Add(bytes)
		if err == nil {
			events = append(events, event)
		}
		return err
	}
	page, err := readChangesPage(r.Context(), s.storeOf(r), &attempt)
	if err != nil {
		read.Cursor = cmp.Or(page.Next, read.Cursor)
		return changesJSON{}, err
	}
	return changesJSON{Events: events, NextCursor: page.Next, Current: page.Current}, nil
}

func newEventJSON(e cache.Event, encoded, keysOnly bool) eventJSON {
	out := eventJSON{Kind: e.Kind.String(), itemJSON: newItemJSON(e.Item, encoded, keysOnly || e.Kind != cache.EventPut), More: e.More, Cursor: e.Cursor()}
	if e.Previous.Exists() {
		out.Previous = new(newItemJSON(e.Previous, encoded, keysOnly))
	}
	if !e.End.IsZero() {
		end := partsOf(e.End)
		out.End, out.EndPrimary, out.EndSecondary = e.End.String(), end.Primary, end.Secondary
	}
	return out
}

// wait returns how long a request waits for changes.
func (q *query) wait() time.Duration {
	return read(q, "wait", defaultWatchWait, func(s string) (time.Duration, error) {
		d, err := flagvalue.ParseDuration(s)
		if err != nil || d < 0 || d > maxWatchWait {
			err = invalidf("wait=%q: expected a duration from 0s to %v", s, maxWatchWait)
		}
		return d, err
	})
}

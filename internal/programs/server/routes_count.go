package server

import (
	"context"
	"math"
	"net/http"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
)

// countJSON is the response of /api/count.
type countJSON struct {
	Count   int64  `json:"count"`
	Warning string `json:"warning,omitempty"`
}

// primariesJSON is one page of /api/primaries. An empty cursor means that it was the last.
type primariesJSON struct {
	Primaries  []primaryJSON `json:"primaries"`
	NextCursor string        `json:"next_cursor"`
	Warning    string        `json:"warning,omitempty"`
}

// primaryJSON is a primary. Key is its joined form with an empty secondary, which can hold any bytes.
type primaryJSON struct {
	Key     string  `json:"key"`
	Primary *string `json:"primary,omitempty"`
}

// rangeParameters select a range across primaries, and how it is read.
func rangeParameters() []string {
	return []string{"start", "end", "prefix", "from_primary", "to_primary", "limit", "consistency", "max_staleness"}
}

// count serves GET /api/count: the number of keys in a range, selected as for a watch.
func (s *server) count(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, append(rangeParameters(), "primary")...)
	rng, opts := q.keys(), append(q.consistency(), cache.Limit(q.number("limit", 0, math.MaxInt)))
	if q.err != nil {
		return q.err
	}
	s.places.noteRange(w, rng)
	return s.heavily(w, r, func(ctx context.Context, _ *memory.Claim) (any, error) {
		n, err := s.storeOf(r).Count(ctx, rng, opts...)
		return countJSON{n, q.warning()}, err
	})
}

// primaries serves GET /api/primaries: one page of the primaries in a range, selected as for a scan.
func (s *server) primaries(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, append(rangeParameters(), "cursor", "reverse")...)
	rng, limit := q.keys(), q.number("limit", defaultPageItems, maxPageItems)
	opts := append(q.consistency(), cache.Limit(limit+1), cache.From(q.get("cursor"))) // the extra one shows that there is a next page
	if q.flag("reverse") {
		opts = append(opts, cache.Reverse())
	}
	if q.err != nil {
		return q.err
	}
	return s.heavily(w, r, func(ctx context.Context, claim *memory.Claim) (any, error) {
		out, last := primariesJSON{Primaries: []primaryJSON{}, Warning: q.warning()}, cache.Key{}
		for primary, err := range s.storeOf(r).Primaries(ctx, rng, opts...) {
			if err != nil {
				return nil, err
			}
			if len(out.Primaries) == limit {
				out.NextCursor = cache.Item{Key: last}.Cursor()
				break
			}
			last = cache.K(primary, "")
			out.Primaries = append(out.Primaries, primaryJSON{last.String(), partsOf(last).Primary})
			if err := claim.Add(itemOverhead + 2*jsonCopies*len(primary)); err != nil { // it is sent in two forms
				return nil, err
			}
		}
		return out, nil
	})
}

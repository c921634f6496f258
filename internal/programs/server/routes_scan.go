package server

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
)

const defaultPageItems = 100

// pageJSON is one page of a scan. An empty cursor means that it was the last.
type pageJSON struct {
	Items      []itemJSON `json:"items"`
	NextCursor string     `json:"next_cursor"`
	Warning    string     `json:"warning,omitempty"`
}

// scanPrimary answers GET /api/kv/{primary}: the keys of one primary, all or
// those that ?prefix= or ?from= and ?to= select by secondary.
func (s *server) scanPrimary(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, append(pageParameters(), "prefix", "from", "to")...)
	return s.page(w, r, q, q.ofPrimary(r))
}

// ofPrimary returns the keys that the parameters select of the primary in the path.
func (q *query) ofPrimary(r *http.Request) cache.Range {
	primary, err := url.PathUnescape(strings.TrimPrefix(sentPath(r), kvPrefix))
	if err != nil {
		q.fail(invalidf("primary: %v", err))
	}
	q.fail(cache.K(primary, "").Validate())
	if q.has("prefix") && (q.has("from") || q.has("to")) {
		q.fail(invalidf("prefix cannot be combined with from or to"))
	}
	rng, err := secondaries(primary, q.get("prefix"), q.get("from"), q.get("to"))
	q.fail(err)
	return rng
}

// scan answers GET /api/scan: the keys from ?start= to before ?end=, those of the primaries
// from ?from_primary= to before ?to_primary=, or those whose primary starts with ?prefix=.
func (s *server) scan(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, append(pageParameters(), "start", "end", "prefix", "from_primary", "to_primary")...)
	return s.page(w, r, q, q.keys())
}

// keys returns the range that the parameters select.
func (q *query) keys() cache.Range {
	keys, primaries := q.has("start") || q.has("end"), q.has("from_primary") || q.has("to_primary")
	if (q.has("prefix") || q.has("primary")) && (keys || primaries) || keys && primaries {
		q.fail(invalidf("use only one of prefix, start/end and from_primary/to_primary"))
	}
	rng := cache.All()
	rng.Start.Primary, rng.End.Primary = q.get("from_primary"), q.get("to_primary")
	switch {
	case q.has("primary"): // of a watch or a count
		q.fail(cache.K(q.get("primary"), "").Validate())
		rng = cache.Primary(q.get("primary")).Prefix(q.get("prefix"))
	case q.has("prefix"):
		rng = cache.PrimaryPrefix(q.get("prefix"))
	}
	rng.Start, rng.End = q.bound("start", rng.Start), q.bound("end", rng.End)
	q.fail(ordered(rng))
	return rng
}

// ordered refuses a range whose start is behind its end.
func ordered(rng cache.Range) error {
	if !rng.End.IsZero() && rng.Start.Compare(rng.End) > 0 {
		return invalidf("range start %v is after range end %v", rng.Start, rng.End)
	}
	return nil
}

// bound returns a bound of a range in its text form, or otherwise if it is
// absent or empty.
func (q *query) bound(name string, otherwise cache.Key) cache.Key {
	if q.get(name) == "" {
		return otherwise
	}
	key, err := cache.ParseKey(q.get(name))
	if err != nil {
		q.fail(invalidf("%s: %v", name, err))
	}
	return key
}

func pageParameters() []string {
	return []string{"limit", "cursor", "reverse", "keys_only", "encoding", "consistency", "max_staleness"}
}

// page answers with one page of rng: it ends with its items, or when its bytes are used up. A page has at least one item if
// there is one.
func (s *server) page(w http.ResponseWriter, r *http.Request, q *query, rng cache.Range) error {
	limit, keysOnly, encoded := q.number("limit", defaultPageItems, maxPageItems), q.flag("keys_only"), q.base64()
	// One more than asked for tells whether there is a next page.
	opts := append(q.consistency(), cache.Limit(limit+1), cache.From(q.get("cursor")))
	if q.flag("reverse") {
		opts = append(opts, cache.Reverse())
	}
	if keysOnly {
		opts = append(opts, cache.KeysOnly())
	}
	if q.err != nil {
		return q.err
	}
	s.places.noteRange(w, rng)
	return s.heavily(w, r, func(ctx context.Context, claim *memory.Claim) (any, error) {
		out, last, bytes := pageJSON{Items: []itemJSON{}, Warning: q.warning()}, cache.Item{}, 0
		for item, err := range s.storeOf(r).RangeScan(ctx, rng, opts...) {
			if err != nil {
				return nil, err
			}
			bytes += item.Key.Bytes() + len(item.Value)
			if len(out.Items) == limit || (bytes > maxPageBytes && len(out.Items) > 0) {
				out.NextCursor = last.Cursor()
				break
			}
			out.Items = append(out.Items, newItemJSON(item, encoded, keysOnly))
			last = item
			if err := claim.Add(out.Items[len(out.Items)-1].memory()); err != nil {
				return nil, err
			}
		}
		return out, nil
	})
}

// secondaries returns the keys of a primary that a prefix, or from and to, select: all if these are empty.
func secondaries(primary, prefix, from, to string) (cache.Range, error) {
	if prefix != "" && from+to != "" {
		return cache.Range{}, invalidf("prefix cannot be combined with from or to")
	}
	if prefix != "" {
		return cache.Primary(primary).Prefix(prefix), nil
	}
	rng := cache.Primary(primary).Between(from, to)
	return rng, ordered(rng)
}

// checkBounds refuses bounds of a deletion that are given and empty.
func checkBounds(bounds ...*string) error {
	if slices.ContainsFunc(bounds, func(b *string) bool { return b != nil && *b == "" }) {
		return invalidf("an empty prefix, from or to would widen the deletion; omit a bound that you do not need")
	}
	return nil
}

// rangeOp returns the operation "delete_range" that o describes.
func (o *opJSON) rangeOp() (cache.Op, error) {
	if o.Primary == nil {
		return cache.Op{}, invalidf("op delete_range requires a primary")
	}
	bare := opJSON{Op: o.Op, Primary: o.Primary, Prefix: o.Prefix, From: o.From, To: o.To, All: o.All, Encoding: o.Encoding}
	if *o != bare {
		return cache.Op{}, invalidf("op delete_range accepts only primary, prefix, from, to, all and encoding")
	}
	if o.All == (o.Prefix != nil || o.From != nil || o.To != nil) { // JavaScript omits undefined fields
		return cache.Op{}, invalidf(`specify the keys to delete with prefix, from and to, or "all": true`)
	}
	text := func(s *string) string { return *cmp.Or(s, new(string)) }
	primary, prefix, from, to := *o.Primary, text(o.Prefix), text(o.From), text(o.To)
	if err := cmp.Or(checkBounds(o.Prefix, o.From, o.To), decodeBounds(o.Encoding, &primary, &prefix, &from, &to)); err != nil {
		return cache.Op{}, err
	}
	if err := cache.K(primary, "").Validate(); err != nil {
		return cache.Op{}, err
	}
	rng, err := secondaries(primary, prefix, from, to)
	return cache.DeleteRangeOp(rng), err
}

// decodeBounds decodes the parts of a range in place. Without an encoding they are text.
func decodeBounds(encoding *string, parts ...*string) error {
	if encoding == nil {
		return nil
	}
	encoded, err := isBase64(*encoding)
	if err != nil {
		return err
	}
	for _, part := range parts {
		decoded, err := decodeValue(*part, encoded)
		if err != nil {
			return err
		}
		*part = string(decoded)
	}
	return nil
}

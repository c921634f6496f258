package client

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base/callopt"
)

// Get returns the item at key, or [ErrNotFound].
func (c *Client) Get(ctx context.Context, key Key, opts ...ReadOption) (Item, error) {
	q := &request{op: "get", key: key, primary: key.Primary, method: http.MethodGet}
	read, err := q.describeGet(opts)
	if err != nil {
		return Item{Key: key}, err
	}
	if err := key.Validate(); err != nil {
		return Item{Key: key}, q.failed(OutcomeNotApplied, err)
	}
	q.path = addressOf(key, consistency(&read))
	a, err := c.send(ctx, q)
	if err != nil {
		return Item{Key: key}, err
	}
	item := Item{Key: key, Value: a.body}
	if read.KeysOnly {
		item.Value = nil
	}
	version, err := strconv.ParseUint(strings.Trim(strings.TrimPrefix(a.header.Get("ETag"), "W/"), `"`), 10, 64)
	item.Version = Version(version)
	if expires := a.header.Get("X-Expires-At"); err == nil && expires != "" {
		item.ExpiresAt, err = time.Parse(time.RFC3339Nano, expires)
	}
	if err != nil {
		return Item{Key: key}, q.unreadable(err)
	}
	return item, nil
}

func (q *request) describeGet(opts []ReadOption) (callopt.ReadRequest, error) {
	read, err := callopt.DescribeRead(opts...)
	if err != nil {
		return read, q.failed(OutcomeNotApplied, errors.Unwrap(err))
	}
	if read.Limit != 0 || read.Reverse || read.Cursor != "" || !read.After.IsZero() || read.Snapshot {
		return read, q.failed(OutcomeNotApplied, fmt.Errorf("%w: Limit, Reverse, From, After and Snapshot apply only to scans and watches", ErrInvalid))
	}
	if read.Previous {
		return read, q.failed(OutcomeNotApplied, callopt.ErrPreviousOutsideWatch())
	}
	return read, nil
}

// keysAtOnce is how many keys a server takes in one request.
const keysAtOnce = 1000

// MultiGet returns one item per key, in the same order. A missing key has version 0. The items are not read from a single snapshot.
func (c *Client) MultiGet(ctx context.Context, keys []Key, opts ...ReadOption) ([]Item, error) {
	q := &request{op: "multiget"}
	read, err := q.describeGet(opts)
	if err != nil {
		return nil, err
	}
	if ctx != nil { // one limit for all requests
		var cancel context.CancelFunc
		ctx, cancel = c.bound(ctx)
		defer cancel()
	}
	items := make([]Item, 0, len(keys))
	for size := keysAtOnce; len(keys) > 0; {
		some, err := c.getSome(ctx, keys[:min(size, len(keys))], &read)
		if errors.Is(err, ErrTooLarge) && size > 1 { // the values together
			size = max(min(size, len(keys))/2, 1)
			continue
		}
		if err != nil {
			return nil, err
		}
		items, keys = append(items, some...), keys[len(some):]
	}
	return items, nil
}

func (c *Client) getSome(ctx context.Context, keys []Key, read *callopt.ReadRequest) ([]Item, error) {
	q := &request{op: "multiget", method: http.MethodPost, path: "/api/multiget" + query(consistency(read))}
	q.primary = sharedPrimary(keys, func(key *Key) string { return key.Primary })
	if err := q.encode(map[string][]Key{"keys": keys}); err != nil {
		return nil, err
	}
	items, _, err := c.items(ctx, q, read.KeysOnly)
	if err == nil && len(items) != len(keys) {
		err = q.unreadable(fmt.Errorf("%d items for %d keys", len(items), len(keys)))
	}
	return items, err
}

// RangeScan yields the items in r in key order. It fetches them in pages, and each page is a separate read, so the result is not
// a snapshot, even within one primary. An error is yielded once and ends the sequence.
func (c *Client) RangeScan(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		read, cursor, err := describeScan(opts)
		if err != nil {
			yield(Item{}, (&request{op: "rangescan"}).failed(OutcomeNotApplied, err))
			return
		}
		for left := read.Limit; ; {
			q := &request{op: "rangescan", primary: primaryOfRange(r), method: http.MethodGet, path: "/api/scan" + query(pageOf(r, &read, cursor, left))}
			items, next, err := c.items(ctx, q, read.KeysOnly)
			if err != nil {
				yield(Item{}, err)
				return
			}
			for _, item := range items {
				if ctx.Err() != nil {
					yield(Item{}, q.failed(OutcomeNotApplied, fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())))
					return
				}
				if !yield(item, nil) {
					return
				}
			}
			left -= len(items)
			if cursor = next; cursor == "" || read.Limit > 0 && left <= 0 {
				return
			}
		}
	}
}

// itemsAtOnce is how many items or events a server puts into a page at most.
const itemsAtOnce = 1000

// pageOf returns the parameters for a page of a scan or a watch: what comes behind a cursor, at most left items if that is positive.
func pageOf(r Range, read *callopt.ReadRequest, cursor string, left int) url.Values {
	v, size := consistency(read), itemsAtOnce
	if left > 0 {
		size = min(left, size)
	}
	v.Set("limit", strconv.Itoa(size))
	for name, key := range map[string]Key{"start": r.Start, "end": r.End} {
		if !key.IsZero() {
			v.Set(name, key.String())
		}
	}
	if cursor != "" {
		v.Set("cursor", cursor)
	}
	if read.KeysOnly {
		v.Set("keys_only", "true")
	}
	if read.Reverse {
		v.Set("reverse", "true")
	}
	return v
}

// Outcome reports whether the write with the given request ID was applied, and if so with which version.
func (c *Client) Outcome(ctx context.Context, id RequestID) (Outcome, Version, error) {
	q := &request{op: "outcome", method: http.MethodGet, path: "/api/outcome/" + id.String()}
	if id.IsZero() {
		return OutcomeUnknown, 0, q.failed(OutcomeNotApplied, fmt.Errorf("%w: the request ID is zero", ErrInvalid))
	}
	out, err := receive[struct {
		Outcome string
		Version Version
	}](ctx, c, q)
	if e, ok := errors.AsType[*Error](err); ok { // it speaks of the write that was asked for
		e.Outcome, e.RequestID = OutcomeUnknown, id
	}
	if err != nil {
		return OutcomeUnknown, 0, err
	}
	return outcomeOf(out.Outcome, true), out.Version, nil
}

// pageJSON is a list of items in an answer.
type pageJSON struct {
	Items      []itemJSON `json:"items"`
	NextCursor string     `json:"next_cursor"` // of a scan that has another page
}

// itemJSON is an item in an answer.
type itemJSON struct {
	Key       Key       `json:"key"`
	Value     string    `json:"value"`
	Encoding  string    `json:"encoding"`
	Version   Version   `json:"version"`
	ExpiresAt time.Time `json:"expires_at"`
}

// items returns the items of an answer, and the cursor of the next page if there is one.
func (c *Client) items(ctx context.Context, q *request, keysOnly bool) ([]Item, string, error) {
	page, err := receive[pageJSON](ctx, c, q)
	items := make([]Item, len(page.Items))
	for i := range items {
		if items[i], err = page.Items[i].item(keysOnly); err != nil {
			return nil, "", q.unreadable(err)
		}
	}
	return items, page.NextCursor, err
}

func (j *itemJSON) item(keysOnly bool) (item Item, err error) {
	item = Item{Key: j.Key, Version: j.Version, ExpiresAt: j.ExpiresAt}
	switch {
	case keysOnly || !item.Exists():
	case j.Encoding == "base64":
		item.Value, err = base64.StdEncoding.DecodeString(j.Value)
	default:
		item.Value = []byte(j.Value)
	}
	return item, err
}

// addressOf returns the path and the query of a request about a key.
func addressOf(key Key, v url.Values) string {
	if safeInPath(key.Primary) && safeInPath(key.Secondary) {
		return "/api/kv/" + key.Primary + "/" + key.Secondary + query(v)
	}
	v.Set("primary", key.Primary)
	v.Set("secondary", key.Secondary)
	return "/api/kv" + query(v)
}

// addressOfPrimary is addressOf for all keys of a primary.
func addressOfPrimary(primary string, v url.Values) string {
	if safeInPath(primary) {
		return "/api/kv/" + primary + query(v)
	}
	v.Set("primary", primary)
	return "/api/kv" + query(v)
}

// safeInPath reports whether a part of a key needs no escaping and is more than dots. Proxies decode a path, merge its slashes and
// resolve its dots, which names another key. They leave parameters alone.
func safeInPath(part string) bool {
	return part == "" || url.QueryEscape(part) == part && strings.Trim(part, ".") != ""
}

func consistency(read *callopt.ReadRequest) url.Values {
	v := url.Values{}
	if read.Stale {
		v.Set("consistency", "stale")
		v.Set("max_staleness", max(read.MaxStale, 1).String())
	}
	return v
}

func query(v url.Values) string {
	if len(v) == 0 {
		return ""
	}
	return "?" + v.Encode()
}

// encode makes v the body.
func (q *request) encode(v any) (err error) {
	q.header = map[string]string{"Content-Type": "application/json"}
	if q.body, err = json.Marshal(v); err != nil {
		return q.failed(OutcomeNotApplied, fmt.Errorf("%w: %w", ErrInvalid, err))
	}
	return nil
}

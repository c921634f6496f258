package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strconv"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
)

// Count returns the number of keys in r, up to [Limit] if that is given. The servers count in one request, which has to finish
// within their request timeout. It returns [ErrUnavailable] if all servers run a release without Count.
func (c *Client) Count(ctx context.Context, r Range, opts ...ReadOption) (int64, error) {
	q := &request{op: "count", primary: primaryOfRange(r), method: http.MethodGet}
	read, cursor, err := describeScan(opts)
	if err == nil {
		r, err = (&base.ReadOptions{Cursor: cursor, Reverse: read.Reverse}).Narrow(r)
	}
	if err != nil {
		return 0, q.failed(OutcomeNotApplied, err)
	}
	if r.Empty() { // the server rejects an end before the start
		r.Start = r.End
	}
	read.KeysOnly, read.Reverse = false, false
	v := pageOf(r, &read, "", 0)
	if v.Del("limit"); read.Limit > 0 {
		v.Set("limit", strconv.Itoa(read.Limit))
	}
	q.path = "/api/count" + query(v)
	out, err := receive[struct{ Count *int64 }](ctx, c, q)
	if err != nil {
		return 0, err
	}
	if out.Count == nil {
		return 0, q.unreadable(errors.New("no count"))
	}
	return *out.Count, nil
}

// Primaries yields the primaries that have a key in r, in order. Like [Client.RangeScan], it fetches them in pages. [Limit] counts
// primaries, and [After] and [From] skip the whole primary of their key. An error is yielded once and ends the sequence. It is
// [ErrUnavailable] if all servers run a release without Primaries.
func (c *Client) Primaries(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		read, cursor, err := describeScan(opts)
		if err != nil {
			yield("", (&request{op: "primaries"}).failed(OutcomeNotApplied, err))
			return
		}
		read.KeysOnly = false
		for left := read.Limit; ; {
			q := &request{op: "primaries", method: http.MethodGet, path: "/api/primaries" + query(pageOf(r, &read, cursor, left))}
			page, err := receive[struct {
				Primaries  []struct{ Key Key }
				NextCursor string `json:"next_cursor"`
			}](ctx, c, q)
			if err != nil {
				yield("", err)
				return
			}
			for _, p := range page.Primaries {
				if ctx.Err() != nil {
					yield("", q.failed(OutcomeNotApplied, fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())))
					return
				}
				if !yield(p.Key.Primary, nil) {
					return
				}
			}
			left -= len(page.Primaries)
			if cursor = page.NextCursor; cursor == "" || read.Limit > 0 && left <= 0 {
				return
			}
		}
	}
}

// describeScan returns the options of a scan, and the cursor that From or After stands for.
func describeScan(opts []ReadOption) (read callopt.ReadRequest, cursor string, err error) {
	read, err = callopt.DescribeRead(opts...)
	if err = errors.Unwrap(err); err == nil && read.Snapshot {
		err = fmt.Errorf("%w: Snapshot applies only to watches", ErrInvalid)
	}
	if err == nil && read.Previous {
		err = callopt.ErrPreviousOutsideWatch()
	}
	if cursor = read.Cursor; !read.After.IsZero() {
		cursor = Item{Key: read.After}.Cursor()
	}
	return read, cursor, err
}

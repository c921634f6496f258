package client

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
	"github.com/distributedcache/cache/internal/programs/common/httperr"
)

// Put stores value at key and returns the new version.
func (c *Client) Put(ctx context.Context, key Key, value []byte, opts ...WriteOption) (Version, error) {
	w, err := callopt.DescribePut(key, value, opts...)
	_, version, err := c.change(ctx, http.MethodPut, "put", key, w, err)
	return version, err
}

// Add atomically adds delta to the counter at key and returns the sum and its version. A missing key counts as 0. If the sum
// would violate [Min] or [Max], Add returns the current value and [ErrBounds].
func (c *Client) Add(ctx context.Context, key Key, delta int64, opts ...WriteOption) (int64, Version, error) {
	w, err := callopt.DescribeAdd(key, delta, opts...)
	return c.change(ctx, http.MethodPost, "add", key, w, err)
}

// Touch sets the expiry time of key to that of [TTL] or [ExpiresAt], or removes it, and returns the new version.
func (c *Client) Touch(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	w, err := callopt.DescribeTouch(key, opts...)
	_, version, err := c.change(ctx, http.MethodPost, "touch", key, w, err)
	return version, err
}

// Delete removes key and returns the version it had, or 0 if it did not exist.
func (c *Client) Delete(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	w, err := callopt.DescribeDelete(key, opts...)
	_, version, err := c.change(ctx, http.MethodDelete, "delete", key, w, err)
	return version, err
}

// DeleteRange atomically removes all keys in r, which must lie within one primary. It accepts only [WithRequestID], and
// generates an ID if none is given.
func (c *Client) DeleteRange(ctx context.Context, r Range, opts ...WriteOption) error {
	w, err := callopt.DescribeDelete(r.Start, opts...)
	q := &request{op: "deleterange", id: w.RequestID, write: true, method: http.MethodDelete}
	primary, from, to := secondaries(r)
	switch {
	case err != nil:
		return q.failed(OutcomeNotApplied, errors.Unwrap(err))
	case primary == "":
		return q.failed(OutcomeNotApplied, fmt.Errorf("%w: the range %v is not within a single primary", ErrInvalid, r))
	case w.IfVersion != nil || w.IfPresent:
		return q.failed(OutcomeNotApplied, fmt.Errorf("%w: DeleteRange accepts only WithRequestID", ErrInvalid))
	}
	if q.id.IsZero() {
		q.id = base.GenerateRequestID()
	}
	bounds := url.Values{"from": {from}, "to": {to}}
	if maps.DeleteFunc(bounds, func(_ string, bound []string) bool { return bound[0] == "" }); len(bounds) == 0 {
		bounds.Set("all", "true")
	}
	q.primary, q.path = primary, addressOfPrimary(primary, bounds)
	out, err := receive[struct{ OK bool }](ctx, c, q)
	if err == nil && !out.OK {
		return q.unreadable(errors.New("the field ok is missing"))
	}
	return err
}

// secondaries returns the only primary of a range, "" if there is none, and between which secondaries its keys are.
func secondaries(r Range) (primary, from, to string) {
	primary, single := r.SinglePrimary()
	if !single {
		return "", "", ""
	}
	if r.Empty() { // for a server an empty to is the end of the primary
		return primary, "\x00", "\x00"
	}
	if r.End.Primary == primary {
		to = r.End.Secondary
	}
	return primary, r.Start.Secondary, to
}

// parameters returns what the address of a write says.
func parameters(w *callopt.WriteRequest) url.Values {
	p := url.Values{}
	if w.TTL > 0 {
		p.Set("ttl", w.TTL.String())
	}
	if !w.ExpiresAt.IsZero() {
		p.Set("expires_at", w.ExpiresAt.Format(time.RFC3339Nano))
	}
	if w.KeepTTL {
		p.Set("keep_ttl", "true")
	}
	switch w.Kind {
	case "touch":
		p.Set("touch", "true")
	case "add":
		p.Set("add", strconv.FormatInt(w.Delta, 10))
	}
	if w.Min != nil {
		p.Set("min", strconv.FormatInt(*w.Min, 10))
	}
	if w.Max != nil {
		p.Set("max", strconv.FormatInt(*w.Max, 10))
	}
	return p
}

// change sends a write of one key, unless there is an error already. The sum is that of an add; with ErrBounds it is the
// number as it is.
func (c *Client) change(
	ctx context.Context, method, op string, key Key, w callopt.WriteRequest, err error,
) (sum int64, version Version, _ error) {
	q := &request{op: op, key: key, id: w.RequestID, write: true, writes: []callopt.WriteRequest{w}, method: method, header: map[string]string{}}
	if err != nil {
		return 0, 0, q.failed(OutcomeNotApplied, errors.Unwrap(err))
	}
	if err := key.Validate(); err != nil {
		return 0, 0, q.failed(OutcomeNotApplied, err)
	}
	if q.id.IsZero() {
		q.id = base.GenerateRequestID()
	}
	if method == http.MethodPut {
		q.body = w.Value
		q.header["Content-Type"] = "application/octet-stream"
	}
	q.primary, q.path = key.Primary, addressOf(key, parameters(&w))
	switch {
	case w.IfPresent:
		q.header["If-Match"] = "*"
	case w.IfVersion != nil:
		q.header["If-Match"] = `"` + strconv.FormatUint(uint64(*w.IfVersion), 10) + `"`
	}
	out, err := receive[struct {
		Version *Version
		Sum     *int64
	}](ctx, c, q)
	if refused, ok := errors.AsType[*remoteError](err); ok {
		return refused.number, 0, err
	}
	if err != nil {
		return 0, 0, err
	}
	if out.Version == nil || *out.Version == 0 && method != http.MethodDelete || out.Sum == nil && op == "add" {
		return 0, 0, q.unreadable(errors.New("the version or the sum is missing"))
	}
	if out.Sum != nil {
		sum = *out.Sum
	}
	return sum, *out.Version, nil
}

// opJSON is one operation of a batch, as a server reads it.
type opJSON struct {
	Op        string    `json:"op"`
	Key       Key       `json:"key,omitzero"`
	Value     []byte    `json:"value,omitzero"` // in base64
	Encoding  string    `json:"encoding,omitempty"`
	TTL       string    `json:"ttl,omitempty"`
	ExpiresAt time.Time `json:"expires_at,omitzero"`
	KeepTTL   bool      `json:"keep_ttl,omitempty"`
	Delta     *int64    `json:"delta,omitempty"`
	Min       *int64    `json:"min,omitempty"`
	Max       *int64    `json:"max,omitempty"`
	IfVersion *Version  `json:"if_version,omitempty"`
	IfPresent bool      `json:"if_present,omitempty"`
	Primary   string    `json:"primary,omitempty"` // of a range
	From      string    `json:"from,omitempty"`
	To        string    `json:"to,omitempty"`
	All       bool      `json:"all,omitempty"`
}

// resultJSON is what became of one operation.
type resultJSON struct {
	Key     string          `json:"key"`
	Version Version         `json:"version"`
	Sum     int64           `json:"sum"`
	Error   *httperr.Detail `json:"error"`
	Culprit bool            `json:"culprit"`
}

// batchJSON is the response to a batch.
type batchJSON struct {
	Results  []resultJSON
	Repeated bool
}

// MultiPut applies a batch of operations, atomically unless [Independent] is given. It returns one result per operation.
//
// Two kinds of batch are not retried once a server may have received them. An Independent batch has no request ID. For a batch
// with a [DeleteRangeOp], a retry would not return the sums. Pass [WithRequestID] to retry the latter anyway, and [Repeated] to
// learn whether the response came from a retry.
func (c *Client) MultiPut(ctx context.Context, ops []Op, opts ...TxOption) ([]Result, error) {
	q := &request{op: "multiput", write: true, method: http.MethodPost, path: "/api/multiput"}
	tx, err := callopt.DescribeTx(opts...)
	if err != nil {
		return nil, q.failed(OutcomeNotApplied, errors.Unwrap(err))
	}
	if tx.Pinned {
		return nil, q.failed(OutcomeNotApplied, callopt.PinnedWrite())
	}
	in := struct {
		Atomic bool     `json:"atomic"`
		Ops    []opJSON `json:"ops"`
	}{Atomic: !tx.Independent, Ops: []opJSON{}}
	if q.writes, err = callopt.DescribeOps(ops...); err != nil {
		return nil, err
	}
	for i := range q.writes {
		in.Ops = append(in.Ops, newOpJSON(&q.writes[i]))
	}
	if err := q.encode(&in); err != nil {
		return nil, err
	}
	q.primary = sharedPrimary(q.writes, primaryOfWrite)
	hasRange := slices.ContainsFunc(q.writes, func(w callopt.WriteRequest) bool { return w.Kind == "delete_range" })
	if q.id = tx.RequestID; q.id.IsZero() && !tx.Independent {
		q.id = base.GenerateRequestID()
		q.answeredOnce = hasRange
	}
	out, err := receive[batchJSON](ctx, c, q)
	if refused, ok := errors.AsType[*batchError](err); ok {
		return q.results(refused.results), refused.cause
	}
	if err != nil {
		return nil, err
	}
	if len(out.Results) != len(ops) {
		return nil, q.unreadable(fmt.Errorf("%d results for %d operations", len(out.Results), len(ops)))
	}
	if tx.Repeated != nil && hasRange {
		*tx.Repeated = out.Repeated
	}
	return q.results(out.Results), nil
}

func primaryOfWrite(w *callopt.WriteRequest) string {
	if w.Kind == "delete_range" {
		return primaryOfRange(w.Range)
	}
	return w.Key.Primary
}

func newOpJSON(w *callopt.WriteRequest) opJSON {
	if w.Kind == "delete_range" {
		primary, from, to := secondaries(w.Range)
		if utf8.ValidString(primary) && utf8.ValidString(from) && utf8.ValidString(to) {
			return opJSON{Op: w.Kind, Primary: primary, From: from, To: to, All: from+to == ""}
		}
		encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) } // JSON would change the bytes
		return opJSON{Op: w.Kind, Primary: encode(primary), From: encode(from), To: encode(to), All: from+to == "", Encoding: "base64"}
	}
	op := opJSON{
		Op: w.Kind, Key: w.Key, ExpiresAt: w.ExpiresAt, KeepTTL: w.KeepTTL, Min: w.Min, Max: w.Max, IfVersion: w.IfVersion, IfPresent: w.IfPresent,
	}
	if w.Kind == "add" {
		op.Delta = &w.Delta
	}
	if w.Kind == "put" {
		op.Value, op.Encoding = append([]byte{}, w.Value...), "base64" // not nil, which is left out
	}
	if w.TTL > 0 {
		op.TTL = w.TTL.String()
	}
	return op
}

func (q *request) results(in []resultJSON) []Result {
	results := make([]Result, len(in))
	for i := range in {
		results[i] = Result{Version: in[i].Version, Sum: in[i].Sum, Culprit: in[i].Culprit}
		if i < len(q.writes) {
			results[i].Key = q.writes[i].Key
		}
		if in[i].Error != nil {
			results[i].Err, results[i].Sum = q.described(in[i].Error), in[i].Error.Current()
		}
	}
	return results
}

package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/common/strictjson"
)

// multiGetJSON is the body of POST /api/multiget.
type multiGetJSON struct {
	Keys []strictjson.Key `json:"keys"`
}

// itemsJSON is its answer, in the order of the keys.
type itemsJSON struct {
	Items   []itemJSON `json:"items"`
	Warning string     `json:"warning,omitempty"`
}

// multiGet answers POST /api/multiget.
func (s *server) multiGet(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, "encoding", "consistency", "max_staleness")
	encoded, opts := q.base64(), q.consistency()
	return s.batch(w, r, q, func(ctx context.Context, claim *memory.Claim, body []byte) (any, error) {
		var in multiGetJSON
		if err := strictjson.DecodeLimited(body, &in, s.batchOps()); err != nil {
			return nil, err
		}
		keys, err := in.check(s.batchOps())
		if err != nil {
			return nil, err
		}
		s.places.note(w, keys[0])
		items, err := readItems(ctx, s.storeOf(r), claim, keys, opts, encoded)
		return itemsJSON{items, strictjson.Warning(in.Keys...)}, err
	})
}

// batch answers with what do returns for the body of a heavy request, if its parameters have no fault. The body must arrive
// within the request timeout, if that is sooner than readTimeout: with the default of 5 s the largest batch, 8 MiB, needs 1.6 MiB/s.
func (s *server) batch(w http.ResponseWriter, r *http.Request, q *query, do func(context.Context, *memory.Claim, []byte) (any, error)) error {
	if q.err != nil {
		return q.err
	}
	if x := w.(*meteredWriter); s.requestTimeout < x.bodyTimeout {
		x.bodyTimeout = s.requestTimeout
		x.restartBodyTimeout()
	}
	body, err := readBody(w, r, maxJSONBytes)
	if err != nil {
		return err
	}
	return s.heavily(w, r, func(ctx context.Context, claim *memory.Claim) (any, error) { return do(ctx, claim, body) })
}

// check returns the keys if all of them may be asked for.
func (m *multiGetJSON) check(limit int) ([]cache.Key, error) {
	keys := make([]cache.Key, len(m.Keys))
	for i, k := range m.Keys {
		if err := k.Validate(); err != nil {
			return nil, fmt.Errorf("keys[%d]: %w", i, err)
		}
		keys[i] = k.Key
	}
	return keys, checkCount("keys", len(keys), limit)
}

// checkCount refuses a batch of nothing, and one that is too long.
func checkCount(name string, n, limit int) error {
	sentinel := cache.ErrInvalid
	if n > limit {
		sentinel = cache.ErrTooLarge
	} else if n > 0 {
		return nil
	}
	return refusedf(sentinel, "%s has %d entries; expected 1 to %d", name, n, limit)
}

// readItems reads keys, a few at once, so that an answer over maxMultiGetBytes is noticed before much of it is in memory.
func readItems(ctx context.Context, store cache.Store, claim *memory.Claim, keys []cache.Key, opts []cache.ReadOption, encoded bool) ([]itemJSON, error) {
	out := make([]itemJSON, 0, len(keys))
	ctx, bytes := memory.LimitChunks(ctx), 0
	for items, err := range memory.Chunks(keys, func(some []cache.Key) ([]cache.Item, error) { return store.MultiGet(ctx, some, opts...) }) {
		if err != nil {
			return nil, err
		}
		for _, item := range items {
			bytes += len(item.Value)
			if bytes > maxMultiGetBytes {
				return nil, refusedf(cache.ErrTooLarge, "the values exceed %d bytes; request fewer keys", maxMultiGetBytes)
			}
			out = append(out, newItemJSON(item, encoded, false))
			if err := claim.Add(out[len(out)-1].memory()); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// multiPutJSON is the body of POST /api/multiput.
type multiPutJSON struct {
	Atomic *bool    `json:"atomic"` // default true
	Ops    []opJSON `json:"ops"`
}

// opJSON is one operation of a batch.
type opJSON struct {
	Op        string         `json:"op"` // "put", "delete", "add", "touch", "check", "delete_range"
	Key       strictjson.Key `json:"key"`
	Value     *string        `json:"value"`      // put only
	Encoding  *string        `json:"encoding"`   // of value, or of the parts of a range: "base64"; default: plain text
	TTL       *string        `json:"ttl"`        // put, add and touch only
	ExpiresAt *string        `json:"expires_at"` // instead of ttl
	KeepTTL   bool           `json:"keep_ttl"`   // put only
	Delta     *int64         `json:"delta"`      // add only, as the next two
	Min       *int64         `json:"min"`
	Max       *int64         `json:"max"`
	IfVersion *uint64        `json:"if_version"`
	IfAbsent  bool           `json:"if_absent"`
	IfPresent bool           `json:"if_present"`
	Primary   *string        `json:"primary"` // delete_range only, as the next three, with which a scan of a primary selects keys
	Prefix    *string        `json:"prefix"`
	From      *string        `json:"from"`
	To        *string        `json:"to"`
	All       bool           `json:"all"` // delete_range without these
}

// resultJSON is what became of one operation.
type resultJSON struct {
	Key string `json:"key"`
	keyParts
	Version uint64     `json:"version"`
	Sum     *int64     `json:"sum,omitempty"` // of an add
	Error   *errorJSON `json:"error,omitempty"`
	Culprit bool       `json:"culprit,omitempty"` // it is a reason why its atomic batch was refused
}

// batchJSON is the answer to a batch.
type batchJSON struct {
	Results  []resultJSON `json:"results"`
	Repeated bool         `json:"repeated,omitempty"` // the results lack sums and removed versions
	Warning  string       `json:"warning,omitempty"`
}

// multiPut answers POST /api/multiput. An atomic batch that is not applied has
// an error status; with "atomic": false the status is 200 and each result has
// its own error.
func (s *server) multiPut(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, "encoding")
	encoded := q.base64()
	id, err := requestID(r)
	q.fail(err)
	return s.batch(w, r, q, func(ctx context.Context, _ *memory.Claim, body []byte) (any, error) {
		ops, in, err := decodeBatch(body, encoded, s.batchOps())
		if err != nil {
			return nil, err
		}
		s.places.noteOp(w, ops[0])
		var repeated bool // is set for a batch with a delete_range only, whose sums are not remembered
		opts := []cache.TxOption{cache.Repeated(&repeated)}
		if in.Atomic != nil && !*in.Atomic {
			opts = append(opts, cache.Independent())
		}
		if !id.IsZero() {
			opts = append(opts, cache.WithRequestID(id))
		}
		results, err := s.storeOf(r).MultiPut(ctx, ops, opts...)
		if err != nil {
			return nil, warned{failed(err, numberOf(results), results...), in.warning()}
		}
		if repeated {
			return batchJSON{Results: resultsJSON(results, false), Repeated: true, Warning: in.warning()}, nil
		}
		return batchJSON{Results: sumsJSON(in.Ops, results), Warning: in.warning()}, nil
	})
}

// decodeBatch returns the operations of a batch. encoded is the encoding of
// values that name none.
func decodeBatch(body []byte, encoded bool, limit int) (ops []cache.Op, in multiPutJSON, err error) {
	if !in.readCompact(body, limit) {
		// An opJSON is large, so growing the list is expensive. The count is only an estimate.
		in.Ops = make([]opJSON, 0, min(bytes.Count(body, []byte(`"op"`)), limit))
		if err := strictjson.DecodeLimited(body, &in, limit); err != nil {
			return nil, in, err
		}
	}
	if err := checkCount("ops", len(in.Ops), limit); err != nil {
		return nil, in, err
	}
	ops = make([]cache.Op, len(in.Ops))
	for i := range in.Ops {
		if ops[i], err = in.Ops[i].op(encoded); err != nil {
			return nil, in, fmt.Errorf("ops[%d]: %w", i, err)
		}
	}
	return ops, in, nil
}

// warning says how the ambiguous keys of the batch were split, or is empty.
func (m *multiPutJSON) warning() string {
	return strictjson.Warning(mapEach(m.Ops, func(o opJSON) strictjson.Key { return o.Key })...)
}

// op returns the operation that o describes. The library refuses options that the operation does not have.
func (o *opJSON) op(encoded bool) (op cache.Op, err error) {
	if o.Op == "delete_range" {
		return o.rangeOp()
	}
	if err := o.Key.Validate(); err != nil {
		return op, err
	}
	opts, err := o.options()
	names := []string{"put", "delete", "add", "touch", "check", "delete_range"}
	switch {
	case err != nil:
		return op, err
	case !slices.Contains(names, o.Op):
		return op, invalidf("unknown op %q; expected one of %s", o.Op, strings.Join(names, ", "))
	case o.Primary != nil || o.Prefix != nil || o.From != nil || o.To != nil || o.All:
		return op, invalidf("primary, prefix, from, to and all apply only to op delete_range; other ops take a key")
	case o.Op != "put" && (o.Value != nil || o.Encoding != nil || o.KeepTTL):
		return op, invalidf("value, encoding and keep_ttl apply only to op put")
	case (o.Op == "add") != (o.Delta != nil):
		return op, invalidf("delta is required for op add and not allowed for other ops")
	case o.Op == "add":
		return cache.AddOp(o.Key.Key, *o.Delta, opts...), nil
	case o.Op == "touch":
		return cache.TouchOp(o.Key.Key, opts...), nil
	case o.Op == "delete":
		return cache.DeleteOp(o.Key.Key, opts...), nil
	case o.Op == "put":
		value, err := o.value(encoded)
		return cache.PutOp(o.Key.Key, value, opts...), err
	case len(opts) != 1 || o.IfVersion == nil && !o.IfAbsent && !o.IfPresent:
		return op, invalidf("op check requires exactly one of if_version, if_absent and if_present, and no other options")
	case o.IfVersion != nil:
		return cache.CheckOp(o.Key.Key, cache.Version(*o.IfVersion)), nil
	case o.IfPresent:
		return cache.CheckOp(o.Key.Key, cache.AnyVersion), nil
	}
	return cache.CheckOp(o.Key.Key, 0), nil
}

// value returns the value of a put.
func (o *opJSON) value(encoded bool) (value []byte, err error) {
	if o.Value == nil {
		return nil, invalidf("op put requires a value; use \"\" for an empty one")
	}
	if o.Encoding != nil {
		if encoded, err = isBase64(*o.Encoding); err != nil {
			return nil, err
		}
	}
	return decodeValue(*o.Value, encoded)
}

// options returns the conditions of a write, when its value expires, and the bounds of its sum.
func (o *opJSON) options() (opts []cache.WriteOption, err error) {
	if o.IfVersion != nil {
		opts = append(opts, cache.IfVersion(cache.Version(*o.IfVersion)))
	}
	if o.IfAbsent {
		opts = append(opts, cache.IfAbsent())
	}
	if o.IfPresent {
		opts = append(opts, cache.IfPresent())
	}
	if len(opts) > 1 {
		return nil, invalidf("use only one of if_version, if_absent and if_present")
	}
	if o.TTL != nil {
		ttl, err := parseDuration("ttl", *o.TTL)
		if err != nil {
			return nil, err
		}
		opts = append(opts, cache.TTL(ttl))
	}
	if o.ExpiresAt != nil {
		at, err := parseTime("expires_at", *o.ExpiresAt)
		if err != nil {
			return nil, err
		}
		opts = append(opts, cache.ExpiresAt(at))
	}
	if o.KeepTTL {
		opts = append(opts, cache.KeepTTL())
	}
	if o.Min != nil {
		opts = append(opts, cache.Min(*o.Min))
	}
	if o.Max != nil {
		opts = append(opts, cache.Max(*o.Max))
	}
	return opts, nil
}

// numberOf returns the number that the first add found whose sum would be out of bounds; nil if the results do not say.
func numberOf(results []cache.Result) *int64 {
	for _, res := range results {
		if res.Culprit && errors.Is(res.Err, cache.ErrBounds) {
			return &res.Sum
		}
	}
	return nil
}

// sumsJSON is resultsJSON with the sums of the adds among the operations.
func sumsJSON(ops []opJSON, results []cache.Result) []resultJSON {
	out := resultsJSON(results, false)
	for i := range out {
		if ops[i].Op == "add" && out[i].Error == nil {
			out[i].Sum = &results[i].Sum
		}
	}
	return out
}

// resultsJSON returns the JSON of results. Of a batch that was refused as a whole, only the culprits have their numbers.
func resultsJSON(results []cache.Result, refused bool) []resultJSON {
	out := make([]resultJSON, len(results))
	for i, res := range results {
		out[i] = resultJSON{Key: res.Key.String(), keyParts: partsOf(res.Key), Version: uint64(res.Version), Culprit: res.Culprit}
		if res.Err != nil {
			number := &res.Sum
			if refused && !res.Culprit {
				number = nil
			}
			body, _ := describe(failed(res.Err, number), true)
			out[i].Error = &body
		}
	}
	return out
}

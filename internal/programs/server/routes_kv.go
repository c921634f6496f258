package server

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
)

// expiryHeader tells when a value expires, in RFC 3339.
const expiryHeader = "X-Expires-At"

// ofKey makes a route of what handles a request about a key. The answer also says where the data of the key are.
func (s *server) ofKey(handle func(w http.ResponseWriter, r *http.Request, key cache.Key) error) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		key, err := keyFromPath(sentPath(r))
		if err != nil {
			return err
		}
		s.places.note(w, key)
		return handle(w, r, key)
	}
}

// getKey answers GET /api/kv/{primary}/{secondary} with the value as the body.
func (s *server) getKey(w http.ResponseWriter, r *http.Request, key cache.Key) error {
	q := parseQuery(r, "consistency", "max_staleness", "encoding")
	encoded, opts := q.base64(), q.consistency()
	if q.err != nil {
		return q.err
	}
	var item cache.Item
	err := readWithin(w, r, func(claim *memory.Claim) error {
		ctx, cancel := s.bound(r)
		defer cancel()
		found, err := s.storeOf(r).Get(ctx, key, opts...)
		bytes := len(found.Value)
		if encoded {
			bytes += base64.StdEncoding.EncodedLen(bytes)
		}
		if err = cmp.Or(err, claim.Add(bytes)); err == nil {
			item = found
		}
		return err
	})
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("ETag", etag(item.Version))
	if at := expiry(item); at != "" {
		h.Set(expiryHeader, at)
	}
	if sameVersion(r.Header.Get("If-None-Match"), item.Version) {
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	body := item.Value
	h.Set("Content-Type", "application/octet-stream")
	if encoded {
		h.Set("Content-Type", "text/plain; charset=us-ascii")
		body = base64.StdEncoding.AppendEncode(nil, item.Value)
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // an error means that the client went away
	return nil
}

// sameVersion reports whether the If-None-Match of a read names v.
func sameVersion(header string, v cache.Version) bool {
	for tag := range strings.SplitSeq(header, ",") {
		tag = strings.TrimSpace(tag)
		if named, err := parseETag("If-None-Match", tag); tag == "*" || err == nil && named == v {
			return true
		}
	}
	return false
}

// expiry returns when item expires, "" if it does not.
func expiry(item cache.Item) string {
	if item.ExpiresAt.IsZero() {
		return ""
	}
	return item.ExpiresAt.UTC().Format(time.RFC3339Nano)
}

// versionJSON is the answer to a single write.
type versionJSON struct {
	Version uint64 `json:"version"`
}

// putKey answers PUT /api/kv/{primary}/{secondary}; the body is the value.
func (s *server) putKey(w http.ResponseWriter, r *http.Request, key cache.Key) error {
	q := parseQuery(r, "ttl", "expires_at", "keep_ttl", "encoding")
	opts, encoded := q.writeOptions(r), q.base64()
	if q.err != nil {
		return q.err
	}
	value, err := readValue(w, r, encoded, s.valueBytes())
	if err != nil {
		return err
	}
	return reply(w, r, s.requestTimeout, func(ctx context.Context) (any, error) {
		version, err := s.storeOf(r).Put(ctx, key, value, opts...)
		return written(w, version, err)
	})
}

// written returns the answer to a write that has left a value with a version.
func written(w http.ResponseWriter, version cache.Version, err error) (any, error) {
	if err == nil {
		w.Header().Set("ETag", etag(version))
	}
	return versionJSON{uint64(version)}, err
}

// readValue reads the value that the body of a put is.
func readValue(w http.ResponseWriter, r *http.Request, encoded bool, maxBytes int) ([]byte, error) {
	if !encoded {
		return readBody(w, r, int64(maxBytes))
	}
	// Line breaks may be in it, one for every 64 characters or fewer.
	limit := base64.StdEncoding.EncodedLen(maxBytes)
	body, err := readBody(w, r, int64(limit+limit/32))
	if err != nil {
		return nil, err
	}
	return decodeValue(string(body), true)
}

// deleteKey answers DELETE /api/kv/{primary}/{secondary} with the version that
// was removed, 0 if there was none.
func (s *server) deleteKey(w http.ResponseWriter, r *http.Request, key cache.Key) error {
	q := parseQuery(r)
	opts := q.writeOptions(r)
	if err := q.orBody(w, r); err != nil {
		return err
	}
	return reply(w, r, s.requestTimeout, func(ctx context.Context) (any, error) {
		version, err := s.storeOf(r).Delete(ctx, key, opts...)
		return versionJSON{uint64(version)}, err
	})
}

// writeOptions returns what the parameters and headers of a write to a single key say.
func (q *query) writeOptions(r *http.Request) []cache.WriteOption {
	o := opJSON{TTL: q.text("ttl"), ExpiresAt: q.text("expires_at"), KeepTTL: q.flag("keep_ttl"), Min: q.whole("min"), Max: q.whole("max")}
	q.fail(o.readConditions(r))
	opts, err := o.options()
	q.fail(err)
	id, err := requestID(r)
	q.fail(err)
	if !id.IsZero() {
		opts = append(opts, cache.WithRequestID(id))
	}
	return opts
}

// outcomeJSON is the answer to what became of a write.
type outcomeJSON struct {
	Outcome string `json:"outcome"` // "applied", "not_applied", "unknown"
	Version uint64 `json:"version"`
}

// outcome answers GET /api/outcome/{id}: what became of the write whose
// Idempotency-Key was id.
func (s *server) outcome(ctx context.Context, q asked) (any, error) {
	id, err := parseRequestID(q.PathValue("id"))
	if err != nil {
		return nil, err
	}
	outcome, version, err := s.storeOf(q.Request).Outcome(ctx, id)
	return outcomeJSON{outcomeName(outcome), uint64(version)}, err
}

// sumJSON is the answer to an add.
type sumJSON struct {
	Sum     int64  `json:"sum"`
	Version uint64 `json:"version"`
}

// changeKey answers POST /api/kv/{primary}/{secondary}: ?add= adds to the number there, ?touch gives the value another
// expiry.
func (s *server) changeKey(w http.ResponseWriter, r *http.Request, key cache.Key) error {
	q := parseQuery(r, "add", "min", "max", "touch", "ttl", "expires_at")
	touch := q.flag("touch")
	if touch == q.has("add") || touch && (q.has("min") || q.has("max")) {
		q.fail(invalidf("specify either add=N (optionally with min and max) or touch"))
	}
	opts, delta := q.writeOptions(r), q.whole("add")
	if err := q.orBody(w, r); err != nil {
		return err
	}
	return reply(w, r, s.requestTimeout, func(ctx context.Context) (any, error) {
		if touch {
			version, err := s.storeOf(r).Touch(ctx, key, opts...)
			return written(w, version, err)
		}
		sum, version, err := s.storeOf(r).Add(ctx, key, *delta, opts...)
		if err != nil {
			return nil, failed(err, &sum)
		}
		w.Header().Set("ETag", etag(version))
		return sumJSON{sum, uint64(version)}, nil
	})
}

// placeHeader tells the clients of a cluster which nodes have the data of a key: "shard=7/30; node=n4; nodes=n2 n1 n3". The shard
// is the 64-bit xxHash of the primary modulo the number of shards, node is this server, and the first of nodes leads the shard.
const placeHeader = "X-Cache-Place"

// places knows where the data of a cluster are.
type places struct {
	node   string
	shards int
	nodes  func(cache.Key) []string
}

// note adds the header to an answer about a key. A nil places adds nothing: there is no cluster.
func (p *places) note(w http.ResponseWriter, key cache.Key) {
	if p == nil {
		return
	}
	shard := xxhash.Sum64String(key.Primary) % uint64(p.shards)
	w.Header().Set(placeHeader, fmt.Sprintf("shard=%d/%d; node=%s; nodes=%s", shard, p.shards, p.node, strings.Join(p.nodes(key), " ")))
}

// noteRange adds the header if rng lies within one primary.
func (p *places) noteRange(w http.ResponseWriter, rng cache.Range) {
	if _, single := rng.SinglePrimary(); single {
		p.note(w, rng.Start)
	}
}

// noteOp adds the header for the first operation of a batch.
func (p *places) noteOp(w http.ResponseWriter, op cache.Op) {
	if p == nil {
		return
	}
	switch described, err := cache.DescribeOps(op); {
	case err != nil: // the batch is about to be refused
	case described[0].Kind == "delete_range":
		p.noteRange(w, described[0].Range)
	default:
		p.note(w, described[0].Key)
	}
}

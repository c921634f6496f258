package redis

import (
	"context"
	"iter"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// maxListingTime is how long KEYS and DBSIZE continue past the request timeout while they make progress.
	maxListingTime = time.Minute
	// maxScanCount bounds the COUNT of one page. It is a hint in Redis too.
	maxScanCount = 10_000
	// maxScanPageBytes ends a page of HSCAN early.
	maxScanPageBytes = 1 << 20
)

// keys yields the keys of the database that start with prefix and sort after the given key: at
// least limit if there are that many, or all for 0.
func (t *txn) keys(prefix, after string, limit int) iter.Seq[string] {
	return func(yield func(string) bool) {
		dbPrefix, ranges := t.db.prefix(), t.db.ranges(prefix)
		t.fail(check(t.ctx, t.session, cache.MayRead, ranges...))
		for _, r := range ranges {
			r = rangeAfter(r, dbPrefix+after)
			for primary := range t.visiblePrimaries(r, limit) {
				if primary != publishPrimary && !yield(primary[len(dbPrefix):]) {
					return
				}
			}
		}
	}
}

// rangeAfter returns the part of r that follows all items of a primary.
func rangeAfter(r cache.Range, primary string) cache.Range {
	if primary != "" && primary >= r.Start.Primary {
		r.Start = cache.Primary(primary).End
	}
	return r
}

// primaries yields the first limit primaries in r, or all for 0.
func (t *txn) primaries(d direct, r cache.Range, limit int) iter.Seq[string] {
	return func(yield func(string) bool) {
		// list reports whether it was still making progress when it timed out.
		list := func(ctx context.Context) (resume bool) {
			last := ""
			for primary, err := range d.store.Primaries(ctx, r, cache.Limit(limit)) {
				if err != nil && last != "" && ctx.Err() != nil {
					r = rangeAfter(r, last)
					return true
				}
				t.fail(err)
				if t.err != nil || !yield(primary) {
					break
				}
				last = primary
			}
			return false
		}
		began := time.Now()
		for resume := true; resume && t.err == nil && !r.Empty(); {
			ctx, cancel := t.s.timeout()
			resume = list(ctx)
			cancel()
			if resume && time.Since(began) > maxListingTime {
				t.fail(errTooSlow)
			}
		}
	}
}

// primariesInTx is visiblePrimaries for a transaction, which has to see its own writes and can only scan.
// It reads about batch items at a time and then seeks, which skips the rest of a large hash.
func (t *txn) primariesInTx(r cache.Range, batch int) iter.Seq[string] {
	return func(yield func(string) bool) {
		last := ""
		for read := batch; read == batch && !r.Empty(); {
			read = 0
			reached := ""
			for item := range t.scan(r, cache.KeysOnly(), cache.Limit(batch)) {
				read++
				reached = item.Key.Primary
				if reached == last || collection.IsPage(item.Key.Secondary) {
					continue
				}
				last = item.Key.Primary
				if !yield(last) {
					return
				}
			}
			if reached == last {
				r = rangeAfter(r, last)
			} else {
				r.Start = pagesOf(reached).End
			}
		}
	}
}

// scanBatch is the batch size of KEYS and DBSIZE in a transaction.
const scanBatch = 2048

func keys(t *txn, args arguments) proto.Value {
	pattern := glob(args[1])
	if len(pattern) > maxPatternBytes {
		return patternTooLong()
	}
	var list []proto.Value
	for key := range t.keys(pattern.prefix(), "", 0) {
		if pattern.matches(key) {
			t.charge(len(key))
			list = append(list, proto.String(key))
		}
	}
	return proto.Array(list...)
}

func dbSize(t *txn, _ arguments) proto.Value {
	n := 0
	for range t.keys("", "", 0) {
		n++
	}
	return proto.Int(n)
}

// scanRequest is a parsed SCAN or HSCAN.
type scanRequest struct {
	cursor
	pattern glob
	count   int
	kind    string // of TYPE
}

// parseScan parses a cursor and the options that follow it.
func (t *txn) parseScan(hash string, args arguments) (q scanRequest, refusal proto.Value) {
	q = scanRequest{cursor: cursor{hash: hash}, pattern: "*", count: 10}
	id, err := strconv.ParseUint(string(args[0]), 10, 64)
	known := err == nil
	if known && id != 0 {
		q.cursor, known = t.findCursor(id)
	}
	if !known || q.hash != hash {
		return q, proto.Error("ERR invalid cursor")
	}
	for args = args[1:]; len(args) > 0; args = args[2:] {
		switch word := keyword(args[0]); {
		case len(args) < 2:
			return q, proto.Error(errSyntax)
		case word == "match":
			if q.pattern = glob(args[1]); len(q.pattern) > maxPatternBytes {
				return q, patternTooLong()
			}
		case word == "type" && hash == "":
			q.kind = keyword(args[1])
		case word == "count":
			n, ok := proto.ParseInt(args[1])
			if !ok {
				return q, proto.Error(errNotInteger)
			} else if n < 1 {
				return q, proto.Error(errSyntax)
			}
			q.count = int(min(n, maxScanCount))
		default:
			return q, proto.Error(errSyntax)
		}
	}
	return q, refusal
}

// page returns the reply of a scan. If there is more, it registers a cursor at next.
func (t *txn) page(list []proto.Value, more bool, next cursor) proto.Value {
	id := uint64(0)
	if more {
		id = t.newCursor(next)
	}
	return proto.Array(proto.String(strconv.FormatUint(id, 10)), proto.Array(list...))
}

func scan(t *txn, args arguments) proto.Value {
	q, refusal := t.parseScan("", args[1:])
	if refusal.IsError() {
		return refusal
	}
	var list []proto.Value
	for key := range t.keys(q.pattern.prefix(), q.after, q.count+1) {
		if q.count--; q.count < 0 {
			break
		}
		if q.after = key; q.pattern.matches(q.after) && (q.kind == "" || q.kind == t.typeOf(t.db.prefix()+key)) {
			t.charge(len(q.after))
			list = append(list, proto.String(q.after))
		}
	}
	return t.page(list, q.count < 0, q.cursor)
}

func hscan(t *txn, args arguments) proto.Value {
	q, refusal := t.parseScan(string(args[1]), args[2:])
	if refusal.IsError() {
		return refusal
	}
	prefix := q.pattern.prefix()
	if !t.usable(cache.K(q.hash, prefix)) {
		return t.page(nil, false, q.cursor)
	}
	var list []proto.Value
	bytes, more := 0, false
	r := cache.Primary(q.hash).Prefix(prefix).Between(q.after+"\x00", "")
	for item := range t.scanItems(r, afterPages, cache.Limit(q.count+1)) {
		if more = q.count == 0 || bytes > maxScanPageBytes; more {
			break
		}
		if q.count, q.after = q.count-1, item.Key.Secondary; q.pattern.matches(q.after) {
			t.charge(len(q.after) + len(item.Value))
			list, bytes = append(list, proto.String(q.after), proto.Bulk(item.Value)), bytes+len(item.Value)
		}
	}
	return t.page(list, more, q.cursor)
}

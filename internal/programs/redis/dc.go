package redis

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// The page sizes of DC.SCAN, which are those of the REST API.
const (
	defaultPageItems = 100
	maxPageItems     = 1000
	maxPageBytes     = 1 << 20
)

// parser reads the arguments of a DC command. The first error sticks.
type parser struct {
	db   database
	rest arguments
	err  error
}

func (p *parser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf("%w: %s", cache.ErrInvalid, fmt.Sprintf(format, args...))
	}
}

func (p *parser) more() bool { return p.err == nil && len(p.rest) > 0 }

func (p *parser) next(what string) (arg []byte) {
	if len(p.rest) == 0 {
		p.fail("missing %s", what)
		return nil
	}
	arg, p.rest = p.rest[0], p.rest[1:]
	return arg
}

// take consumes the next argument if it is the given keyword.
func (p *parser) take(word string) bool {
	found := p.more() && keyword(p.rest[0]) == word
	if found {
		p.rest = p.rest[1:]
	}
	return found
}

// end returns the first error, or one about a leftover argument.
func (p *parser) end() error {
	if p.more() {
		p.fail("unexpected argument %.64q", p.rest[0])
	}
	return p.err
}

// bound reads a key and adds the prefix of the database. An empty primary stays empty.
func (p *parser) bound() (key cache.Key) {
	if primary := p.next("primary"); len(primary) > 0 {
		key.Primary = p.db.primary(primary)
	}
	key.Secondary = string(p.next("secondary"))
	return key
}

func (p *parser) key() cache.Key {
	if p.more() && p.db.reserves(p.rest[0]) {
		p.err = errReserved
	}
	key := p.bound()
	if collection.IsPage(key.Secondary) {
		p.err = errMarker
	}
	return key
}

// item reads a key and the value to store there.
func (p *parser) item() (cache.Key, []byte) {
	key, value := p.key(), p.next("value")
	if hasMarker(key, value) {
		p.err = errMarker
	}
	return key, value
}

// ranges reads two bounds and returns the parts of the database between them, in order.
func (p *parser) ranges() []cache.Range {
	r := cache.Range{Start: p.bound(), End: p.bound()}
	if !r.End.IsZero() && r.Start.Compare(r.End) > 0 {
		p.fail("the start of the range is after its end")
	}
	p.err = cmp.Or(p.err, r.Validate())
	if p.db == 0 && cache.PrimaryPrefix(cache.TablePrefix).Covers(r) { // any other range skips these keys
		p.err = cmp.Or(p.err, errReserved)
	}
	if p.db == 0 {
		return without(r, reservedPrefix)
	}
	whole := cache.PrimaryPrefix(p.db.prefix())
	return []cache.Range{{Start: cmp.Or(r.Start, whole.Start), End: cmp.Or(r.End, whole.End)}}
}

func (p *parser) integer(what string) int64 {
	arg := p.next(what)
	n, ok := proto.ParseInt(arg)
	if !ok {
		p.fail("%s must be an integer, not %.64q", what, arg)
	}
	return n
}

func (p *parser) between(what string, least, most int64) int64 {
	n := p.integer(what)
	if n < least || n > most {
		p.fail("%s must be from %d to %d", what, least, most)
	}
	return n
}

func (p *parser) version() cache.Version {
	return cache.Version(p.between("the version", 0, int64(cache.PendingVersion)-1))
}

// requestID reads an id like the REST API's Idempotency-Key: 32 hexadecimal digits or a UUID
// stand for their 16 bytes, and any other text for the start of its SHA-256.
func (p *parser) requestID() cache.RequestID {
	text := string(p.next("request id"))
	if len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' {
		text = text[1 : len(text)-1]
	}
	digits := text
	if len(text) == 36 && text[8] == '-' && text[13] == '-' && text[18] == '-' && text[23] == '-' {
		digits = strings.ReplaceAll(text, "-", "")
	}
	id, err := cache.ParseRequestID(digits)
	if err != nil {
		sum := sha256.Sum256([]byte(text))
		id = cache.RequestID(sum[:len(id)])
	}
	if text == "" || len(text) > 255 || id.IsZero() {
		p.fail("a request id must have 1 to 255 bytes and not be all zeros")
	}
	return id
}

// options reads write options for as long as they are among the allowed ones.
func (p *parser) options(allowed ...string) (opts []cache.WriteOption) {
	for p.more() && slices.Contains(allowed, keyword(p.rest[0])) {
		switch keyword(p.next("option")) {
		case "ifversion":
			opts = append(opts, cache.IfVersion(p.version()))
		case "px":
			ms := min(p.between("PX", 1, 1<<63-1), maxTTL.Milliseconds())
			opts = append(opts, cache.TTL(time.Duration(ms)*time.Millisecond))
		case "min":
			opts = append(opts, cache.Min(p.integer("MIN")))
		case "max":
			opts = append(opts, cache.Max(p.integer("MAX")))
		case "id":
			opts = append(opts, cache.WithRequestID(p.requestID()))
		}
	}
	return opts
}

// op reads one operation of DC.BATCH.
func (p *parser) op() (op cache.Op, isAdd bool) {
	name := p.next("operation")
	switch keyword(name) {
	case "put":
		key, value := p.item()
		return cache.PutOp(key, value, p.options("ifversion", "px")...), false
	case "del":
		return cache.DeleteOp(p.key(), p.options("ifversion")...), false
	case "add":
		return cache.AddOp(p.key(), p.integer("the delta"), p.options("min", "max", "px")...), true
	case "check":
		return cache.CheckOp(p.key(), p.version()), false
	}
	p.fail("unknown operation %.64q; use PUT, DEL, ADD or CHECK", name)
	return op, false
}

// itemReply returns [primary, secondary, value, version, expiry in Unix milliseconds or 0], or null.
func (db database) itemReply(item cache.Item) proto.Value {
	if !item.Exists() {
		return proto.Null()
	}
	var expires int64
	if !item.ExpiresAt.IsZero() {
		expires = item.ExpiresAt.UnixMilli()
	}
	primary := strings.TrimPrefix(item.Key.Primary, db.prefix())
	return proto.Array(proto.String(primary), proto.String(item.Key.Secondary), proto.Bulk(item.Value), proto.Int(item.Version), proto.Int(expires))
}

// readDirectly returns the reply of read, which runs outside a transaction and may run again. invalid is the error of the arguments.
func (c *conn) readDirectly(invalid error, read func(*txn) proto.Value) (reply proto.Value) {
	err := c.withMemory(func() error {
		ctx, cancel := c.s.timeout()
		defer cancel()
		t := txn{ctx: ctx, r: direct{ctx, c.store}, budget: maxReplyBytes, memory: &c.work, err: invalid}
		if result := read(&t); t.err == nil {
			reply = result
		}
		return t.err
	})
	if err != nil {
		return c.s.errorReply(err)
	}
	return reply
}

func (c *conn) dcGet(args arguments) proto.Value {
	p := parser{db: c.db, rest: args[1:]}
	key := p.key()
	return c.readDirectly(p.err, func(t *txn) proto.Value { return c.db.itemReply(t.get(key)) })
}

func (c *conn) dcMGet(args arguments) proto.Value {
	if len(args)%2 == 0 {
		return wrongArity("dc.mget")
	}
	var keys []cache.Key
	p := parser{db: c.db, rest: args[1:]}
	for p.more() {
		keys = append(keys, p.key())
	}
	if p.err != nil {
		return c.s.errorReply(p.err)
	}
	return c.readDirectly(nil, func(outer *txn) proto.Value {
		list := make([]proto.Value, len(keys))
		outer.fail(c.store.View(outer.ctx, func(tx *cache.Tx) error {
			c.work.Rewind()
			t := txn{r: tx, budget: maxReplyBytes, memory: &c.work}
			for i, item := range t.getAll(keys) {
				list[i] = c.db.itemReply(item)
			}
			return t.err
		}))
		return proto.Array(list...)
	})
}

func (c *conn) dcPut(args arguments) proto.Value {
	p := parser{db: c.db, rest: args[1:]}
	key, value := p.item()
	opts := p.options("ifversion", "px", "id")
	if err := p.end(); err != nil {
		return c.s.errorReply(err)
	}
	ctx, cancel := c.s.timeout()
	defer cancel()
	return c.versionReply(c.store.Put(ctx, key, value, opts...))
}

func (c *conn) dcDel(args arguments) proto.Value {
	p := parser{db: c.db, rest: args[1:]}
	key, opts := p.key(), p.options("ifversion", "id")
	if err := p.end(); err != nil {
		return c.s.errorReply(err)
	}
	ctx, cancel := c.s.timeout()
	defer cancel()
	return c.versionReply(c.store.Delete(ctx, key, opts...))
}

func (c *conn) versionReply(version cache.Version, err error) proto.Value {
	if err != nil {
		return c.refusalReply(0, cache.Result{Err: err})
	}
	return proto.Int(version)
}

// refusalReply returns the error of the operation with the given index.
func (c *conn) refusalReply(index int, r cache.Result) proto.Value {
	if mismatch, ok := errors.AsType[*cache.VersionError](r.Err); ok {
		return proto.Errorf("MISMATCH %d %d the key has another version; nothing was applied", index, mismatch.Have)
	}
	if errors.Is(r.Err, cache.ErrBounds) {
		return proto.Errorf("BOUNDS %d %d the sum would be out of bounds; nothing was applied", index, r.Sum)
	}
	return c.s.errorReply(r.Err)
}

func (c *conn) dcBatch(args arguments) proto.Value {
	if err := c.withMemory(func() error { return c.work.Add(writeMemory(args)) }); err != nil {
		return c.s.errorReply(err)
	}
	p := parser{db: c.db, rest: args[1:]}
	var opts []cache.TxOption
	if p.take("id") {
		opts = append(opts, cache.WithRequestID(p.requestID()))
	}
	var ops []cache.Op
	var adds []bool
	for p.more() {
		op, isAdd := p.op()
		ops, adds = append(ops, op), append(adds, isAdd)
	}
	if p.err != nil {
		return c.s.errorReply(p.err)
	}
	ctx, cancel := c.s.timeout()
	defer cancel()
	results, err := c.store.MultiPut(ctx, ops, opts...)
	if err != nil {
		if i := slices.IndexFunc(results, func(r cache.Result) bool { return r.Culprit }); i >= 0 && !mayBeApplied(err) {
			return c.refusalReply(i, results[i])
		}
		return c.s.errorReply(err)
	}
	list := make([]proto.Value, len(results))
	for i, r := range results {
		if list[i] = proto.Int(r.Version); adds[i] {
			list[i] = proto.Int(r.Sum)
		}
	}
	return proto.Array(list...)
}

func (c *conn) dcScan(args arguments) proto.Value {
	p, limit := parser{db: c.db, rest: args[1:]}, defaultPageItems
	ranges, inOrder := p.ranges(), slices.All[[]cache.Range]
	var opts []cache.ReadOption
	for p.more() {
		switch {
		case p.take("limit"):
			limit = int(p.between("LIMIT", 1, maxPageItems))
		case p.take("reverse"):
			opts = append(opts, cache.Reverse())
			inOrder = slices.Backward[[]cache.Range]
		case p.take("cursor"):
			opts = append(opts, cache.From(string(p.next("cursor"))))
		default:
			_ = p.end() // records the unexpected argument
		}
	}
	return c.readDirectly(p.err, func(t *txn) proto.Value { return c.db.scanPage(t, inOrder(ranges), limit, opts) })
}

// scanPage returns the reply of DC.SCAN.
func (db database) scanPage(t *txn, ranges iter.Seq2[int, cache.Range], limit int, opts []cache.ReadOption) proto.Value {
	var list []proto.Value
	last, next, bytes := cache.Item{}, "", 0
	examined := 0
page:
	for _, r := range ranges {
		for item := range t.scan(r, append(opts, cache.Limit(limit+1))...) { // the extra item shows that there is another page
			if bytes += item.Key.Bytes() + len(item.Value); examined == limit || bytes > maxPageBytes && examined > 0 {
				next = last.Cursor()
				break page
			}
			examined++
			last = item
			if !collection.IsPage(item.Key.Secondary) {
				t.hold(item.Key.Bytes() + len(item.Value) + 6*itemOverhead)
				list = append(list, db.itemReply(item))
			}
		}
	}
	return proto.Array(proto.String(next), proto.Array(list...))
}

func (c *conn) dcOutcome(args arguments) proto.Value {
	p := parser{db: c.db, rest: args[1:]}
	id := p.requestID()
	if p.err != nil {
		return c.s.errorReply(p.err)
	}
	ctx, cancel := c.s.timeout()
	defer cancel()
	outcome, version, err := c.store.Outcome(ctx, id)
	if err != nil {
		return c.s.errorReply(err)
	}
	return proto.Array(proto.String(strings.ReplaceAll(outcome.String(), " ", "_")), proto.Int(version))
}

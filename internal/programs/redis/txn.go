package redis

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// maxReplyBytes bounds what one command, script or transaction reads into memory.
	maxReplyBytes = 64 << 20
	// itemOverhead is charged for each element of a reply, besides its bytes.
	itemOverhead = 80
	// maxTouches is the library's limit of touches in a transaction.
	maxTouches = 128
	// maxFieldDeletes is the size of a hash above which DEL prefers one range deletion, whatever the batch limit.
	maxFieldDeletes = 10_000
	// slowReadItems is how many items a transaction must have read for a timeout to be blamed on its
	// size rather than on the cluster.
	slowReadItems = 10_000
	// slowLookups is the same for single reads, which can each take a round trip.
	slowLookups = 64
)

// reader is the read half of a *cache.Tx.
type reader interface {
	Get(key cache.Key) (cache.Item, error)
	MultiGet(keys []cache.Key) ([]cache.Item, error)
	RangeScan(r cache.Range, opts ...cache.ReadOption) iter.Seq2[cache.Item, error]
}

// direct reads without a transaction.
type direct struct {
	ctx   context.Context
	store store
}

// Get implements reader.
func (d direct) Get(key cache.Key) (cache.Item, error) { return d.store.Get(d.ctx, key) }

// MultiGet implements reader.
func (d direct) MultiGet(keys []cache.Key) ([]cache.Item, error) {
	return d.store.MultiGet(d.ctx, keys)
}

// RangeScan implements reader.
func (d direct) RangeScan(r cache.Range, opts ...cache.ReadOption) iter.Seq2[cache.Item, error] {
	return d.store.RangeScan(d.ctx, r, opts...)
}

// txn is one run of a transaction, in the data model of Redis. The first error sticks: afterward
// reads find nothing and writes do nothing, so commands need not check each step. The caller
// discards their replies if err is set.
type txn struct {
	s       *Server
	ctx     context.Context
	actor   *conn          // see actFor; nil outside the commands of clients
	session *cache.Session // of actor; nil without Options.Auth
	r       reader
	tx      *cache.Tx // nil if the commands only read

	internals base.TxInternals // nil outside a transaction

	call *call // being executed
	db   database
	now  time.Time // see clock
	// wrongType stops the running command like err, and becomes its reply. The transaction continues.
	wrongType bool
	lacking   bool // see lack
	scripted  bool // a script is running
	grouped   bool // several calls share the transaction

	collections map[string]*opened // by primary
	pageBytes   int                // in memory
	paged       []string           // primaries to record before the commit

	staged      map[string]*stagedKey // see call
	stagedBytes int
	part        *removalPart
	largest     writeSize
	overflowed  bool // the writes have exceeded the limit of a transaction

	// Both are nil for the server's own small reads.
	memory     *memory.Claim // of the running command's connection, which keeps the reply
	pageMemory *memory.Claim // of the connection that executes the transaction

	err        error
	budget     int // bytes that may still be read
	touches    int
	hasWrites  bool
	published  []message // sent after the commit
	publishers []*call   // of each message
	cursors    []cursor  // shared after the commit
	found      int       // items read
	lookups    int
	steps      int // of the running call, see maxOrdinarySteps
	hits       int // keys that read-only commands found
	misses     int

	publisherKeys []keyUse // of the calls that have published, and of the running one
}

// clock returns the time of the running call. As in Redis, it stands still during a command, an EXEC or a script.
func (t *txn) clock() time.Time {
	if t.now.IsZero() {
		t.now = time.Now()
	}
	return t.now
}

// execute runs a data command in the current database.
func (t *txn) execute(cmd *command, args arguments) proto.Value {
	if refusal := t.s.checkDatabase(t.db); refusal != "" && cmd.needsDatabase() {
		return t.lack(refusal)
	}
	at := cmd.keysIn(args)
	args, err := t.db.resolve(args, at)
	if err != nil {
		t.fail(err)
		return proto.Null()
	}
	if cmd.is(writes) {
		t.hold(writeMemory(args))
	}
	t.step(1 + at.last - at.first)
	t.closeKeys(cmd, args, at)
	before := t.found
	reply := cmd.run(t, args)
	if cmd.is(onHash) && t.found == before && (!cmd.is(writes) || cmd.name == "hdel") && !reply.IsError() { // see also inheritedExpiry
		t.rejectCollection(string(args[1]))
	}
	if t.wrongType {
		t.wrongType = false
		reply = proto.Error(errWrongType)
	}
	t.noteKeys(cmd, args, at, &reply)
	if at.first > 0 && !cmd.is(writes) {
		keys := at.last - at.first + 1
		hits := min(t.found-before, keys)
		t.hits += hits
		t.misses += keys - hits
	}
	return reply
}

func (t *txn) fail(err error) {
	if t.err == nil {
		t.err = err
	}
}

// blameSize replaces the timeout of a transaction that has read much. Clients would retry it in vain.
func (t *txn) blameSize(err error) error {
	readMuch := t.found > slowReadItems || t.lookups > slowLookups
	if readMuch && errors.Is(err, context.DeadlineExceeded) && !mayBeApplied(err) {
		return errTooSlow
	}
	return err
}

// lack returns an error reply for something that Redis may support.
func (t *txn) lack(text string) proto.Value {
	t.lacking = true
	return proto.Error(text)
}

func (t *txn) stopped() bool { return t.err != nil || t.wrongType }

// charge accounts for one element of a reply.
func (t *txn) charge(bytes int) {
	if t.budget -= bytes + itemOverhead; t.budget < 0 {
		t.fail(errReplyTooLarge)
	}
	t.hold(bytes + itemOverhead)
}

// hold accounts for memory in the server's budget.
func (t *txn) hold(bytes int) {
	if t.memory != nil && t.err == nil {
		t.err = t.memory.Add(bytes)
	}
}

// writeCopies is how often a command copies its arguments: in a collection or the transaction, and in the log.
const writeCopies = 2

// writeMemory estimates those copies.
func writeMemory(args arguments) (bytes int) {
	for _, arg := range args {
		bytes += writeCopies*len(arg) + itemOverhead
	}
	return bytes
}

// stringKey returns the item of a Redis string.
func stringKey(key []byte) cache.Key { return cache.K(string(key), "") }

// fieldKey returns the item of a hash field. An empty field would be the string, so it gets an invalid key.
func fieldKey(key string, field []byte) cache.Key {
	if len(field) == 0 {
		return cache.Key{}
	}
	return cache.K(key, string(field))
}

// storable reports whether key can exist.
func storable(key cache.Key) bool {
	return key.Primary != "" && len(key.Primary) <= cache.MaxPrimaryBytes && len(key.Secondary) <= cache.MaxSecondaryBytes
}

// usable reports whether key is to be looked up. Keys that cannot exist are simply absent.
func (t *txn) usable(key cache.Key) bool {
	return !t.stopped() && storable(key) && !collection.IsPage(key.Secondary)
}

// get returns the item at key, which may not exist.
func (t *txn) get(key cache.Key) cache.Item {
	if !t.usable(key) {
		return cache.Item{Key: key}
	}
	item := t.lookup(key)
	if item.Exists() {
		t.found++
		t.charge(len(item.Value))
	}
	return item
}

// getString is get for the key of a string command.
func (t *txn) getString(key []byte) cache.Item {
	item := t.get(stringKey(key))
	if isHeader(item) {
		t.wrongType = true
	}
	return item
}

// rejectCollection stops a hash command that has found no field if its key is a collection.
func (t *txn) rejectCollection(key string) {
	if t.stopped() {
		return
	}
	t.wrongType = isHeader(t.lookup(cache.K(key, "")))
	if errors.Is(t.err, cache.ErrPermission) { // a role may cover only some fields
		t.err = nil
	}
}

// lookup is get for an item that is not part of a reply. It can also read pages.
func (t *txn) lookup(key cache.Key) cache.Item {
	if t.err != nil || !storable(key) {
		return cache.Item{Key: key}
	}
	item, err := t.r.Get(key)
	t.lookups++
	t.step(1)
	if err != nil {
		if !errors.Is(err, cache.ErrNotFound) {
			t.fail(t.blameSize(err))
		}
		return cache.Item{Key: key}
	}
	return item
}

// getAll is get for many keys. It reads few at a time, so that it stops soon after the budget is spent.
func (t *txn) getAll(keys []cache.Key) []cache.Item {
	items := make([]cache.Item, len(keys))
	var wanted []cache.Key
	var places []int
	t.hold(len(keys) * 4 * itemOverhead)
	for i, key := range keys {
		if t.usable(key) {
			wanted, places = append(wanted, key), append(places, i)
		}
	}
	for found, err := range memory.Chunks(wanted, t.r.MultiGet) {
		t.fail(err)
		for j, item := range found {
			items[places[j]] = item
			if item.Exists() {
				t.found++
			}
			t.charge(len(item.Value))
		}
		if t.err != nil {
			break
		}
		places = places[len(found):]
	}
	return items
}

func (t *txn) scan(r cache.Range, opts ...cache.ReadOption) iter.Seq[cache.Item] {
	return func(yield func(cache.Item) bool) {
		if t.err != nil {
			return
		}
		for item, err := range t.r.RangeScan(r, opts...) {
			t.fail(t.blameSize(err))
			t.found++
			if t.err != nil || !yield(item) {
				return
			}
		}
	}
}

// items yields the string or the header of key, and its fields. A collection has fields only if an import
// or another API has written them.
func (t *txn) items(key string, opts ...cache.ReadOption) iter.Seq[cache.Item] {
	if header := t.lookup(cache.K(key, "")); isHeader(header) {
		t.found++
		return func(yield func(cache.Item) bool) {
			if yield(header) {
				t.fieldsAroundPages(key, opts...)(yield)
			}
		}
	}
	return t.itemsFrom(key, "", opts...)
}

// itemKeys yields the keys of items. It reads a hash or an absent key with one scan.
func (t *txn) itemKeys(key string) iter.Seq[cache.Key] {
	return func(yield func(cache.Key) bool) {
		isCollection := false
		for item := range t.itemsFrom(key, "", cache.KeysOnly()) {
			isCollection = item.Key.Secondary == "" && isHeader(t.lookup(item.Key))
			if !yield(item.Key) {
				return
			}
			if isCollection {
				break
			}
		}
		if isCollection {
			t.fieldsAroundPages(key, cache.KeysOnly())(func(field cache.Item) bool { return yield(field.Key) })
		}
	}
}

// fields yields the fields of key.
func (t *txn) fields(key string, opts ...cache.ReadOption) iter.Seq[cache.Item] {
	return t.itemsFrom(key, "\x00", opts...)
}

func (t *txn) itemsFrom(key, secondary string, opts ...cache.ReadOption) iter.Seq[cache.Item] {
	if !t.usable(cache.K(key, "")) {
		return func(func(cache.Item) bool) {}
	}
	return t.scanItems(cache.Primary(key).Between(secondary, ""), afterPages, opts...)
}

// first returns the first item of key, without its value. It does not exist if the key does not.
func (t *txn) first(key string) cache.Item {
	for item := range t.itemsFrom(key, "", cache.KeysOnly(), cache.Limit(1)) {
		return item
	}
	return cache.Item{}
}

// isHash reports whether the key of a string that was read is in use by a hash only.
func (t *txn) isHash(str cache.Item) bool { return !str.Exists() && t.first(str.Key.Primary).Exists() }

// put stores a value that expires at the given time, or never if that is zero.
func (t *txn) put(key cache.Key, value []byte, expires time.Time) {
	if !t.stopped() && hasMarker(key, value) {
		t.fail(errMarker)
	}
	t.write(key, value, expires)
}

// hasMarker reports whether an item would be taken for a part of a collection.
func hasMarker(key cache.Key, value []byte) bool {
	return collection.IsPage(key.Secondary) || key.Secondary == "" && collection.IsHeader(value)
}

// write is put for any item.
func (t *txn) write(key cache.Key, value []byte, expires time.Time) {
	switch {
	case t.stopped():
	case key.Primary == "":
		t.fail(errEmptyName)
	case !storable(key):
		t.fail(key.Validate())
	case expires.IsZero():
		t.stored(value, t.tx.Put(key, value))
	default:
		t.stored(value, t.tx.Put(key, value, cache.ExpiresAt(expires)))
	}
}

// stored takes the result of a put. A value that is too large by itself is no matter of the transaction's size.
func (t *txn) stored(value []byte, err error) {
	if err != nil && len(value) > t.internals.Limits().MaxValueBytes {
		t.fail(err)
		return
	}
	t.wrote(err)
}

// wrote takes the result of a write.
func (t *txn) wrote(err error) {
	t.hasWrites = true
	if err != nil && errors.Is(err, cache.ErrTooLarge) && t.mayBecomeBulk() {
		err = errNeedsBulk
	}
	if err != nil && errors.Is(err, cache.ErrTooLarge) {
		t.overflowed = true
		err = fmt.Errorf("%w; write less in one command, script or transaction", err)
	}
	t.fail(err)
}

// remove deletes an item that exists.
func (t *txn) remove(key cache.Key) {
	if !t.stopped() {
		t.wrote(t.tx.Delete(key))
		t.step(1)
	}
}

// removeAll deletes the string and the fields of key, and reports whether there were any.
func (t *txn) removeAll(key string) (existed bool) {
	removed := 0
	for item := range t.itemKeys(key) {
		t.remove(item)
		removed++
		if removed > maxFieldDeletes && t.call.cmd.is(splits) {
			t.fail(cache.ErrTooLarge) // runInParts deletes the range instead
		}
	}
	return removed > 0
}

// setExpiry gives all items of key one expiry, or none if expires is zero.
func (t *txn) setExpiry(key string, l lifetime, expires time.Time) {
	if t.touches+l.items > maxTouches {
		for item := range t.items(key) {
			t.write(item.Key, item.Value, expires)
		}
		return
	}
	t.touches += l.items
	for _, item := range l.keys {
		t.fail(t.tx.Touch(item, cache.ExpiresAt(expires)))
	}
}

// check returns an error unless the session has a permission on all of the ranges.
func check(ctx context.Context, session *cache.Session, need cache.Access, ranges ...cache.Range) error {
	if session == nil {
		return nil
	}
	for _, r := range ranges {
		if err := session.Check(ctx, need, r); err != nil {
			return err
		}
	}
	return nil
}

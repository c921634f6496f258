package redis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// maxPageMemory bounds the decoded pages that a transaction holds. Those that it only searches do not count.
const maxPageMemory = 192 << 20

// opened is a collection that a transaction uses. Its changes stay in memory until it is closed, so
// the commands of a group decode and encode each page once.
type opened struct {
	*collection.Collection
	header   cache.Item // as stored; it may not exist
	expires  time.Time
	recorded bool // the registry has the key

	// See callers.go.
	reader *conn // the latest
	writer *conn // the latest; nil if there is none
	noted  revision
}

// revision changes whenever an open collection does.
type revision struct {
	of    *collection.Collection
	edits int
}

func isHeader(item cache.Item) bool { return collection.IsHeader(item.Value) }

func newGeneration() collection.Generation { return collection.Generation(rand.Uint64()) }

func (t *txn) newCollection(kind collection.Kind) *collection.Collection {
	return collection.New(kind, newGeneration(), collection.Options{PageBytes: t.s.pageBytes})
}

// open returns the collection at key, which is empty if the key does not exist. For another type it
// sets t.wrongType, and returns an empty collection that is never stored.
func (t *txn) open(key []byte, kind collection.Kind) *opened {
	o := t.collections[string(key)]
	if o == nil {
		o = t.load(string(key), kind)
	} else {
		t.readAgain(o)
	}
	switch {
	case t.stopped():
	case !o.Exists():
		if o.Kind() != kind {
			unchanged := o.noted == revision{o.Collection, o.Edits()}
			o.Collection = t.newCollection(kind)
			if unchanged {
				o.noted = revision{of: o.Collection}
			}
		}
		o.expires = time.Time{}
		return o
	case o.Kind() == kind:
		t.found++
		return o
	default:
		t.wrongType = true
	}
	return &opened{Collection: t.newCollection(kind)}
}

// load reads a key for open. The result is nil if the command has stopped.
func (t *txn) load(key string, kind collection.Kind) *opened {
	header := t.lookup(cache.K(key, ""))
	o := &opened{header: header, expires: header.ExpiresAt}
	switch {
	case isHeader(header):
		o.Collection = t.decode(header)
	case header.Exists() || t.hasFields(key, kind):
		t.wrongType = true
	default:
		o.Collection = t.newCollection(kind)
	}
	if t.stopped() {
		return nil
	}
	o.recorded, o.reader, o.noted = o.Paged(), t.actor, revision{of: o.Collection}
	if t.collections == nil {
		t.collections = map[string]*opened{}
	}
	t.collections[key] = o
	return o
}

// decode returns the collection of a header, or nil if the transaction fails.
func (t *txn) decode(header cache.Item) *collection.Collection {
	key := header.Key.Primary
	read := func(secondary string) []byte {
		t.needSnapshot()
		if pages := t.stagedPages(key, secondary); pages != nil {
			return pages[secondary]
		}
		return t.lookup(cache.K(key, secondary)).Value
	}
	c, err := collection.Open(header.Value, collection.Options{Read: read, PageBytes: t.s.pageBytes, Account: t.holdPages})
	t.failKey(key, err)
	return c
}

// holdPages accounts for pages that enter or leave memory.
func (t *txn) holdPages(bytes int) {
	t.pageBytes += bytes
	if t.pageBytes > maxPageMemory {
		t.fail(errTooManyPages)
	}
	if t.pageMemory != nil && t.err == nil {
		t.err = t.pageMemory.Add(bytes)
	}
}

func (t *txn) failKey(key string, err error) {
	if err != nil {
		t.fail(fmt.Errorf("key %.128q: %w; restore or delete it", key, err))
	}
}

// needSnapshot makes a command that began without a transaction start again in a View.
func (t *txn) needSnapshot() {
	if _, ok := t.r.(direct); ok {
		t.fail(errNeedsSnapshot)
	}
}

// hasFields reports whether a key without a header is a hash.
func (t *txn) hasFields(key string, kind collection.Kind) bool {
	if kind != collection.List {
		found := t.first(key).Exists()
		if found {
			t.needSnapshot() // it may be a header that was written just now
		}
		return found
	}
	t.needSnapshot()
	if !t.usable(cache.K(key, "")) {
		return false
	}
	for range t.fieldsAroundPages(key, cache.KeysOnly(), cache.Limit(1)) {
		return true
	}
	return false
}

// closeCollection writes the changes of a collection, if it is open.
func (t *txn) closeCollection(key string) {
	o := t.collections[key]
	if o == nil {
		return
	}
	delete(t.collections, key)
	if o.noteWriter(t.actor); o.writer != nil {
		defer t.actAs(t.actor)
		t.actAs(o.writer)
	}
	t.failKey(key, o.Err())
	if o.Exists() && !o.header.Exists() && !t.s.finalized() {
		t.fail(errCollectionsNotFinalized)
	}
	if o.Exists() && o.Paged() && !o.recorded {
		t.paged = append(t.paged, key)
	}
	t.writeChanges(key, o)
	cameAndWent := !o.Exists() && o.writer != nil && !o.header.Exists()
	if cameAndWent {
		t.write(o.header.Key, nil, time.Time{}) // only WATCH sees this
	}
	if stored := o.header.Exists() || cameAndWent; !o.Exists() && stored {
		t.remove(o.header.Key)
	}
	t.holdPages(-o.Held())
}

func (t *txn) writeChanges(key string, o *opened) {
	if s := t.staged[key]; s != nil && o.Generation() != s.generation {
		if o.Edits() > 0 && o.Exists() {
			t.failKey(key, t.copyCollection(o.Collection, key, o.expires))
		}
		return
	}
	changes, bytes := o.Changes(), 0
	for _, change := range changes {
		bytes += len(change.Value) + itemOverhead
	}
	if len(changes) > 1 {
		t.noteWrite(key, bytes)
	}
	for _, change := range changes {
		if change.Value != nil || change.Secondary != "" {
			t.apply(key, change, o.expires)
		}
	}
}

func (t *txn) apply(key string, change collection.Change, expires time.Time) {
	switch item, staged := cache.K(key, change.Secondary), t.stagedPages(key, change.Secondary); {
	case staged != nil:
		t.stagePage(staged, change)
	case change.Value == nil:
		t.remove(item)
	case change.Secondary == "":
		t.write(item, change.Value, expires)
	default:
		t.write(item, change.Value, time.Time{})
	}
}

func (t *txn) closeCollections() {
	for key := range t.collections {
		t.closeCollection(key)
	}
}

// closeKeys closes the collections that a command is about to see as items.
func (t *txn) closeKeys(cmd *command, args arguments, at keySpec) {
	switch {
	case len(t.collections) == 0 || cmd.is(onCollections):
	case at.first > 0:
		for i := at.first; i <= at.last; i += at.step {
			t.closeCollection(string(args[i]))
		}
	case cmd.is(reads): // it lists keys
		t.closeCollections()
	}
}

// moveCollection implements RENAME. The copy has a new generation, since the sweeper may already be
// deleting the pages that this one left at the destination earlier.
func (t *txn) moveCollection(header cache.Item, to string) {
	c := t.decode(header)
	if c == nil {
		return
	}
	t.failKey(header.Key.Primary, t.copyCollection(c, to, header.ExpiresAt))
	t.holdPages(-c.Held())
	t.remove(header.Key)
	t.filled([]byte(to))
}

// element returns a value as part of a reply.
func (t *txn) element(value []byte) proto.Value {
	t.charge(len(value))
	return proto.Bulk(value)
}

// keyReply returns the key of a primary as part of a reply.
func (t *txn) keyReply(primary []byte) proto.Value {
	return proto.Bulk(primary[min(len(t.db.prefix()), len(primary)):])
}

// elements returns the ranks in [from, to) for a reply. With scores, each is followed by its own.
func (t *txn) elements(o *opened, from, to int, reverse, scores bool) []proto.Value {
	const maxPrepared = 1024
	list := make([]proto.Value, 0, min(max(to-from, 0), maxPrepared))
	for e := range o.Range(from, to, reverse) {
		list = t.appendElement(list, e, scores)
		if t.err != nil {
			break
		}
	}
	return list
}

func (t *txn) appendElement(list []proto.Value, e collection.Element, score bool) []proto.Value {
	list = append(list, t.element(e.Value))
	if score {
		t.charge(0)
		list = append(list, scoreReply(e.Score))
	}
	return list
}

// end is one end of a list or a sorted set.
type end bool

const (
	front end = false
	back  end = true
)

// pop removes and returns up to count elements, with their scores if they have any.
func (t *txn) pop(o *opened, at end, count int64) []proto.Value {
	from, to := 0, int(min(count, int64(o.Len())))
	if at == back {
		from, to = o.Len()-to, o.Len()
	}
	list := t.elements(o, from, to, at == back, o.Kind() == collection.SortedSet)
	o.RemoveRange(from, to)
	return list
}

// indexes is an inclusive range of ranks, where negative ones count from the end.
type indexes struct {
	start int64
	stop  int64
}

func parseIndexes(start, stop []byte) (indexes, bool) {
	first, firstOK := proto.ParseInt(start)
	last, lastOK := proto.ParseInt(stop)
	return indexes{first, last}, firstOK && lastOK
}

// ranks returns the half-open range that x selects among length elements.
func (x indexes) ranks(length int) (from, to int) {
	if x.start < 0 {
		x.start = max(x.start+int64(length), 0)
	}
	if x.stop < 0 {
		x.stop += int64(length)
	}
	x.stop = min(x.stop, int64(length)-1)
	if x.start > x.stop {
		return 0, 0
	}
	return int(x.start), int(x.stop) + 1
}

// parseCount parses the optional count that follows the key of a pop.
func parseCount(args arguments) (count int64, refusal proto.Value) {
	if len(args) == 2 {
		return 1, refusal
	}
	count, ok := proto.ParseInt(args[2])
	if len(args) > 3 {
		refusal = proto.Error(errSyntax)
	} else if !ok || count < 0 {
		refusal = proto.Error("ERR value is out of range, must be positive")
	}
	return count, refusal
}

func collectionCommands() []command {
	commands := slices.Concat(listCommands(), setCommands(), sortedSetCommands(), streamCommands(), blockingCommands())
	for i := range commands {
		commands[i].flags |= onCollections
	}
	return commands
}

// cardinality implements LLEN, SCARD, ZCARD and XLEN.
func cardinality(kind collection.Kind) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value { return proto.Int(t.open(args[1], kind).Len()) }
}

package cache

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
)

// EventKind is the type of an [Event].
//
//	type EventKind uint8
//
//	// String returns the name of the kind, such as "put" or "delete_range".
//	func (k EventKind) String() string
type EventKind = base.EventKind

// Event kinds.
const (
	// EventPut reports a value written by Put, Add or Touch.
	EventPut = base.EventPut
	// EventDelete reports an explicitly deleted key.
	EventDelete = base.EventDelete
	// EventExpire reports an expired or evicted key. It is sent when the key is purged,
	// shortly after its expiry time.
	EventExpire = base.EventExpire
	// EventDeleteRange reports that all keys in [Item.Key, End) were deleted.
	EventDeleteRange = base.EventDeleteRange
	// EventCurrent reports that all changes up to Item.Version have been delivered.
	// The first one signals that the watch has started or caught up.
	EventCurrent = base.EventCurrent
	// EventReset reports that the watch missed changes that are no longer retained.
	// Discard all state built from earlier events; a new snapshot follows.
	EventReset = base.EventReset
)

// Event is a change or progress notification from [Cache.Watch].
//
//	type Event struct {
//		Kind EventKind
//		Item Item // Key and the Version of the change; all fields for EventPut
//		End  Key  // exclusive end of an EventDeleteRange; zero means unbounded
//		More bool // the next event belongs to the same transaction
//		// Previous is the item that the change has replaced or removed, if the watch has WithPrevious.
//		Previous Item
//		// contains filtered or unexported fields
//	}
//
//	// Cursor returns a URL-safe string from which a watch resumes right after the event. It is not encrypted.
//	func (e Event) Cursor() string
//
//	// Removes reports whether the event removes key. A deletion or expiry of the key does, as do a range deletion that contains it and an
//	// EventReset.
//	func (e Event) Removes(key Key) bool
//
//	// WithCursor returns the event with another cursor. It is for clients and fakes that forward the events of a remote cache.
//	func (e Event) WithCursor(cursor string) Event
type Event = base.Event

// Watcher is implemented by types that can watch for changes: [Cache], [Session]
// and the HTTP client. It is separate from [Store] so that implementations of Store
// need not support it.
type Watcher interface {
	Watch(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Event, error]
}

var (
	_ Watcher = (*Cache)(nil)
	_ Watcher = (*Session)(nil)
)

// HistoryOptions configures the change history that a node retains for watches. Use
// the same values on all nodes.
type HistoryOptions struct {
	// Retention is how long changes are retained, and so how long a cursor stays
	// valid. It ranges from 1 minute to 7 days; the default is 1 hour. When the
	// disk is nearly full, only the last minute is retained.
	Retention time.Duration
	// MaxBytes limits the size of this node's history; the oldest changes are
	// dropped first. The default is 1 GiB. If the cluster has more nodes than its
	// replication factor, the limit is divided equally among the shards. A negative
	// value disables watches.
	MaxBytes int64
}

// Watch returns an iterator over the changes to r, in version order, starting when
// the loop starts. It runs until the caller leaves the loop or an error occurs. An
// error is yielded once, with an empty Event. If the error is due to ctx, that
// Event may carry the cursor the watch had reached.
//
// Watch accepts these options, and returns [ErrInvalid] for others:
//
//   - [Snapshot] delivers the existing items first.
//   - [From] resumes after a previously received event.
//   - [WithPrevious] adds the item that each change has replaced.
//   - [KeysOnly] omits values.
//   - [Limit] stops after n changes.
//
// Each change is delivered exactly once, after it is committed and, unless
// durability is [Relaxed], synced. The writes of a transaction are delivered
// consecutively, with Event.More set on all but the last. After any event without
// More, the events so far describe a state that r actually had. In a cluster with
// several Raft groups, independent writes to different primaries may be reordered
// if they are closer in time than the clock skew between nodes.
//
// A slow consumer never slows down writers. If it falls behind the retained history
// (see [HistoryOptions]), Watch fails with [ErrTooOld] or, with Snapshot, continues
// with [EventReset].
//
// An idle watch receives [EventCurrent] at least every 10 seconds. If the node
// cannot determine whether anything has changed, Watch fails with [ErrUnavailable]
// after [LimitOptions].CallTimeout (at least 15 seconds), regardless of the
// deadline of ctx. A request in flight can double that time. Resume with From on
// any node.
//
// During a rolling upgrade from a release without Watch, it returns
// [ErrUnavailable] until every node is upgraded. Such releases cannot open a
// directory that has been watched.
func (c *Cache) Watch(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Event, error] {
	if ctx == nil {
		return failedWatch(errNilContext())
	}
	ro, err := callopt.ResolveWatch(opts)
	if err != nil {
		return failedWatch(err)
	}
	return c.node.Watch(ctx, r, ro)
}

// failedWatch returns an iterator that yields only the error of a rejected watch.
func failedWatch(cause error) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		yield(Event{}, refused("watch", Key{}, cause))
	}
}

// EntryEvent is an [Event] with decoded values.
type EntryEvent[T any] struct {
	Event
	Value         T // set only for [EventPut]
	PreviousValue T // set only if Event.Previous exists
}

// Watch is like [Cache.Watch], but decodes values. If a value cannot be decoded, it
// yields the event without its Value together with [ErrDecode], and the loop may
// continue. It returns [ErrInvalid] if the table's store is not a [Watcher]. Like
// [Table.RangeScan], it skips the keys of locks and loaders.
func (t *Table[T]) Watch(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[EntryEvent[T], error] {
	return t.watch(ctx, r, base.EventFilter{Skip: base.LeaseKeys.SkippedIn(r)}, opts)
}

func (t *Table[T]) watch(ctx context.Context, r Range, skipped base.EventFilter, opts []ReadOption) iter.Seq2[EntryEvent[T], error] {
	return func(yield func(EntryEvent[T], error) bool) {
		w, ok := t.store.(Watcher)
		if !ok {
			yield(EntryEvent[T]{}, refused("watch", Key{}, invalidf("%T has no Watch method", t.store)))
			return
		}
		for e, err := range watchWithout(ctx, w, r, skipped, opts) {
			entry := EntryEvent[T]{Event: e}
			if err == nil {
				err = t.decodeEvent(&entry, opts)
			}
			if !yield(entry, err) {
				return
			}
		}
	}
}

// decodeEvent sets each value of an event that can be decoded, and returns the first error.
func (t *Table[T]) decodeEvent(e *EntryEvent[T], opts []ReadOption) error {
	var current, previous Entry[T]
	var currentErr, previousErr error
	if e.Kind == EventPut {
		current, currentErr = t.entry("watch", e.Item, opts)
	}
	if e.Previous.Exists() {
		previous, previousErr = t.entry("watch", e.Previous, opts)
	}
	e.Value, e.PreviousValue = current.Value, previous.Value
	return cmp.Or(currentErr, previousErr)
}

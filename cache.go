package cache

import (
	"context"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
	"github.com/distributedcache/cache/internal/node"
)

// Store is the interface of the core data operations, implemented by [*Cache].
// Accept a Store instead of a *Cache to let callers substitute a wrapper, for
// example one that counts calls or injects failures in tests.
//
// [Cache.Add], [Cache.Touch], [Cache.Count], [Cache.DeleteRange] and [Cache.Watch] are
// not part of it, so a wrapper sees them only if it adds these methods.
//
// See [Cache] for the documentation of each method.
type Store interface {
	Get(ctx context.Context, key Key, opts ...ReadOption) (Item, error)
	MultiGet(ctx context.Context, keys []Key, opts ...ReadOption) ([]Item, error)
	RangeScan(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Item, error]
	Put(ctx context.Context, key Key, value []byte, opts ...WriteOption) (Version, error)
	Delete(ctx context.Context, key Key, opts ...WriteOption) (Version, error)
	MultiPut(ctx context.Context, ops []Op, opts ...TxOption) ([]Result, error)
	View(ctx context.Context, fn func(tx *Tx) error, opts ...TxOption) error
	Update(ctx context.Context, fn func(tx *Tx) error, opts ...TxOption) (Version, error)
	Outcome(ctx context.Context, id RequestID) (Outcome, Version, error)
}

var _ Store = (*Cache)(nil)

// Cache is an open key-value store, created by [Open]. It is safe for concurrent
// use by multiple goroutines.
type Cache struct {
	node *node.Node // a handle with the caller's permissions; see Session
}

// Open opens a cache, creating its data directory if necessary. It is equivalent to
// [OpenContext] with context.Background(), so a new cluster node waits for its
// peers indefinitely. While it waits, it logs the missing peers to
// ObserveOptions.Logger.
func Open(opts Options) (*Cache, error) { return OpenContext(context.Background(), opts) }

// OpenContext opens a cache, creating its data directory if necessary. The caller
// must call [Cache.Close] when done.
//
// The context applies only to opening, not to the lifetime of the cache. If the
// disk hangs, OpenContext returns 30 seconds after ctx is done, and the directory
// remains locked until the disk responds.
//
// OpenContext returns [ErrInvalid] if the options are invalid (the error lists
// every problem), or if the directory has a different shard count or a newer
// format. It returns [ErrCorrupt] if files are corrupt.
//
// If another cache has the directory open, OpenContext returns [ErrInUse]. When ctx
// has a deadline, it first waits until that deadline for the directory to be
// released, which lets a new process take over from one that is shutting down.
func OpenContext(ctx context.Context, opts Options) (*Cache, error) {
	if ctx == nil {
		return nil, refused("open", Key{}, errNilContext())
	}
	if err := opts.Validate(); err != nil {
		return nil, refused("open", Key{}, err)
	}
	cfg := opts.resolve()
	cfg.Cluster = opts.resolveCluster()
	if err := cfg.Cluster.CheckBubble(ctx); err != nil {
		return nil, refused("open", Key{}, err)
	}
	n, err := node.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &Cache{node: n}, nil
}

// Ready blocks until every shard is available or ctx is done. It has no timeout of
// its own. A standalone node is ready as soon as Open returns.
//
// With [ClusterOptions].Transient, Ready also waits until no replicas are being copied
// from nodes that are leaving or down. It does so only until it has succeeded once.
// A readiness probe that calls Ready thereby paces rollouts and evictions.
func (c *Cache) Ready(ctx context.Context) error {
	if ctx == nil {
		return refused("ready", Key{}, errNilContext())
	}
	return c.node.Ready(ctx)
}

// Close waits for accepted writes to finish and releases all resources. Scans and
// transactions in progress, and all later calls, fail with [ErrClosed]. In a
// cluster, a pending write that does not reach a quorum within two seconds fails
// with [ErrIndeterminate]. Close may be called more than once and always returns
// the result of the first call.
//
// Close first gives each [Lock] and [Loader] up to two seconds, in total, to end its leases.
//
// No goroutines or open files remain after Close, unless they stay blocked for 5
// seconds in a failed disk, the backup disk, or a callback from the options, such
// as a provider or the logger.
//
// If an I/O operation on the data directory has hung for a minute, Close returns
// [ErrUnavailable] and continues in the background. It is safe to exit at that
// point; the effect is that of a crash.
func (c *Cache) Close() error { return c.node.Close() }

// Leave moves this node's data to the other nodes, removes the node from its cluster
// for good, and closes the cache. The node serves until its data have moved, and until
// the scans, pinned views and backups that read from it have ended. Several nodes can
// leave at once.
//
// A process whose disk goes away with it sets [ClusterOptions].Transient, and calls Leave
// before it exits. Leave then waits for a successor instead of refusing, and the node joins
// again if it is reopened. A node with NoReplicas needs only Close.
//
// After an error, the node still serves unless [Cache.Err] says otherwise, and must be
// closed. Leave returns [ErrInvalid] on a standalone node, and if fewer working replicas
// would remain than the replication factor. If ctx ends first, the error says what Leave
// was waiting for, and the data keep moving: call Leave again, or [Admin.Undrain] to stay.
func (c *Cache) Leave(ctx context.Context) error {
	if ctx == nil {
		return refused("leave", Key{}, errNilContext())
	}
	return c.node.Leave(ctx)
}

// Done returns a channel that is closed when the node stops serving, either because
// it was closed or because it was fenced (see [Options].OnFatal).
func (c *Cache) Done() <-chan struct{} { return c.node.Done() }

// Err returns nil while the node is serving. After [Cache.Done] is closed, it
// returns the reason the node was fenced, or an error wrapping [ErrClosed] if the
// cache was closed.
func (c *Cache) Err() error { return c.node.Err() }

// Nodes returns the IDs of the reachable nodes that hold a replica of key, with the
// shard's leader first. A standalone node returns only its own ID. Use
// [Admin.Nodes] to look up addresses.
//
// Any node can serve any key, but these nodes read the value locally, so routing
// requests to them avoids most of the cost of a read. The result is only a hint,
// because shards can move at any time.
func (c *Cache) Nodes(key Key) []string { return c.node.NodesOf(key) }

// GroupOf returns the number of the Raft group that stores key, or 0 on a standalone
// node. A batch whose keys share a group takes one log entry instead of a two-phase
// commit. The result is only a hint, because shards can move at any time.
func (c *Cache) GroupOf(key Key) int { return c.node.GroupOf(key) }

// Admin returns the administrative API of the cache.
func (c *Cache) Admin() *Admin { return &Admin{node: c.node} }

// Get returns the item stored at key, or [ErrNotFound] if the key does not exist.
// The caller owns the returned value.
//
// Get accepts the options [Linearizable], [Stale] and [KeysOnly]. If ctx has no
// deadline, Get fails with [ErrUnavailable] after waiting for
// [LimitOptions].CallTimeout.
func (c *Cache) Get(ctx context.Context, key Key, opts ...ReadOption) (Item, error) {
	if ctx == nil {
		return Item{}, refused("get", key, errNilContext())
	}
	if len(opts) == 0 {
		return c.node.Get(ctx, key, base.ReadOptions{})
	}
	ro, err := resolveGet(opts)
	if err != nil {
		return Item{}, refused("get", key, err)
	}
	item, err := c.node.Get(ctx, key, ro)
	if ro.KeysOnly {
		item.Value = nil
	}
	return item, err
}

// MultiGet returns one item per key, in the order of keys. A missing key is not an
// error: its item has Version 0 and no value. The caller owns the returned values.
//
// Each key is read independently, as if by [Cache.Get], and the same options apply.
// Use [Cache.View] to read keys from one snapshot. MultiGet returns [ErrTooLarge]
// for more than [LimitOptions].MaxBatchOps keys.
func (c *Cache) MultiGet(ctx context.Context, keys []Key, opts ...ReadOption) ([]Item, error) {
	if ctx == nil {
		return nil, refused("multiget", Key{}, errNilContext())
	}
	ro, err := resolveGet(opts)
	if err != nil {
		return nil, refused("multiget", Key{}, err)
	}
	items, err := c.node.MultiGet(ctx, keys, ro)
	if ro.KeysOnly {
		for i := range items {
			items[i].Value = nil
		}
	}
	return items, err
}

// RangeScan returns an iterator over the items in r in key order, or in descending
// order with [Reverse]. Each use of the iterator starts a new scan. Items are
// streamed, so memory use does not depend on the size of r. The caller owns the
// returned values.
//
// On failure, including when ctx is done or the cache is closed, the iterator
// yields the error once with a zero Item and stops.
//
// A range within one primary is read from a single snapshot. A range that spans
// primaries is read from a separate snapshot of each shard, and in a cluster it may
// see some writes of a concurrent cross-shard transaction without the others. Use
// [Cache.View] for a consistent snapshot across shards.
//
// To paginate, combine [Limit] with [From] and Item.Cursor. A cursor also resumes a
// long scan after [ErrUnavailable], which occurs if another node serving the scan
// stops.
func (c *Cache) RangeScan(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Item, error] {
	if ctx == nil {
		return failedScan(errNilContext())
	}
	ro, err := resolveScan(opts)
	if err != nil {
		return failedScan(err)
	}
	return c.node.RangeScan(ctx, r, ro)
}

// failedScan returns an iterator that yields only the error of a rejected scan.
func failedScan(cause error) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		yield(Item{}, refused("rangescan", Key{}, cause))
	}
}

// Count returns the number of keys in r, without expired keys. It is the number of
// items that [Cache.RangeScan] would yield, with the same options, consistency and
// permissions. With [Limit], counting stops at that number.
//
// Count reads every key in r, so its time grows with the result. In a cluster, the
// nodes that store the keys count them and send only their totals.
func (c *Cache) Count(ctx context.Context, r Range, opts ...ReadOption) (int64, error) {
	if ctx == nil {
		return 0, refused("count", Key{}, errNilContext())
	}
	ro, err := resolveScan(opts)
	if err != nil {
		return 0, refused("count", Key{}, err)
	}
	return c.node.Count(ctx, r, ro)
}

// Primaries returns an iterator over the primaries that have an unexpired key in r,
// in order and each once. It seeks past each primary, so its cost does not depend
// on how many keys they have. Options, consistency, permissions and errors are
// those of [Cache.RangeScan].
//
// [Limit] counts primaries. [After] and [From] skip the whole primary of their key,
// so After(K(last, "")) continues a listing that ended with last.
func (c *Cache) Primaries(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[string, error] {
	ro, err := resolveScan(opts)
	if ctx == nil {
		err = errNilContext()
	}
	if err != nil {
		return func(yield func(string, error) bool) { yield("", refused("primaries", Key{}, err)) }
	}
	return c.node.Primaries(ctx, r, ro)
}

// Put stores value at key and returns the new version. It does not retain value.
//
// Put accepts a condition ([IfVersion], [IfAbsent] or [IfPresent]), expiry options
// such as [TTL], and [WithRequestID]. An unconditional Put does not read the
// existing value.
//
// If ctx has no deadline, Put fails after waiting for [LimitOptions].CallTimeout.
// The error is [ErrIndeterminate] if the value may have been stored.
func (c *Cache) Put(ctx context.Context, key Key, value []byte, opts ...WriteOption) (Version, error) {
	if ctx == nil {
		return 0, refused("put", key, errNilContext())
	}
	w := base.Write{Kind: base.WritePut, Key: key, Value: value}
	id, err := resolveWrite(&w, opts)
	if err != nil {
		return 0, refused("put", key, err)
	}
	return c.node.Write(ctx, w, id)
}

// Delete removes key and returns the version it had. Deleting a missing key is not
// an error and returns version 0. Delete accepts conditions and [WithRequestID].
func (c *Cache) Delete(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	if ctx == nil {
		return 0, refused("delete", key, errNilContext())
	}
	w := base.Write{Kind: base.WriteDelete, Key: key}
	id, err := resolveWrite(&w, opts)
	if err != nil {
		return 0, refused("delete", key, err)
	}
	return c.node.Write(ctx, w, id)
}

// MultiPut applies a batch of operations atomically, across any number of shards.
// If a condition fails, nothing is applied and the error identifies that condition.
// With [Independent], each operation succeeds or fails separately and reports its
// own error in its [Result].
//
// MultiPut returns one result per operation, in order. The results may be nil if
// the call failed before any condition was evaluated.
//
// The batch must contain at least one operation and must not write the same key
// twice. An invalid operation fails the whole batch, even with [Independent].
func (c *Cache) MultiPut(ctx context.Context, ops []Op, opts ...TxOption) ([]Result, error) {
	if ctx == nil {
		return nil, refused("multiput", Key{}, errNilContext())
	}
	to, err := resolveTx(opts)
	if err == nil && to.Pinned {
		err = callopt.PinnedWrite()
	}
	if err != nil {
		return nil, refused("multiput", Key{}, err)
	}
	writes, err := callopt.ResolveOps(ops)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(ops, func(op Op) bool { return callopt.RangeOf(op) != nil }) {
		return c.multiPutRanges(ctx, ops, writes, to)
	}
	return c.node.MultiWrite(ctx, writes, to)
}

// Outcome reports whether the write or transaction with the given request ID was
// applied, and at which version.
//
// [OutcomeUnknown] means the cache has no record of the ID. The write was never
// received, the ID has expired, or the write is still in flight, which is possible
// shortly after its caller gave up. To get a definite result, retry the write with
// the same ID.
//
// When a write without a request ID fails with [ErrIndeterminate], the cache
// generates one and returns it in [Error].RequestID. For a generated ID, Outcome
// waits until the result is final. Any node can be asked, but only the node that
// generated the ID knows the result. Outcome returns [ErrUnavailable] if that node
// is unreachable or has been removed. It returns OutcomeUnknown if that node has
// since restarted or generated 16,384 more IDs, in which case the result can no
// longer be determined.
func (c *Cache) Outcome(ctx context.Context, id RequestID) (Outcome, Version, error) {
	if ctx == nil {
		return OutcomeUnknown, 0, refused("outcome", Key{}, errNilContext())
	}
	return c.node.Outcome(ctx, id)
}

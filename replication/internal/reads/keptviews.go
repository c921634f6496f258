package reads

import (
	"context"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

const (
	// keptViewTimeout is how long a view is kept after the node that uses it has last renewed it, see RemoteViews.Maintain.
	keptViewTimeout = 10 * time.Second
	// maxSpanBytes and maxReplyBytes are the sizes at which a span (the items of one range) and a whole reply take no more items.
	maxSpanBytes  = 256 << 10
	maxReplyBytes = 1 << 20
	// A primary with fewer than smallPrimaryItems items and smallPrimaryBytes bytes is small, and is sent whole with its first read.
	smallPrimaryItems = 32
	smallPrimaryBytes = 16 << 10
	// largePrimarySlots is the size of the table in which a node remembers the primaries that are not small. Forgetting one costs
	// only a short scan.
	largePrimarySlots = 4096
)

// errRegrouped refuses a view of shards that are no longer on one node. Unlike ErrUnavailable, it ends the search for a leader.
var errRegrouped = fmt.Errorf("%w: the shards have been regrouped", base.ErrConflict)

// KeptViews holds the views that this node keeps open for the scans and transactions of other nodes, which track them in their
// RemoteViews. It is safe for concurrent use.
type KeptViews struct {
	r           *Reader
	node        string
	sendsNewest func() bool
	seed        maphash.Seed
	large       [largePrimarySlots]atomic.Uint64 // hashes of primaries that are not small

	mu    sync.Mutex // protects views, and the fields of each keptView from readers on
	views map[base.RequestID]*keptView
}

// keptView is a view that another node reads.
type keptView struct {
	*View
	shards   []base.ShardID
	readLock chan struct{} // a lock that is held while the view is read; a channel, because a read may wait long for other nodes
	readers  int           // running reads; protected by KeptViews.mu, like the fields below
	dropped  bool          // the view has been dropped, and its last reader closes it
	renewed  time.Time
}

// NewKeptViews returns the KeptViews of a node. sendsNewest reports whether all nodes can decode transport.ViewReply.Newest.
func NewKeptViews(r *Reader, node string, sendsNewest func() bool) *KeptViews {
	return &KeptViews{r: r, node: node, sendsNewest: sendsNewest, seed: maphash.MakeSeed(), views: map[base.RequestID]*keptView{}}
}

// Handle serves transport.ViewOpen and transport.ViewRead.
func (k *KeptViews) Handle(ctx context.Context, q *transport.Request) ([]byte, error) {
	query, err := transport.DecodeViewQuery(q.Bytes)
	if err != nil {
		return nil, err
	}
	k.update(query.Ended, query.Renewed)
	var reply transport.ViewReply
	switch {
	case q.Kind == transport.ViewOpen:
		err = k.open(ctx, q, query, &reply)
	case !q.ID.IsZero():
		err = k.read(ctx, q, query, &reply)
	}
	if err != nil {
		return nil, err
	}
	return reply.Append(nil), nil
}

func (k *KeptViews) open(ctx context.Context, q *transport.Request, query *transport.ViewQuery, reply *transport.ViewReply) error {
	view, err := k.newView(ctx, q, query)
	if err != nil {
		return err
	}
	v := &keptView{View: view, shards: q.Shards, readLock: make(chan struct{}, 1)}
	if len(v.Others) > 0 {
		err = errRegrouped
		if group := k.r.Shard(q.Shard).Group(); k.r.Shard(v.Others[0]).Group() == group {
			err = &transport.NotLeaderError{Group: group.ID}
		}
	} else {
		err = k.fill(ctx, v, q.Keys, query.Spans, reply)
	}
	if err != nil || query.Purpose == transport.ForScan && endsScan(reply.Spans, q.Read.Limit) {
		v.Close()
		return err
	}
	for _, id := range v.shards {
		reply.Page.Watermarks = append(reply.Page.Watermarks, transport.DeleteWatermark{Shard: id, Version: v.Watermark(id)})
	}
	if k.sendsNewest() {
		reply.Newest = v.newestVersion
	}
	reply.ID, reply.Node = base.NewRequestID(), k.node // a repeated request gets a view of its own
	return k.keep(reply.ID, v)
}

// endsScan reports whether the first reply to a scan is also its last. limit is the scan's limit, or 0 for none.
func endsScan(spans []transport.Span, limit int) bool {
	return len(spans) == 0 || !spans[0].More || limit > 0 && len(spans[0].Items) >= limit
}

func (k *KeptViews) newView(ctx context.Context, q *transport.Request, query *transport.ViewQuery) (*View, error) {
	r, ro := k.r, base.ReadOptions{Now: q.Read.Now}
	if query.Purpose == transport.ForScan {
		return r.ViewRange(ctx, q.Shards, q.Range, ro)
	}
	v, err := r.viewShards(q.Shards, ro, func(shards []base.ShardID) error {
		if query.Purpose == transport.ForView {
			return r.waitUnlessLeased(ctx, shards, base.All(), ro)
		}
		written := ownWrite{query.Written, time.Since(r.Own.epoch) - q.Read.MaxStale}
		return r.awaitWrites(ctx, shards, func(base.ShardID) ownWrite { return written })
	})
	if err == nil {
		v.Unconfirmed = query.Purpose == transport.ForUpdate
	}
	return v, err
}

func (k *KeptViews) keep(id base.RequestID, v *keptView) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.views) >= transport.MaxRemoteViews {
		v.Close()
		return fmt.Errorf("%w: this node already keeps %d snapshots for the reads of other nodes", base.ErrUnavailable, len(k.views))
	}
	v.renewed = time.Now()
	k.views[id] = v
	return nil
}

func (k *KeptViews) read(ctx context.Context, q *transport.Request, query *transport.ViewQuery, reply *transport.ViewReply) error {
	v := k.enter(q.ID)
	if v == nil {
		return fmt.Errorf("%w: node %s no longer keeps the snapshot", base.ErrUnavailable, k.node)
	}
	defer k.leave(v)
	select {
	case v.readLock <- struct{}{}:
		defer func() { <-v.readLock }()
	case <-ctx.Done():
		return base.ContextEndedError(ctx)
	}
	return k.fill(ctx, v, q.Keys, query.Spans, reply)
}

func (k *KeptViews) enter(id base.RequestID) *keptView {
	k.mu.Lock()
	defer k.mu.Unlock()
	v := k.views[id]
	if v != nil {
		v.readers++
		v.renewed = time.Now()
	}
	return v
}

func (k *KeptViews) leave(v *keptView) {
	k.mu.Lock()
	defer k.mu.Unlock()
	v.readers--
	if v.dropped && v.readers == 0 {
		v.Close()
	}
}

// drop removes a view, and closes it unless it is being read. REQUIRES: k.mu is held.
func (k *KeptViews) drop(id base.RequestID) {
	v := k.views[id]
	if v == nil {
		return
	}
	delete(k.views, id)
	v.dropped = true
	if v.readers == 0 {
		v.Close()
	}
}

func (k *KeptViews) update(ended, renewed []base.RequestID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range ended {
		k.drop(id)
	}
	for _, id := range renewed {
		if v := k.views[id]; v != nil {
			v.renewed = time.Now()
		}
	}
}

// Expire drops the views that have not been renewed in time.
func (k *KeptViews) Expire() { k.dropOlder(keptViewTimeout) }

// Close drops all views. Handle must not be called afterward.
func (k *KeptViews) Close() { k.dropOlder(0) }

func (k *KeptViews) dropOlder(age time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, v := range k.views {
		if time.Since(v.renewed) >= age {
			k.drop(id)
		}
	}
}

// Len returns the number of views.
func (k *KeptViews) Len() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.views)
}

// fill reads spans and keys into a reply, until the reply is full. It always reads the first span and the first key.
func (k *KeptViews) fill(ctx context.Context, v *keptView, keys []base.Key, spans []transport.SpanQuery, reply *transport.ViewReply) error {
	room := maxReplyBytes
	reply.Spans = make([]transport.Span, len(spans))
	for i, query := range spans {
		reply.Spans[i].More = true
		if room <= 0 || query.IfSmall && !k.mayBeSmall(v, query.Range) {
			continue
		}
		span, bytes, err := k.readSpan(ctx, v, query)
		if err != nil {
			return err
		}
		reply.Spans[i] = span
		room -= bytes
	}
	for i := 0; i < len(keys) && (i == 0 || room > 0); i++ {
		if !slices.Contains(v.shards, k.r.ShardOf(keys[i])) {
			return fmt.Errorf("%w: a key is not on the shards of the view", base.ErrInvalid)
		}
		it, err := v.Get(ctx, keys[i])
		if err != nil {
			return err
		}
		reply.Page.Items = append(reply.Page.Items, it)
		room -= it.Key.Bytes() + len(it.Value)
	}
	reply.Locked = v.ReadLocked
	return nil
}

// mayBeSmall reports whether a primary is worth reading ahead. It is not if it is known to be large, or if a transaction has locked
// keys in it, because the outcome of that transaction may have to be fetched from another node.
func (k *KeptViews) mayBeSmall(v *keptView, primary base.Range) bool {
	for _, t := range v.locked[k.r.ShardOf(primary.Start)] {
		if t.WritesIn(primary) {
			return false
		}
	}
	hash := maphash.String(k.seed, primary.Start.Primary)
	return k.large[hash%largePrimarySlots].Load() != hash
}

func (k *KeptViews) readSpan(ctx context.Context, v *keptView, q transport.SpanQuery) (span transport.Span, bytes int, _ error) {
	shards := slices.DeleteFunc(slices.Clone(k.r.ShardsIn(q.Range)), func(id base.ShardID) bool { return !slices.Contains(v.shards, id) })
	maxBytes := maxSpanBytes
	if q.IfSmall {
		maxBytes = smallPrimaryBytes
	}
	ro := base.ReadOptions{Limit: q.Items, Reverse: q.Reverse, KeysOnly: q.KeysOnly, Distinct: q.Distinct, SecondaryPrefix: q.SecondaryPrefix}
	for it, err := range v.Scan(ctx, shards, q.Range, ro) {
		if err != nil {
			return span, 0, err
		}
		span.Items = append(span.Items, it)
		bytes += it.Key.Bytes() + len(it.Value)
		if len(span.Items) >= q.Items || bytes >= maxBytes {
			span.More = true
			break
		}
	}
	if q.IfSmall && span.More {
		hash := maphash.String(k.seed, q.Range.Start.Primary)
		k.large[hash%largePrimarySlots].Store(hash)
		return transport.Span{More: true}, 0, nil
	}
	return span, bytes, nil
}

package transport

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// sharedGets batches the gets of single keys that go to the same node. While requests to a node are in flight, new gets wait and
// are then sent in one request. After a shared request has failed or returned large values, the node's queue backs off: for a
// while, each get is sent separately, to the leader.
type sharedGets struct {
	nodes          sync.Map     // node -> *nodeQueues
	averageLatency atomic.Int64 // moving average of the duration of a get, shared or not, in nanoseconds
}

const (
	// maxGetRequests is the number of requests in flight to a node at which new gets start to wait. For a congested node, the limit
	// is one.
	maxGetRequests = 2
	// maxSharedGets is the maximum number of gets in one request.
	maxSharedGets = 64
	// maxGetWait bounds how long gets wait to be sent, because the requests in flight may be blocked by a transaction.
	maxGetWait = 2 * time.Millisecond
	// For a congested node, gets wait up to congestedWaitFactor times its queueing delay, which few requests exceed, and at most
	// maxCongestedWait. With a fixed wait, a node would get more and smaller requests the slower it became.
	congestedWaitFactor = 4
	maxCongestedWait    = 100 * time.Millisecond
	// The timeout of a shared request is slowFactor times the average duration of a get, and at least sharedGetTimeout. The timeout
	// keeps one slow key or node from delaying many gets. It grows with the average because, when all nodes are slow, sending the
	// gets separately would only make them slower.
	sharedGetTimeout = 250 * time.Millisecond
	slowFactor       = 10
	// maxSharedValue is the largest average value size for which gets continue to share requests.
	maxSharedValue = 16 << 10
	// A queue backs off for backoffFactor times the duration of the request that caused the backoff, and for at least minBackoff.
	minBackoff    = time.Second
	backoffFactor = 4
)

// errNotShared tells the caller to send its get in a separate request.
var errNotShared = fmt.Errorf("%w: no shared request", base.ErrUnavailable)

// nodeQueues holds the queues for one node. Stale gets have their own queue, because they need not wait for a quorum.
type nodeQueues struct {
	current, stale getQueue

	quorumTrips RoundTrips   // round trips of QuorumGet requests to the node
	lateAt      atomic.Int64 // when the node was last late or failed as a witness, in Unix nanoseconds
}

// mayShare reports whether a get with these options can share a request.
func mayShare(ro base.ReadOptions) bool {
	ro.Stale, ro.MaxStale = false, 0
	return ro == base.ReadOptions{}
}

// getQueue forms batches of gets, and limits how many are in flight. It serves either one node or the quorum gets of all groups.
type getQueue struct {
	yielder base.Yielder
	trips   RoundTrips
	busy    atomic.Bool // running is not 0

	mu           sync.Mutex    // protects the fields below
	running      int           // batches that have started: in flight, or about to be sent
	congestion   time.Duration // trips.Congestion as of the last response
	next         *getBatch     // the batch that still accepts gets; nil if there is none
	backoffUntil time.Time
}

// getBatch is a set of gets that share a request. The caller that adds the first get sends the batch.
type getBatch struct {
	size    int
	due     chan struct{} // closed when the batch may be sent; nil if it need not wait
	wait    time.Duration // the longest time to wait for due
	started bool          // the batch counts in getQueue.running; protected by getQueue.mu

	// A batch of quorum gets uses groups instead of the fields after it.
	groups []*groupGets

	keys []base.Key
	read base.ReadOptions // has the smallest MaxStale of all gets in the batch
	done chan struct{}    // closed when page and err are set
	page *Page
	err  error
}

// get reads a key from a node, possibly in a request shared with other gets. An error may be caused by another key or caller, so
// after any error the caller must retry with a separate request.
func (s *sharedGets) get(ctx context.Context, c Client, node string, shard base.ShardID, key base.Key, ro base.ReadOptions) (base.Item, base.Version, error) {
	q := s.queue(node)
	if ro.Stale {
		q = &s.queues(node).stale
	}
	var at int
	b, first := q.join(maxSharedGets, func(b *getBatch) {
		if at = len(b.keys); at == 0 {
			b.read, b.done = ro, make(chan struct{})
		}
		b.read.MaxStale = min(b.read.MaxStale, ro.MaxStale)
		b.keys = append(b.keys, key)
	})
	switch {
	case b == nil:
		return base.Item{}, 0, errNotShared
	case !first:
		select {
		case <-b.done:
		case <-ctx.Done():
			return base.Item{}, 0, ctx.Err()
		}
	default:
		q.send(ctx, c, node, b)
	}
	return b.result(at, shard)
}

// queue returns a node's queue of linearizable gets. While that queue backs off, all reads avoid the node.
func (s *sharedGets) queue(node string) *getQueue { return &s.queues(node).current }

func (s *sharedGets) queues(node string) *nodeQueues {
	q, found := s.nodes.Load(node)
	if !found {
		q, _ = s.nodes.LoadOrStore(node, &nodeQueues{})
	}
	return q.(*nodeQueues)
}

// timeout returns the current timeout of a shared request.
func (s *sharedGets) timeout() time.Duration {
	return min(max(slowFactor*time.Duration(s.averageLatency.Load()), sharedGetTimeout), nodeTimeout)
}

// observeLatency adds the duration of a get to the moving average. Concurrent calls may lose an update, which is harmless.
func (s *sharedGets) observeLatency(took time.Duration) {
	s.averageLatency.Store((7*s.averageLatency.Load() + int64(took)) / 8)
}

// isBackingOff reports whether the queue is backing off, so that gets must be sent separately.
func (q *getQueue) isBackingOff() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return time.Now().Before(q.backoffUntil)
}

// backOff makes the queue back off. took is the duration of the request that caused the backoff.
func (q *getQueue) backOff(took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.backoffUntil = time.Now().Add(max(minBackoff, backoffFactor*took))
}

// join calls add with the next batch, which takes up to limit gets. If first is true, the caller must send the batch. The batch
// is nil while the queue backs off.
func (q *getQueue) join(limit int, add func(*getBatch)) (b *getBatch, first bool) {
	now := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	if now.Before(q.backoffUntil) {
		return nil, false
	}
	if b, first = q.next, q.next == nil; first {
		b = &getBatch{}
		if q.next = b; q.hasRoom() {
			q.start(b)
		} else {
			b.due, b.wait = make(chan struct{}), min(max(maxGetWait, congestedWaitFactor*q.congestion), maxCongestedWait)
		}
	}
	add(b)
	if b.size++; b.size == limit {
		q.seal(b)
	}
	return b, first
}

// hasRoom reports whether another batch may start. REQUIRES: q.mu is held.
func (q *getQueue) hasRoom() bool {
	return q.running == 0 || q.running < maxGetRequests && q.congestion == 0
}

// start allows a batch to be sent, unless it has already started. The batch accepts more gets until it is sealed.
// REQUIRES: q.mu is held.
func (q *getQueue) start(b *getBatch) {
	if b.started {
		return
	}
	b.started = true
	q.running++
	q.busy.Store(true)
	if b.due != nil {
		close(b.due)
	}
}

// seal starts a batch and closes it to further gets. REQUIRES: q.mu is held.
func (q *getQueue) seal(b *getBatch) {
	if q.start(b); q.next == b {
		q.next = nil
	}
}

// awaitTurn waits until a batch may be sent, and seals it. The caller must call finish after the response.
func (q *getQueue) awaitTurn(ctx context.Context, b *getBatch) {
	if b.due != nil {
		select {
		case <-b.due:
		case <-time.After(b.wait):
		case <-ctx.Done():
		}
	}
	q.yielder.YieldToCallers()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.seal(b)
}

// finish records that a batch has completed, and starts the next batch if there is room.
func (q *getQueue) finish() {
	congestion := q.trips.Congestion()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.running, q.congestion = q.running-1, congestion
	if q.next != nil && q.hasRoom() {
		q.start(q.next)
	}
	q.busy.Store(q.running > 0)
}

// send waits for the batch's turn, sends it to the node, and wakes its callers.
func (q *getQueue) send(ctx context.Context, c Client, node string, b *getBatch) {
	q.awaitTurn(ctx, b)
	began := time.Now()
	b.page, b.err = c.getPage(ctx, c.gets.timeout(), node, b.keys, b.read)
	took := time.Since(began)
	if b.err == nil {
		c.gets.observeLatency(took)
		q.trips.Observe(began, began.Add(took))
	}
	failed := b.err != nil && ctx.Err() == nil
	large := b.err == nil && valueBytes(b.page.Items) > maxSharedValue*len(b.keys)
	if failed || large {
		q.backOff(took)
	}
	q.finish()
	close(b.done)
}

func valueBytes(items []base.Item) (bytes int) {
	for i := range items {
		bytes += len(items[i].Value)
	}
	return bytes
}

// result returns the item at a position, and the delete watermark of its shard.
func (b *getBatch) result(at int, shard base.ShardID) (base.Item, base.Version, error) {
	if b.err != nil {
		return base.Item{}, 0, b.err
	}
	for _, w := range b.page.Watermarks {
		if w.Shard == shard {
			return b.page.Items[at], w.Version, nil
		}
	}
	return base.Item{}, 0, errNotShared
}

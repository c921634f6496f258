package transport

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// Router finds the nodes that host shards, and sends requests to them. Requests and responses are opaque to it: only
// replication.Host creates and interprets them. A request may be delivered more than once.
type Router interface {
	// Ask sends a request to the node that leads a group, where Host.HandleRequest serves it. Ask finds the leader, follows
	// redirections and retries until ctx is done. It calls group for each attempt, because a shard may move to another group
	// in the meantime. An error is a *base.Error, whose Outcome is OutcomeNotApplied only if no node can have acted on the
	// request. The error wraps base.ErrClosed only if this node is closed.
	Ask(ctx context.Context, group func() base.GroupID, request []byte) ([]byte, error)
	// AskNode sends a request to one node, once.
	AskNode(ctx context.Context, node string, request []byte) ([]byte, error)
	// Stream sends a request to one node, where Host.HandleStream serves it. It calls yield with each piece of the response,
	// in order. An error from yield stops the stream.
	Stream(ctx context.Context, node string, request []byte, yield func(piece []byte) error) error
	// Leader returns the node that is most likely to lead a group; "" if none is known.
	Leader(group base.GroupID) string
	// Reader returns the node to which this node should send non-transactional reads of a group; "" if none is known.
	Reader(group base.GroupID) string
}

// Client sends requests to other nodes.
type Client struct {
	router  Router
	groupOf func(base.ShardID) base.GroupID
	limit   base.CallTimeout
	gets    *sharedGets
	quorums *quorumGets // nil without WithQuorumGets
}

// NewClient returns a Client. groupOf returns the current group of a shard, and limit is the timeout for calls that have no
// deadline.
func NewClient(router Router, groupOf func(base.ShardID) base.GroupID, limit base.CallTimeout) Client {
	return Client{router: router, groupOf: groupOf, limit: limit, gets: &sharedGets{}}
}

// Ask sends a request to the leader of its group, or of its shard's group. If a read-only request fails, the error has the
// outcome "not applied", because neither the request nor the call that sent it has changed anything.
func (c Client) Ask(ctx context.Context, q *Request) ([]byte, error) {
	ctx, cancel := c.limit.Bound(ctx)
	defer cancel()
	group := func() base.GroupID { return c.groupOf(q.Shard) }
	if q.Kind.OfGroup() {
		group = func() base.GroupID { return q.Group }
	}
	answer, err := c.router.Ask(ctx, group, q.Append(nil))
	if e, ok := errors.AsType[*base.Error](err); ok && q.Kind.isReadOnly() {
		failed := *e
		failed.Outcome = base.OutcomeNotApplied
		if errors.Is(e, base.ErrClosed) {
			failed.Err = base.ErrClosed // drop ErrUnavailable, which would make the caller retry
		}
		return nil, &failed
	}
	return answer, err
}

// Leader returns the node that is most likely to lead the group of a shard; "" if none is known.
func (c Client) Leader(shard base.ShardID) string { return c.router.Leader(c.groupOf(shard)) }

// reader returns the node to read a shard from. Transactions, which set ro.Now, read from the leader: a key that they found
// absent is validated against the shard's delete watermark, which reaches a follower later. The leader is also used while
// the preferred node is avoided because it recently failed or was slow.
func (c Client) reader(shard base.ShardID, ro base.ReadOptions) string {
	if ro.Now == 0 {
		if node := c.router.Reader(c.groupOf(shard)); node != "" && !c.gets.queue(node).isBackingOff() {
			return node
		}
	}
	return c.Leader(shard)
}

// Propose asks the leader of a group to commit and apply a log entry, and returns the encoded results.
func (c Client) Propose(ctx context.Context, group base.GroupID, entry []byte) ([]byte, error) {
	return c.Ask(ctx, &Request{Kind: Propose, Group: group, Bytes: entry})
}

// ProposeTo is Propose for a specific node, and fails if that node does not lead the group. The entry may be large, so a
// Barrier request checks the leadership first.
func (c Client) ProposeTo(ctx context.Context, node string, group base.GroupID, entry []byte) ([]byte, error) {
	if _, err := c.router.AskNode(ctx, node, (&Request{Kind: Barrier, Group: group}).Append(nil)); err != nil {
		return nil, err
	}
	return c.router.AskNode(ctx, node, (&Request{Kind: Propose, Group: group, Bytes: entry}).Append(nil))
}

// Barrier returns once the leader of the group has confirmed its leadership.
func (c Client) Barrier(ctx context.Context, group base.GroupID) error {
	_, err := c.Ask(ctx, &Request{Kind: Barrier, Group: group})
	return err
}

// ReadIndex sends queries to a node, without retries, and returns one reply for each query.
func (c Client) ReadIndex(ctx context.Context, node string, queries []ReadIndexQuery) ([]ReadIndexReply, error) {
	q := Request{Kind: ReadIndex, Bytes: AppendReadIndexQueries(nil, queries)}
	buf, err := c.router.AskNode(ctx, node, q.Append(nil))
	if err != nil {
		return nil, err
	}
	replies, err := DecodeReadIndexReplies(buf)
	if err == nil && len(replies) != len(queries) {
		err = fmt.Errorf("%w: %d replies to %d queries", base.ErrUnavailable, len(replies), len(queries))
	}
	return replies, err
}

// Changes requests the changes of a shard from a node that has a replica, and falls back to the leader if that node fails.
// The response may wait for the next change, which can take longer than one attempt of Ask allows. So the fallback finds the
// leader with a Barrier request, and then asks that node directly.
func (c Client) Changes(ctx context.Context, shard base.ShardID, query []byte) ([]byte, error) {
	request := (&Request{Kind: Changes, Shard: shard, Bytes: query}).Append(nil)
	if node := c.reader(shard, base.ReadOptions{}); node != "" {
		began := time.Now()
		answer, err := c.router.AskNode(ctx, node, request)
		if err == nil || errors.Is(err, base.ErrTooOld) || errors.Is(ctx.Err(), context.Canceled) {
			return answer, err
		}
		if ctx.Err() != nil { // the node did not respond in time, so the next calls go to the leader
			c.gets.queue(node).backOff(time.Since(began))
			return nil, err
		}
		c.gets.queue(node).backOff(0)
	}
	group := c.groupOf(shard)
	if err := c.Barrier(ctx, group); err != nil {
		return nil, err
	}
	leader := c.router.Leader(group)
	if leader == "" {
		return nil, &NotLeaderError{Group: group}
	}
	return c.router.AskNode(ctx, leader, request)
}

// TxnOutcome asks an anchor for its decision about a transaction. It returns nil if the anchor has not committed the
// transaction, or has already dropped its commit record.
func (c Client) TxnOutcome(ctx context.Context, anchor base.ShardID, txn base.RequestID) (*kvfsm.CommitRecord, error) {
	buf, err := c.Ask(ctx, &Request{Kind: TxnOutcome, Shard: anchor, ID: txn})
	if err != nil {
		return nil, err
	}
	d, err := DecodeDecision(buf)
	if err != nil || d.At == 0 {
		return nil, err
	}
	return &kvfsm.CommitRecord{Txn: txn, At: d.At, Verdict: d.Verdict}, nil
}

// FindRequest asks shards for the stored result of a request ID. It returns nil if none of them has it.
func (c Client) FindRequest(ctx context.Context, shards []base.ShardID, id base.RequestID) (*logentry.Remembered, error) {
	found := make([]*logentry.Remembered, len(shards))
	var all errgroup.Group
	for i, shard := range shards {
		all.Go(func() error {
			buf, err := c.Ask(ctx, &Request{Kind: FindRequest, Shard: shard, ID: id})
			if err == nil && len(buf) > 0 {
				found[i], err = logentry.DecodeRemembered(buf)
			}
			return err
		})
	}
	err := all.Wait()
	found = slices.DeleteFunc(found, func(r *logentry.Remembered) bool { return r == nil })
	if err != nil || len(found) == 0 {
		return nil, err
	}
	return found[0], nil
}

// WriteOutcome resolves a write of unknown outcome by asking the node that generated its request ID. The outcome stays
// unknown if that node has forgotten the write, or is not among nodes.
func (c Client) WriteOutcome(ctx context.Context, nodes iter.Seq[string], id base.RequestID) (base.Outcome, base.Version, error) {
	ctx, cancel := c.limit.Bound(ctx)
	defer cancel()
	for node := range nodes {
		if !base.AssignedBy(id, node) {
			continue
		}
		var v Answer
		buf, err := c.askWithRetries(ctx, node, (&Request{Kind: WriteOutcome, ID: id}).Append(nil))
		if err == nil {
			v, err = DecodeAnswer(buf)
		}
		switch {
		case errors.Is(err, base.ErrInvalid): // the node runs an older release, which does not generate such IDs
		case err != nil:
			return base.OutcomeUnknown, 0, fmt.Errorf("%w: node %s, the only one that can know the outcome: %w", base.ErrUnavailable, node, err)
		case v.OK && v.Version != 0:
			return base.OutcomeApplied, v.Version, nil
		case v.OK:
			return base.OutcomeNotApplied, 0, nil
		}
	}
	return base.OutcomeUnknown, 0, nil
}

// reconnectTime is how long to retry a request that only one node can serve. The connections to that node may have just
// been reset.
const reconnectTime = 2 * time.Second

// askWithRetries sends an idempotent request to a node, and retries for up to reconnectTime while the node is unavailable.
func (c Client) askWithRetries(ctx context.Context, node string, request []byte) ([]byte, error) {
	for began := time.Now(); ; {
		buf, err := c.router.AskNode(ctx, node, request)
		if !errors.Is(err, base.ErrUnavailable) || time.Since(began) > reconnectTime {
			return buf, err
		}
		select {
		case <-time.After(reconnectTime / 40):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// maxCheckedReads bounds the keys, and the ranges, of one CheckReads request, so that it fits in a message whatever the
// length of the keys.
const maxCheckedReads = 1000

// CheckReads asks whether the reads of one shard's part of a transaction are still valid at the time now. The Version of the
// result is the delete watermark of the shard.
func (c Client) CheckReads(ctx context.Context, part *logentry.Part, now uint64) (Answer, error) {
	all := Answer{OK: true}
	for reads, ranges := part.Command.Reads, part.Command.Ranges; all.OK && len(reads)+len(ranges) > 0; {
		cmd := logentry.Command{Reads: reads[:min(len(reads), maxCheckedReads)], Ranges: ranges[:min(len(ranges), maxCheckedReads)]}
		reads, ranges = reads[len(cmd.Reads):], ranges[len(cmd.Ranges):]
		buf, err := c.Ask(ctx, &Request{Kind: CheckReads, Shard: part.Shard, Read: base.ReadOptions{Now: now}, Bytes: cmd.Append(nil)})
		if err != nil {
			return Answer{}, err
		}
		answer, err := DecodeAnswer(buf)
		if err != nil {
			return Answer{}, err
		}
		all = Answer{OK: answer.OK, Version: max(all.Version, answer.Version)}
	}
	return all, nil
}

// Get reads one key. It also returns the delete watermark of the shard from before the read. Concurrent gets share requests.
func (c Client) Get(ctx context.Context, shard base.ShardID, key base.Key, ro base.ReadOptions) (base.Item, base.Version, error) {
	if mayShare(ro) {
		if node := c.reader(shard, ro); node != "" {
			if it, watermark, err := c.gets.get(ctx, c, node, shard, key, ro); err == nil {
				return it, watermark, nil
			}
		}
	}
	began := time.Now()
	buf, err := c.Ask(ctx, &Request{Kind: Get, Shard: shard, Keys: []base.Key{key}, Read: ro})
	if err != nil {
		return base.Item{Key: key}, 0, err
	}
	c.gets.observeLatency(time.Since(began))
	page, err := DecodePage(buf)
	if err == nil && (len(page.Items) != 1 || len(page.Watermarks) != 1) {
		err = fmt.Errorf("%w: response of %d items to a request for one", base.ErrUnavailable, len(page.Items))
	}
	if err != nil {
		return base.Item{Key: key}, 0, err
	}
	return page.Items[0], page.Watermarks[0].Version, nil
}

// MultiGet reads the keys at the given positions into items, and records the delete watermarks of
// their shards; watermarks may be nil. Keys that the same node serves share a request.
func (c Client) MultiGet(ctx context.Context, keys []base.Key, at []int, items []base.Item, ro base.ReadOptions, shardOf func(base.Key) base.ShardID, watermarks *Watermarks) error {
	return c.multiGet(ctx, keys, at, items, ro, shardOf, watermarks, true)
}

// multiGet implements MultiGet. If a node that is not the leader fails and first is true, it retries that node's keys on their
// leaders. As a last resort it reads the keys one by one.
func (c Client) multiGet(ctx context.Context, keys []base.Key, at []int, items []base.Item, ro base.ReadOptions, shardOf func(base.Key) base.ShardID, watermarks *Watermarks, first bool) error {
	byNode := map[string][]int{}
	for _, i := range at {
		node := c.reader(shardOf(keys[i]), ro)
		byNode[node] = append(byNode[node], i)
	}
	var all errgroup.Group
	for node, at := range byNode {
		all.Go(func() error {
			began := time.Now()
			if node != "" {
				err := c.getFromNode(ctx, node, keys, at, items, ro, watermarks)
				if err == nil || errors.Is(err, base.ErrMultiGetLimit) {
					return err
				}
			}
			if node != "" && ctx.Err() == nil {
				c.gets.queue(node).backOff(time.Since(began))
				if first && c.reader(shardOf(keys[at[0]]), ro) != node { // the failed node was not the leader
					return c.multiGet(ctx, keys, at, items, ro, shardOf, watermarks, false)
				}
			}
			return c.getEach(ctx, keys, at, items, ro, shardOf, watermarks)
		})
	}
	return all.Wait()
}

// nodeTimeout is the timeout of a request for several keys. After it, the keys are read one by one, because other nodes may
// have become their leaders. It is longer than a busy node needs, and shorter than callers usually wait.
const nodeTimeout = 3 * time.Second

// getFromNode reads keys that one node serves.
func (c Client) getFromNode(ctx context.Context, node string, keys []base.Key, at []int, items []base.Item, ro base.ReadOptions, watermarks *Watermarks) error {
	wanted := make([]base.Key, len(at))
	for n, i := range at {
		wanted[n] = keys[i]
	}
	limit := base.MultiGetLimit(ctx, len(keys))
	if limit < math.MaxInt {
		ro.Limit = limit // nodes before 0.5.0 ignore it
	}
	page, err := c.getPage(ctx, nodeTimeout, node, wanted, ro)
	if ro.Limit > 0 && errors.Is(err, base.ErrTooLarge) {
		return base.ErrMultiGetLimit
	}
	if err != nil {
		return err
	}
	for _, watermark := range page.Watermarks {
		watermarks.Note(watermark)
	}
	for n, i := range at {
		items[i] = page.Items[n]
	}
	return nil
}

// getPage reads keys from one node, without retries.
func (c Client) getPage(ctx context.Context, timeout time.Duration, node string, keys []base.Key, ro base.ReadOptions) (*Page, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	buf, err := c.router.AskNode(ctx, node, (&Request{Kind: Get, Read: ro, Keys: keys}).Append(nil))
	if err != nil {
		return nil, err
	}
	page, err := DecodePage(buf)
	if err == nil && len(page.Items) != len(keys) {
		err = fmt.Errorf("%w: response of %d items to a request for %d", base.ErrUnavailable, len(page.Items), len(keys))
	}
	return page, err
}

// maxParallelReads bounds the concurrent requests of one call, when it reads single keys or looks for leaders.
const maxParallelReads = 32

// getEach reads keys with a separate Get for each, which finds the current leader of its shard.
func (c Client) getEach(ctx context.Context, keys []base.Key, at []int, items []base.Item, ro base.ReadOptions, shardOf func(base.Key) base.ShardID, watermarks *Watermarks) error {
	all, ctx := errgroup.WithContext(ctx) // the first failure cancels the rest; otherwise each key would wait for its own timeout
	all.SetLimit(maxParallelReads)
	limit := base.MultiGetLimit(ctx, len(keys))
	var received atomic.Int64
	for _, i := range at {
		all.Go(func() error {
			if ctx.Err() != nil {
				return base.ContextEndedError(ctx)
			}
			it, watermark, err := c.Get(ctx, shardOf(keys[i]), keys[i], ro)
			if err != nil {
				return err
			}
			if received.Add(int64(len(it.Value))) > int64(limit) {
				return base.ErrMultiGetLimit
			}
			watermarks.Note(DeleteWatermark{Shard: shardOf(keys[i]), Version: watermark})
			items[i] = it
			return nil
		})
	}
	return all.Wait()
}

// Status asks a node for the state of its replicas.
func (c Client) Status(ctx context.Context, node string) ([]ReplicaStatus, error) {
	buf, err := c.router.AskNode(ctx, node, (&Request{Kind: Status}).Append(nil))
	if err != nil {
		return nil, err
	}
	return DecodeStatus(buf)
}

// Settle asks a node to make everything durable that it has applied. It returns the states that the node's replicas had
// before the sync, which are therefore durable.
func (c Client) Settle(ctx context.Context, node string) ([]GroupState, error) {
	buf, err := c.router.AskNode(ctx, node, (&Request{Kind: Settle}).Append(nil))
	if err != nil {
		return nil, err
	}
	return DecodeGroupStates(buf)
}

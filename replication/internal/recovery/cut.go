package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

const (
	readTimeout      = 20 * time.Second // timeout of one request of a Cut
	readRetryTime    = 5 * time.Second  // how long a read retries the nodes that hold a shard
	maxParallelReads = 32
)

// Cut is a consistent cut through all shards, from which a pinned view reads. It reads a Snapshot in place, on the nodes that hold
// its parts, and shows what a restore of that snapshot would contain. It is safe for concurrent use.
type Cut struct {
	snapshot  *Snapshot
	now       uint64                 // the time against which expiry is checked
	holders   []*holders             // by shard
	unapplied map[base.Key]base.Item // committed writes that their shards had not applied yet; version 0 means absent
	closed    atomic.Bool
}

// holders lists the nodes that can serve some shards of one group from the snapshot, in order of preference.
type holders struct {
	group  base.GroupID
	nodes  []string
	shards []base.ShardID
}

// OpenCut returns a Cut for a snapshot. It takes ownership of the snapshot, even if it fails. The cut prefers to read from the node
// self. It checks expiry against now, or against the snapshot's newest version if that is later.
func OpenCut(ctx context.Context, snapshot *Snapshot, self string, now base.Version) (*Cut, error) {
	c := &Cut{snapshot: snapshot, now: uint64(max(now, snapshot.clock)), unapplied: map[base.Key]base.Item{}}
	var distinct []*holders
	for id, nodes := range snapshot.sources {
		if i := slices.Index(nodes, self); i > 0 {
			nodes = slices.Concat([]string{self}, nodes[:i], nodes[i+1:])
		}
		nodes, group := slices.Concat(nodes, snapshot.spares[id]), snapshot.groups[id]
		i := slices.IndexFunc(distinct, func(h *holders) bool { return h.group == group && slices.Equal(h.nodes, nodes) })
		if i < 0 {
			i = len(distinct)
			distinct = append(distinct, &holders{group: group, nodes: nodes})
		}
		distinct[i].shards = append(distinct[i].shards, base.ShardID(id))
		c.holders = append(c.holders, distinct[i])
	}
	txns, err := c.fetchTxns(ctx, distinct)
	if err == nil {
		err = c.resolve(ctx, txns)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *Cut) close() {
	c.closed.Store(true)
	c.snapshot.Close()
}

// parallelReads returns an errgroup that limits the concurrent requests of one read.
func parallelReads(ctx context.Context) (*errgroup.Group, context.Context) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelReads)
	return group, ctx
}

// fetchTxns returns the prepared transactions and commit records of all shards, in the encoding of kvfsm.AppendTxns.
func (c *Cut) fetchTxns(ctx context.Context, all []*holders) ([]byte, error) {
	txns := make([][]byte, len(all))
	group, ctx := parallelReads(ctx)
	for i, h := range all {
		q := transport.Request{Kind: transport.SnapshotTxns, ID: c.snapshot.id, Shards: h.shards}
		fetch := func(ctx context.Context, node string) error {
			txns[i] = nil
			return c.snapshot.router.Stream(ctx, node, q.Append(nil), func(piece []byte) error {
				txns[i] = append(txns[i], piece...)
				return nil
			})
		}
		group.Go(func() error { return c.fromAny(ctx, h, fetch) })
	}
	err := group.Wait()
	return slices.Concat(txns...), err
}

// resolve fills c.unapplied with the writes of transactions that are decided but still prepared on their shards. The result of a
// shared add is left out if the stored item is already at least as new.
func (c *Cut) resolve(ctx context.Context, txns []byte) error {
	writes, err := kvfsm.UnappliedWrites(txns)
	if err != nil {
		return err
	}
	var sums []*base.Item
	for key, w := range writes {
		var rec storage.Record
		if w.Kind == base.WritePut {
			rec = storage.Record{Version: w.At, ExpiresAt: logentry.ExpiryOf(&w.Write, w.At), Value: append([]byte{}, w.Value...)}
		}
		c.unapplied[key] = itemAt(key, rec, c.now)
		if w.Shared {
			sums = append(sums, &base.Item{Key: key})
		}
	}
	const beforeAnyExpiry = 1
	if err := c.readStored(ctx, sums, beforeAnyExpiry); err != nil {
		return err
	}
	for _, stored := range sums {
		if stored.Version >= writes[stored.Key].At {
			delete(c.unapplied, stored.Key)
		}
	}
	return nil
}

// fromAny calls read with one holder after another until it succeeds, and retries them for up to readRetryTime.
func (c *Cut) fromAny(ctx context.Context, h *holders, read func(ctx context.Context, node string) error) error {
	for began := time.Now(); ; {
		var err error
		for _, node := range c.snapshot.failedLast(h.nodes) {
			bounded, cancel := context.WithTimeout(ctx, readTimeout)
			err = read(bounded, node)
			cancel()
			switch {
			case err == nil:
				return nil
			case ctx.Err() != nil:
				return base.ContextEndedError(ctx)
			case c.closed.Load():
				return base.ErrClosed
			}
			c.snapshot.failed.Store(node, false)
		}
		if errors.Is(err, base.ErrCorrupt) {
			return err
		}
		if time.Since(began) >= readRetryTime {
			return fmt.Errorf("%w: the pinned snapshot cannot be read from nodes %v; run the view again: %v", base.ErrUnavailable, h.nodes, err)
		}
		select {
		case <-time.After(maxRetryPause):
		case <-ctx.Done():
			return base.ContextEndedError(ctx)
		}
	}
}

package transport

import (
	"context"
	"errors"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Count returns how many keys other nodes have in a range on some shards. The nodes count in parallel, and each stops at
// ro.Limit. If a shard has moved or its leader has failed, the new leader counts it from the start.
func (c Client) Count(ctx context.Context, shards []base.ShardID, r base.Range, ro base.ReadOptions) (int64, error) {
	ro.KeysOnly = true
	s := scan{Client: c, shards: shards, query: Request{Kind: Count, Range: r, Read: ro}}
	var total int64
	for attempt := 1; ; attempt++ {
		n, failed, err := s.countOnce(ctx)
		if total += n; err == nil {
			return total, nil
		}
		if attempt == maxScanAttempts || !mayRestart(ctx, err) {
			return 0, err
		}
		s.shards = failed
		if err := s.findLeaders(ctx); err != nil {
			return 0, err
		}
	}
}

// countOnce asks each likely leader once. It returns the total from the nodes that succeeded, and the shards of those that failed.
func (s *scan) countOnce(ctx context.Context) (total int64, failed []base.ShardID, failure error) {
	var mu sync.Mutex // protects the results
	var nodes sync.WaitGroup
	for node, shards := range s.byLeader() {
		nodes.Go(func() {
			n, err := s.countOn(ctx, node, shards)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				total += n
				return
			}
			if failed = append(failed, shards...); failure == nil || !mayRestart(ctx, err) {
				failure = err
			}
		})
	}
	nodes.Wait()
	return total, failed, failure
}

// countOn asks one node to count its keys. If the node's release does not support Count, it scans the keys and counts them here.
func (s *scan) countOn(ctx context.Context, node string, shards []base.ShardID) (n int64, err error) {
	q := s.query
	q.Shards = shards
	err = s.ask(ctx, node, &q, func(piece []byte) (err error) {
		n, err = DecodeCount(piece)
		return err
	})
	if !errors.Is(err, base.ErrInvalid) {
		return n, err
	}
	n, q.Kind = 0, Scan
	err = s.ask(ctx, node, &q, func(piece []byte) error {
		p, err := DecodePage(piece)
		if err == nil {
			n += int64(len(p.Items))
		}
		return err
	})
	return n, err
}

// AppendCount appends a piece of the response to Count: version u8 | keys counted so far u64.
func AppendCount(buf []byte, n int64) []byte {
	return wire.AppendUint64(append(buf, responseVersion), uint64(n))
}

// DecodeCount is the inverse of AppendCount.
func DecodeCount(buf []byte) (int64, error) {
	r, err := openResponse(buf)
	if err != nil {
		return 0, err
	}
	n := int64(r.Uint64())
	if n < 0 {
		r.Fail("count %d", n)
	}
	return n, closeResponse(r, "count")
}

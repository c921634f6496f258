package transport

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// maxScanAttempts attempts, with scanPause between them, take longer than an election.
	maxScanAttempts   = 200
	scanPause         = 10 * time.Millisecond
	findLeaderTimeout = 30 * time.Second
	// prefetchedPages is how many pages from one node are buffered, in addition to the page that is being read and the page that
	// has just arrived. When the buffer is full, the node has to wait.
	prefetchedPages = 1
)

// Scan yields the items of a range from shards on other nodes, merged in order with the items of the local cursors. The nodes
// stream in parallel, a bounded distance ahead of the reader. onWatermark may be called concurrently.
//
// If a shard has moved, Scan restarts with the new leaders, but only if it has not yielded anything yet. Otherwise the new leaders
// would continue the scan from a different snapshot.
func (c Client) Scan(ctx context.Context, shards []base.ShardID, r base.Range, ro base.ReadOptions, onWatermark func(DeleteWatermark), local ...*Cursor) iter.Seq2[base.Item, error] {
	s := scan{Client: c, shards: shards, query: Request{Kind: Scan, Range: r, Read: ro}, onWatermark: onWatermark}
	if ro.Distinct {
		s.query.Kind = Primaries
	}
	return func(yield func(base.Item, error) bool) {
		for attempt, again := 1, true; again; attempt++ {
			again = false
			begun := attempt == maxScanAttempts
			s.merged(ctx, local)(func(it base.Item, err error) bool {
				if err != nil && !begun && mayRestart(ctx, err) {
					again = true
					return false
				}
				begun = true
				return yield(it, err)
			})
			if again {
				if err := s.findLeaders(ctx); err != nil {
					yield(base.Item{}, err)
					return
				}
			}
		}
	}
}

// mayRestart reports whether other leaders may succeed after err.
func mayRestart(ctx context.Context, err error) bool {
	return ctx.Err() == nil && errors.Is(err, base.ErrUnavailable) && !errors.Is(err, ErrSilent)
}

// scan is one call of Scan or Count.
type scan struct {
	Client
	shards      []base.ShardID
	query       Request
	onWatermark func(DeleteWatermark)
}

// stream is the response of one node to a scan.
type stream struct {
	pages chan []base.Item
	err   error // why there are no more pages; set before pages is closed
}

// next implements Cursor.Next.
func (st *stream) next() ([]base.Item, error) {
	for page := range st.pages {
		if len(page) > 0 {
			return page, nil
		}
	}
	return nil, st.err
}

// merged asks each node for the shards that it is likely to lead, and yields their items and those of
// the cursors in order.
func (s *scan) merged(ctx context.Context, cursors []*Cursor) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var fetchers sync.WaitGroup
		defer fetchers.Wait()
		defer cancel()
		cursors := slices.Clone(cursors)
		for node, shards := range s.byLeader() {
			st := &stream{pages: make(chan []base.Item, prefetchedPages)}
			cursors = append(cursors, &Cursor{Next: st.next})
			fetchers.Go(func() {
				defer close(st.pages)
				st.err = s.fetch(ctx, node, shards, st.pages)
			})
		}
		Merge(cursors, s.query.Read.Reverse)(yield)
	}
}

// byLeader groups the shards by the node that is likely to lead them, or "" if none is known.
func (s *scan) byLeader() map[string][]base.ShardID {
	byNode := map[string][]base.ShardID{}
	for _, id := range s.shards {
		node := s.Leader(id)
		byNode[node] = append(byNode[node], id)
	}
	return byNode
}

// ask sends a request to one node, and passes the pieces of the response to yield. If ctx has no deadline, it fails once the node
// has been silent for the call timeout.
func (s *scan) ask(ctx context.Context, node string, q *Request, yield func(piece []byte) error) error {
	if node == "" {
		return &NotLeaderError{Group: s.groupOf(q.Shards[0])}
	}
	longest := time.Duration(s.limit)
	if _, bounded := ctx.Deadline(); bounded {
		longest = 0
	}
	return StreamUnlessSilent(ctx, s.router, node, q.Append(nil), longest, yield)
}

// fetch receives the pages of one node. If the node's release does not support Primaries, it requests all keys instead.
func (s *scan) fetch(ctx context.Context, node string, shards []base.ShardID, pages chan<- []base.Item) error {
	q, begun := s.query, false
	q.Shards = shards
	receive := func(piece []byte) error {
		begun = true
		p, err := DecodePage(piece)
		if err != nil {
			return err
		}
		for _, m := range p.Watermarks {
			s.onWatermark(m)
		}
		if q.Read.KeysOnly {
			for i := range p.Items {
				p.Items[i].Value = nil
			}
		}
		select {
		case pages <- p.Items:
			return nil
		case <-ctx.Done():
			return base.ContextEndedError(ctx)
		}
	}
	err := s.ask(ctx, node, &q, receive)
	if q.Kind == Primaries && !begun && errors.Is(err, base.ErrInvalid) {
		q.Kind, q.Read.Limit = Scan, 0 // a Scan would apply the limit to keys instead of primaries
		err = s.ask(ctx, node, &q, receive)
	}
	return err
}

// findLeaders waits until each shard has a leader, and then for scanPause.
func (s *scan) findLeaders(ctx context.Context) error {
	ctx, bounded := s.limit.Bound(ctx)
	defer bounded()
	ctx, cancel := context.WithTimeout(ctx, findLeaderTimeout)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(maxParallelReads)
	groups := map[base.GroupID]bool{}
	for _, id := range s.shards {
		groups[s.groupOf(id)] = true
	}
	for id := range groups {
		all.Go(func() error { return s.Barrier(ctx, id) })
	}
	if err := all.Wait(); err != nil {
		return err
	}
	timer := time.NewTimer(scanPause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return base.ContextEndedError(ctx)
	}
}

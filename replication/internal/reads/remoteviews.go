package reads

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/transport"
)

const (
	// renewTimeout bounds a request that renews views. A node that is down delays the next renewals on other nodes by this much.
	renewTimeout = keptViewTimeout / 5
	// maxRegroupAttempts is how often a read retries while this node has yet to learn of a regrouping. That takes some seconds in total.
	maxRegroupAttempts = 300
)

// errViewLost fails the reads of a view that can no longer show one state of each shard. A transaction then runs again.
var errViewLost = fmt.Errorf("%w: the snapshot that was being read is no longer available", base.ErrUnavailable)

// RemoteViews tracks the views that other nodes keep for this one. It is safe for concurrent use.
type RemoteViews struct {
	r          *Reader
	usesFormat func(format int) bool

	mu    sync.Mutex                  // protects the fields below
	open  map[base.RequestID]string   // the node of each view
	ended map[string][]base.RequestID // finished views, by the node that has yet to be told to close them
}

// NewRemoteViews returns the RemoteViews of a node. usesFormat reports whether all nodes support a cluster format.
func NewRemoteViews(r *Reader, usesFormat func(format int) bool) *RemoteViews {
	return &RemoteViews{r: r, usesFormat: usesFormat, open: map[base.RequestID]string{}, ended: map[string][]base.RequestID{}}
}

func (s *RemoteViews) add(id base.RequestID, node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[id] = node
}

func (s *RemoteViews) end(id base.RequestID, node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, id)
	if len(s.ended[node]) < transport.MaxRemoteViews { // otherwise the view is left to expire
		s.ended[node] = append(s.ended[node], id)
	}
}

func (s *RemoteViews) takeEnded(node string) []base.RequestID {
	s.mu.Lock()
	defer s.mu.Unlock()
	ended := s.ended[node]
	delete(s.ended, node)
	return ended
}

// Maintain renews the open views, and tells other nodes to close the finished views that no later request has reported. It sends
// nothing if there are no such views.
func (s *RemoteViews) Maintain(ctx context.Context) {
	queries := map[string]transport.ViewQuery{}
	s.mu.Lock()
	for node, ended := range s.ended {
		queries[node] = transport.ViewQuery{Ended: ended}
	}
	clear(s.ended)
	for id, node := range s.open {
		if q := queries[node]; len(q.Renewed) < transport.MaxRemoteViews {
			q.Renewed = append(q.Renewed, id)
			queries[node] = q
		}
	}
	s.mu.Unlock()
	var nodes sync.WaitGroup
	for node, query := range queries {
		nodes.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, renewTimeout)
			defer cancel()
			_, _ = s.r.Remote.ReadView(ctx, node, &transport.Request{Kind: transport.ViewRead, Bytes: query.Append(nil)}) // on errors, views expire
		})
	}
	nodes.Wait()
}

// remoteShards reads the shards in View.Others. It reads the shards of each group from one remote view, which the group's leader
// opens at the first read.
type remoteShards struct {
	owner   *View
	purpose transport.ViewPurpose
	likely  *ReadSet // what an earlier run of the transaction has read; may be nil
	views   []*remoteView
}

// ReadSet is what a run of a transaction has read.
type ReadSet struct {
	Keys   map[base.Key]base.Version
	Ranges []base.Range
}

// useRemoteViews makes v read the shards in Others from remote views, if all nodes support them.
func (v *View) useRemoteViews(purpose transport.ViewPurpose) {
	if len(v.Others) > 0 && v.remote == nil && v.r.RemoteViews.usesFormat(base.Format040) {
		v.remote = &remoteShards{owner: v, purpose: purpose}
	}
}

func (s *remoteShards) close() {
	for _, rv := range s.views {
		if !rv.id.IsZero() {
			s.owner.r.RemoteViews.end(rv.id, rv.node)
		}
	}
	s.views = nil
}

// viewOf returns the remote view of a shard, or nil.
func (s *remoteShards) viewOf(shard base.ShardID) *remoteView {
	for _, rv := range s.views {
		if slices.Contains(rv.shards, shard) {
			return rv
		}
	}
	return nil
}

// viewsOf returns the remote views of some shards, each once. Those that it adds are not open yet.
func (s *remoteShards) viewsOf(shards []base.ShardID) (views []*remoteView) {
	r := s.owner.r
	for _, id := range shards {
		rv := s.viewOf(id)
		if rv == nil {
			rv = &remoteView{remoteShards: s, shards: []base.ShardID{id}}
			group := r.Shard(id).Group()
			for _, other := range s.owner.Others {
				if other != id && r.Shard(other).Group() == group && s.viewOf(other) == nil {
					rv.shards = append(rv.shards, other)
				}
			}
			s.views = append(s.views, rv)
		}
		if !slices.Contains(views, rv) {
			views = append(views, rv)
		}
	}
	return views
}

// each calls read concurrently with the remote views of some shards. After a regrouping it starts over with other views.
func (s *remoteShards) each(ctx context.Context, shards []base.ShardID, read func(*remoteView) error) ([]*remoteView, error) {
	for attempt := 1; ; attempt++ {
		views := s.viewsOf(shards)
		var others errgroup.Group
		for _, rv := range views[1:] {
			others.Go(func() error { return read(rv) })
		}
		err := read(views[0])
		if failed := others.Wait(); err == nil {
			err = failed
		}
		if !errors.Is(err, base.ErrConflict) {
			return views, s.noteLoss(err)
		}
		if attempt == maxRegroupAttempts {
			return nil, fmt.Errorf("%w: %v", base.ErrUnavailable, err)
		}
		s.views = slices.DeleteFunc(s.views, func(rv *remoteView) bool { return rv.id.IsZero() })
		if err := inflight.Backoff(ctx, attempt); err != nil {
			return nil, err
		}
	}
}

// noteLoss returns err. If err is errViewLost, it also sets View.Uncertain.
func (s *remoteShards) noteLoss(err error) error {
	if errors.Is(err, errViewLost) {
		s.owner.Uncertain = true
	}
	return err
}

// multiGet reads the keys at the given positions into the same positions of items.
func (s *remoteShards) multiGet(ctx context.Context, keys []base.Key, at []int, items []base.Item) error {
	shards := make([]base.ShardID, len(at))
	for n, i := range at {
		shards[n] = s.owner.r.ShardOf(keys[i])
	}
	_, err := s.each(ctx, shards, func(rv *remoteView) error {
		var own []int
		for n, i := range at {
			if slices.Contains(rv.shards, shards[n]) {
				own = append(own, i)
			}
		}
		return rv.multiGet(ctx, keys, own, items)
	})
	return err
}

// openCursors returns a cursor with the first page for each remote view of some shards. The caller must call stop.
func (s *remoteShards) openCursors(ctx context.Context, shards []base.ShardID, r base.Range, ro base.ReadOptions) (_ []*transport.Cursor, stop func(), _ error) {
	var first sync.Map // *remoteView -> *pager
	views, err := s.each(ctx, shards, func(rv *remoteView) error {
		p := newPager(rv, r, ro)
		first.Store(rv, p)
		return p.advance(ctx)
	})
	if err != nil {
		return nil, nil, err
	}
	var prefetching sync.WaitGroup
	cursors := make([]*transport.Cursor, len(views))
	for i, rv := range views {
		found, _ := first.Load(rv)
		p := found.(*pager)
		cursors[i] = &transport.Cursor{Items: p.page, Next: func() ([]base.Item, error) {
			err := p.advance(ctx)
			if err == nil {
				p.prefetch(ctx, &prefetching)
			}
			return p.page, s.noteLoss(err)
		}}
	}
	return cursors, prefetching.Wait, nil
}

// single reports whether everything was read from one remote view, and none of it was locked.
func (s *remoteShards) single() bool { return len(s.views) == 1 && !s.views[0].locked }

// ownWrites returns the newest version that this node has written to the shards, and how long ago its last such write was.
func (s *remoteShards) ownWrites(shards []base.ShardID) (newest base.Version, ago time.Duration) {
	own := s.owner.r.Own
	var w ownWrite
	for _, id := range shards {
		w = w.merge(own.ofShard(id))
	}
	return w.version, time.Since(own.epoch) - w.at
}

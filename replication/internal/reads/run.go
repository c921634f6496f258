package reads

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// Run describes one run of a transaction's function.
type Run struct {
	// ReadOnly allows read leases. An Update never relies on one, since it looks up its request ID in the view, and may refuse
	// a write because of what it reads.
	ReadOnly bool
	// Unconfirmed skips the read barrier. The view then only has to include the writes that this node has acknowledged.
	Unconfirmed bool
}

// ViewRun returns a view of all shards for a run. If some shards are read from remote views, the local snapshot is deferred until the
// first local read. That saves the barrier for a run that reads no local shard.
func (r *Reader) ViewRun(ctx context.Context, run Run) (*View, error) {
	isRemote := func(s *Shard) bool { return s.Readable() == nil }
	if r.RemoteViews == nil || !slices.ContainsFunc(r.Shards, isRemote) || !r.RemoteViews.usesFormat(base.Format040) {
		v, err := r.viewLocal(ctx, run)
		if err == nil {
			v.useRemoteViews(run.purpose())
		}
		return v, err
	}
	v := &View{r: r, deferred: new(run), now: uint64(max(base.VersionAt(r.Now()), r.Log.NewestVersion()))}
	_, v.Others = r.Split(r.AllShards, base.ReadOptions{})
	v.useRemoteViews(run.purpose())
	return v, nil
}

func (run Run) purpose() transport.ViewPurpose {
	if run.ReadOnly {
		return transport.ForView
	}
	return transport.ForUpdate
}

// ViewAll returns a view of all local shards. With unconfirmed, it skips the read barrier; see Run.Unconfirmed.
func (r *Reader) ViewAll(ctx context.Context, unconfirmed bool) (*View, error) {
	return r.viewLocal(ctx, Run{Unconfirmed: unconfirmed})
}

// ViewLeased returns a confirmed view of all local shards that may rely on leases. It is for transactions that only read.
func (r *Reader) ViewLeased(ctx context.Context) (*View, error) {
	return r.viewLocal(ctx, Run{ReadOnly: true})
}

func (r *Reader) viewLocal(ctx context.Context, run Run) (*View, error) {
	v, err := r.viewShards(r.AllShards, base.ReadOptions{}, func(shards []base.ShardID) error {
		switch {
		case run.Unconfirmed:
			r.ExpectCommits(ctx, shards, 0) // a run on outdated data would fail its validation
			return r.awaitWrites(ctx, shards, r.Own.ofShard)
		case run.ReadOnly:
			return r.waitUnlessLeased(ctx, shards, base.All(), base.ReadOptions{})
		}
		return r.Log.WaitCurrent(ctx, shards)
	})
	if err == nil {
		v.Unconfirmed = run.Unconfirmed
	}
	return v, err
}

// prepare must be called before a read of some shards. It takes the deferred local snapshot if one of them is local.
func (v *View) prepare(ctx context.Context, shards []base.ShardID) error {
	if v.deferred == nil || !slices.ContainsFunc(shards, v.IsLocal) {
		return v.lost()
	}
	taken, err := v.r.viewLocal(ctx, *v.deferred)
	if err != nil {
		return err
	}
	if !v.Watermarks.Any() { // all reads must check expiry against the same time, so it is fixed after the first remote read
		v.now = max(v.now, taken.now)
	}
	for _, id := range taken.Others { // Others only grows: a shard that has become local meanwhile is still read and validated remotely
		if v.IsLocal(id) {
			v.Others = append(v.Others, id)
		}
	}
	v.useRemoteViews(v.deferred.purpose())
	v.localSnapshot, v.Unconfirmed, v.deferred = taken.localSnapshot, taken.Unconfirmed, nil
	return v.lost()
}

// ReadOneSnapshot reports whether all reads came from one confirmed remote view, and so need no validation.
func (v *View) ReadOneSnapshot() bool {
	return v.deferred != nil && v.deferred.ReadOnly && v.remote != nil && v.remote.single()
}

// NewestRemote returns the highest clock that any remote view had at its snapshot, or 0. That view's node may already have removed, or
// acted on the absence of, items that had expired by then.
func (v *View) NewestRemote() (newest base.Version) {
	if v.remote != nil {
		for _, rv := range v.remote.views {
			newest = max(newest, rv.newest)
		}
	}
	return newest
}

// ExpectReads tells the view what the run is likely to read, so that it can fetch that with one request to each remote view.
func (v *View) ExpectReads(likely *ReadSet) {
	if v.remote != nil {
		v.remote.likely = likely
	}
}

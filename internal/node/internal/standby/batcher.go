package standby

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

const (
	// commitInterval bounds how long downloaded changes wait for more, on a slow link.
	commitInterval = time.Second
	// slowRound is the time for one listing's segments from which the standby counts as the bottleneck.
	slowRound = 2500 * time.Millisecond
)

// batcher cuts the changes of some segments into batches of whole transactions.
type batcher struct {
	*follower
	view *view
	to   base.Version
	more bool // the archive has changes after to that are due

	batch     *replication.Replay
	complete  base.Version // the batch has all changes up to here
	changed   base.Version // of its newest change
	announced bool         // the transaction of that change is being applied in pieces
	began     time.Time
	committed time.Time
	applying  time.Duration
}

func (b *batcher) replay(ctx context.Context, segments []archiver.Segment) error {
	segments = slices.DeleteFunc(segments, func(s archiver.Segment) bool { return s.After >= b.to })
	b.batch = b.cfg.Host.NewReplay(b.view.record)
	b.complete = b.view.Position
	b.began = time.Now()
	b.committed = b.began
	arrived := b.noteSlowStart(ctx)
	defer arrived()
	for data, err := range b.tail.Download(ctx, segments) {
		arrived()
		if err == nil {
			err = b.tail.Changes(ctx, segments[0], data, func(c *storage.Change) error { return b.add(ctx, c) })
		}
		if err != nil {
			if b.changed <= b.complete && b.complete > b.view.Position {
				_ = b.commit(ctx) // what precedes a corrupt segment is still of use
			}
			return err
		}
		b.complete = min(segments[0].To, b.to)
		segments = segments[1:]
		if b.complete == b.to {
			break
		}
		if time.Since(b.committed) >= commitInterval {
			if err := b.commit(ctx); err != nil {
				return err
			}
		}
	}
	return b.commit(ctx)
}

// noteSlowStart stores the backlog if the first download is slow. Until the first commit, the silence would otherwise be taken
// for the primary's. The batcher must not be used before arrived has returned.
func (b *batcher) noteSlowStart(ctx context.Context) (arrived func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(slowRound, func() {
		defer close(done)
		next := b.view.state
		next.Backlog = slowDownload
		_ = b.store(ctx, next) // the commit reports what is wrong
	})
	return sync.OnceFunc(func() {
		if !timer.Stop() {
			<-done
		}
	})
}

// store changes the state without committing the batch.
func (b *batcher) store(ctx context.Context, next state) error {
	v, err := b.replace(ctx, b.view, next)
	if err == nil {
		b.view = v
		b.batch.Continue(v.record)
	}
	return err
}

// announceSplit gives all nodes time to stop serving reads, before the first piece of a transaction.
func (b *batcher) announceSplit(ctx context.Context, version base.Version) error {
	next := b.view.state
	next.Split = version
	err := b.store(ctx, next)
	if err == nil && !backoff.Sleep(ctx, splitNotice) {
		return base.GivenUp(ctx)
	}
	return err
}

func (b *batcher) add(ctx context.Context, c *storage.Change) error {
	if c.Version <= b.complete || c.Version > b.to { // segments may overlap
		return nil
	}
	b.complete = c.Version - 1
	begins, fits := c.Version > b.changed, b.batch.Fits(c)
	if !begins && !fits && !b.announced {
		if err := b.announceSplit(ctx, c.Version); err != nil {
			return err
		}
	}
	b.announced = !begins && (b.announced || !fits)
	due := begins && b.batch.Due()
	if !fits || due {
		if err := b.commit(ctx); err != nil {
			return err
		}
	}
	b.changed = c.Version
	return b.batch.Add(ctx, c)
}

func (b *batcher) commit(ctx context.Context) error {
	next := b.view.state
	next.Position = b.complete
	next.Changed = max(next.Changed, b.changed)
	next.Applied = b.now()
	next.Error = ""
	next.Discarded = false
	next.Sealed = next.Sealed || b.tail.Authenticates()
	if b.changed != 0 {
		b.noteActivity()
		b.news.Notify() // a backlog can take long between two polls
	}
	switch {
	case b.complete == b.to && !b.more && time.Since(b.began) < slowRound:
		next.Backlog = ""
	case 2*b.applying > time.Since(b.began):
		next.Backlog = slowApply
	default:
		next.Backlog = slowDownload
	}
	began := time.Now()
	v, err := b.adopt(b.batch.Commit(ctx, max(next.Position, next.Changed), next.encode()))
	if err != nil {
		return err
	}
	b.view = v
	b.batch = b.cfg.Host.NewReplay(v.record)
	b.committed = time.Now()
	b.applying += b.committed.Sub(began)
	return nil
}

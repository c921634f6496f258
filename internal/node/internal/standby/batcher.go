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
	// commitInterval bounds how long downloaded changes stay uncommitted while further segments download over a slow link.
	commitInterval = time.Second
	// slowReplayTime is how long the segments of one listing may take to replay before the standby counts as the bottleneck.
	slowReplayTime = 2500 * time.Millisecond
)

// batcher replays the changes of some archive segments, in batches of whole transactions.
type batcher struct {
	*follower
	view *view        // the site's state as of the last commit
	to   base.Version // the last version to replay
	more bool         // the archive has further changes that are ready to be replayed

	batch     *replication.Replay
	complete  base.Version // the batch contains all changes up to this version
	changed   base.Version // the version of the newest change that was added
	announced bool         // that change belongs to a split transaction, which has been announced
	began     time.Time
	committed time.Time
	applying  time.Duration // total time spent in commits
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
				_ = b.commit(ctx) // keep the changes from before the failed segment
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

// noteSlowStart records a download backlog in the site's state if the first download takes longer than slowReplayTime. Until the
// first commit, the status would otherwise blame the lag on the primary. The caller must call arrived before it uses the batcher
// again.
func (b *batcher) noteSlowStart(ctx context.Context) (arrived func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(slowReplayTime, func() {
		defer close(done)
		next := b.view.state
		next.Backlog = slowDownload
		_ = b.store(ctx, next) // the next commit reports any error
	})
	return sync.OnceFunc(func() {
		if !timer.Stop() {
			<-done
		}
	})
}

// store writes a new site state without committing the batch.
func (b *batcher) store(ctx context.Context, next state) error {
	v, err := b.replace(ctx, b.view, next)
	if err == nil {
		b.view = v
		b.batch.Continue(v.record)
	}
	return err
}

// announceSplit records that a transaction will be applied in pieces, and waits so that all nodes stop serving reads before the
// first piece.
func (b *batcher) announceSplit(ctx context.Context, version base.Version) error {
	next := b.view.state
	next.Split = version
	err := b.store(ctx, next)
	if err == nil && !backoff.Sleep(ctx, splitNotice) {
		return base.ContextEndedError(ctx)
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
		b.policyHint.Notify() // wake followPolicy, because with a backlog the next poll may be far off
	}
	switch {
	case b.complete == b.to && !b.more && time.Since(b.began) < slowReplayTime:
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

package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

const (
	// pollInterval is the time between two listings of a standby that has caught up.
	pollInterval = 500 * time.Millisecond
	// successorGrace is how long a promoted site may take to start its log before its standby reports an error.
	successorGrace = 30 * time.Second
	// commitInterval bounds how long downloaded changes wait for more, on a slow link.
	commitInterval = time.Second
	// slowRound is the time for one listing's segments from which the standby counts as the bottleneck.
	slowRound = 2500 * time.Millisecond
	// noLimit is later than every version.
	noLimit = base.PendingVersion
)

// follower replays the archive. It is used by one goroutine.
type follower struct {
	*Site
	lineages *lineages
	tail     *archiver.Tail
	tailed   uint32 // the lineage of tail
}

func (s *Site) newFollower() *follower { return &follower{Site: s, lineages: s.newLineages()} }

func (f *follower) tailOf(store base.ObjectStore, lineage uint32) *archiver.Tail {
	if f.tail == nil || f.tailed != lineage {
		f.tail = archiver.NewTail(store, lineage, f.cfg.Keys)
		f.tailed = lineage
	}
	return f.tail
}

// follow is the step of a standby.
func (f *follower) follow(ctx context.Context, v *view) (time.Duration, error) {
	limit := noLimit
	if f.cfg.Delay > 0 {
		limit = base.VersionAt(f.cfg.Host.Wall().Add(-f.cfg.Delay).Truncate(time.Second))
	}
	more, err := f.advance(ctx, v, limit)
	if more {
		return 0, err
	}
	return pollInterval, err
}

// advance replays some changes up to a limit, or crosses to the successor. It reports whether there is more to do at once.
func (f *follower) advance(ctx context.Context, v *view, limit base.Version) (more bool, _ error) {
	if len(v.record.Clears) > 0 {
		_, err := f.replace(ctx, v, v.state)
		return true, err
	}
	store, err := f.lineages.storeOf(ctx, &v.state, v.Lineage)
	if err != nil {
		return false, err
	}
	var segments []archiver.Segment
	var broken error
	if !v.Ended {
		segments, more, broken = f.tailOf(store, v.Lineage).Next(ctx, v.Position, limit)
	}
	at, err := f.lineages.read(ctx, &v.state, v.Lineage) // after the listing, so that no listed change is past an unseen marker
	if err != nil {
		return false, err
	}
	end := cmp.Or(at.End, noLimit)
	claim, claimed := at.Winner()
	if claimed && (v.Phase != promoting || v.Claim.Lineage != v.Lineage) {
		end = min(end, claim.Version)
		if v.Position >= end || claim.Kind == archiver.MarkReplaced {
			return f.cross(ctx, v, at, claim)
		}
	}
	switch {
	case v.Position >= end && !v.Ended:
		next := v.state
		next.Ended = true
		_, err = f.replace(ctx, v, next)
		return true, err
	case v.Ended || v.Position >= limit:
		return false, nil
	case broken != nil:
		return false, broken
	case len(segments) == 0 && v.Backlog != "":
		next := v.state
		next.Backlog = ""
		next.Applied = 0
		_, err = f.replace(ctx, v, next)
		return false, err
	case len(segments) == 0:
		return false, f.checkComplete(ctx, v, end)
	}
	listed := segments[len(segments)-1].To
	b := &batcher{follower: f, view: v, to: min(listed, end, limit), more: more && listed < min(end, limit)}
	return b.more || b.to == end, b.replay(ctx, segments)
}

// checkComplete returns an error if the log stops before a version that it is known to have reached.
func (f *follower) checkComplete(ctx context.Context, v *view, reached base.Version) error {
	if v.Phase == promoting && v.Claim.Lineage == v.Lineage {
		reached = v.Claim.Version
	}
	if reached == noLimit {
		return nil
	}
	if end, err := f.tail.End(ctx, v.Position); err != nil || end > v.Position {
		return err
	}
	return fmt.Errorf("%w: the last log segments of lineage %s, after %s, are missing; put them back, or rebuild the standby",
		base.ErrCorrupt, archiver.LineageName(v.Lineage), archiver.Point(v.Position))
}

// cross continues with the successor, if the standby has exactly the data from which that started. A claim can be withdrawn
// until its log exists.
func (f *follower) cross(ctx context.Context, v *view, at link, claim archiver.Marker) (crossed bool, _ error) {
	if claim.Kind == archiver.MarkReplaced || at.lastChange(&v.state) > claim.Version {
		return false, fmt.Errorf("%w: another site was promoted by force at %s, and this standby has later changes; rebuild it from lineage %s",
			base.ErrInvalid, archiver.Point(claim.Version), archiver.LineageName(claim.Next))
	}
	if _, err := f.lineages.storeOf(ctx, &v.state, claim.Next); err != nil {
		if errors.Is(err, errNoLog) && f.now().Time().Sub(claim.At.Time()) < successorGrace {
			return false, nil
		}
		return false, err
	}
	next := v.state
	next.Lineage = claim.Next
	next.Position = claim.Version
	next.Changed = claim.Version
	next.Own = false
	next.Ended = false
	_, err := f.replace(ctx, v, next)
	return true, err
}

// batcher cuts the changes of some segments into batches of whole transactions.
type batcher struct {
	*follower
	view *view
	to   base.Version
	more bool // the archive has changes after to that are due

	batch     *replication.Replay
	complete  base.Version // the batch has all changes up to here
	changed   base.Version // of its newest change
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
		if v, err := b.replace(ctx, b.view, next); err == nil { // otherwise the commit reports what is wrong
			b.view = v
			b.batch = b.cfg.Host.NewReplay(v.record)
		}
	})
	return sync.OnceFunc(func() {
		if !timer.Stop() {
			<-done
		}
	})
}

func (b *batcher) add(ctx context.Context, c *storage.Change) error {
	if c.Version <= b.complete || c.Version > b.to { // segments may overlap
		return nil
	}
	b.complete = c.Version - 1
	if c.Version > b.changed && b.batch.Due() || !b.batch.Fits(c) {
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

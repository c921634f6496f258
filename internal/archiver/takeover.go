package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// failingTime is how long the archiving node may keep failing before another node should take over.
	failingTime = 8 * time.Second
	// openTime is how long a session may take to find the end of the log before its lag is measured without the store.
	openTime = 3 * time.Second
	// lagInterval is the time between two such measurements. Each opens a watch, which also keeps the shards recording their changes.
	lagInterval = 15 * time.Second
)

// Position is what a node knows about its archive without asking the store.
type Position struct {
	Lineage  string       `json:"lineage"`
	Archived base.Version `json:"archived"` // all changes up to here have been uploaded; 0 if unknown
	Base     base.Version `json:"base"`     // Base.Newest of the newest base; 0 if unknown
	Enabled  base.Version `json:"enabled"`  // when the node first ran with an archive
}

// Position returns the newest position that this node has reached or learned.
func (a *Archiver) Position() Position {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.position
}

// Learn records a position from before a restart, or that of another node.
func (a *Archiver) Learn(p Position) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p.Lineage != "" && p.Lineage != a.position.Lineage {
		a.position = Position{Lineage: p.Lineage, Enabled: a.position.Enabled}
	}
	a.position.Archived = max(a.position.Archived, p.Archived)
	a.position.Base = max(a.position.Base, p.Base)
	a.position.Enabled = earliest(a.position.Enabled, p.Enabled)
}

// noteProgress records the time of the archiver's latest progress, for Stalled. Progress does not count while checks of the store
// fail.
func (a *Archiver) noteProgress() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failing[taskCheck] == nil {
		a.progressed = time.Now()
	}
}

// Stalled reports whether this node should archive but cannot, because its requests fail or hang. bound is the bound on loss, or 0.
// Stalled waits for at most half of it, but at least failingTime, to leave time for the handover. unlisted is how long the listings
// of the markers, which renew the primary's permission to write under that bound, have been failing or hanging.
func (a *Archiver) Stalled(bound, unlisted time.Duration) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	limit := writeTimeout + a.opts.Interval
	if bound > 0 {
		limit = min(limit, max(bound/2, failingTime))
	}
	if a.failing[taskLog] != nil || a.failing[taskCheck] != nil {
		limit = failingTime
	}
	return a.session != nil && max(time.Since(a.progressed), unlisted) > limit
}

// CanTakeOver returns nil if this node may archive, sees the same archive as the others, and can write to it.
func (a *Archiver) CanTakeOver(ctx context.Context) error {
	id, err := a.source.Lineage()
	if err != nil {
		return err
	}
	lineage := lineageName(id)
	head, err := a.findHead(ctx, lineage)
	if err != nil {
		return err
	}
	if head.Name == "" && a.Position().Archived != 0 {
		return fmt.Errorf("%w: this node's archive lacks lineage %s", base.ErrUnavailable, lineage)
	}
	if a.ring.provider == nil {
		if err := a.canContinueWithoutKey(ctx, head); err != nil {
			return err
		}
	}
	return a.CanWrite(ctx)
}

func (a *Archiver) canContinueWithoutKey(ctx context.Context, head Segment) error {
	if head.Name != "" {
		h, err := a.objects.header(ctx, head.Name)
		if err != nil {
			return err
		}
		if h.key != 0 {
			return fmt.Errorf("%w: the archive is encrypted", base.ErrInvalid)
		}
	}
	return a.source.AllowPlaintext(ctx)
}

// newestBase returns the newest base, for a new session to build on. It returns the zero Base, so that a new one is taken, if the
// store lacks a log or a base that this node knows to have been uploaded.
func (s *session) newestBase(known Position, head Segment, bases []Base) (newest Base) {
	if len(bases) > 0 {
		newest = bases[len(bases)-1]
	}
	switch {
	case head.Name == "" && known.Archived != 0:
		s.noteDamage("the whole log is missing, unless the archive was moved on purpose")
	case known.Base != 0 && !slices.ContainsFunc(bases, func(b Base) bool { return b.Newest >= known.Base }):
		s.noteDamage("the base backup of " + formatPoint(known.Base) + " is missing")
	default:
		s.Learn(Position{Base: newest.Newest})
		return newest
	}
	return Base{}
}

// inheritLag measures the lag from the oldest unarchived change while a new session cannot upload, so that neither a restart nor a
// handover resets the lag. It returns once the session has advanced the log.
func (s *session) inheritLag(ctx context.Context) {
	began := time.Now()
	for backoff.Sleep(ctx, pollInterval) && !s.state().advanced {
		if s.failure(taskLog) == nil && time.Since(began) < openTime {
			continue
		}
		oldest, err := s.oldestUnarchived(ctx)
		if err != nil {
			continue
		}
		if oldest != 0 {
			committed := time.Now().Add(oldest.Time().Sub(s.source.Now().Time()))
			s.update(func(p *progress) {
				if !p.advanced {
					p.synced = committed
				}
			})
		}
		backoff.Sleep(ctx, lagInterval)
	}
}

// oldestUnarchived returns the version of the oldest change that may be missing from the archive, or 0.
func (s *session) oldestUnarchived(ctx context.Context) (base.Version, error) {
	known := s.Position()
	known.Archived = max(known.Archived, s.source.Fork())
	if known.Archived == 0 {
		return known.Enabled, nil
	}
	id, err := s.source.Lineage()
	if err != nil {
		return 0, err
	}
	cursor := base.WatchCursor{Lineage: id, At: base.Position{Version: known.Archived}}
	for e, err := range s.source.Watch(ctx, archivedRange(s.source.Finalized()), cursor.Encode()) {
		switch {
		case errors.Is(err, base.ErrTooOld):
			return known.Archived, nil
		case err != nil || e.Kind == base.EventCurrent:
			return 0, err
		default:
			return e.Item.Version, nil
		}
	}
	return 0, base.ErrClosed // a watch always ends with an error, so this is not reached
}

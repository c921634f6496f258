package archiver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// failingTime is how long an archiver fails before another node should try.
	failingTime = 8 * time.Second
	// openTime is how long a session may take to find the end of the log before its lag is measured without the store.
	openTime = 3 * time.Second
	// lagInterval is the time between such measurements. Each also makes the shards continue to record their changes.
	lagInterval = 15 * time.Second
)

// Position is what a node knows about its archive without asking the store.
type Position struct {
	Lineage  string       `json:"lineage"`
	Archived base.Version `json:"archived"` // all changes up to here have been uploaded; 0 if unknown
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
		a.position.Lineage, a.position.Archived = p.Lineage, 0
	}
	a.position.Archived = max(a.position.Archived, p.Archived)
	a.position.Enabled = earliest(a.position.Enabled, p.Enabled)
}

// noteProgress records that the archiver works.
func (a *Archiver) noteProgress() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failing[taskCheck] == nil {
		a.progressed = time.Now()
	}
}

// Stalled reports whether this node should archive but cannot, because its requests fail or hang.
func (a *Archiver) Stalled() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	limit := writeTimeout + a.opts.Interval
	if a.failing[taskLog] != nil || a.failing[taskCheck] != nil {
		limit = failingTime
	}
	return a.session != nil && time.Since(a.progressed) > limit
}

// CanTakeOver returns nil if this node may archive, sees the same archive as the others, and can write to it.
func (a *Archiver) CanTakeOver(ctx context.Context) error {
	id, err := a.source.Lineage()
	if err != nil {
		return err
	}
	lineage := lineageName(id)
	segment, err := a.objects.first(ctx, lineage+logDir, "")
	if err != nil {
		return err
	}
	if segment == "" && a.Position().Archived != 0 {
		return fmt.Errorf("%w: this node's archive lacks lineage %s", base.ErrUnavailable, lineage)
	}
	if a.ring.provider == nil {
		if err := a.source.AllowPlaintext(ctx); err != nil {
			return err
		}
	}
	return a.putUnencrypted(ctx, lineage+probesDir+rangeName(a.source.Now(), 0), nil)
}

// inheritLag dates the lag of a session that cannot upload from the oldest unarchived change, so that neither a restart nor
// a takeover resets it. It returns once the session has advanced.
func (s *session) inheritLag(ctx context.Context) {
	began := time.Now()
	for pause(ctx, pollInterval) && !s.state().advanced {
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
		pause(ctx, lagInterval)
	}
}

// oldestUnarchived returns the version of the oldest change that may be missing from the archive, or 0.
func (s *session) oldestUnarchived(ctx context.Context) (base.Version, error) {
	known := s.Position()
	if known.Archived == 0 {
		return known.Enabled, nil
	}
	id, err := s.source.Lineage()
	if err != nil {
		return 0, err
	}
	cursor := base.WatchCursor{Lineage: id, At: base.Position{Version: known.Archived}}
	for e, err := range s.source.Watch(ctx, cursor.Encode()) {
		switch {
		case errors.Is(err, base.ErrTooOld):
			return known.Archived, nil
		case err != nil || e.Kind == base.EventCurrent:
			return 0, err
		default:
			return e.Item.Version, nil
		}
	}
	return 0, base.ErrClosed // a watch ends only with an error
}

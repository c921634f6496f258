package archiver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/poison"
)

const (
	// objectBytes is the size, before compression, at which a segment or a part is uploaded. It bounds the memory of the archiver.
	objectBytes = 4 << 20
	// idleInterval is how often an idle cache uploads an empty segment, so that recent times stay restorable.
	idleInterval = time.Minute
)

// session is one period in which this node archives.
type session struct {
	*Archiver
	id     uint32 // the ID of the lineage; open sets it, and prefix, the lineage's name
	prefix string
	opened base.Version // the time at which open ran

	writerID    string             // identifies this session in object names; see withWriterID
	namesIssued atomic.Uint32      // the counter in object names
	checkNow    chan chan struct{} // requests a check if the checker is idle; it closes the received channel when done
	checkSoon   atomic.Bool        // a check was requested while the checker was busy
	skipPause   chan struct{}      // ends the pause between two rounds of uploads; see round

	reconciling *semaphore.Weighted        // a lock that protects losses
	losses      map[uint32]*loss           // the discarded transactions of each ended lineage
	held        atomic.Pointer[pruneHolds] // what pruning must keep; see Reconcile

	// The goroutine that uploads the log owns the following fields.
	last       base.Version // the value of header.last for the newest segment
	buf        []byte       // the contents of the next segment
	roundBegan time.Time
	uploadedAt time.Time

	mu       sync.Mutex // protects progress; only the goroutine that uploads the log changes progress.at and progress.since
	progress progress
}

// progress is the state of a session that its goroutines share.
type progress struct {
	lineage string
	at      base.Version // the end of the log
	since   base.Version // see header.since; 0 if the log cannot continue, and has to start again
	synced  time.Time    // all commits before this time have been uploaded
	gap     *base.ArchiveInterval
	base    Base         // the newest base
	wanted  base.Version // the log must reach this version even if nothing changes; see session.requestAdvance
	idle    bool         // the log is waiting for a change; wake ends the wait
	wake    context.CancelFunc

	catchUps uint64 // counts the calls of CatchUp
	caughtUp uint64 // the value of catchUps at the start of the last round that uploaded everything

	changed   base.Version // the version of the newest change that this session has uploaded
	advanced  bool         // this session has uploaded a segment, or found nothing to upload
	requested time.Time    // an operator wants a base that begins after this time
	baseBegan time.Time    // when the last base of this session began

	// The checker's findings.
	index     logIndex     // replaced as a whole, never modified in place
	indexed   base.Version // index is complete up to here
	damage    string       // describes the last loss of objects
	damagedAt time.Time
	conflict  base.Version // a second writer has uploaded segments up to here
}

func (p *progress) inConflict() bool { return p.conflict > p.base.From }

func (p *progress) baseRequested() bool {
	return !p.requested.IsZero() && !p.baseBegan.After(p.requested)
}

func (p *progress) hasBase() bool { return p.since != 0 && p.base.From >= p.since }

func (s *session) state() progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress
}

func (s *session) update(change func(*progress)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.progress)
}

func (s *session) cursor(after base.Version) string {
	return base.WatchCursor{Lineage: s.id, At: base.Position{Version: after}}.Encode()
}

// open finds out from the store where the previous session has stopped.
func (s *session) open(ctx context.Context) (err error) {
	if s.id, err = s.source.Lineage(); err != nil {
		return err
	}
	s.prefix = lineageName(s.id)
	s.update(func(p *progress) { p.lineage = s.prefix })
	s.Learn(Position{Lineage: s.prefix})
	known := s.Position() // read before the listings, so they must show every object that it refers to
	head, err := s.findHead(ctx, s.prefix)
	if err != nil {
		return err
	}
	s.Learn(Position{Lineage: s.prefix, Archived: head.To})
	bases, err := s.objects.bases(ctx, s.prefix)
	if err != nil {
		return err
	}
	var h header
	if head.Name != "" {
		if h, err = s.checkHead(ctx, head); errors.Is(err, base.ErrCorrupt) {
			s.logger.Error("the archive cannot be continued; starting again with a new base backup", "error", err)
			h = header{}
		} else if err != nil {
			return err
		}
	}
	if h.key != 0 && s.ring.provider == nil { // even turning encryption off requires a key provider
		return fmt.Errorf("%w: the archive is encrypted, but this node has no master key; restart it with --key-file or Encryption.Keys", base.ErrInvalid)
	}
	if err := s.shareKeys(ctx); err != nil {
		return err
	}
	if err := s.checkPlaintext(ctx); err != nil {
		return err
	}
	if current, _ := s.ring.currentKey(); h.since != 0 && h.key != current && s.ring.key(h.key) == nil {
		h.since = head.To + 1 // encryption was turned on or off, or the master key is a different one: take a new base
	}
	newest := s.newestBase(known, head, bases)
	s.last = h.last // uploadedAt stays zero, so a segment is uploaded at once, which reveals this session to any other writer
	s.opened = max(s.source.Now(), head.To)
	s.update(func(p *progress) {
		p.at, p.since = head.To, h.since
		p.base = newest
	})
	return nil
}

// findHead returns the newest segment, or the zero Segment. It avoids listing the whole log, which can take minutes.
func (a *Archiver) findHead(ctx context.Context, lineage string) (Segment, error) {
	now := a.source.Now()
	return a.objects.lastSegment(ctx, bucketName(lineage, now), bucketName(lineage, now-bucketVersions), lineage+logDir)
}

// checkHead returns the header of the newest segment. It returns ErrCorrupt if the segment is corrupt, or if the cache and the
// archive disagree about the last change up to the end of that segment. In the second case, either the cache's data or the segment
// comes from a copy of the cache, and the two histories must not be mixed.
func (s *session) checkHead(ctx context.Context, head Segment) (header, error) {
	h, err := s.objects.header(ctx, head.Name)
	if err != nil {
		return h, err
	}
	lacksFormat := !s.source.Finalized() || h.clusterFormat > max(s.source.Identity().ClusterFormat(), base.Format030)
	if h.finalized() && lacksFormat {
		return h, fmt.Errorf("%w: the archive is that of a finalized upgrade, but the cache is not finalized; its data is an older copy", base.ErrCorrupt)
	}
	s.feed.Store(h.finalized())
	after, found := h.last-1, false
	if h.last == 0 { // nothing has changed since the log started
		after, found = min(h.since, head.To), true
	}
	for e, err := range s.watch(ctx, s.cursor(after)) {
		if errors.Is(err, base.ErrTooOld) { // the watch history no longer has that change, so there is nothing to compare
			return h, nil
		} else if err != nil {
			return h, fmt.Errorf("cannot read the history: %v", err)
		}
		v := e.Item.Version
		if e.Kind == base.EventCurrent || v > head.To {
			break
		}
		if v > h.last && changesKeys(e.Kind, e.Item.Key) {
			return h, fmt.Errorf("%w: the cache has a change at version %d that the archive lacks; a copy of the cache has written to it", base.ErrCorrupt, v)
		}
		found = found || v == h.last
	}
	if !found {
		return h, fmt.Errorf("%w: the archive has a change at version %d that the cache lacks; its data is an older copy", base.ErrCorrupt, h.last)
	}
	return h, nil
}

// advance starts or extends the log. It returns once it has uploaded a segment, or with an error.
func (s *session) advance(ctx context.Context) error {
	for {
		if s.state().since == 0 {
			return s.start(ctx)
		}
		var uploaded bool
		var err error
		if s.feedDue() {
			err = s.switchToFeed(ctx)
		} else {
			uploaded, err = s.round(ctx, true)
		}
		if errors.Is(err, base.ErrTooOld) || errors.Is(err, errHugeTransaction) {
			s.logger.Error("the archive has missed changes; starting again with a new base backup", "error", err)
			s.update(func(p *progress) { p.since = 0 })
		} else if uploaded || err != nil {
			return err
		}
	}
}

// start starts the log at the present, with an empty segment. If there are earlier ones, that records a gap.
func (s *session) start(ctx context.Context) error {
	s.feed.Store(s.source.Finalized())
	_ = s.source.Tick(ctx) // if it fails, the log may start a little earlier
	began, end, at := time.Now(), s.state().at, base.Version(0)
	for e, err := range s.watch(ctx, "") {
		if err != nil {
			return err
		}
		if e.Kind == base.EventCurrent {
			at = e.Item.Version
			break
		}
	}
	if fork := s.source.Fork(); fork != 0 && end == 0 { // a promoted site starts its log at the fork, where standbys continue
		at = fork
	}
	if at <= end {
		return fmt.Errorf("%w: the archive ends at %v, which is ahead of the cache; check the clocks", base.ErrUnavailable, end.Time())
	}
	if err := s.put(ctx, s.withWriterID(segmentName(s.prefix, at, at)), header{since: at}, nil); err != nil {
		return err
	}
	s.last, s.uploadedAt = 0, time.Now()
	s.noteAdvance(at)
	s.update(func(p *progress) {
		if p.at, p.since, p.synced = at, at, began; end != 0 {
			p.gap = new(interval(end, at))
			s.gaps.Add(1)
		}
	})
	return nil
}

var errHugeTransaction = errors.New("a transaction is too large for one object")

// due reports whether the log must advance even if nothing has changed.
func (s *session) due(p *progress) bool {
	return p.wanted > p.at || time.Since(s.uploadedAt) >= idleInterval || s.feedDue()
}

// round uploads all changes that were committed before it began. If there are none and wait is set, it blocks until the next round
// has something to do. Each round opens a new watch, because a new watch reports immediately that it has caught up, whereas an open
// one does so only every few seconds.
func (s *session) round(ctx context.Context, wait bool) (uploaded bool, _ error) {
	p := s.state()
	s.roundBegan, s.buf = time.Now(), poison.Reset(s.buf)
	due := (s.due(&p) || !wait) && s.source.Tick(ctx) == nil
	watching, wake := context.WithCancel(ctx)
	defer wake()
	defer s.update(func(p *progress) { p.idle = false })
	previous, idle := p.at, false
	caughtUp := func() { s.update(func(now *progress) { now.caughtUp = p.catchUps }) }
	for e, err := range s.watch(watching, s.cursor(p.at)) {
		switch v := e.Item.Version; {
		case err != nil && ctx.Err() == nil && watching.Err() != nil: // requestAdvance or CatchUp has called wake
			return false, nil
		case err != nil:
			return uploaded, err
		case idle:
			if p := s.markIdle(ctx, wake); e.Kind != base.EventCurrent || s.due(&p) {
				return false, nil
			}
		case e.Kind != base.EventCurrent:
			if s.buf, previous = appendChange(s.buf, previous, &e), v; len(s.buf) > maxPlainBytes {
				s.buf = nil
				return uploaded, errHugeTransaction
			}
			if !e.More && len(s.buf) >= objectBytes {
				if err := s.upload(ctx, v, v, v.Time()); err != nil {
					return uploaded, err
				}
				uploaded = true
			}
		case len(s.buf) > 0 || uploaded || !wait || v > p.at && (due || s.state().wanted > p.at):
			err := s.upload(ctx, v, previous, s.roundBegan)
			if err == nil {
				caughtUp()
			}
			return true, err
		default:
			idle = true
			caughtUp()
			if now := s.markIdle(ctx, wake); now.wanted != p.wanted || now.catchUps != p.catchUps { // a request came before wake was set
				return false, nil
			}
		}
	}
	return uploaded, base.ErrClosed // a watch always ends with an error, so this is not reached
}

// noteAdvance records that uploads are working, and that the log has reached a version.
func (s *session) noteAdvance(to base.Version) {
	s.update(func(p *progress) { p.advanced = true })
	s.Learn(Position{Lineage: s.prefix, Archived: to})
	s.noteProgress()
}

// markIdle records that everything so far has been uploaded, and returns the resulting progress. wake interrupts the idle round.
func (s *session) markIdle(ctx context.Context, wake context.CancelFunc) progress {
	s.report(ctx, taskLog, nil)
	s.noteAdvance(s.state().at)
	s.update(func(p *progress) { p.idle, p.wake, p.synced = true, wake, time.Now() })
	return s.state()
}

// upload uploads the buffered changes as a segment that ends at the version to. last is the version of the newest of those changes,
// and synced is the new value of progress.synced.
func (s *session) upload(ctx context.Context, to, last base.Version, synced time.Time) error {
	if len(s.buf) == 0 {
		last = s.last
	}
	if p := s.state(); to > p.at {
		if err := s.put(ctx, s.withWriterID(segmentName(s.prefix, p.at, to)), header{since: p.since, last: last}, s.buf); err != nil {
			return err
		}
	}
	if s.buf = poison.Reset(s.buf); cap(s.buf) > 2*objectBytes { // release a buffer that a large transaction has grown
		s.buf = nil
	}
	s.last, s.uploadedAt = last, time.Now()
	s.noteAdvance(to)
	s.update(func(p *progress) { p.at, p.synced, p.changed = to, synced, last })
	s.report(ctx, taskLog, nil)
	return nil
}

// requestAdvance makes the log advance to a version, even if nothing changes.
func (s *session) requestAdvance(v base.Version) {
	s.update(func(p *progress) {
		p.wanted = max(p.wanted, v)
		if p.idle && p.at < v {
			p.wake()
		}
	})
}

// waitForVersion returns once the log has reached a version.
func (s *session) waitForVersion(ctx context.Context, v base.Version) error {
	s.requestAdvance(v)
	for n := 0; s.state().at < v; n++ {
		if !backoff.Sleep(ctx, min(time.Millisecond<<min(n, 8), pollInterval)) {
			return base.ContextEndedError(ctx)
		}
	}
	return nil
}

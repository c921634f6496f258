package archiver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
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
	id     uint32 // the lineage; set by open, like prefix
	prefix string

	// The goroutine of the log owns the following fields.
	last       base.Version // see header
	buf        []byte       // the contents of the next segment
	roundBegan time.Time
	uploadedAt time.Time

	mu       sync.Mutex // protects progress, which only the goroutine of the log changes, apart from base and wanted
	progress progress
}

// progress is the state of a session that its goroutines share.
type progress struct {
	lineage string
	at      base.Version // the end of the log
	since   base.Version // see header; 0 if the log cannot continue, and has to start again
	synced  time.Time    // all commits before this time have been uploaded
	gap     *base.ArchiveInterval
	base    Base         // the newest
	wanted  base.Version // a base needs the log to reach this version
	idle    bool         // the log waits for a change, until wake is called
	wake    context.CancelFunc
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
	head, err := s.findHead(ctx)
	if err != nil {
		return err
	}
	if _, err := s.listBases(ctx); err != nil {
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
	if h.key != 0 && s.ring.provider == nil { // turning encryption off takes a provider
		return fmt.Errorf("%w: the archive is encrypted, but this node has no master key; restart it with --key-file or Encryption.Keys", base.ErrInvalid)
	}
	if err := s.shareKeys(ctx); err != nil {
		return err
	}
	if current, _ := s.ring.currentKey(); h.since != 0 && h.key != current && s.ring.key(h.key) == nil {
		h.since = head.To + 1 // encryption was turned on or off, or the master key is a different one: take a new base
	}
	s.last, s.uploadedAt = h.last, time.Now()
	s.update(func(p *progress) { p.at, p.since = head.To, h.since })
	return nil
}

// findHead returns the newest segment, or the zero Segment. It avoids listing the whole log, which can take minutes.
func (s *session) findHead(ctx context.Context) (head Segment, _ error) {
	now := s.source.Now()
	for _, prefix := range []string{bucketName(s.prefix, now), bucketName(s.prefix, now-bucketVersions), s.prefix + logDir} {
		err := s.objects.each(ctx, prefix, func(o base.ObjectInfo) bool {
			if segment, ok := parseSegment(o); ok {
				head = segment
			}
			return true
		})
		if err != nil || head.Name != "" {
			return head, err
		}
	}
	return head, nil
}

// checkHead returns the header of the newest segment. It returns ErrCorrupt if the segment is damaged, or if the cache lacks the
// last archived change. That happens if its directories were replaced with older copies, and the two histories must not be mixed.
func (s *session) checkHead(ctx context.Context, head Segment) (header, error) {
	data, err := s.objects.get(ctx, head.Name)
	if err != nil {
		return header{}, err
	}
	h, _, err := decodeHeader(head.Name, data)
	if err != nil || h.last == 0 {
		return h, err
	}
	for e, err := range s.source.Watch(ctx, s.cursor(h.last-1)) {
		switch {
		case errors.Is(err, base.ErrTooOld): // the history has moved past that change
			return h, nil
		case err != nil:
			return h, fmt.Errorf("cannot read the history: %v", err)
		case e.Kind != base.EventCurrent && e.Item.Version == h.last:
			return h, nil
		}
		break
	}
	return h, fmt.Errorf("%w: the archive has a change at version %d that the cache lacks; its data is an older copy", base.ErrCorrupt, h.last)
}

// advance returns once it has uploaded something, or with an error.
func (s *session) advance(ctx context.Context) error {
	for {
		if s.state().since == 0 {
			return s.start(ctx)
		}
		uploaded, err := s.round(ctx, true)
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
	_ = s.source.Tick(ctx) // if it fails, the log may start a little earlier
	began, end, at := time.Now(), s.state().at, base.Version(0)
	for e, err := range s.source.Watch(ctx, "") {
		if err != nil {
			return err
		}
		if e.Kind == base.EventCurrent {
			at = e.Item.Version
			break
		}
	}
	if at <= end {
		return fmt.Errorf("%w: the archive ends at %v, which is ahead of the cache; check the clocks", base.ErrUnavailable, end.Time())
	}
	if err := s.put(ctx, segmentName(s.prefix, at, at), header{since: at}, nil); err != nil {
		return err
	}
	s.last, s.uploadedAt = 0, time.Now()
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
	return p.wanted > p.at || time.Since(s.uploadedAt) >= idleInterval
}

// round uploads all changes that were committed before it began. If there are none and wait is set, it returns when there is
// something for the next round. Each round is a new watch, because a watch reports at once that it has caught up, but later only
// every few seconds.
func (s *session) round(ctx context.Context, wait bool) (uploaded bool, _ error) {
	p := s.state()
	s.roundBegan, s.buf = time.Now(), s.buf[:0]
	due := (s.due(&p) || !wait) && s.source.Tick(ctx) == nil
	watching, wake := context.WithCancel(ctx)
	defer wake()
	defer s.update(func(p *progress) { p.idle = false })
	previous, idle := p.at, false
	for e, err := range s.source.Watch(watching, s.cursor(p.at)) {
		switch v := e.Item.Version; {
		case err != nil && ctx.Err() == nil && watching.Err() != nil: // woken by reach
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
			return true, s.upload(ctx, v, previous, s.roundBegan)
		default:
			if idle = true; s.markIdle(ctx, wake).wanted != p.wanted { // reach was called too early to wake this round
				return false, nil
			}
		}
	}
	return uploaded, base.ErrClosed // a watch ends only with an error
}

// markIdle records that everything so far has been uploaded.
func (s *session) markIdle(ctx context.Context, wake context.CancelFunc) progress {
	s.report(ctx, taskLog, nil)
	s.update(func(p *progress) { p.idle, p.wake, p.synced = true, wake, time.Now() })
	return s.state()
}

// upload extends the log to a version, with the buffered changes. last is the version of the newest of them.
func (s *session) upload(ctx context.Context, to, last base.Version, synced time.Time) error {
	if len(s.buf) == 0 {
		last = s.last
	}
	if p := s.state(); to > p.at {
		if err := s.put(ctx, segmentName(s.prefix, p.at, to), header{since: p.since, last: last}, s.buf); err != nil {
			return err
		}
	}
	if s.buf = s.buf[:0]; cap(s.buf) > 2*objectBytes { // after a large transaction
		s.buf = nil
	}
	s.last, s.uploadedAt = last, time.Now()
	s.update(func(p *progress) { p.at, p.synced = to, synced })
	s.report(ctx, taskLog, nil)
	return nil
}

// reach returns once the log has reached a version.
func (s *session) reach(ctx context.Context, v base.Version) error {
	s.update(func(p *progress) {
		if p.wanted = v; p.idle && p.at < v {
			p.wake()
		}
	})
	for n := 0; s.state().at < v; n++ {
		if !pause(ctx, min(time.Millisecond<<min(n, 8), pollInterval)) {
			return base.GivenUp(ctx)
		}
	}
	return nil
}

package diskio

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Pacer throttles background work, to leave the disk and the processors free for user requests. After each piece of work, the
// worker pauses for a multiple of the time that the piece took, so the work slows down by itself on a busy machine. The
// pauses of workers that share a Pacer add up. It is safe for concurrent use, and a nil Pacer never pauses.
type Pacer struct {
	multiple atomic.Int64
	mu       sync.Mutex // protects free
	free     time.Time  // when the pauses owed for all work so far end
}

const (
	// maxPause limits a single pause, because a peer may be waiting for data, and closes connections that stay idle.
	maxPause = time.Second
	// pieceBytes is how many bytes of a stream are processed between two pauses.
	pieceBytes = 1 << 20
)

// NewPacer returns a Pacer whose pauses last the given multiple of the working time.
func NewPacer(multiple int) *Pacer {
	p := new(Pacer)
	p.Set(multiple)
	return p
}

// Set changes the ratio of pause time to working time.
func (p *Pacer) Set(multiple int) { p.multiple.Store(int64(multiple)) }

// Throttle sleeps after a piece of work, whose duration was took. It returns early when done is closed.
func (p *Pacer) Throttle(took time.Duration, done <-chan struct{}) {
	if p != nil {
		Pause(p.reserve(took, time.Now()), done, nil)
	}
}

// reserve adds the pause owed for a piece of work, and returns how long the caller must sleep from now.
func (p *Pacer) reserve(took time.Duration, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.free.Before(now) {
		p.free = now
	}
	pause := min(p.free.Add(took*time.Duration(p.multiple.Load())).Sub(now), maxPause)
	p.free = now.Add(pause)
	return pause
}

// Reader returns a throttled reader. The working time includes both the reads from r and the caller's time between them.
func (p *Pacer) Reader(r io.Reader, done <-chan struct{}) io.Reader {
	return &pacedReader{r: r, pace: pace{p: p, done: done, began: time.Now()}}
}

// Writer returns a throttled writer. The working time is the caller's time between writes. It excludes the writes to w, which
// may wait for a peer.
func (p *Pacer) Writer(w io.Writer, done <-chan struct{}) io.Writer {
	return &pacedWriter{w: w, pace: pace{p: p, done: done, began: time.Now()}}
}

// pace divides a stream into pieces of pieceBytes, and pauses after each.
type pace struct {
	p     *Pacer
	done  <-chan struct{}
	began time.Time // the start of the working time that is not yet in took
	bytes int       // processed so far in the current piece
	took  time.Duration
}

// add counts n processed bytes and the working time up to now, and pauses if that completes a piece.
func (c *pace) add(n int) {
	c.took += time.Since(c.began)
	if c.bytes += n; c.bytes >= pieceBytes {
		c.p.Throttle(c.took, c.done)
		c.bytes, c.took = 0, 0
	}
}

type pacedReader struct {
	r io.Reader
	pace
}

// Read implements io.Reader.
func (r *pacedReader) Read(b []byte) (int, error) {
	n, err := r.r.Read(b)
	r.add(n)
	r.began = time.Now()
	return n, err
}

type pacedWriter struct {
	w io.Writer
	pace
}

// Write implements io.Writer.
func (w *pacedWriter) Write(b []byte) (int, error) {
	w.add(len(b))
	n, err := w.w.Write(b)
	w.began = time.Now()
	return n, err
}

// Limiter limits the bandwidth of all its users together. It allows no bursts after a pause.
type Limiter struct {
	perSecond int64 // 0 is no limit
	waited    base.BusyTime

	mu struct {
		sync.Mutex
		free time.Time // when all bytes reserved so far will have been sent
	}
}

// NewLimiter returns a Limiter; 0 is no limit.
func NewLimiter(perSecond int64) *Limiter { return &Limiter{perSecond: perSecond} }

// reserve takes n bytes and returns how long to wait before sending them.
func (l *Limiter) reserve(n int, now time.Time) time.Duration {
	if l.perSecond <= 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.free.Before(now) {
		l.mu.free = now
	}
	wait := l.mu.free.Sub(now)
	l.mu.free = l.mu.free.Add(time.Duration(float64(n) / float64(l.perSecond) * float64(time.Second)))
	return wait
}

// Wait waits until n bytes may be sent. It reports false if done was closed
// before that.
func (l *Limiter) Wait(done <-chan struct{}, n int) bool {
	now := time.Now()
	pause := l.reserve(n, now)
	if pause <= 0 {
		return true
	}
	l.waited.Begin(now)
	defer func() { l.waited.End(time.Now()) }()
	return Pause(pause, done, nil)
}

// Waited returns the total time during which at least one caller was waiting for bandwidth.
func (l *Limiter) Waited() time.Duration { return l.waited.Total() }

package faultnet

import (
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	// maxFrameBytes is the longest frame that a link looks for; a longer frame is
	// passed on as it comes.
	maxFrameBytes = 64 << 20
	// defaultMaxDelay stands for Faults.MaxDelay of zero.
	defaultMaxDelay = 10 * time.Millisecond
)

// framer is the part of a link that cuts written bytes into pieces, and decides the faults of each piece.
type framer struct {
	rand    *rand.Rand // of the pair
	rest    []byte     // was written and is no piece yet
	begun   bool       // something was a piece
	raw     bool       // there are no frames
	lastDue time.Time
}

// piece is a frame, or some bytes that are none.
type piece struct {
	data  []byte
	frame bool
	due   time.Time
}

// split schedules the pieces that rest begins with.
func (l *link) split(last bool) {
	for len(l.rest) > 0 && l.writer.err == nil {
		size, whole := len(l.rest), false
		switch {
		case !l.begun && tagged(l.rest):
			size = tagBytes
		case !l.raw:
			size, whole, l.raw = cutFrame(l.rest, last)
		}
		if size == 0 {
			return // more is to come
		}
		l.schedule(piece{data: l.rest[:size:size], frame: whole})
		l.rest, l.begun = l.rest[size:], true
	}
}

// tagBytes is the length of the tag of a cluster, which a connection may begin with.
const tagBytes = 8

// tagged reports whether a tag stands before the first frame of a connection.
func tagged(b []byte) bool {
	if len(b) < tagBytes+wire.FrameHeaderBytes {
		return false
	}
	if _, err := wire.FrameBytes(b); err == nil {
		return false
	}
	_, err := wire.FrameBytes(b[tagBytes:])
	return err == nil
}

// cutFrame returns how many bytes to pass on as one piece: those of a frame,
// none if it is not complete, all if there is no frame or will be none.
func cutFrame(b []byte, last bool) (size int, frame, raw bool) {
	if len(b) >= wire.FrameHeaderBytes {
		size, err := wire.FrameBytes(b)
		switch {
		case err != nil || size > maxFrameBytes:
			return len(b), false, true
		case size <= len(b):
			return size, true, false
		}
	}
	if last {
		return len(b), false, true
	}
	return 0, false, false
}

// schedule decides what happens to a piece.
func (l *link) schedule(p piece) {
	now := time.Now()
	f := l.net.decideLocked(l, p)
	if f.cut {
		l.conn.cutLocked(errCut)
	}
	if f.drop || f.cut {
		return
	}
	p.due = now.Add(f.delay + l.limp(p))
	if f.grid > 0 { // what arrives together takes the scheduler less time
		p.due = p.due.Truncate(f.grid).Add(f.grid)
	}
	if p.due.Before(l.lastDue) {
		p.due = l.lastDue
	}
	l.lastDue = p.due
	p.due = p.due.Add(f.late)
	l.push(p)
	if f.again {
		p.due = p.due.Add(f.againAfter)
		l.push(p)
	}
}

// decision is what happens to one piece.
type decision struct {
	drop, cut, again        bool
	delay, late, againAfter time.Duration
	grid                    time.Duration // of arrivals; 0 = none
}

// decideLocked draws the same number of random values for each piece, so that what
// happens to one does not depend on the faults of those before it.
func (n *Net) decideLocked(l *link, what piece) (f decision) {
	if !what.frame {
		return decision{delay: n.mu.latency, grid: n.mu.latency / 2}
	}
	faults, ok := n.mu.special[l.pair]
	if !ok {
		faults = n.mu.faults
	}
	longest := faults.MaxDelay
	if longest <= 0 {
		longest = defaultMaxDelay
	}
	r := l.rand
	f.delay, f.grid = time.Duration(r.Float64()*float64(n.mu.latency)), n.mu.latency/2
	hit := func(probability float64) bool { return r.Float64() < probability }
	span := func() time.Duration { return time.Duration(r.Float64() * float64(longest)) }
	drop, delay, again, late, cut := hit(faults.Drop), hit(faults.Delay), hit(faults.Duplicate), hit(faults.Reorder), hit(faults.Cut)
	delayBy, lateBy, againAfter := span(), span(), span()

	s := &n.mu.stats
	s.Frames++
	s.FramesOfKind[l.kind]++
	message := l.kind == KindMessages
	switch {
	case cut:
		s.Cut++
		return decision{cut: true}
	case drop && message:
		s.Dropped++
		return decision{drop: true}
	}
	if delay {
		s.Delayed++
		f.delay += delayBy
	}
	if late && message {
		s.Reordered++
		f.late = lateBy
	}
	if again && message {
		s.Duplicated++
		f.again, f.againAfter = true, againAfter
	}
	return f
}

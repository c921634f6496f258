package audit

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
)

// Config configures a node's audit log.
type Config struct {
	Dir  string // created if necessary
	Node string
	// KeyHash, if not empty, is the secret used to hash keys. See [HashKey].
	KeyHash []byte
	// Retain is how long completed files are kept; 0 keeps them forever.
	Retain time.Duration
	// Strict makes Open fail if records cannot be written. Otherwise Open reports
	// the error to OnChange and the Log keeps retrying.
	Strict bool
	Clock  base.Clock
	Logger *slog.Logger
	// OnChange is called with an error when writing starts to fail, and with nil
	// when it recovers, before any caller observes the change. It must not block or
	// call the Log.
	OnChange func(error)

	fileBytes int64                // 0: as in production
	fsync     func(*os.File) error // nil: as in production
	timeout   time.Duration        // appendTimeout
}

const (
	maxFileBytes = 256 << 20
	maxFileAge   = 24 * time.Hour
	// appendTimeout is how long the disk may take for one batch before its callers give up.
	appendTimeout = time.Second
	// tickInterval is how often files are synced and looked after.
	tickInterval = time.Second
	// retireInterval is how often files are looked for that are too old, besides when one is finished.
	retireInterval = time.Hour
	// maxRefusals is how many refusals a second make a line, the one that counts included.
	maxRefusals = 10
	// maxWaitingBytes bounds what waits for a disk that hangs. More is lost, and counted. While the disk answers, callers
	// wait for their records, so their number is the bound.
	maxWaitingBytes = 16 << 20
	// maxSpareBytes is the longest buffer that is kept for the next batch.
	maxSpareBytes = 1 << 20
)

// batch is what is written with one call of the operating system.
type batch struct {
	lines   []byte
	records int
	last    head
	began   time.Time     // when the first of its callers came
	done    chan struct{} // closed when it was written, or err says why not
	err     error
	ended   bool // done is closed
}

func newBatch() *batch { return &batch{done: make(chan struct{})} }

// end lets the callers of a batch go on. REQUIRES: Log.mu is held.
func (b *batch) end(err error) {
	if !b.ended {
		b.ended, b.err = true, err
		close(b.done)
	}
}

// head is the end of a chain: the newest record and the hash of its line.
type head struct {
	seq  uint64
	hash [sha256.Size]byte
}

// Log is the audit log of one node.
type Log struct {
	cfg  Config
	wake chan struct{} // buffered: at most one pending request
	stop chan struct{}
	over chan struct{} // closed when the writer has ended

	file    file         // of the writer
	retire  time.Time    // of the writer: when old files were looked for
	started bool         // of the writer: the record of the start is written
	old     uint64       // of the writer: the last record in files that are to be removed, as the audit says already
	spare   []byte       // of the writer: the buffer of a batch that was written, for the next one
	giveUp  *time.Timer  // runs hung while the writer waits for the disk
	yielder base.Yielder // of the writer

	// mu protects all below.
	mu    sync.Mutex
	next  *batch
	under *batch // being written
	busy  bool   // the writer waits for the disk
	stamp stamp
	end   head // with what waits in next
	safe  head // what a power failure leaves
	lost  int  // records that were not written since the last one that was
	// refusals are those of this second, surplus the ones among them that are only counted.
	refusals, surplus int
	down              error
	hangs             bool // the disk has not answered in time; calls do not wait until it does
	closed            bool
}

// Key formats a key for use in a record.
func (l *Log) Key(key base.Key) string {
	key = base.Redact(key)
	if len(l.cfg.KeyHash) > 0 {
		return HashKey(l.cfg.KeyHash, key)
	}
	if isPlain(key.Primary) && isPlain(key.Secondary) {
		return key.Primary + ":" + key.Secondary
	}
	return key.String()
}

// Range formats a key range for use in a record.
func (l *Log) Range(r base.Range) string {
	r = base.RedactRange(r)
	end := "end"
	if !r.End.IsZero() {
		end = l.Key(r.End)
	}
	return "[" + l.Key(r.Start) + ", " + end + ")"
}

// isPlain reports whether base.Key.String leaves a part of a key as it is, for most that do. It is
// there for its speed.
func isPlain(s string) bool {
	for i := range len(s) {
		if c := s[i]; c <= ' ' || c >= 0x7f || c == '%' || c == ':' {
			return false
		}
	}
	return true
}

// Append writes records consecutively. On failure they are counted as lost, and the
// error wraps cache.ErrAuditUnavailable.
func (l *Log) Append(records ...Record) error {
	l.mu.Lock()
	if l.closed || l.hangs && len(l.next.lines) > maxWaitingBytes {
		l.lost += len(records)
		err := l.down
		l.mu.Unlock()
		return unavailable(err)
	}
	b, first, now := l.next, l.next.records == 0, l.cfg.Clock()
	for i := range records {
		l.add(b, &records[i], now)
	}
	if b.records += len(records); first {
		b.began = time.Now()
	}
	hangs := l.hangs
	l.mu.Unlock()
	if first {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	if hangs {
		return l.Err()
	}
	<-b.done
	if b.err != nil {
		return unavailable(b.err)
	}
	return nil
}

// add puts the line of a record into a batch. REQUIRES: mu is held.
func (l *Log) add(b *batch, r *Record, now time.Time) {
	start := len(b.lines)
	b.lines = appendLine(b.lines, r, l.end.seq+1, l.stamp.of(now), l.cfg.Node, l.end.hash)
	l.end = head{l.end.seq + 1, sha256.Sum256(b.lines[start : len(b.lines)-1])}
	b.last = l.end
}

// Refuse is like Append, for rejected calls that anyone can make without
// permissions. It writes up to ten per second and only counts the rest, so that a
// flood cannot fill the disk.
func (l *Log) Refuse(records ...Record) error {
	l.mu.Lock()
	l.refusals += len(records)
	over := l.refusals >= maxRefusals
	if over {
		l.surplus += len(records)
	}
	l.mu.Unlock()
	if over {
		return l.Err()
	}
	return l.Append(records...)
}

// hung lets callers go on that have waited too long for the disk. What they have added is written
// once it answers.
func (l *Log) hung() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.busy {
		return
	}
	left := l.cfg.timeout
	for _, b := range [...]*batch{l.next, l.under} {
		if b != nil && b.records > 0 {
			left = l.cfg.timeout - time.Since(b.began)
		}
	}
	if left > 0 { // for the callers that have waited longest, or those to come
		l.giveUp.Reset(left)
		return
	}
	err := fmt.Errorf("the disk did not respond within %v", l.cfg.timeout)
	l.hangs = true
	l.setDown(err)
	if l.under != nil {
		l.under.end(err)
	}
	waiting := *l.next
	l.next.end(err)
	waiting.done = make(chan struct{})
	l.next = &waiting
}

// setDown notes why records cannot be written, nil if they can be. REQUIRES: mu is held, so that
// OnChange hears of the changes in their order.
func (l *Log) setDown(err error) {
	if (l.down == nil) != (err == nil) {
		l.cfg.OnChange(err)
	}
	l.down = err
}

func unavailable(cause error) error {
	if cause == nil {
		return fmt.Errorf("%w: it is closed", base.ErrAuditUnavailable)
	}
	return fmt.Errorf("%w: %w", base.ErrAuditUnavailable, cause)
}

// Err returns the error that currently prevents writing, or nil.
func (l *Log) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down == nil {
		return nil
	}
	return unavailable(l.down)
}

// Head returns the sequence number and hash of the latest record synced to disk.
// seq is 0 if there is none. Higher sequence numbers may be reused after a power
// failure.
func (l *Log) Head() (seq uint64, hash string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.safe.seq, hex.EncodeToString(l.safe.hash[:])
}

// Anchor records the chain head of another node.
func (l *Log) Anchor(node string, seq uint64, hash string) error {
	return l.Append(Record{Do: doAnchor, About: node, Seq: seq, Hash: hash})
}

// write is the goroutine that writes what callers hand in.
func (l *Log) write() {
	defer close(l.over)
	defer l.file.unlock()
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	for {
		select {
		case <-l.wake:
			l.flush()
		case <-ticker.C:
			l.tick()
		case <-l.stop:
			l.flush()
			l.finish()
			if err := l.file.close(); err != nil {
				l.cfg.Logger.Error("audit: the last records may not be durable", "error", err)
			}
			return
		}
	}
}

// finish writes the counts since the last tick, which the next Log would not know, and then the record of the stop. No
// record follows, or the next start would take the stop for a crash.
func (l *Log) finish() {
	l.mu.Lock()
	lost, surplus := l.lost, l.surplus
	l.mu.Unlock()
	if surplus > 0 && l.own(&Record{Do: doRefused, Count: surplus}) != nil {
		lost++
	}
	if lost > 0 && l.own(&Record{Do: doLost, Count: lost}) != nil {
		l.cfg.Logger.Error("audit: records were lost and the loss could not be recorded", "records", lost)
		return
	}
	_ = l.own(&Record{Do: doStop}) // if the stop is missing, the next start says so
}

// flush writes what waits.
func (l *Log) flush() {
	// Callers whose writes were synced together come together: the others may have their turn, and
	// one call of the operating system does for all.
	l.yielder.Yield()
	l.mu.Lock()
	b := l.take()
	l.mu.Unlock()
	if b.records == 0 {
		l.spare = b.lines
		return
	}
	_ = l.put(b) // its callers learn of it
}

// take returns the batch that waits, and begins another. REQUIRES: mu is held.
func (l *Log) take() *batch {
	b := l.next
	l.next = newBatch()
	l.next.lines, l.spare = l.spare, nil
	return b
}

// put writes a batch and lets its callers go on.
func (l *Log) put(b *batch) error {
	l.wait(b)
	err := l.file.write(b.lines, b.last)
	if cap(b.lines) <= maxSpareBytes {
		l.spare = poison.Reset(b.lines)
	}
	l.settle(b, err)
	return err
}

// wait notes that the writer is about to wait for the disk, with a batch or without.
func (l *Log) wait(b *batch) {
	l.mu.Lock()
	l.under, l.busy = b, true
	l.mu.Unlock()
	l.giveUp.Reset(l.cfg.timeout)
}

// settle notes what became of a batch. After a failure the chain goes on from what is in the
// files, and what was added meanwhile has to be made anew: it is lost too.
func (l *Log) settle(b *batch, err error) {
	l.giveUp.Stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.under, l.busy, l.hangs = nil, false, false
	l.setDown(err)
	if err != nil {
		l.lost += b.records + l.next.records
		l.next.end(err)
		l.next, l.end = newBatch(), l.file.head
	}
	b.end(err)
}

// tick looks after the files once a second, and after what was lost.
func (l *Log) tick() {
	l.wait(nil)
	old, err := l.lookAfterFiles()
	if err != nil {
		l.settle(newBatch(), err)
		return
	}
	l.giveUp.Stop()
	l.mu.Lock()
	if l.busy = false; !l.file.unsure {
		l.safe = l.file.head
	}
	lost, down, surplus := l.lost, l.down != nil, l.surplus
	l.refusals, l.surplus = 0, 0
	l.mu.Unlock()
	if !l.started && l.start() != nil {
		return
	}
	if old > 0 && l.own(&Record{Do: doRetired, Seq: old}) == nil {
		l.old = old
	}
	if surplus > 0 && l.own(&Record{Do: doRefused, Count: surplus}) != nil {
		l.mu.Lock()
		l.surplus += surplus
		l.mu.Unlock()
	}
	if (lost > 0 || down) && l.own(&Record{Do: doLost, Count: lost}) == nil {
		l.mu.Lock()
		l.lost -= lost
		l.mu.Unlock()
	}
}

// lookAfterFiles syncs what was written, ends a file that is full or old, and looks for those that are too old. It
// returns the last record in these. They are removed with the next call, once it is durable that they are.
func (l *Log) lookAfterFiles() (old uint64, err error) {
	if !l.file.found {
		if err := l.file.open(); err != nil {
			return 0, err
		}
		l.mu.Lock() // what waits has numbers that were given before the end of the chain was known
		l.lost += l.next.records
		l.next.end(errNotFound)
		l.next, l.end = newBatch(), l.file.head
		l.mu.Unlock()
	}
	retired := l.old
	l.old = 0
	if err := l.file.sync(); err != nil {
		return 0, err
	}
	if retired > 0 {
		l.file.retire(retired)
	}
	now := l.cfg.Clock()
	if l.file.f != nil && (l.file.size >= l.cfg.fileBytes || now.Sub(l.file.began) >= maxFileAge) {
		if err := l.file.close(); err != nil {
			return 0, err
		}
		l.cfg.Logger.Info("audit: file finished", "records", l.file.head.seq, "hash", hex.EncodeToString(l.file.head.hash[:]))
	} else if now.Sub(l.retire) < retireInterval {
		return 0, nil
	}
	l.retire = now
	return l.file.old(now, l.cfg.Retain), nil
}

// own writes a record of the writer itself, behind what waits.
func (l *Log) own(r *Record) error {
	l.mu.Lock()
	b := l.take()
	l.add(b, r, l.cfg.Clock())
	l.mu.Unlock()
	return l.put(b)
}

// Close flushes pending records and closes the files. If the disk hangs, it stops
// waiting after a timeout. Close may be called more than once.
func (l *Log) Close() {
	l.mu.Lock()
	again := l.closed
	l.closed = true
	l.mu.Unlock()
	if !again {
		close(l.stop)
	}
	timer := time.NewTimer(5 * l.cfg.timeout)
	defer timer.Stop()
	select {
	case <-l.over:
	case <-timer.C:
	}
}

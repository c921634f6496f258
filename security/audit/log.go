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

	fileBytes int64                // for tests; 0 means maxFileBytes
	fsync     func(*os.File) error // for tests; nil means os.File.Sync
	timeout   time.Duration        // for tests; 0 means appendTimeout
}

const (
	maxFileBytes = 256 << 20
	maxFileAge   = 24 * time.Hour
	// appendTimeout is how long the disk may take for one batch before its callers give up.
	appendTimeout = time.Second
	// tickInterval is how often the file is synced, and checked for rotation.
	tickInterval = time.Second
	// retireInterval is how often the retention is applied. It is also applied after each rotation.
	retireInterval = time.Hour
	// maxRefusals bounds the lines per second about refused calls, including the line that counts the omitted ones.
	maxRefusals = 10
	// maxWaitingBytes bounds the records that are buffered while the disk hangs. Further records are lost, and counted. While the disk
	// responds, callers wait for their records, so the number of callers bounds the buffer.
	maxWaitingBytes = 16 << 20
	// maxSpareBytes is the capacity of the largest buffer that is reused for the next batch.
	maxSpareBytes = 1 << 20
)

// batch holds the records that are written with one system call.
type batch struct {
	lines   []byte
	records int
	last    head
	began   time.Time     // when the first record was added
	done    chan struct{} // closed once the batch was written or has failed with err
	err     error
	ended   bool // done is closed
}

func newBatch() *batch { return &batch{done: make(chan struct{})} }

// end releases the callers that wait for a batch, with the result err. REQUIRES: Log.mu is held.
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
	cfg        Config
	wake       chan struct{} // buffered: at most one pending request
	stop       chan struct{}
	writerDone chan struct{} // closed when the writer goroutine has exited

	// The writer goroutine (runWriter) owns the following fields, except that onHang also resets hangTimer.
	file          file
	lastRetention time.Time    // when the retention was last applied
	started       bool         // the start record has been written
	pendingRetire uint64       // the files up to this record are logged as retired, and await removal; 0 if none
	spare         []byte       // the buffer of a written batch, for reuse
	hangTimer     *time.Timer  // calls onHang if the writer waits too long for the disk
	yielder       base.Yielder // lets more callers join a batch

	// mu protects the fields below.
	mu      sync.Mutex
	next    *batch // the batch that callers are adding to
	writing *batch // the batch that is being written
	busy    bool   // the writer is waiting for the disk
	stamp   stamp
	end     head // the end of the chain, including the records in next
	synced  head // the last synced record, which survives a power failure
	lost    int  // records that could not be written, and are not yet reported in a lost record
	// refusals counts the refused calls of this second, and omitted those among them that got no record of their own.
	refusals, omitted int
	downErr           error // why records cannot be written; nil if they can
	diskHung          bool  // the disk has not responded in time; callers do not wait until it responds again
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

// isPlain reports whether a primary or secondary certainly needs no escaping by base.Key.String. It is a fast path, and may return
// false for other strings that need none.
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
	if l.closed || l.diskHung && len(l.next.lines) > maxWaitingBytes {
		l.lost += len(records)
		err := l.downErr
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
	hangs := l.diskHung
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

// add appends the line of a record to a batch, and advances the end of the chain. REQUIRES: mu is held.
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
		l.omitted += len(records)
	}
	l.mu.Unlock()
	if over {
		return l.Err()
	}
	return l.Append(records...)
}

// onHang runs when the timer hangTimer fires. It releases, with an error, the callers that have waited too long for the disk. Their
// records are still written once the disk responds.
func (l *Log) onHang() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.busy {
		return
	}
	left := l.cfg.timeout
	for _, b := range [...]*batch{l.next, l.writing} {
		if b != nil && b.records > 0 {
			left = l.cfg.timeout - time.Since(b.began)
		}
	}
	if left > 0 { // the oldest waiting caller, if there is one, still has time
		l.hangTimer.Reset(left)
		return
	}
	err := fmt.Errorf("the disk did not respond within %v", l.cfg.timeout)
	l.diskHung = true
	l.setDown(err)
	if l.writing != nil {
		l.writing.end(err)
	}
	waiting := *l.next
	l.next.end(err)
	waiting.done = make(chan struct{})
	l.next = &waiting
}

// setDown records why records cannot be written, or nil if they can. REQUIRES: mu is held, so that OnChange sees the changes in order.
func (l *Log) setDown(err error) {
	if (l.downErr == nil) != (err == nil) {
		l.cfg.OnChange(err)
	}
	l.downErr = err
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
	if l.downErr == nil {
		return nil
	}
	return unavailable(l.downErr)
}

// Head returns the sequence number and hash of the latest record synced to disk.
// seq is 0 if there is none. Higher sequence numbers may be reused after a power
// failure.
func (l *Log) Head() (seq uint64, hash string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.synced.seq, hex.EncodeToString(l.synced.hash[:])
}

// Anchor records the chain head of another node.
func (l *Log) Anchor(node string, seq uint64, hash string) error {
	return l.Append(Record{Do: doAnchor, About: node, Seq: seq, Hash: hash})
}

// runWriter is the writer goroutine. It writes the batches that callers fill, and maintains the files.
func (l *Log) runWriter() {
	defer close(l.writerDone)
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

// finish writes the counts of refused calls and lost records since the last tick, which the next Log would not know, and then the stop
// record. No record may follow it, or the next start would mistake the stop for a crash.
func (l *Log) finish() {
	l.mu.Lock()
	lost, surplus := l.lost, l.omitted
	l.mu.Unlock()
	if surplus > 0 && l.writeOwn(&Record{Do: doRefused, Count: surplus}) != nil {
		lost++
	}
	if lost > 0 && l.writeOwn(&Record{Do: doLost, Count: lost}) != nil {
		l.cfg.Logger.Error("audit: records were lost and the loss could not be recorded", "records", lost)
		return
	}
	_ = l.writeOwn(&Record{Do: doStop}) // if this fails, the next start reports the missing stop record
}

// flush writes the pending batch.
func (l *Log) flush() {
	// Callers whose writes were synced together arrive here at almost the same time. Yield lets the others add their records, so
	// that one system call serves them all.
	l.yielder.Yield()
	l.mu.Lock()
	b := l.take()
	l.mu.Unlock()
	if b.records == 0 {
		l.spare = b.lines
		return
	}
	_ = l.writeBatch(b) // the batch passes the error to its callers
}

// take returns the pending batch, and starts a new one. REQUIRES: mu is held.
func (l *Log) take() *batch {
	b := l.next
	l.next = newBatch()
	l.next.lines, l.spare = l.spare, nil
	return b
}

// writeBatch writes a batch and releases its callers.
func (l *Log) writeBatch(b *batch) error {
	l.beginDiskWait(b)
	err := l.file.write(b.lines, b.last)
	if cap(b.lines) <= maxSpareBytes {
		l.spare = poison.Reset(b.lines)
	}
	l.settle(b, err)
	return err
}

// beginDiskWait records that the writer is about to wait for the disk, and starts the timer that detects a hang. b is the batch to
// write, or nil.
func (l *Log) beginDiskWait(b *batch) {
	l.mu.Lock()
	l.writing, l.busy = b, true
	l.mu.Unlock()
	l.hangTimer.Reset(l.cfg.timeout)
}

// settle records the result of writing a batch, and releases its callers. After a failure, the chain continues from the last record
// in the file. Records that were added meanwhile are chained to the failed ones, so they are counted as lost too.
func (l *Log) settle(b *batch, err error) {
	l.hangTimer.Stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writing, l.busy, l.diskHung = nil, false, false
	l.setDown(err)
	if err != nil {
		l.lost += b.records + l.next.records
		l.next.end(err)
		l.next, l.end = newBatch(), l.file.head
	}
	b.end(err)
}

// tick runs once a second. It maintains the files, and writes the records about retired files, refused calls and lost records.
func (l *Log) tick() {
	l.beginDiskWait(nil)
	old, err := l.maintainFiles()
	if err != nil {
		l.settle(newBatch(), err)
		return
	}
	l.hangTimer.Stop()
	l.mu.Lock()
	if l.busy = false; !l.file.syncFailed {
		l.synced = l.file.head
	}
	lost, down, surplus := l.lost, l.downErr != nil, l.omitted
	l.refusals, l.omitted = 0, 0
	l.mu.Unlock()
	if !l.started && l.start() != nil {
		return
	}
	if old > 0 && l.writeOwn(&Record{Do: doRetired, Seq: old}) == nil {
		l.pendingRetire = old
	}
	if surplus > 0 && l.writeOwn(&Record{Do: doRefused, Count: surplus}) != nil {
		l.mu.Lock()
		l.omitted += surplus
		l.mu.Unlock()
	}
	if (lost > 0 || down) && l.writeOwn(&Record{Do: doLost, Count: lost}) == nil {
		l.mu.Lock()
		l.lost -= lost
		l.mu.Unlock()
	}
}

// maintainFiles syncs the file, rotates it if it is full or old, and looks for expired files. It returns the last record in those,
// or 0. The next call removes them, once the record of their removal is durable.
func (l *Log) maintainFiles() (old uint64, err error) {
	if !l.file.endKnown {
		if err := l.file.open(); err != nil {
			return 0, err
		}
		l.mu.Lock() // the pending records were numbered before the end of the chain was known, so drop them
		l.lost += l.next.records
		l.next.end(errEndUnknown)
		l.next, l.end = newBatch(), l.file.head
		l.mu.Unlock()
	}
	retired := l.pendingRetire
	l.pendingRetire = 0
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
	} else if now.Sub(l.lastRetention) < retireInterval {
		return 0, nil
	}
	l.lastRetention = now
	return l.file.lastExpired(now, l.cfg.Retain), nil
}

// writeOwn writes a record that the Log itself creates, together with the pending records of callers and after them.
func (l *Log) writeOwn(r *Record) error {
	l.mu.Lock()
	b := l.take()
	l.add(b, r, l.cfg.Clock())
	l.mu.Unlock()
	return l.writeBatch(b)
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
	case <-l.writerDone:
	case <-timer.C:
	}
}

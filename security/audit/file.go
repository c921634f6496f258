package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

const (
	filePrefix, fileSuffix = "audit-", ".jsonl"
	seqDigits              = 20
	// unsyncedBytes is an upper bound on the data written between two fsyncs, and so on what a power failure can damage.
	unsyncedBytes = 16 << 20
)

// fileName returns the name of the file whose first record is seq.
func fileName(node string, seq uint64) string {
	return fmt.Sprintf("%s%s-%0*d%s", filePrefix, url.PathEscape(node), seqDigits, seq, fileSuffix)
}

// lockPath returns the file whose lock a node holds while it runs.
func lockPath(dir, node string) string { return filepath.Join(dir, "."+url.PathEscape(node)+".lock") }

// parseName is the inverse of fileName.
func parseName(name string) (node string, seq uint64, ok bool) {
	rest, ok1 := strings.CutPrefix(name, filePrefix)
	rest, ok2 := strings.CutSuffix(rest, fileSuffix)
	at := len(rest) - seqDigits - 1
	if !ok1 || !ok2 || at < 1 || rest[at] != '-' {
		return "", 0, false
	}
	node, err1 := url.PathUnescape(rest[:at])
	seq, err2 := strconv.ParseUint(rest[at+1:], 10, 64)
	return node, seq, err1 == nil && err2 == nil && seq > 0
}

// file is the audit file that a node appends to, with the state needed to continue its chain in the next file. Only the writer
// goroutine uses it.
type file struct {
	dir, node   string
	endKnown    bool      // open has found the end of the chain
	lock        io.Closer // keeps other Logs of the same node out of dir; nil if the file system has no locks
	f           *os.File  // nil if the next write must create a file
	path        string
	size        int64     // the bytes of complete records in f
	began       time.Time // the time of the first record in f
	head        head      // the last record that was written
	dirty       bool      // f has records that are not synced
	syncFailed  bool      // the last fsync failed, so a write succeeds only together with an fsync
	fsync       func(*os.File) error
	uncleanStop string // what was wrong with the end of the previous run, for the start record; "" if nothing
	// retireOthers applies the retention to the files of former nodes.
	retireOthers func(now time.Time)
}

// open locks the files of the node and finds the end of the chain. It may be called again after an error.
func (f *file) open() (err error) {
	if err := diskio.MakeDir(diskio.OS(), f.dir); err != nil {
		return diskio.Typed("audit directory", err)
	}
	if f.lock == nil {
		// Ignore all errors but ErrInUse: a full disk has no room for the lock file, and not every file system has locks.
		lock, err := diskio.Lock(diskio.OS(), lockPath(f.dir, f.node))
		if errors.Is(err, base.ErrInUse) {
			return fmt.Errorf("%w: another cache is writing the audit log of node %q in %s; give each cache its own directory", base.ErrInUse, f.node, f.dir)
		}
		if err == nil {
			f.lock = lock
		}
	}
	if err = f.findEnd(); err != nil {
		return err
	}
	f.endKnown = true
	return nil
}

func (f *file) unlock() {
	if f.lock != nil {
		_ = f.lock.Close()
	}
}

// findEnd finds the last record of the chain, removes what a crash has left after it, and opens its file for appending.
func (f *file) findEnd() error {
	names, err := f.names()
	if err != nil || len(names) == 0 {
		return err
	}
	for i, name := range slices.Backward(names) {
		end, size, stopped, err := lastRecord(filepath.Join(f.dir, name))
		if err != nil {
			return err
		}
		if !stopped {
			f.uncleanStop = cmp.Or(f.uncleanStop, "the run before has no record of its stop: its last records may be missing")
		}
		if err := f.saveTail(filepath.Join(f.dir, name), size); err != nil {
			return diskio.Typed("audit file", err)
		}
		if size == 0 && i > 0 { // a full disk or a power failure left the file empty
			if err := os.Remove(filepath.Join(f.dir, name)); err != nil { // the chain continues in the previous file
				return diskio.Typed("audit file", err)
			}
			continue
		}
		if _, first, _ := parseName(name); size == 0 && first > 1 {
			return fmt.Errorf("%w: %s contains no records; restore the previous file, or move this one away to start a new audit log",
				base.ErrCorrupt, filepath.Join(f.dir, name))
		}
		if size == 0 {
			return nil
		}
		f.path = filepath.Join(f.dir, name)
		file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return diskio.Typed("audit file", err)
		}
		info, err := file.Stat()
		if err == nil && info.Size() > size { // a partial record, left by a power failure
			err = file.Truncate(size)
		}
		if err != nil {
			return diskio.Typed("audit file", errors.Join(err, file.Close()))
		}
		f.f, f.size, f.began, f.head = file, size, cmp.Or(firstTime(f.path), info.ModTime()), end
		return nil
	}
	return nil
}

// saveTail copies the lines after the first size bytes of a file to a separate file with the suffix ".cut". These lines follow a
// hole (see holeIn), so the chain continues without them. They are saved because the hole may be due to corruption, and not to a
// power failure.
func (f *file) saveTail(path string, size int64) error {
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	rest, err := io.ReadAll(io.NewSectionReader(from, size, math.MaxInt64-size))
	if err != nil || !bytes.Contains(rest, []byte("\n")) {
		return err
	}
	side := fmt.Sprintf("%s.%d.cut", path, size)
	f.uncleanStop = fmt.Sprintf("%d bytes behind a hole were moved to %s", len(rest), filepath.Base(side))
	if err := diskio.WriteFile(diskio.OS(), side, rest); err != nil {
		return err
	}
	return errors.Join(os.Chmod(side, 0o600), diskio.SyncDir(diskio.OS(), f.dir))
}

// names returns the names of the node's files, oldest first.
func (f *file) names() ([]string, error) {
	entries, err := os.ReadDir(f.dir)
	var names []string
	for _, e := range entries {
		if node, _, ok := parseName(e.Name()); ok && node == f.node {
			names = append(names, e.Name())
		}
	}
	return names, diskio.Typed("audit directory", err)
}

// firstTime returns the time of the first record of a file; the zero time if it cannot be read.
func firstTime(path string) time.Time {
	f, err := os.Open(path)
	if err != nil {
		return time.Time{}
	}
	defer func() { _ = f.Close() }()
	text, _ := bufio.NewReader(io.LimitReader(f, maxSpareBytes)).ReadBytes('\n')
	var first line
	if _, ok := first.parse(bytes.TrimSuffix(text, []byte("\n"))); !ok {
		return time.Time{}
	}
	return first.Time
}

// lastRecord returns the last record of a file before any hole (see holeIn), and the offset at which that record ends. stopped reports
// whether the file ends with a stop record. Such a file was synced, so a hole in it is corruption, and is left for Verify to find.
func lastRecord(path string) (end head, size int64, stopped bool, err error) {
	f, err := os.Open(path)
	if err != nil {
		return end, 0, false, diskio.Typed("audit file", err)
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return end, 0, false, diskio.Typed("audit file", err)
	}
	for part := int64(unsyncedBytes); ; part *= 4 {
		from := max(info.Size()-part, 0)
		tail := make([]byte, info.Size()-from)
		if _, err := f.ReadAt(tail, from); err != nil && !errors.Is(err, io.EOF) {
			return end, 0, false, diskio.Typed("audit file", err)
		}
		if stopped = endsWithStop(tail); !stopped {
			tail = tail[:holeIn(tail, from)]
		}
		last := bytes.LastIndexByte(tail, '\n')
		first := bytes.LastIndexByte(tail[:max(last, 0)], '\n') + 1
		if last < 0 && from == 0 {
			return end, 0, false, nil
		}
		if last < 0 || first == 0 && from > 0 {
			continue // the last record starts before the part that was read
		}
		var r struct{ Seq uint64 }
		if err := json.Unmarshal(tail[first:last], &r); err != nil || r.Seq == 0 {
			return end, 0, false, fmt.Errorf("%w: %s does not end with a record; move it away to start a new audit log", base.ErrCorrupt, path)
		}
		return head{r.Seq, sha256.Sum256(tail[first:last])}, from + int64(last) + 1, stopped, nil
	}
}

// endsWithStop reports whether the last line of data is a stop record.
func endsWithStop(data []byte) bool {
	data, whole := bytes.CutSuffix(data, []byte("\n"))
	var last line
	_, ok := last.parse(data[bytes.LastIndexByte(data, '\n')+1:])
	return whole && ok && last.Do == doStop
}

// holeIn returns the index of the first hole in data, or len(data). offset is the position of data in its file. A hole is data that
// a power failure has lost, possibly while later data survived. It reads as zeros up to the end of a sector. Any other zero byte is
// corruption, and is left for Verify to find.
func holeIn(data []byte, offset int64) int {
	const sector = 512
	for i, b := range data {
		if b != 0 {
			continue
		}
		end := min(len(data), i+sector-int(offset+int64(i))%sector)
		if len(bytes.Trim(data[i:end], "\x00")) == 0 {
			return i
		}
	}
	return len(data)
}

// errEndUnknown is returned while the end of the chain is unknown, because the files could not be opened. Writing would fork the
// chain.
var errEndUnknown = errors.New("cannot open the audit files")

// write appends lines to the file. end is the last record in them.
func (f *file) write(lines []byte, end head) error {
	if !f.endKnown {
		return errEndUnknown
	}
	if f.f == nil {
		if err := f.create(); err != nil {
			return err
		}
	}
	n, err := f.f.Write(lines)
	if err != nil {
		if n > 0 { // remove the partial record, so that no other record follows it
			err = errors.Join(err, f.f.Truncate(f.size))
		}
		return errors.Join(err, f.close()) // close syncs the earlier records, which were acknowledged
	}
	if f.syncFailed {
		if err := f.flush(); err != nil {
			return errors.Join(err, f.f.Truncate(f.size), f.drop())
		}
	}
	f.size += int64(n)
	f.head, f.dirty = end, true
	return nil
}

// create creates the next file.
func (f *file) create() (err error) {
	f.path = filepath.Join(f.dir, fileName(f.node, f.head.seq+1))
	if f.f, err = os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600); err != nil {
		f.f = nil
		return err
	}
	f.size, f.began = 0, time.Now()
	if err = f.f.Truncate(0); err == nil {
		err = diskio.SyncDir(diskio.OS(), f.dir)
	}
	if err != nil {
		return errors.Join(err, f.drop())
	}
	return nil
}

// drop closes the file without syncing it, so that the next write creates another. It removes a file without records, because the
// newest file must hold the end of the chain: the older files may have been moved elsewhere.
func (f *file) drop() error {
	err := f.f.Close()
	if f.size == 0 {
		_ = os.Remove(f.path) // if this fails, create reuses the file or findEnd removes it
	}
	f.f, f.dirty = nil, false
	return err
}

// sync makes the written records durable. It fails if the file has been moved, replaced or modified, because further records would
// be lost.
func (f *file) sync() error {
	if f.f == nil {
		return nil
	}
	if f.dirty {
		if err := f.flush(); err != nil {
			return errors.Join(err, f.drop())
		}
		f.dirty = false
	}
	opened, err := f.f.Stat()
	if err == nil {
		var there fs.FileInfo
		if there, err = os.Stat(f.path); err == nil && !os.SameFile(opened, there) {
			err = fmt.Errorf("%s was replaced", f.path)
		} else if err == nil && there.Size() != f.size { // for example by logrotate with copytruncate
			err = fmt.Errorf("%s has %d bytes but %d were written; something else is modifying it", f.path, there.Size(), f.size)
		}
	}
	if err != nil {
		return errors.Join(err, f.drop())
	}
	return nil
}

// close syncs and closes the file. The next write creates another.
func (f *file) close() error {
	if f.f == nil {
		return nil
	}
	return errors.Join(f.flush(), f.drop())
}

func (f *file) flush() error {
	err := diskio.Sync(func() error { return f.fsync(f.f) })
	f.syncFailed = err != nil
	return err
}

// maxRetiredFiles bounds the files that one retention check removes. It limits the loss if the clock is far ahead for a while.
const maxRetiredFiles = 2

// lastExpired returns the sequence number of the last record in the expired files, which were closed more than retain ago, or 0 if
// there are none. It also calls retireOthers, which applies the retention to the files of former nodes.
func (f *file) lastExpired(now time.Time, retain time.Duration) (last uint64) {
	f.retireOthers(now)
	names, err := f.names()
	if retain <= 0 || err != nil {
		return 0
	}
	for i := range min(len(names)-1, maxRetiredFiles) {
		if now.Sub(f.closedAt(names[i:], now)) < retain {
			break // the later files stay too, so that the chain has no gap
		}
		_, next, _ := parseName(names[i+1])
		last = next - 1
	}
	return last
}

// closedAt returns when the file names[0] was closed, or now if that is unknown. If its modification time is in the future, because
// the clock was ahead, closedAt uses the first later file with a time in the past. Otherwise no file would be removed until that
// future time.
func (f *file) closedAt(names []string, now time.Time) time.Time {
	for _, name := range names {
		info, err := os.Stat(filepath.Join(f.dir, name))
		if err != nil {
			break
		}
		if !info.ModTime().After(now) {
			return info.ModTime()
		}
	}
	return now
}

// retire removes the files with records up to last.
func (f *file) retire(last uint64) {
	names, _ := f.names()
	for i := 1; i < len(names); i++ {
		if _, next, _ := parseName(names[i]); next > last+1 || os.Remove(filepath.Join(f.dir, names[i-1])) != nil {
			return
		}
	}
}

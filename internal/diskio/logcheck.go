package diskio

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"

	"github.com/distributedcache/cache/internal/base"
)

// The engine reads its newest log up to the first chunk that is not valid,
// because that is how a log ends after a crash. It looks for proof that the
// chunk was damaged rather than never written, but not within the same block
// of 32 KiB, and by an offset that it counts too low. So a single bit could
// silently cost all that was acknowledged after it. The check here reads the
// logs before the engine does and finds that.
//
// Each chunk of a log carries how far the log had been synced when the chunk
// was made. These marks only rise. The proof that the bytes at an invalid
// place were once durable is one of:
//
//   - a later chunk whose mark is beyond the place;
//   - later chunks with two marks higher than that of the first one after the
//     place. Syncs run one after the other, so the second of two that ended
//     after a chunk was made began after it too, and took it along.
//
// A damaged chunk with no such chunk after it, that is within the last two or
// three syncs before a crash, looks exactly like one that was never written. On
// a busy machine it is the last five: the engine notes a sync after it has
// answered the writer, whose next chunk may have the mark of the sync before. A sync that ends
// exactly with a block raises no mark, and does not count. The seal covers all these once they are a second old.

// LogBlockBytes is the size of the blocks of a log.
const LogBlockBytes = 32 << 10

// The layout of a log, which is the engine's.
const (
	logHeaderBytes = 19 // crc u32, length u16, kind u8, log u32, mark u64; little-endian
	logMinHeader   = 7  // less than that at the end of a block is not looked at
	logKindFirst   = 9
	logKindLast    = 12
)

// CheckLogs looks for corruption in the logs that an engine in dir, which is not open, will replay. Its seal is in root. The
// error wraps ErrCorrupt and names the log.
func CheckLogs(fsys vfs.FS, root, dir string) error { return checkLogs(fsys, root, dir, false) }

// checkLogs is CheckLogs with the value of EngineConfig.ExciseGaps.
func checkLogs(fsys vfs.FS, root, dir string, exciseGaps bool) error {
	start, err := findReplayStart(fsys, dir)
	if err == nil {
		err = checkChunks(fsys, dir, start.oldestLog)
	}
	if err != nil || start.oldestLog == 0 {
		return err
	}
	if err := checkSealedLogs(fsys, root, dir, start.oldestLog); err != nil {
		return err
	}
	return checkUnsealedLogs(fsys, root, dir, start, exciseGaps)
}

// checkChunks looks in each log from the oldest on for the proof that it is damaged.
func checkChunks(fsys vfs.FS, dir string, oldest uint64) error {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // there is no engine yet
	}
	if err != nil {
		return Typed("list the logs", err)
	}
	for _, name := range names {
		num, index, ok := wal.ParseLogFilename(name)
		if !ok || index != 0 || uint64(num) < oldest {
			continue
		}
		f, err := fsys.Open(fsys.PathJoin(dir, name), vfs.SequentialReadsOption)
		if err != nil {
			return Typed("open the log", err)
		}
		err = checkLog(f, uint32(num))
		if err = errors.Join(err, f.Close()); err != nil {
			return Typed("log "+name, fmt.Errorf("log %s: %w", name, err))
		}
	}
	return nil
}

// RemoveOldLogs removes the logs that an engine kept to reuse their space. After
// a flush nothing needs them, and corruption in them does not matter.
func RemoveOldLogs(fsys vfs.FS, dir string) {
	names, err := fsys.List(dir)
	if err != nil {
		return
	}
	var logs []string
	for _, name := range names {
		if _, _, ok := wal.ParseLogFilename(name); ok {
			logs = append(logs, name)
		}
	}
	slices.SortFunc(logs, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	for _, name := range logs[:max(len(logs)-1, 0)] {
		_ = fsys.Remove(fsys.PathJoin(dir, name))
	}
}

// logScan reads one log.
type logScan struct {
	number [4]byte // of the log, as its chunks have it
	bad    int64   // the first invalid place; -1: none yet
	first  bool    // whether a chunk was seen after bad
	mark   uint64  // highest mark since the first chunk after bad
	rises  int     // how often it rose since then
}

func checkLog(r io.Reader, number uint32) error {
	s := logScan{bad: -1}
	binary.LittleEndian.PutUint32(s.number[:], number)
	buf := make([]byte, LogBlockBytes)
	for at := int64(0); ; at += LogBlockBytes {
		n, err := io.ReadFull(r, buf)
		if n > 0 && s.block(buf[:n], at) {
			return fmt.Errorf("%w: previously written data at offset %d is corrupt", base.ErrCorrupt, s.bad)
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return nil
		case err != nil:
			return err
		}
	}
}

// block reads one block and reports whether there is proof of corruption.
func (s *logScan) block(buf []byte, at int64) (corrupt bool) {
	for i := 0; len(buf)-i >= logMinHeader; {
		n, valid := s.chunk(buf[i:])
		switch {
		case valid && s.bad >= 0 && s.proves(binary.LittleEndian.Uint64(buf[i+11:])):
			return true
		case valid:
			i += n
			continue
		case len(buf)-i < logHeaderBytes && len(bytes.Trim(buf[i:], "\x00")) == 0:
			return false // padding
		case s.bad < 0:
			s.bad = at + int64(i)
		}
		next := s.nextChunk(buf[i+1:])
		if next < 0 {
			return false
		}
		i += 1 + next
	}
	return false
}

// chunk returns the length of the chunk at the front of buf and whether it is
// valid.
func (s *logScan) chunk(buf []byte) (n int, valid bool) {
	if len(buf) < logHeaderBytes || buf[6] < logKindFirst || buf[6] > logKindLast || [4]byte(buf[7:11]) != s.number {
		return 0, false
	}
	n = logHeaderBytes + int(binary.LittleEndian.Uint16(buf[4:]))
	return n, n <= len(buf) && binary.LittleEndian.Uint32(buf) == logChecksum(buf[6:n])
}

// nextChunk returns where in buf the next header may be, or -1.
func (s *logScan) nextChunk(buf []byte) int {
	const before = 7 // of the header, in front of the number
	if len(buf) < before {
		return -1
	}
	return bytes.Index(buf[before:], s.number[:])
}

// proves reports whether the mark of a valid chunk after the invalid place proves corruption.
func (s *logScan) proves(mark uint64) bool {
	switch {
	case !s.first:
		s.first, s.mark = true, mark
	case mark > s.mark:
		s.mark = mark
		s.rises++
	}
	return mark > uint64(s.bad) || s.rises >= 2
}

var logTable = crc32.MakeTable(crc32.Castagnoli)

// logChecksum is the masked CRC-32C of the engine.
func logChecksum(b []byte) uint32 {
	c := crc32.Checksum(b, logTable)
	return (c>>15 | c<<17) + 0xa282ead8
}

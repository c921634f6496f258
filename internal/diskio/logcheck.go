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

// The engine reads its newest log only up to the first invalid chunk, because that is how a log ends after a crash. It does
// search for evidence that the chunk is corrupt rather than unwritten, but it skips the rest of the same 32 KiB block, and it
// compares with an offset that is too low. A single flipped bit could therefore silently lose all writes acknowledged after it.
// The check in this file reads the logs before the engine does, and detects such corruption.
//
// Each chunk of a log carries a mark: the offset up to which the log had been synced when the chunk was created. Marks never
// decrease. Either of the following proves that the bytes at an invalid offset were once durable:
//
//   - A later chunk has a mark beyond that offset.
//   - The mark increases twice after the first valid chunk that follows the offset. Syncs run one at a time, so if two syncs
//     finished after a chunk was created, the second also started after it and included it.
//
// A corrupt chunk within the last two or three syncs before a crash has no such proof, and looks exactly like an unwritten one.
// On a busy machine this extends to the last five syncs: the engine records a sync only after it has responded to the writer, so
// the writer's next chunk may still carry the previous mark. A sync that ends exactly at a block boundary does not raise the mark,
// and does not count. The seal (seal.go) covers all these cases once the writes are a second old.

// LogBlockBytes is the size of the blocks of a log.
const LogBlockBytes = 32 << 10

// These constants describe the chunk header of Pebble's log format.
const (
	logHeaderBytes = 19 // crc u32, length u16, kind u8, log u32, mark u64; little-endian
	logMinHeader   = 7  // a shorter remainder at the end of a block is ignored
	logKindFirst   = 9
	logKindLast    = 12
)

// CheckLogs checks for corruption in the logs that the closed engine in dir will replay. root is the directory that contains
// the engine's seal. The error wraps ErrCorrupt and names the corrupt log.
func CheckLogs(fsys vfs.FS, root, dir string) error { return checkLogs(fsys, root, dir, false) }

// checkLogs is CheckLogs with an additional option, which EngineConfig.ExciseGaps describes.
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

// checkChunks searches each log whose number is at least oldest for proof of corruption.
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

// logScan is the state of the check of one log.
type logScan struct {
	number    [4]byte // the log's number, as encoded in its chunk headers
	invalidAt int64   // the first invalid offset, or -1 if none was found yet
	sawChunk  bool    // whether a valid chunk was seen after the invalid offset
	mark      uint64  // the highest mark among those chunks
	rises     int     // how often the mark has increased among those chunks
}

func checkLog(r io.Reader, number uint32) error {
	s := logScan{invalidAt: -1}
	binary.LittleEndian.PutUint32(s.number[:], number)
	buf := make([]byte, LogBlockBytes)
	for at := int64(0); ; at += LogBlockBytes {
		n, err := io.ReadFull(r, buf)
		if n > 0 && s.block(buf[:n], at) {
			return fmt.Errorf("%w: previously written data at offset %d is corrupt", base.ErrCorrupt, s.invalidAt)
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
		case valid && s.invalidAt >= 0 && s.proves(binary.LittleEndian.Uint64(buf[i+11:])):
			return true
		case valid:
			i += n
			continue
		case len(buf)-i < logHeaderBytes && len(bytes.Trim(buf[i:], "\x00")) == 0:
			return false // padding
		case s.invalidAt < 0:
			s.invalidAt = at + int64(i)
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

// nextChunk returns the offset in buf of the next possible chunk header, or -1 if there is none.
func (s *logScan) nextChunk(buf []byte) int {
	const before = 7 // the header bytes that precede the log number
	if len(buf) < before {
		return -1
	}
	return bytes.Index(buf[before:], s.number[:])
}

// proves records the mark of a valid chunk after the invalid offset, and reports whether the marks so far prove corruption.
func (s *logScan) proves(mark uint64) bool {
	switch {
	case !s.sawChunk:
		s.sawChunk, s.mark = true, mark
	case mark > s.mark:
		s.mark = mark
		s.rises++
	}
	return mark > uint64(s.invalidAt) || s.rises >= 2
}

var logTable = crc32.MakeTable(crc32.Castagnoli)

// logChecksum is the masked CRC-32C of the engine.
func logChecksum(b []byte) uint32 {
	c := crc32.Checksum(b, logTable)
	return (c>>15 | c<<17) + 0xa282ead8
}

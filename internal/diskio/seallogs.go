package diskio

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"

	"github.com/distributedcache/cache/internal/base"
)

// The engine replays the logs that it finds, as far as they go, and would not miss one that was removed or cut. So the seal
// has a second ring of slots, one for each of the latest logs. No write waits for a sync of these: a slot gets the first
// and the last sync of its log at once, and others from the Patrol. Each record was true when it was written, so it may be lost or late.

func logName(number uint64) string { return fmt.Sprintf("%06d.log", number) }

// beginLog returns an empty digest if the path is that of a new log which the seal covers, else nil.
func (s *Seal) beginLog(path string) *fileDigest {
	number, _, ok := wal.ParseLogFilename(filepath.Base(path))
	if !ok || s == nil || !s.coversLogs {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log = sealRecord{serial: s.log.serial + 1, file: uint64(number), hash: xxhash.Sum64(nil)}
	return &fileDigest{number: uint64(number), hash: xxhash.New()}
}

// noteLog remembers a sync of a log. first says that the log had no synced writes before.
func (s *Seal) noteLog(d *fileDigest) (r sealRecord, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.log.file == d.number && d.size > logHeaderBytes { // a shorter log has only the mark of its end
		first = s.log.size == 0
		s.log.size, s.log.hash = d.size, d.hash.Sum64()
	}
	return s.log, first
}

// sealLog writes the record of a log, and reports whether it has. It does not wait for space: no write depends on the record.
func (g *GuardFS) sealLog(r sealRecord, durable bool) bool {
	if g.Fence.Down() {
		return false
	}
	_, err := g.Seal.f.WriteAt(r.encode(), sealRingBytes+r.offset())
	if err == nil && durable {
		err = g.Seal.f.SyncData()
	}
	return !IsTransient(err) && g.check("seal", logName(r.file), err)
}

// forgetLogs empties the ring once the engine has opened. The engine has flushed the earlier logs, or is new and uses their numbers again.
func (g *GuardFS) forgetLogs() {
	if _, logs, err := readSeal(g.FS, g.engine.Root); err == nil && len(logs) == 0 {
		return
	}
	empty := func() error {
		_, err := g.Seal.f.WriteAt(make([]byte, sealRingBytes), sealRingBytes)
		return err
	}
	if g.Write("write", SealFile, empty) {
		g.Sync(SealFile, g.Seal.Sync, empty)
	}
}

// checkSealedLogs compares the logs that the engine will replay with their records. The error wraps ErrCorrupt.
func checkSealedLogs(fsys vfs.FS, root, dir string, oldest uint64) error {
	_, records, err := readSeal(fsys, root)
	if err != nil {
		return Typed("read "+SealFile, err)
	}
	for _, r := range records {
		if r.file < oldest {
			continue
		}
		err := r.check(fsys, fsys.PathJoin(dir, logName(r.file)))
		if errors.Is(err, base.ErrCorrupt) {
			return fmt.Errorf("%w. It had acknowledged writes: put it back, restore a backup, or start a node of a cluster with an empty directory. "+
				"To give up these writes, remove %s", err, fsys.PathJoin(root, SealFile))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// oldestLog returns the number of the oldest log that the engine needs according to its manifest. Older logs are kept for their space only.
// The number is 0 if the manifest is missing, which the engine reports.
func oldestLog(fsys vfs.FS, dir string) (oldest uint64, err error) {
	name, err := currentManifest(fsys, dir)
	if name == "" {
		return 0, err
	}
	f, err := fsys.Open(fsys.PathJoin(dir, name))
	if err == nil {
		oldest, err = readOldestLog(f)
		err = errors.Join(err, f.Close())
	}
	if IsUnreadable(err) {
		return 0, Typed("read the manifest", err)
	}
	return oldest, nil
}

// readOldestLog reads a manifest up to its first edit that is not whole, as the engine does.
func readOldestLog(manifest io.Reader) (oldest uint64, err error) {
	edits, buffered := record.NewReader(manifest, 0), bufio.NewReader(nil)
	for {
		edit, err := edits.Next()
		if err != nil {
			return oldest, err
		}
		buffered.Reset(edit)
		number, err := logOfEdit(buffered)
		if err == nil || errors.Is(err, io.EOF) {
			_, err = buffered.WriteTo(io.Discard)
		}
		if err != nil {
			return oldest, err
		}
		oldest = max(oldest, number)
	}
}

// The tags of the two optional fields with which an edit of a manifest begins, as in LevelDB.
const tagComparer, tagOldestLog = 1, 2

// logOfEdit returns the oldest log that is needed after an edit; 0 if the edit does not say.
func logOfEdit(edit *bufio.Reader) (uint64, error) {
	for {
		tag, err := edit.ReadByte()
		if err != nil || tag != tagComparer && tag != tagOldestLog {
			return 0, err
		}
		n, err := binary.ReadUvarint(edit)
		if err != nil || tag == tagOldestLog {
			return n, err
		}
		if _, err := edit.Discard(int(n)); err != nil {
			return 0, err
		}
	}
}

package diskio

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"

	"github.com/distributedcache/cache/internal/base"
)

// The engine replays whatever logs it finds, and would not notice that one was removed or truncated. So the seal has a second
// ring, with one slot for each of the latest logs. No write waits for these slots to be synced. A slot is written immediately after
// the first sync of its log and when the log is closed, and periodically by the Scrubber in between. A record was true
// when it was written, so a lost or outdated record never causes a false alarm.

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

// noteLog records a sync of a log in memory, and returns the record of the newest log. first is true if this is the first sync
// that covers any writes.
func (s *Seal) noteLog(d *fileDigest) (r sealRecord, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.log.file == d.number && d.size > logHeaderBytes { // a shorter log contains only its end-of-file chunk
		first = s.log.size == 0
		s.log.size, s.log.hash = d.size, d.hash.Sum64()
	}
	return s.log, first
}

// sealLog writes the record of a log to the seal, and reports whether it succeeded. It does not wait for disk space, because no
// write depends on the record.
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

// forgetLogs clears the ring of logs after the engine has opened. The records are obsolete: the engine has either flushed the
// earlier logs, or is new and will reuse their numbers.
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
			return fmt.Errorf("%w. It contained acknowledged writes: put it back, restore a backup or, in a cluster, restart the node with "+
				"an empty directory. To discard these writes, remove %s; "+
				"never start a cluster node from such a directory, but use cache.Recover to create a new cluster from it",
				err, fsys.PathJoin(root, SealFile))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

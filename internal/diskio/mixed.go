package diskio

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"

	"github.com/distributedcache/cache/internal/base"
)

// A copy into a directory that was used before leaves files of two engines, or of two times, each with sound checksums. The engine
// would follow the marker with the highest count, replay every log with a higher number, and delete the other files. The seal has
// a fixed name, so it belongs to one of the two, and shows the files of the other. Earlier files of the same engine, which a second
// rsync leaves, do no harm.

// errMixed returns the error for a file that does not belong to the others.
func errMixed(path string) error {
	return fmt.Errorf("%w: %s does not match the other files in its directory (was it copied from a running node, or into a non-empty directory?); "+
		"copy a stopped node's directory into an empty one, or restore a backup", base.ErrCorrupt, path)
}

// checkMarkers returns an error if a marker names a manifest that was sealed later than the manifest in use. No crash leaves that: a
// manifest is sealed before it gets its marker, and that marker outranks all others.
func checkMarkers(fsys vfs.FS, root, dir string, inUse sealRecord) error {
	names, err := fsys.List(dir)
	if err != nil {
		return Typed("list the markers", err)
	}
	records, _, err := readSeal(fsys, root)
	for _, name := range names {
		number, ok := manifestNumber(name)
		later := func(r sealRecord) bool { return r.file == number && r.serial > inUse.serial }
		if ok && strings.HasPrefix(name, MarkerPrefix) && slices.ContainsFunc(records, later) {
			return errMixed(fsys.PathJoin(dir, manifestName(inUse.file)))
		}
	}
	return Typed("read "+SealFile, err)
}

// firstWrite is the sequence number of the first write of an engine.
const firstWrite = 10

// checkUnsealedLogs returns an error if the writes in a log that the seal does not know do not follow on the writes before them. A
// power loss leaves unsealed logs too, but without a gap, unless the store has written during an excise. An excise takes one sequence
// number, which is in no log, and in the manifest only when the excise has ended.
func checkUnsealedLogs(fsys vfs.FS, root, dir string, start replayStart, exciseGaps bool) error {
	manifests, sealed, err := readSeal(fsys, root)
	if err != nil || len(manifests) == 0 { // an operator removes the seal to give up lost writes
		return Typed("read "+SealFile, err)
	}
	logs, err := wal.Scan(wal.Dir{FS: fsys, Dirname: dir})
	if IsUnreadable(err) {
		return Typed("list the logs", err)
	}
	logs = slices.DeleteFunc(logs, func(log wal.LogicalLog) bool { return uint64(log.Num) < start.oldestLog })
	unsealed := func(log wal.LogicalLog) bool {
		return !slices.ContainsFunc(sealed, func(r sealRecord) bool { return r.file == uint64(log.Num) })
	}
	hasOldestLog := len(logs) > 0 && uint64(logs[0].Num) == start.oldestLog // otherwise a gap is that log
	allowedGap := uint64(0)
	if exciseGaps && hasOldestLog {
		allowedGap = 1
	}
	for next := uint64(firstWrite); slices.ContainsFunc(logs, unsealed); logs = logs[1:] {
		first, end, err := writesOf(logs[0])
		if IsUnreadable(err) {
			return Typed("read the log", err)
		}
		follows := first >= next && first <= max(next, start.lastWrite+1)+allowedGap
		if first != 0 && unsealed(logs[0]) && !follows {
			return errMixed(fsys.PathJoin(dir, logName(uint64(logs[0].Num))))
		}
		next = max(next, end)
	}
	return nil
}

// writesOf returns the sequence numbers of the writes in a log, from first to before end, and the error that ended the reading.
// Both are 0 for a log without writes.
func writesOf(log wal.LogicalLog) (first, end uint64, err error) {
	r := log.OpenForRead()
	var buf [batchrepr.HeaderLen]byte
	for {
		batch, _, err := r.NextRecord()
		if err == nil {
			_, err = io.ReadFull(batch, buf[:])
		}
		if err != nil {
			return first, end, errors.Join(err, r.Close())
		}
		header, _ := batchrepr.ReadHeader(buf[:])
		if first == 0 {
			first = uint64(header.SeqNum)
		}
		end = uint64(header.SeqNum) + uint64(header.Count)
	}
}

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

// This file detects mixed directories. Copying a data directory over a used one leaves files of two engines, or of one engine
// at two points in time, all with valid checksums. The engine would follow the marker with the highest counter, replay every log
// with a higher number, and delete the other files. The seal has a fixed name, so it comes from only one of the two sets, and
// exposes the files of the other. Leftover older files of the same engine, as after a second rsync, are harmless.

// errMixed returns the error for a file that does not belong to the others.
func errMixed(path string) error {
	return fmt.Errorf("%w: %s does not match the other files in its directory (was it copied from a running node, or into a non-empty directory?); "+
		"copy a stopped node's directory into an empty one, or restore a backup", base.ErrCorrupt, path)
}

// checkMarkers returns an error if a marker names a manifest that was sealed later than the manifest in use. A crash cannot
// cause that: a manifest is sealed before its marker is created, and the newest marker takes precedence over all others.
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

// checkUnsealedLogs returns an error if a log that is not recorded in the seal does not continue the sequence numbers of the
// earlier writes. A power failure also leaves unsealed logs, but without a gap, unless the store wrote during an excise (Pebble's
// removal of a key range from its tables). An excise uses one sequence number, which appears in no log, and reaches the manifest
// only when the excise finishes. If exciseGaps is set, a gap of one is therefore accepted.
func checkUnsealedLogs(fsys vfs.FS, root, dir string, start replayStart, exciseGaps bool) error {
	manifests, sealed, err := readSeal(fsys, root)
	if err != nil || len(manifests) == 0 { // an operator may remove the seal to accept the loss of writes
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
	hasOldestLog := len(logs) > 0 && uint64(logs[0].Num) == start.oldestLog // otherwise a gap may be the writes of that missing log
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

// writesOf returns the range [first, end) of the sequence numbers in a log, and the error that stopped the reading. Both
// numbers are 0 for a log without writes.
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

package diskio

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// replayStart is the point from which an engine replays its logs, according to its manifest. A field is 0 if the manifest does
// not record it.
type replayStart struct {
	oldestLog uint64 // the first log to replay; older logs are kept only to reuse their space
	lastWrite uint64 // the highest sequence number at the time of the last edit
}

// findReplayStart reads the manifest in use. A missing manifest is no error, as the engine reports that.
func findReplayStart(fsys vfs.FS, dir string) (start replayStart, err error) {
	name, err := currentManifest(fsys, dir)
	if name == "" {
		return start, err
	}
	f, err := fsys.Open(fsys.PathJoin(dir, name))
	if err == nil {
		start, err = readReplayStart(f)
		err = errors.Join(err, f.Close())
	}
	if IsUnreadable(err) {
		return replayStart{}, Typed("read the manifest", err)
	}
	return start, nil
}

// readReplayStart reads a manifest up to its first incomplete edit, as the engine does. An edit is one record of the manifest.
func readReplayStart(manifest io.Reader) (start replayStart, err error) {
	edits, buffered := record.NewReader(manifest, 0), bufio.NewReader(nil)
	for {
		edit, err := edits.Next()
		if err != nil {
			return start, err
		}
		buffered.Reset(edit)
		next, err := readEditHead(buffered)
		if err == nil || errors.Is(err, io.EOF) {
			_, err = buffered.WriteTo(io.Discard)
		}
		if err != nil {
			return start, err
		}
		start = replayStart{max(start.oldestLog, next.oldestLog), max(start.lastWrite, next.lastWrite)}
	}
}

// The tags of the optional fields with which an edit begins, in their order. A number follows each tag.
const (
	tagComparer       = 1 // the number is the length of a name
	tagOldestLog      = 2
	tagNextFile       = 3
	tagRemovedBacking = 106
	tagCreatedBacking = 105 // has a second number
	tagLastWrite      = 4
)

// readEditHead reads the fields with which an edit begins.
func readEditHead(edit *bufio.Reader) (head replayStart, err error) {
	for err == nil {
		var tag byte
		var n uint64
		if tag, err = edit.ReadByte(); err == nil {
			n, err = binary.ReadUvarint(edit)
		}
		if err != nil {
			break
		}
		switch tag {
		case tagComparer:
			_, err = edit.Discard(int(n))
		case tagOldestLog:
			head.oldestLog = n
		case tagCreatedBacking:
			_, err = binary.ReadUvarint(edit)
		case tagLastWrite:
			head.lastWrite = n
		case tagNextFile, tagRemovedBacking:
		default:
			return head, nil
		}
	}
	return head, err
}

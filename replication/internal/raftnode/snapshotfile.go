package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// The file of a snapshot, as dragonboat writes it: a header, blocks that each end with their checksum, and a tail.
const (
	snapshotSuffix        = ".gbsnap"
	snapshotVersion       = 2
	snapshotHeaderBytes   = 1024
	snapshotBlockBytes    = 2 << 20
	snapshotChecksumBytes = crc32.Size
	snapshotTailBytes     = 16
	// emptySnapshotBytes is the size of a file that dragonboat has shrunk after it was installed: its only block has 16 bytes.
	emptySnapshotBytes = snapshotHeaderBytes + 16 + snapshotChecksumBytes + snapshotTailBytes
)

// snapshotPathParts is how many elements at the end of its path identify a snapshot: deployment,
// partition, replica, entry and file.
const snapshotPathParts = 5

// hasFile reports whether dragonboat reads a file for a snapshot.
func hasFile(snap raftpb.Snapshot) bool { return snap.Filepath != "" && !snap.Dummy }

// snapshotFile returns the path and the size of the file of a snapshot in the directory of a node; "" if there is none.
func snapshotFile(fsys storage.FS, dir string, snap raftpb.Snapshot) (path string, size int64, _ error) {
	if !hasFile(snap) {
		return "", 0, nil
	}
	// The node's directory may have moved since the path was recorded, so only the end of the path is used.
	parts := strings.Split(filepath.ToSlash(snap.Filepath), "/")
	parts = parts[max(0, len(parts)-snapshotPathParts):]
	path = fsys.PathJoin(append([]string{filesDirIn(fsys, dir), hostDir}, parts...)...)
	info, err := fsys.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", 0, nil
	}
	if err != nil {
		return "", 0, fmt.Errorf("%w: %w", base.ErrUnavailable, err)
	}
	return path, info.Size(), nil
}

// HasReceivedSnapshot reports whether the directory of a node has a complete snapshot that was received but is not yet installed.
// The files of snapshots that the node has taken itself, or has already installed, contain no data.
func HasReceivedSnapshot(fsys storage.FS, dir string, snap raftpb.Snapshot) (bool, error) {
	_, size, err := snapshotFile(fsys, dir, snap)
	return size > emptySnapshotBytes, err
}

// checkSnapshotFile returns an ErrCorrupt if the file of a snapshot is corrupt or missing. If dragonboat found the corruption
// while starting the replica, the whole node would fail.
func checkSnapshotFile(fsys storage.FS, dir string, snap raftpb.Snapshot) error {
	path, size, err := snapshotFile(fsys, dir, snap)
	if err != nil || !hasFile(snap) {
		return err
	}
	if path == "" {
		return fmt.Errorf("%w: the snapshot %s is missing; remove this replica and add the node again", base.ErrCorrupt, snap.Filepath)
	}
	f, err := fsys.Open(path)
	if err == nil {
		var r *snapshotReader
		if r, err = newSnapshotReader(f, path, size); err == nil {
			_, err = io.Copy(io.Discard, r)
		}
		_ = f.Close() // nothing was written
	}
	if err != nil && !errors.Is(err, base.ErrCorrupt) { // an encrypting file system may itself return ErrCorrupt
		return fmt.Errorf("%w: %w", base.ErrUnavailable, err)
	}
	return err
}

// snapshotReader reads a snapshot file up to its tail. It returns an ErrCorrupt instead of a header or block whose checksum is
// wrong, on which dragonboat would terminate the process.
type snapshotReader struct {
	file    io.Reader
	path    string
	left    int64  // bytes of blocks that have not been read from the file yet
	buf     []byte // has room for a block
	checked []byte // the part of buf that Read has not returned yet
}

// newSnapshotReader checks the header of a file, and returns a reader that begins with that header.
func newSnapshotReader(file io.Reader, path string, size int64) (*snapshotReader, error) {
	r := &snapshotReader{file: file, path: path, left: size - snapshotHeaderBytes - snapshotTailBytes}
	if size < emptySnapshotBytes {
		return nil, r.damaged()
	}
	r.buf = make([]byte, min(size, snapshotBlockBytes+snapshotChecksumBytes))
	return r, r.load(snapshotHeaderBytes, isValidHeader)
}

// Read implements io.Reader.
func (r *snapshotReader) Read(p []byte) (int, error) {
	if len(r.checked) == 0 {
		if r.left == 0 {
			return 0, io.EOF
		}
		if err := r.load(min(r.left, int64(len(r.buf))), isValidBlock); err != nil {
			return 0, err
		}
		r.left -= int64(len(r.checked))
	}
	n := copy(p, r.checked)
	r.checked = r.checked[n:]
	return n, nil
}

// load reads and checks the next part of the file.
func (r *snapshotReader) load(size int64, isValid func([]byte) bool) error {
	part := r.buf[:size]
	switch _, err := io.ReadFull(r.file, part); {
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || err == nil && !isValid(part):
		return r.damaged()
	case err != nil:
		return err
	}
	r.checked = part
	return nil
}

func (r *snapshotReader) damaged() error {
	return fmt.Errorf("%w: the snapshot %s is corrupt; remove this replica and add the node again", base.ErrCorrupt, r.path)
}

// isValidBlock checks a block: data and their checksum.
func isValidBlock(block []byte) bool {
	end := len(block) - snapshotChecksumBytes
	return end > 0 && crc32.ChecksumIEEE(block[:end]) == binary.BigEndian.Uint32(block[end:])
}

// isValidHeader checks a header: a length, a message, and its checksum, which is 0 in a file that was shrunk.
func isValidHeader(header []byte) (valid bool) {
	length, rest := binary.LittleEndian.Uint64(header), header[8:]
	if length > uint64(len(rest)-snapshotChecksumBytes) {
		return false
	}
	if sum := binary.BigEndian.Uint32(rest[length:]); sum != 0 && sum != crc32.ChecksumIEEE(rest[:length]) {
		return false
	}
	defer func() { valid = recover() == nil && valid }() // the decoder trusts its input
	var h raftpb.SnapshotHeader
	return h.Unmarshal(rest[:length]) == nil &&
		h.Version == snapshotVersion && h.ChecksumType == raftpb.CRC32IEEE && h.CompressionType == raftpb.NoCompression
}

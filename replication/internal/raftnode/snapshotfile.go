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
	// The directory may have had another name then.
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

// HasReceivedSnapshot reports whether the directory of a node has a whole snapshot that was received and not yet
// installed. Snapshots that the node has taken itself are empty, as are those it has installed.
func HasReceivedSnapshot(fsys storage.FS, dir string, snap raftpb.Snapshot) (bool, error) {
	_, size, err := snapshotFile(fsys, dir, snap)
	return size > emptySnapshotBytes, err
}

// checkSnapshotFile returns an ErrCorrupt if the file of a snapshot is damaged or missing. dragonboat reads the file when the replica
// starts, and would end the process.
func checkSnapshotFile(fsys storage.FS, dir string, snap raftpb.Snapshot) error {
	path, size, err := snapshotFile(fsys, dir, snap)
	if err != nil || !hasFile(snap) {
		return err
	}
	if path == "" {
		return fmt.Errorf("%w: the snapshot %s is missing; remove this replica and add the node anew", base.ErrCorrupt, snap.Filepath)
	}
	sound := false
	f, err := fsys.Open(path)
	if err == nil {
		sound, err = isSoundSnapshot(f, size)
		_ = f.Close() // nothing was written
	}
	switch {
	case errors.Is(err, base.ErrCorrupt): // says the file system that decrypts
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", base.ErrUnavailable, err)
	case !sound:
		return fmt.Errorf("%w: the snapshot %s is damaged; remove this replica and add the node anew", base.ErrCorrupt, path)
	}
	return nil
}

// isSoundSnapshot reads a file of a size, and reports whether dragonboat can.
func isSoundSnapshot(r io.Reader, size int64) (bool, error) {
	if size < emptySnapshotBytes {
		return false, nil
	}
	buf := make([]byte, min(size, snapshotBlockBytes+snapshotChecksumBytes))
	if _, err := io.ReadFull(r, buf[:snapshotHeaderBytes]); err != nil || !isSoundHeader(buf[:snapshotHeaderBytes]) {
		return false, err
	}
	for left := size - snapshotHeaderBytes - snapshotTailBytes; left > 0; left -= int64(len(buf)) {
		block := buf[:min(left, int64(len(buf)))]
		if _, err := io.ReadFull(r, block); err != nil {
			return false, err
		}
		end := len(block) - snapshotChecksumBytes
		if end <= 0 || crc32.ChecksumIEEE(block[:end]) != binary.BigEndian.Uint32(block[end:]) {
			return false, nil
		}
	}
	return true, nil
}

// isSoundHeader checks a header: a length, a message, and its checksum, which is 0 in a file that was shrunk.
func isSoundHeader(header []byte) (sound bool) {
	length, rest := binary.LittleEndian.Uint64(header), header[8:]
	if length > uint64(len(rest)-snapshotChecksumBytes) {
		return false
	}
	if sum := binary.BigEndian.Uint32(rest[length:]); sum != 0 && sum != crc32.ChecksumIEEE(rest[:length]) {
		return false
	}
	defer func() { sound = recover() == nil && sound }() // the decoder trusts its input
	var h raftpb.SnapshotHeader
	return h.Unmarshal(rest[:length]) == nil &&
		h.Version == snapshotVersion && h.ChecksumType == raftpb.CRC32IEEE && h.CompressionType == raftpb.NoCompression
}

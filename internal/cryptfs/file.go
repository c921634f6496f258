package cryptfs

import (
	"crypto/cipher"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// writeBytes limits the size of the buffer in which a file encrypts a write.
const writeBytes = 64 << 10

// file is an encrypted file that is open.
type file struct {
	vfs.File
	key fileKey
	// appends is true if the file was opened by Create or ReuseForWrite. The position of the underlying file then follows the
	// header, so its Write can be used. Otherwise all writes use WriteAt.
	appends bool
	// empty is true if the file has no header and no contents, as after a power failure. Such a file is only read.
	empty bool

	rpos, wpos int64
	// out is the keystream for writes, positioned at the offset outAt. It is nil before the first write.
	out   cipher.Stream
	outAt int64
	buf   []byte
}

// Read implements vfs.File.
func (f *file) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	n, err := f.ReadAt(p, f.rpos)
	f.rpos += int64(n)
	if n > 0 && err == io.EOF {
		err = nil
	}
	return n, err
}

// ReadAt implements vfs.File.
func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if f.empty {
		return 0, io.EOF
	}
	n, err := f.File.ReadAt(p, off+headerBytes)
	if n > 0 {
		f.key.stream(off).XORKeyStream(p[:n], p[:n])
	}
	return n, err
}

// Write implements vfs.File.
func (f *file) Write(p []byte) (int, error) {
	n, err := f.write(p, f.wpos, f.appends)
	f.wpos += int64(n)
	return n, err
}

// WriteAt implements vfs.File.
func (f *file) WriteAt(p []byte, off int64) (int, error) { return f.write(p, off, false) }

// write encrypts p and writes it at the offset off. It does not modify p, because the caller retries if the disk is full.
func (f *file) write(p []byte, off int64, appends bool) (done int, err error) {
	for done < len(p) && err == nil {
		part, at := p[done:min(len(p), done+writeBytes)], off+int64(done)
		if f.out == nil || f.outAt != at {
			f.out = f.key.stream(at)
		}
		if cap(f.buf) < len(part) {
			f.buf = make([]byte, max(len(part), 4<<10))
		}
		buf, n := f.buf[:len(part)], 0
		f.out.XORKeyStream(buf, part)
		f.outAt = at + int64(len(part))
		if appends {
			n, err = f.File.Write(buf)
		} else {
			n, err = f.File.WriteAt(buf, at+headerBytes)
		}
		done += n
	}
	return done, err
}

// Preallocate implements vfs.File.
func (f *file) Preallocate(offset, length int64) error {
	return f.File.Preallocate(offset+headerBytes, length)
}

// SyncTo implements vfs.File.
func (f *file) SyncTo(length int64) (fullSync bool, err error) {
	return f.File.SyncTo(length + headerBytes)
}

// Prefetch implements vfs.File.
func (f *file) Prefetch(offset, length int64) error {
	return f.File.Prefetch(offset+headerBytes, length)
}

// Stat implements vfs.File.
func (f *file) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	if f.empty {
		return contentsInfo{info, 0}, nil
	}
	return plaintextInfo(info), nil
}

// plaintextInfo returns the info of an encrypted file with the size of its plaintext, which excludes the header.
func plaintextInfo(info vfs.FileInfo) vfs.FileInfo {
	return contentsInfo{info, max(info.Size()-headerBytes, 0)}
}

type contentsInfo struct {
	vfs.FileInfo
	size int64
}

// Size implements vfs.FileInfo.
func (i contentsInfo) Size() int64 { return i.size }

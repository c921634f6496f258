package cryptfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// fileSystem is a vfs.FS that encrypts all files except those for which Plain is true.
type fileSystem struct {
	vfs.FS
	keys *Keys
}

// Plain reports whether a file is always stored unencrypted. These are the files that must be read before the keys are
// available, and those that hold no user data and are overwritten in place.
func Plain(path string) bool {
	name := path[strings.LastIndexAny(path, `/\`)+1:]
	switch strings.TrimSuffix(strings.TrimSuffix(name, ".tmp"), diskio.CopySuffix) {
	case KeysFile, diskio.LockFile, diskio.SealFile, "IDENTITY":
		return true
	}
	return strings.HasPrefix(name, diskio.MarkerPrefix) // a marker is empty: only its name matters
}

// create writes a header to f, which is positioned at its start, and returns it as an encrypted file. If durable is set, the
// header is synced. The caller must have checked that s has a current key. f is closed on failure.
func (s *keyState) create(f vfs.File, durable bool) (vfs.File, error) {
	header, key, err := s.newHeader()
	if err == nil {
		_, err = f.Write(header[:])
	}
	if err == nil && durable {
		err = diskio.Sync(f.SyncData)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &file{File: f, key: key, appends: true}, nil
}

// Create implements vfs.FS.
func (c *fileSystem) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if !isTable(name) {
		return c.createFile(name, category)
	}
	path := c.keys.resolvePath(name)
	c.keys.open.Store(path, nil)
	f, err := c.createFile(name, category)
	if err != nil {
		c.keys.open.Delete(path)
		return nil, err
	}
	return &tableFile{f, c.keys, path}, nil
}

func (c *fileSystem) createFile(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := c.FS.Create(name, category)
	s := c.keys.state.Load()
	if err != nil || Plain(name) || s.current == 0 {
		return f, err
	}
	// The header of a log is synced at once. A log is read after a crash even if it was never synced, so its contents could
	// otherwise survive without the header.
	return s.create(f, strings.HasSuffix(name, ".log"))
}

// ReuseForWrite implements vfs.FS. The file gets a new header and key, so its old contents decrypt to garbage. That is harmless,
// because the engine already ignores whatever follows its own writes in a reused log. The header is synced: otherwise a power
// failure could bring back the old header, after its data key has been dropped as unused.
func (c *fileSystem) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	s := c.keys.state.Load()
	if s.current == 0 { // encryption is off, and an old header would make the new contents look encrypted
		_ = c.FS.Remove(oldname) // an earlier attempt may have removed it
		return c.FS.Create(newname, category)
	}
	f, err := diskio.Reuse(c.FS, oldname, newname, category)
	if err != nil {
		return nil, err
	}
	return s.create(f, true)
}

// Open implements vfs.FS.
func (c *fileSystem) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if isTable(name) {
		return c.openTable(name, opts)
	}
	return c.openFile(name, opts)
}

func (c *fileSystem) openFile(name string, opts []vfs.OpenOption) (vfs.File, error) {
	f, err := c.FS.Open(name, opts...)
	if err != nil || Plain(name) {
		return f, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if info.IsDir() {
		return f, nil
	}
	opened, err := c.open(name, f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return opened, nil
}

// open reads the header of f, and returns a file that decrypts f, or f itself if it is not encrypted.
func (c *fileSystem) open(name string, f vfs.File) (vfs.File, error) {
	start, err := readStart(f)
	if err != nil {
		return nil, err
	}
	state := c.keys.state.Load()
	form, err := formOf(f, start, state.plain)
	if err == nil && form == formEncrypted {
		var key fileKey
		if key, err = readHeader(cipherCTR, start, state.keys); err == nil {
			return &file{File: f, key: key}, nil
		}
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", name, err)
	case form == formBlank:
		return &file{File: f, empty: true}, nil
	}
	return f, nil
}

// OpenReadWrite implements vfs.FS.
func (c *fileSystem) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := c.FS.OpenReadWrite(name, category, opts...)
	if err != nil || Plain(name) {
		return f, err
	}
	opened, err := c.open(name, f)
	if e, ok := opened.(*file); ok && e.empty {
		opened, err = c.begin(f)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return opened, nil
}

// begin writes a header to an empty file that was opened by OpenReadWrite, unless encryption is turned off.
func (c *fileSystem) begin(f vfs.File) (vfs.File, error) {
	s := c.keys.state.Load()
	if s.current == 0 {
		return f, nil
	}
	header, key, err := s.newHeader()
	if err == nil {
		_, err = f.WriteAt(header[:], 0)
	}
	return &file{File: f, key: key}, err
}

// Stat implements vfs.FS.
func (c *fileSystem) Stat(name string) (vfs.FileInfo, error) {
	info, err := c.FS.Stat(name)
	if err != nil || info.IsDir() || Plain(name) {
		return info, err
	}
	if c.keys.state.Load().plain {
		f, err := c.FS.Open(name)
		if err != nil {
			return nil, err
		}
		start, err := readStart(f)
		if err = errors.Join(err, f.Close()); err != nil || len(start) < headerBytes || !resemblesMagic(start) {
			return info, err
		}
	}
	return plaintextInfo(info), nil
}

// Lock implements vfs.FS.
func (c *fileSystem) Lock(name string) (io.Closer, error) { return diskio.Lock(c.FS, name) }

// Unwrap implements vfs.FS.
func (c *fileSystem) Unwrap() vfs.FS { return c.FS }

// readStart returns the first headerBytes bytes of a file, or the whole file if it is shorter.
func readStart(f vfs.File) ([]byte, error) {
	start := make([]byte, headerBytes)
	n, err := f.ReadAt(start, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return start[:n], err
}

// form classifies a file by its first bytes.
type form int

const (
	formEncrypted form = iota
	formPlain
	formBlank // the power failed before the file had a header
)

// formOf returns the form of f, whose first bytes are start. plain is whether unencrypted files are accepted. If they are not,
// the error wraps ErrCorrupt for an unencrypted file, and for a file whose header was lost.
func formOf(f vfs.File, start []byte, plain bool) (form, error) {
	switch {
	case len(start) == 0:
		return formBlank, nil
	case len(start) == headerBytes && resemblesMagic(start):
		return formEncrypted, nil
	case plain: // even if it starts with zeros: a power failure can lose the start of a log and keep the rest
		return formPlain, nil
	case len(start) == headerBytes && isZero(start):
		return formBlank, onlyZeros(f)
	case isZero(start), len(start) < headerBytes && strings.HasPrefix(magic, string(start[:min(len(start), len(magic))])):
		return formBlank, nil
	}
	return 0, fmt.Errorf("%w: unencrypted file in an encrypted directory", base.ErrCorrupt)
}

// resemblesMagic reports whether start begins with the magic of a header, allowing for one corrupt byte.
func resemblesMagic(start []byte) bool {
	same := 0
	for i := range len(magic) {
		if start[i] == magic[i] {
			same++
		}
	}
	return same >= len(magic)-1
}

// onlyZeros returns an error unless the whole file consists of zeros. It is called for a file with zeros in place of a header.
// The header is written first, so any other contents show that a header existed and was lost.
func onlyZeros(f vfs.File) error {
	buf := make([]byte, 64<<10)
	for off := int64(0); ; {
		n, err := f.ReadAt(buf, off)
		if !isZero(buf[:n]) {
			return fmt.Errorf("%w: the header of an encrypted file is missing", base.ErrCorrupt)
		}
		if off += int64(n); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func isZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

package archive

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
)

// manifestTemp is the name under which the manifest is written before it is renamed.
const manifestTemp = ManifestName + ".tmp"

// syncEveryBytes limits how much of a file may remain unsynced in the page cache. A larger backlog would delay the log syncs of
// the store that is being backed up.
const syncEveryBytes = 1 << 20

// Output is a backup file that is open for writing.
type Output interface {
	io.Writer
	Sync() error
	Close() error
}

// CreateFunc creates a file that must not exist yet.
type CreateFunc func(root *os.Root, name string) (Output, error)

// createFile is the CreateFunc of the operating system. Only the owner may
// read a backup.
func createFile(root *os.Root, name string) (Output, error) {
	return root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

// Builder writes one backup. Add the files in shard order, with the node's own file last, and then call Commit, or Abort after an
// error. It is not safe for concurrent use.
type Builder struct {
	bytes  int64 // set by Commit
	dir    string
	root   *os.Root
	create CreateFunc
	made   []string // directories that were created, outermost first
	names  []string // files that were created
	files  []File
	// key encrypts all files, unless it is nil. keys are its wrapped forms, which are stored in the manifest.
	key  []byte
	keys Keys
}

// Encrypt makes the builder encrypt the backup with key, and store keys, its wrapped forms, in the manifest. Call it before adding
// the first file.
func (b *Builder) Encrypt(key []byte, keys Keys) { b.key, b.keys = key, keys }

// sealedOutput encrypts what is written to an Output.
type sealedOutput struct {
	*cryptfs.SealWriter
	out Output
}

// Sync implements Output.
func (s sealedOutput) Sync() error { return s.out.Sync() }

// Close implements Output. It writes the last encrypted segment, and therefore syncs the file again.
func (s sealedOutput) Close() error {
	err := s.SealWriter.Close()
	if err == nil {
		err = s.out.Sync()
	}
	return errors.Join(err, s.out.Close())
}

// Create starts a backup in dir, which must be missing or empty. It creates missing parent directories. create, if not nil,
// replaces the function that creates files, which lets tests inject failures.
func Create(dir string, create CreateFunc) (*Builder, error) {
	if dir == "" {
		return nil, fmt.Errorf("%w: a backup requires a directory", base.ErrInvalid)
	}
	if create == nil {
		create = createFile
	}
	b := &Builder{dir: filepath.Clean(dir), create: create}
	if err := b.begin(); err != nil {
		b.removeDirs()
		return nil, diskio.Typed("backup to "+b.dir, err)
	}
	return b, nil
}

func (b *Builder) begin() (err error) {
	if err := b.makeDir(b.dir); err != nil {
		return err
	}
	if b.root, err = os.OpenRoot(b.dir); err != nil {
		return err
	}
	names, err := list(b.root, 1)
	if err == nil && len(names) > 0 {
		err = fmt.Errorf("%w: a backup requires a new or empty directory, but %s contains %.80q", base.ErrInvalid, b.dir, names[0])
	}
	if err != nil {
		_ = b.root.Close()
	}
	return err
}

// makeDir creates a directory and its missing parents, durably.
func (b *Builder) makeDir(dir string) error {
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		return fmt.Errorf("%w: %s is not a directory", base.ErrInvalid, dir)
	}
	parent := filepath.Dir(dir)
	if !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := b.makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	b.made = append(b.made, dir)
	return diskio.SyncDir(diskio.OS(), parent)
}

// FileWriter writes one file of a backup.
type FileWriter struct {
	b        *Builder
	out      Output
	shard    base.ShardID
	hash     hash.Hash
	bytes    int64
	unsynced int64
}

// File creates the file of the next shard. Close it before creating the next file.
func (b *Builder) File(shard base.ShardID) (*FileWriter, error) {
	name := FileName(shard)
	out, err := b.create(b.root, name)
	if err != nil {
		return nil, b.fault(name, err)
	}
	b.names = append(b.names, name)
	if b.key != nil {
		w, err := cryptfs.NewSealWriter(out, b.key)
		if err != nil {
			return nil, b.fault(name, errors.Join(err, out.Close()))
		}
		out = sealedOutput{w, out}
	}
	return &FileWriter{b: b, out: out, shard: shard, hash: sha256.New()}, nil
}

// Write appends to the file.
func (f *FileWriter) Write(p []byte) (int, error) {
	n, err := f.out.Write(p)
	f.hash.Write(p[:n])
	f.bytes += int64(n)
	f.unsynced += int64(n)
	if err == nil && f.unsynced >= syncEveryBytes {
		f.unsynced = 0
		err = f.out.Sync()
	}
	if err != nil {
		return n, f.b.fault(FileName(f.shard), err)
	}
	return n, nil
}

// Close makes the file durable and adds it to the manifest, with the entry count and the digest of its stream.
func (f *FileWriter) Close(entries int64, digest []byte) error {
	if err := errors.Join(f.out.Sync(), f.out.Close()); err != nil {
		return f.b.fault(FileName(f.shard), err)
	}
	f.b.files = append(f.b.files, File{
		Name:    FileName(f.shard),
		Shard:   f.shard,
		Bytes:   f.bytes,
		Entries: entries,
		SHA256:  hex.EncodeToString(f.hash.Sum(nil)),
		Digest:  hex.EncodeToString(digest),
	})
	return nil
}

// Discard closes the file without adding it; Abort removes it.
func (f *FileWriter) Discard() { _ = f.out.Close() }

// Commit completes the backup by writing the manifest m, whose Files it fills in. Once Commit has returned nil, the backup is
// complete and durable.
func (b *Builder) Commit(m Manifest) error {
	m.Files = b.files
	data, err := m.Encode()
	if err == nil && b.key != nil {
		data, err = encryptManifest(&m, data, b.key, b.keys)
	}
	if err != nil {
		return err
	}
	// The directory entries of the files must be durable before that of the manifest.
	if err := b.syncDir(); err != nil {
		return err
	}
	b.names = append(b.names, manifestTemp, ManifestName)
	if err := b.replaceManifest(data); err != nil {
		return err
	}
	if err := b.syncDir(); err != nil {
		return err
	}
	for _, name := range b.names {
		if info, err := b.root.Stat(name); err == nil { // fails for manifestTemp, which was renamed
			b.bytes += info.Size()
		}
	}
	_ = b.root.Close()
	return nil
}

// Bytes returns the size of the files of a committed backup.
func (b *Builder) Bytes() int64 { return b.bytes }

// replaceManifest atomically replaces the manifest with data. A call of syncDir then makes that durable.
func (b *Builder) replaceManifest(data []byte) error {
	err := b.writeManifest(data)
	if err == nil {
		err = b.root.Rename(manifestTemp, ManifestName)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrExist) { // a temporary file that already existed belongs to another call
			_ = b.root.Remove(manifestTemp) // if this fails, a later Rekey removes the file
		}
		return b.fault(ManifestName, err)
	}
	return nil
}

// syncDir syncs the directory, which makes its entries durable.
func (b *Builder) syncDir() error { return b.fault(".", diskio.SyncDir(diskio.OS(), b.dir)) }

func (b *Builder) writeManifest(data []byte) error {
	out, err := b.create(b.root, manifestTemp)
	if err != nil {
		return err
	}
	_, err = out.Write(data)
	if err == nil {
		err = out.Sync()
	}
	return errors.Join(err, out.Close())
}

// Abort removes everything that was written, as far as that is possible. Call
// it after any error, with every file closed.
func (b *Builder) Abort() {
	for _, name := range slices.Backward(b.names) { // the manifest first
		_ = b.root.Remove(name)
	}
	_ = b.root.Close()
	b.removeDirs()
}

func (b *Builder) removeDirs() {
	for _, dir := range slices.Backward(b.made) {
		if os.Remove(dir) != nil { // not empty: another process uses it
			return
		}
	}
}

func (b *Builder) fault(name string, err error) error {
	return diskio.Typed("backup file "+filepath.Join(b.dir, name), err)
}

// list returns up to limit names in the directory, unsorted. It omits the entries of an empty volume (see diskio.IsVolumeEntry).
func list(root *os.Root, limit int) (names []string, _ error) {
	d, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	for err == nil && len(names) < limit {
		var more []string
		more, err = d.Readdirnames(limit - len(names))
		names = append(names, slices.DeleteFunc(more, diskio.IsVolumeEntry)...)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return names, errors.Join(err, d.Close())
}

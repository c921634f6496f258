package archive

import (
	"context"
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
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
)

// maxExtraNames limits how many unexpected files are listed and reported, because a directory may have any number of them.
const maxExtraNames = 16

// Archive is a backup that is open for reading. Its manifest has been verified, and Verify checks its files.
type Archive struct {
	dir      string
	root     *os.Root
	manifest Manifest
	unwrap   Unwrap
	key      []byte // the key of the backup; nil if it is not encrypted
}

// Unwrap decrypts the wrapped key of an encrypted backup with a master key.
type Unwrap func(wrapped []byte) (key []byte, err error)

// Open reads the manifest of the backup in dir. unwrap is needed only for an encrypted backup. The error wraps ErrCorrupt if the
// manifest is corrupt or missing. It wraps ErrInvalid if dir holds no backup, if the backup has an unsupported version, or if it is
// encrypted and unwrap is nil.
func Open(dir string, unwrap Unwrap) (*Archive, error) {
	dir = filepath.Clean(dir)
	info, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is not a backup: it does not exist", base.ErrInvalid, dir)
	}
	if err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%w: %s is not a backup: it is not a directory", base.ErrInvalid, dir)
	}
	if err != nil {
		return nil, diskio.Typed("backup "+dir, err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, diskio.Typed("backup "+dir, err)
	}
	a := &Archive{dir: dir, root: root, unwrap: unwrap}
	if err := a.readManifest(); err != nil {
		_ = root.Close()
		return nil, diskio.Typed("backup "+dir, err)
	}
	return a, nil
}

func (a *Archive) readManifest() error {
	f, err := a.root.Open(ManifestName)
	if errors.Is(err, fs.ErrNotExist) {
		return a.noManifest()
	}
	if err != nil {
		return err
	}
	data, err := io.ReadAll(io.LimitReader(f, MaxManifestBytes+1))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if data, a.key, err = decryptManifest(data, a.unwrap); err == nil {
		a.manifest, err = DecodeManifest(data)
	}
	if err != nil {
		return fmt.Errorf("backup %s: %w", a.dir, err)
	}
	return nil
}

// noManifest returns the error for a directory without a manifest. It distinguishes a corrupt or unfinished backup from a
// directory that is not a backup.
func (a *Archive) noManifest() error {
	names, err := list(a.root, 2*base.MaxShards)
	if err != nil {
		return err
	}
	if slices.Contains(names, FileName(0)) || slices.Contains(names, manifestTemp) {
		return fmt.Errorf("%w: backup %s: %s is missing: the backup is incomplete, corrupt, or currently being written or removed",
			base.ErrCorrupt, a.dir, ManifestName)
	}
	if slices.Contains(names, diskio.SealFile) {
		return fmt.Errorf("%w: %s is a data directory, not a backup: open it, or recover from it if its cluster is lost", base.ErrInvalid, a.dir)
	}
	return fmt.Errorf("%w: %s is not a backup: it has no %s", base.ErrInvalid, a.dir, ManifestName)
}

// Manifest returns the manifest. Its Files must not be changed.
func (a *Archive) Manifest() Manifest { return a.manifest }

// Encrypted reports whether the backup is encrypted, and so authenticated.
func (a *Archive) Encrypted() bool { return a.key != nil }

// Close releases the directory.
func (a *Archive) Close() error { return a.root.Close() }

// DamageError lists everything that is wrong with a backup. It wraps
// ErrCorrupt.
type DamageError struct {
	Dir      string
	Problems []string // each names a file
}

// Error returns the first 20 problems on one line.
func (e *DamageError) Error() string {
	const shown = 20
	text := fmt.Sprintf("%v: backup %s: %s", base.ErrCorrupt, e.Dir, strings.Join(e.Problems[:min(len(e.Problems), shown)], "; "))
	if more := len(e.Problems) - shown; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}

// Unwrap returns ErrCorrupt.
func (e *DamageError) Unwrap() error { return base.ErrCorrupt }

// Inspect is a callback that reads one file to its end, and returns an error if the contents are invalid. It need not check the
// file's size and checksum.
type Inspect func(f File, contents io.Reader) error

// Verify reads the whole backup. It compares the directory listing, and the size and checksum of each file, with the manifest, and
// passes each file to inspect. It continues after a problem, so that the error, a *DamageError, lists every missing, corrupt or
// unexpected file. An error that is not the fault of the backup, such as a canceled ctx, stops it at once. If the backup was removed
// during the call, the error wraps ErrConflict.
func (a *Archive) Verify(ctx context.Context, inspect Inspect) error {
	err := a.verifyAll(ctx, inspect)
	if err == nil || ctx.Err() != nil {
		return err
	}
	if _, missing := a.root.Lstat(ManifestName); errors.Is(missing, fs.ErrNotExist) { // removing a backup starts with its manifest
		return fmt.Errorf("%w: backup %s was removed while it was being read; use another one, and copy it first if a schedule deletes old backups", base.ErrConflict, a.dir)
	}
	return err
}

func (a *Archive) verifyAll(ctx context.Context, inspect Inspect) error {
	damage := &DamageError{Dir: a.dir}
	if err := a.checkNames(damage); err != nil {
		return err
	}
	for _, f := range a.manifest.Files {
		if ctx.Err() != nil {
			return base.ContextEndedError(ctx)
		}
		switch err := a.verify(f, inspect, damage); {
		case errors.Is(err, base.ErrCorrupt):
			damage.add(f.Name, "%v", err)
		case err != nil:
			return err
		}
	}
	if len(damage.Problems) > 0 {
		return damage
	}
	return nil
}

func (e *DamageError) add(name, format string, args ...any) {
	e.Problems = append(e.Problems, name+": "+fmt.Sprintf(format, args...))
}

// checkNames reports files that the manifest does not list.
func (a *Archive) checkNames(damage *DamageError) error {
	known := map[string]bool{ManifestName: true, manifestTemp: true} // an interrupted Rekey leaves manifestTemp
	for _, f := range a.manifest.Files {
		known[f.Name] = true
	}
	names, err := list(a.root, 2*len(known)+maxExtraNames) // macOS may have added a hidden file for each file
	if err != nil {
		return diskio.Typed("backup "+a.dir, err)
	}
	slices.Sort(names)
	for _, name := range names {
		if !known[name] && !diskio.IsForeign(name) {
			damage.add(fmt.Sprintf("%.80q", name), "does not belong to the backup; move it elsewhere")
		}
	}
	return nil
}

// verify passes the contents of one file to inspect, and checks its size and checksum. It adds the faults of the file to damage,
// including an error from inspect that wraps ErrCorrupt or ErrInvalid.
func (a *Archive) verify(f File, inspect Inspect, damage *DamageError) error {
	file, err := a.open(f, damage)
	if file == nil {
		return err
	}
	contents := io.Reader(file)
	if a.key != nil {
		contents, err = cryptfs.NewSealReader(file, a.key)
		if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
			return errors.Join(diskio.Typed("backup file "+filepath.Join(a.dir, f.Name), err), file.Close())
		}
		if err != nil {
			damage.add(f.Name, "%v", err)
			return file.Close()
		}
	}
	r := &hashReader{r: contents, hash: sha256.New()}
	inspectErr := inspect(f, r)
	if inspectErr != nil && r.err == nil && !errors.Is(inspectErr, base.ErrCorrupt) && !errors.Is(inspectErr, base.ErrInvalid) {
		_ = file.Close()
		return inspectErr
	}
	_, drainErr := io.Copy(io.Discard, r)
	if err := errors.Join(r.err, drainErr, file.Close()); err != nil {
		return diskio.Typed("backup file "+filepath.Join(a.dir, f.Name), err)
	}
	if got := hex.EncodeToString(r.hash.Sum(nil)); got != f.SHA256 {
		damage.add(f.Name, "its checksum does not match")
	}
	if inspectErr != nil {
		damage.add(f.Name, "%v", inspectErr)
	}
	return nil
}

// open opens a file of the backup. If the file is missing or has the wrong type or size, open adds that to damage and returns nil.
func (a *Archive) open(f File, damage *DamageError) (file *os.File, err error) {
	info, err := a.root.Lstat(f.Name)
	size := f.Bytes
	if a.key != nil {
		size = cryptfs.SealedBytes(size)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		damage.add(f.Name, "is missing")
		return nil, nil
	case err != nil:
	case !info.Mode().IsRegular():
		damage.add(f.Name, "is not a regular file")
	case info.Size() != size:
		damage.add(f.Name, "has %d bytes instead of %d", info.Size(), size)
	default:
		file, err = a.root.Open(f.Name)
	}
	return file, diskio.Typed("backup file "+filepath.Join(a.dir, f.Name), err)
}

// hashReader hashes what is read through it.
type hashReader struct {
	r    io.Reader
	hash hash.Hash
	err  error // the last error from r, other than io.EOF
}

func (h *hashReader) Read(p []byte) (int, error) {
	n, err := h.r.Read(p)
	h.hash.Write(p[:n])
	if err != nil && !errors.Is(err, io.EOF) {
		h.err = err
	}
	return n, err
}

package cryptfs

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// A key rotation creates a new data key, which encrypts all files written from then on. It also re-encrypts the tables while the
// engine is running. That is safe because tables are immutable, and their open readers switch to the new copy. The few other files
// may be open for writing, so they are re-encrypted when the directory is next opened. Unused keys are dropped at that point.

// rewriteSuffix is appended to the name of a re-encrypted copy until the copy replaces the original.
const rewriteSuffix = ".rekeyed"

const (
	// rotationBytesPerSecond limits the rate of a rotation, to leave most of the disk's bandwidth for requests.
	rotationBytesPerSecond = 80 << 20
	// rotationSyncBytes is how much of a copy is written between two syncs, so that a log sync never waits for a whole table.
	rotationSyncBytes = 1 << 20
)

// paced is a writer that is limited to rotationBytesPerSecond.
type paced struct {
	io.Writer
	limiter *diskio.Limiter
}

// Write implements io.Writer.
func (p paced) Write(b []byte) (int, error) {
	p.limiter.Wait(nil, len(b))
	return p.Writer.Write(b)
}

// isTable reports whether path names a data file of the engine. Such files are immutable once written.
func isTable(path string) bool {
	return strings.HasSuffix(path, ".sst") || strings.HasSuffix(path, ".blob")
}

// keyedFile describes a file in the data directory, and the key that its header names.
type keyedFile struct {
	path  string
	id    uint32 // the ID of the data key; 0 if the file is not encrypted
	blank bool
	bytes int64
}

// files calls fn for each file that may be encrypted. It walks only the node's own subdirectories. Files at the top level of
// the data directory are unencrypted or belong to other programs, and other subdirectories may belong to other programs too.
func (k *Keys) files(fn func(keyedFile) error) error {
	names, err := k.fsys.List(k.dir)
	for _, name := range names {
		if err == nil && (name == "data" || name == "cluster" || name == "raft" || strings.HasPrefix(name, "raft-")) {
			err = k.walk(k.fsys.PathJoin(k.dir, name), fn)
		}
	}
	return err
}

// walk calls fn for each file below a directory that may be encrypted.
func (k *Keys) walk(dir string, fn func(keyedFile) error) error {
	names, err := k.fsys.List(dir)
	if err != nil {
		return err
	}
	for _, name := range slices.DeleteFunc(names, diskio.IsForeign) {
		path := k.fsys.PathJoin(dir, name)
		info, err := k.fsys.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && !info.IsDir() && Plain(path):
			continue
		case err == nil && info.IsDir():
			err = k.walk(path, fn)
		case err == nil:
			var f keyedFile
			if f, err = k.inspectFile(path); err == nil {
				f.bytes = info.Size()
				err = fn(f)
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the engine may remove files during the walk
			return err
		}
	}
	return nil
}

// inspectFile reads the header of a file to find out which data key encrypts it.
func (k *Keys) inspectFile(path string) (keyedFile, error) {
	f, err := k.fsys.Open(path)
	if err != nil {
		return keyedFile{}, err
	}
	start, err := readStart(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return keyedFile{}, err
	}
	file := keyedFile{path: path, blank: isZero(start) && (len(start) < headerBytes || !k.state.Load().plain)} // see formOf
	if len(start) == headerBytes && resemblesMagic(start) {
		file.id = binary.BigEndian.Uint32(start[12:])
	}
	return file, nil
}

// KeyInfo describes a data key of a directory.
type KeyInfo struct {
	ID      uint32 // 0 represents unencrypted files
	Created time.Time
	Files   int
	Bytes   int64
}

// Info returns the keys, and how much is encrypted with each.
func (k *Keys) Info() ([]KeyInfo, error) {
	record := k.record.Load()
	infos := map[uint32]*KeyInfo{}
	for _, key := range record.Keys {
		infos[key.ID] = &KeyInfo{ID: key.ID, Created: key.Created}
	}
	err := k.files(func(f keyedFile) error {
		if f.blank || strings.HasSuffix(f.path, rewriteSuffix) {
			return nil
		}
		if infos[f.id] == nil {
			infos[f.id] = &KeyInfo{ID: f.id}
		}
		infos[f.id].Files++
		infos[f.id].Bytes += f.bytes
		return nil
	})
	var all []KeyInfo
	for _, id := range slices.Sorted(maps.Keys(infos)) {
		all = append(all, *infos[id])
	}
	return all, diskio.Typed("list data keys", err)
}

// Rotate creates a new data key, wraps all data keys with p, and re-encrypts the tables that use an older key.
//
// before lets the caller check for disk space. Rotate calls it first with the size of the largest table, before anything is
// changed, and then with the size of each table that it is about to rewrite. An error from before stops the rotation. progress may
// be nil. After an error, all files remain readable, and Rotate can be called again.
func (k *Keys) Rotate(ctx context.Context, p Provider, before func(bytes int64) error, progress func(base.Progress)) error {
	if !k.rotating.TryLock() {
		return fmt.Errorf("%w: a key rotation is already in progress", base.ErrInUse)
	}
	defer k.rotating.Unlock()
	largest := int64(0)
	err := k.files(func(f keyedFile) error {
		if isTable(f.path) {
			largest = max(largest, f.bytes)
		}
		return nil
	})
	if err = cmp.Or(diskio.Typed("list files", err), before(largest)); err == nil {
		err = k.add(ctx, p)
	}
	if err != nil {
		return err
	}
	report := base.Progress{Stage: "rotatekeys"}
	for {
		open, err := k.rewriteTables(ctx, &report, before, progress)
		if err != nil || len(open) == 0 {
			return diskio.Typed("rotate the keys", err)
		}
		for slices.ContainsFunc(open, k.isOpen) { // these tables were created with an old key; wait until they are complete
			select {
			case <-time.After(openTablesInterval):
			case <-ctx.Done():
				return base.ContextEndedError(ctx)
			}
		}
	}
}

// openTablesInterval is how often Rotate polls the tables that are still being written with an old key.
const openTablesInterval = 100 * time.Millisecond

// rewriteTables re-encrypts the tables that do not use the current key. It skips those that are still being written, and
// returns their paths.
func (k *Keys) rewriteTables(ctx context.Context, report *base.Progress, before func(int64) error, progress func(base.Progress)) (open []string, err error) {
	var old []keyedFile
	current := k.state.Load().current
	err = k.files(func(f keyedFile) error {
		switch {
		case !isTable(f.path) || f.id == current || f.blank:
		case k.isOpen(f.path):
			open = append(open, f.path)
		default:
			old = append(old, f)
			report.Total++
			report.TotalBytes += f.bytes
		}
		return nil
	})
	for _, f := range old {
		if err == nil && ctx.Err() != nil {
			err = base.ContextEndedError(ctx)
		}
		if err == nil {
			err = before(f.bytes)
		}
		if err == nil {
			err = k.rewrite(f.path, true)
		}
		if err != nil {
			return nil, err
		}
		report.Done++
		report.DoneBytes += f.bytes
		if progress != nil {
			progress(*report)
		}
	}
	return open, err
}

// isOpen reports whether a table is being written.
func (k *Keys) isOpen(path string) bool {
	_, open := k.open.Load(k.resolvePath(path))
	return open
}

// rewrite re-encrypts a file with the current key. It skips a table that is being written, which keeps its key. throttled limits
// the rate, for a directory that is in use.
func (k *Keys) rewrite(path string, throttled bool) error {
	if k.isOpen(path) {
		return nil
	}
	crypt := k.FS()
	from, err := crypt.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the engine has removed the file
	}
	if err != nil {
		return err
	}
	tmp := path + rewriteSuffix
	to, err := crypt.Create(tmp, "cache-rotation")
	if err == nil {
		out := io.Writer(struct{ io.Writer }{to})
		if throttled {
			syncing := vfs.NewSyncingFile(to, vfs.SyncingFileOptions{BytesPerSync: rotationSyncBytes}) // not closed: its Close would leave the file open after an error
			out = paced{Writer: syncing, limiter: diskio.NewLimiter(rotationBytesPerSecond)}
		}
		_, err = io.CopyBuffer(out, struct{ io.Reader }{from}, make([]byte, 256<<10))
		if err == nil {
			err = to.Sync()
		}
		err = errors.Join(err, to.Close())
	}
	if err = errors.Join(err, from.Close()); err == nil {
		err = k.replace(path, tmp)
	}
	if err != nil {
		_ = k.fsys.Remove(tmp)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	err = diskio.SyncDir(k.fsys, k.fsys.PathDir(path))
	for _, reader := range k.readers.of(k.resolvePath(path)) {
		if failed := reader.reopen(); !errors.Is(failed, fs.ErrNotExist) { // if the engine has removed the table, it will soon close the reader
			err = errors.Join(err, failed)
		}
	}
	return err
}

// replace renames copied to path, unless the engine has removed the file at path.
func (k *Keys) replace(path, copied string) error {
	rename := func() error {
		if _, err := k.fsys.Stat(path); err != nil {
			return err
		}
		return k.fsys.Rename(copied, path)
	}
	if k.pinsOpenFiles {
		return k.readers.pause(k.resolvePath(path), rename)
	}
	return rename()
}

// FinishRotation completes a rotation before the directory is used. It re-encrypts all files other than tables with the current
// key, as far as the disk has room for their copies, and drops the keys that no file uses. If encryption was off, it is turned on
// for new files, unless p is nil or turns it off too.
func (k *Keys) FinishRotation(p Provider) error {
	if k.disabled() && p != nil {
		if err := k.add(context.Background(), p); err != nil {
			return err
		}
	}
	if err := k.repairKeysFile(); err != nil {
		return err
	}
	state := k.state.Load()
	if state.current == 0 && len(state.keys) == 0 || state.current != 0 && len(state.keys) == 1 && !state.plain {
		return nil // all files are in the same state, so no rotation is pending
	}
	used := map[uint32]bool{state.current: true}
	err := k.files(func(f keyedFile) error {
		switch {
		case strings.HasSuffix(f.path, rewriteSuffix): // left by an interrupted rotation
			return k.fsys.Remove(f.path)
		case f.id == state.current, f.blank:
			return nil
		case isTable(f.path):
			used[f.id] = true
			return nil
		}
		err := k.rewrite(f.path, false)
		switch {
		case errors.Is(err, base.ErrCorrupt): // the file's owner may have a second copy, or may not need the file
			used[f.id] = used[f.id] || f.id != 0
		case diskio.IsNoSpace(err): // a node must be able to start on a full disk, and needs its ballast for that
			used[f.id] = f.id != 0 || state.plain
		default:
			return err
		}
		return nil
	})
	if err != nil {
		return diskio.Typed("re-encrypt files", err)
	}
	record := *k.record.Load()
	next := record
	next.Plain = used[0]
	next.Keys = slices.DeleteFunc(slices.Clone(next.Keys), func(key keyRecord) bool { return !used[key.ID] })
	if next.Plain == record.Plain && len(next.Keys) == len(record.Keys) {
		return nil
	}
	keys := maps.Clone(state.keys)
	maps.DeleteFunc(keys, func(id uint32, _ []byte) bool { return !used[id] })
	return k.swap(next, &keyState{current: state.current, plain: next.Plain, keys: keys})
}

// repairKeysFile rewrites KEYS and its copy if either was found corrupt or missing.
func (k *Keys) repairKeysFile() error {
	if !k.stale {
		return nil
	}
	return k.swap(*k.record.Load(), k.state.Load())
}

// resolvePath returns the path of a file with symbolic links resolved. It gives each table one name, although a store may reach its
// directory by a different path than the rotation does.
func (k *Keys) resolvePath(path string) string {
	if dir, err := diskio.Resolve(k.fsys, k.fsys.PathDir(path)); err == nil {
		return k.fsys.PathJoin(dir, k.fsys.PathBase(path))
	}
	return path
}

// tableFile is a table that is being written.
type tableFile struct {
	vfs.File
	keys *Keys
	path string
}

// Close implements vfs.File.
func (f *tableFile) Close() error {
	defer f.keys.open.Delete(f.path)
	return f.File.Close()
}

package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// DirStore is a base.ObjectStore with one file for each object. Its value is the absolute path of the directory.
type DirStore string

// Dir returns the store in a directory, which the first Put creates.
func Dir(dir string) (base.ObjectStore, error) {
	if dir == "" {
		return nil, fmt.Errorf("%w: no archive directory specified", base.ErrInvalid)
	}
	abs, err := filepath.Abs(dir)
	if err := cmp.Or(base.CheckLocal(dir), diskio.Typed("archive directory", err)); err != nil {
		return nil, err
	}
	if info, err := os.Stat(abs); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%w: the archive %s is not a directory", base.ErrInvalid, dir)
	}
	return &Share{DirStore: DirStore(abs)}, nil
}

// file returns the path of an object. Names that start with a dot are reserved for unfinished uploads.
func (d DirStore) file(ctx context.Context, name string) (string, error) {
	local, err := filepath.Localize(name)
	if err != nil || strings.Contains("/"+name, "/.") {
		return "", fmt.Errorf("%w: %q is not a valid object name", base.ErrInvalid, name)
	}
	return filepath.Join(string(d), local), ctx.Err()
}

// Put implements base.ObjectStore.
func (d DirStore) Put(ctx context.Context, name string, data []byte) error {
	file, err := d.file(ctx, name)
	if err != nil {
		return err
	}
	dir := filepath.Dir(file)
	if _, err := os.Stat(dir); err != nil { // MakeDir would also sync the parent of an existing directory, on every upload
		if err := diskio.MakeDir(diskio.OS(), dir); err != nil {
			return err
		}
	}
	f, err := os.CreateTemp(dir, ".upload-*")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // List ignores a leftover temporary file
		return err
	}
	return diskio.SyncDir(diskio.OS(), dir)
}

// Get implements base.ObjectStore.
func (d DirStore) Get(ctx context.Context, name string) ([]byte, error) {
	file, err := d.file(ctx, name)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(file); err == nil && (!info.Mode().IsRegular() || info.Size() > base.MaxObjectBytes) {
		return nil, fmt.Errorf("%w: %s is not a regular file of at most %d bytes", base.ErrCorrupt, file, base.MaxObjectBytes)
	}
	return os.ReadFile(file)
}

// Delete implements base.ObjectStore. It also removes the object's directory if that becomes empty.
func (d DirStore) Delete(ctx context.Context, name string) error {
	file, err := d.file(ctx, name)
	if err == nil {
		err = os.Remove(file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil && strings.Contains(name, "/") {
		_ = os.Remove(filepath.Dir(file)) // fails unless it is empty
	}
	return nil
}

// List implements base.ObjectStore.
func (d DirStore) List(ctx context.Context, prefix string) iter.Seq2[base.ObjectInfo, error] {
	return func(yield func(base.ObjectInfo, error) bool) {
		if _, err := d.walk(ctx, "", prefix, "", yield); err != nil {
			yield(base.ObjectInfo{}, err)
		}
	}
}

// walk yields the objects below dir whose names start with prefix and sort after the name after. dir is empty or ends with a slash.
// walk reports whether the caller wants more.
func (d DirStore) walk(ctx context.Context, dir, prefix, after string, yield func(base.ObjectInfo, error) bool) (more bool, _ error) {
	entries, err := os.ReadDir(filepath.Join(string(d), filepath.FromSlash(dir)))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return false, err
	}
	var found []base.ObjectInfo
	for _, e := range entries {
		name := dir + e.Name()
		if e.Name()[0] == '.' || diskio.IsVolumeEntry(e.Name()) || !strings.HasPrefix(name, prefix) && !strings.HasPrefix(prefix, name+"/") {
			continue
		}
		if name+"0" <= after { // "0" follows "/", so this name and all names below it sort before after
			continue
		}
		switch info, err := os.Stat(filepath.Join(string(d), filepath.FromSlash(name))); {
		case errors.Is(err, fs.ErrNotExist): // it was just pruned
		case err != nil:
			return false, err
		case info.IsDir():
			found = append(found, base.ObjectInfo{Name: name + "/"})
		case strings.HasPrefix(name, prefix) && name > after:
			found = append(found, base.ObjectInfo{Name: name, Bytes: info.Size()})
		}
	}
	slices.SortFunc(found, func(a, b base.ObjectInfo) int { return strings.Compare(a.Name, b.Name) })
	for _, o := range found {
		if _, file := path.Split(o.Name); file == "" {
			more, err = d.walk(ctx, o.Name, prefix, after, yield)
		} else {
			more = yield(o, nil)
		}
		if !more {
			return false, err
		}
	}
	return true, nil
}

package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// file is an entry of an archive. Its attributes never come from the disk, where they depend on the user and the umask.
type file struct {
	data  []byte
	mode  int64
	owner int // user and group
}

func regular(data []byte) file { return file{data: data, mode: 0o644} }

// files are the contents of an archive by their names, with slashes. The name of a directory ends with one.
type files map[string]file

func visible(name string) bool { return !strings.HasPrefix(name, ".") }

// read adds the files of a directory whose names are wanted.
func (all files) read(dir, as string, wanted func(name string) bool) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.Type().IsRegular() || !wanted(e.Name()) {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		all[path.Join(as, e.Name())] = regular(data)
	}
	return nil
}

// add adds other files under dir.
func (all files) add(dir string, other files) {
	for name, f := range other {
		all[path.Join(dir, name)] = f
	}
}

// addParents adds the directories that the names imply.
func (all files) addParents() {
	for _, name := range slices.Collect(maps.Keys(all)) {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			if _, found := all[dir+"/"]; !found {
				all[dir+"/"] = file{mode: 0o755}
			}
		}
	}
}

// replace replaces a text that must occur exactly once in a file.
func (all files) replace(name, old, replacement string) error {
	f := all[name]
	if n := bytes.Count(f.data, []byte(old)); n != 1 {
		return fmt.Errorf("%s contains %q %d times; expected once", name, old, n)
	}
	f.data = bytes.Replace(f.data, []byte(old), []byte(replacement), 1)
	all[name] = f
	return nil
}

func (all files) tar(at time.Time) ([]byte, error) {
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f := all[name]
		h := tar.Header{Name: name, Mode: f.mode, Size: int64(len(f.data)), Uid: f.owner, Gid: f.owner, ModTime: at}
		if err := w.WriteHeader(&h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return buf.Bytes(), err
}

func (all files) tarGzip(at time.Time) ([]byte, error) {
	data, err := all.tar(at)
	if err != nil {
		return nil, err
	}
	return compress(data)
}

func compress(data []byte) ([]byte, error) {
	var buf bytes.Buffer
	w := gzip.NewWriter(&buf)
	_, err := w.Write(data)
	err = errors.Join(err, w.Close())
	return buf.Bytes(), err
}

// zip packs regular files.
func (all files) zip(at time.Time) ([]byte, error) {
	var buf bytes.Buffer
	w := zip.NewWriter(&buf)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		h := zip.FileHeader{Name: name, Method: zip.Deflate, Modified: at}
		h.SetMode(fs.FileMode(all[name].mode))
		f, err := w.CreateHeader(&h)
		if err != nil {
			return nil, err
		}
		if _, err := f.Write(all[name].data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return buf.Bytes(), err
}

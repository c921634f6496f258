package backuproot

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/distributedcache/cache"
)

// Another directory comes to be at the path, as when a volume is mounted there.
func TestRootIsReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "backups")
	root, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(os.Rename(path, path+".old"), os.MkdirAll(filepath.Join(path, "b"), 0o700), os.WriteFile(filepath.Join(path, "b", "MANIFEST.json"), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := root.Existing("b"); err != nil {
		t.Error(err)
	}
	if _, _, err := root.Resolve("b"); !errors.Is(err, ErrExists) {
		t.Errorf("a second backup of that name: %v", err)
	}
}

// An error of the disk does not say that a backup is absent, nor that its name is wrong.
func TestErrorsOfTheDisk(t *testing.T) {
	for errno, want := range map[syscall.Errno]bool{
		syscall.EIO: true, syscall.EMFILE: true, syscall.EACCES: true, syscall.ENOSPC: true,
		syscall.ENOENT: false, syscall.EEXIST: false, syscall.ENOTDIR: false, syscall.ENAMETOOLONG: false,
	} {
		if got := ofDisk(&os.PathError{Op: "lstat", Path: "b", Err: errno}); got != want {
			t.Errorf("%v: %v", errno, got)
		}
	}
}

func TestNameBelowAFile(t *testing.T) {
	root, err := Open(t.TempDir())
	if err == nil {
		err = os.WriteFile(filepath.Join(root.Path(), "notes"), nil, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"notes/b", "notes/monday/b"} {
		if _, _, err := root.Resolve(name); !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), "cannot create the directory") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

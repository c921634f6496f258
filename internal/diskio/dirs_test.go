package diskio

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/test/testdisk"
)

// TestMakeDirAgain: a directory is durable once MakeDir has returned nil, also if an earlier call was
// interrupted after it had made it.
func TestMakeDirAgain(t *testing.T) {
	t.Parallel()
	disk := testdisk.NewCrashFS()
	broken := testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpenDir && op.Path == "/a" {
			return syscall.EMFILE
		}
		return nil
	}))
	if err := MakeDir(broken, "/a/b"); !errors.Is(err, syscall.EMFILE) {
		t.Fatal(err)
	}
	if err := MakeDir(disk, "/a/b"); err != nil {
		t.Fatal(err)
	}
	if _, err := disk.Crash(vfs.CrashCloneCfg{}).Stat("/a/b"); err != nil {
		t.Error(err)
	}
}

package systems_test

import (
	"errors"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"testing"
	"unsafe"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// volume is a file system of the test's own, in an image file.
type volume struct {
	t          *testing.T
	image, dir string
	// dark is set from the beginning of a cut. An answer of that time does not count: a machine without power gives none, and
	// ext4 lets a sync succeed whose data the cut has dropped.
	dark atomic.Bool
}

// newVolume makes and mounts a file system of a kind, such as xfs.
func newVolume(t *testing.T, kind string) *volume {
	if _, err := exec.LookPath("mkfs." + kind); err != nil || os.Geteuid() != 0 {
		testkit.Missing(t, "a volume needs root and mkfs.%s", kind)
	}
	v := &volume{t: t, image: below(t, "image"), dir: t.TempDir()}
	must(t, errors.Join(os.WriteFile(v.image, nil, 0o600), os.Truncate(v.image, 2<<30)))
	v.run("mkfs."+kind, "-q", v.image)
	v.run("mount", "-o", "loop", v.image, v.dir)
	t.Cleanup(func() { must(t, syscall.Unmount(v.dir, syscall.MNT_DETACH)) })
	if err := v.cut(); errors.Is(err, syscall.ENOTTY) {
		t.Skipf("this kernel cannot shut %s down", kind)
	}
	v.restart()
	return v
}

func (v *volume) run(name string, args ...string) {
	v.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		v.t.Fatalf("%s: %v: %s", name, err, out)
	}
}

// cut takes the power from the volume: nothing reaches its image any more, not even its journal.
func (v *volume) cut() error {
	const shutdown, noLogFlush = 0x8004587d, 2 // FS_IOC_SHUTDOWN
	var own, above syscall.Stat_t
	if err := errors.Join(syscall.Stat(v.dir, &own), syscall.Stat(v.dir+"/..", &above)); err != nil || own.Dev == above.Dev {
		return errors.Join(err, errors.New("the volume is not mounted, and the cut would hit the disk of the machine"))
	}
	dir, err := os.Open(v.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	v.dark.Store(true)
	flags := uint32(noLogFlush)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, dir.Fd(), shutdown, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		return errno
	}
	return nil
}

// restart mounts the volume anew, with the contents of its image. It fails if a file is still open.
func (v *volume) restart() {
	v.t.Helper()
	must(v.t, syscall.Unmount(v.dir, 0))
	v.run("mount", "-o", "loop", v.image, v.dir)
	v.dark.Store(false)
}

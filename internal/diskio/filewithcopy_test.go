package diskio

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
)

// One sound copy is enough, whichever it is and whatever has become of the other.
func TestReadTwice(t *testing.T) {
	check := func(buf []byte) error {
		switch {
		case bytes.HasPrefix(buf, []byte("newer")):
			return fmt.Errorf("%w: newer", base.ErrInvalid)
		case len(buf) > 0 && !bytes.HasPrefix(buf, []byte("sound")):
			return fmt.Errorf("%w: damaged", base.ErrCorrupt)
		}
		return nil
	}
	const missing = "missing"
	for _, c := range []struct {
		file, other, want string
		err               error
		same              bool
	}{
		{"sound", "sound", "sound", nil, true},
		{"", "", "", nil, true},
		{"sound 1", "sound 2", "sound 1", nil, false},
		{"sound", "bad", "sound", nil, false},
		{"sound", missing, "sound", nil, false},
		{"bad", "sound", "sound", nil, false},
		{"", "sound", "sound", nil, false},
		{missing, "sound", "sound", nil, false},
		{"bad", "bad", "", base.ErrCorrupt, false},
		{"bad", missing, "", base.ErrCorrupt, false},
		{"newer", "sound", "", base.ErrInvalid, false},
		{missing, "bad", "", fs.ErrNotExist, false},
		{missing, missing, "", fs.ErrNotExist, false},
	} {
		mem := vfs.NewMem()
		for name, content := range map[string]string{"F": c.file, "F" + CopySuffix: c.other} {
			if content != missing {
				if err := WriteFile(mem, name, []byte(content)); err != nil {
					t.Fatal(err)
				}
			}
		}
		got, err := ReadWithCopy(mem, "F", 100, check)
		if !errors.Is(err, c.err) || string(got.Data) != c.want || got.Same() != c.same {
			t.Errorf("%q and %q: %q, same %v, %v", c.file, c.other, got.Data, got.Same(), err)
		}
	}
}

// A lack of descriptors is not taken for a damaged or a missing file, and does not make a check pass.
func TestLackOfDescriptorsIsNoDamage(t *testing.T) {
	mem := vfs.NewMem()
	if err := errors.Join(ReplaceWithCopy(mem, "/F", []byte("sound")), mem.MkdirAll("/data", 0o700)); err != nil {
		t.Fatal(err)
	}
	lacking := func(path string) vfs.FS {
		return errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Path == path {
				return syscall.EMFILE
			}
			return nil
		}))
	}
	sound := func([]byte) error { return nil }
	_, ofFile := ReadWithCopy(lacking("/F"), "/F", 10, sound)
	if err := mem.Remove("/F"); err != nil {
		t.Fatal(err)
	}
	_, ofCopy := ReadWithCopy(lacking("/F"+CopySuffix), "/F", 10, sound)
	for what, err := range map[string]error{
		"file": ofFile, "copy": ofCopy, "logs": CheckLogs(lacking("/data"), "/", "/data"), "seal": CheckSeal(lacking("/data"), "/", "/data"),
	} {
		if !IsExhausted(err) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

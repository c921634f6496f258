package cryptfs

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func newFS(t testing.TB, plain bool) (mem *vfs.MemFS, crypt vfs.FS, keys *Keys) {
	t.Helper()
	mem = vfs.NewMem()
	keys, err := Create(mem, "", testkit.Keys(1), plain)
	if err != nil {
		t.Fatal(err)
	}
	return mem, keys.FS(), keys
}

func put(t testing.TB, fsys vfs.FS, name string, data []byte) {
	t.Helper()
	f, err := fsys.Create(name, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(bytes.Clone(data)) // the file system may change what it is given
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

func get(fsys vfs.FS, name string) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(f)
	return data, errors.Join(err, f.Close())
}

// TestAgainstPlainFile: whatever is done to an encrypted file, it has the contents that a
// plain one would have.
func TestAgainstPlainFile(t *testing.T) {
	t.Parallel()
	r := testkit.Rand(t)
	_, crypt, _ := newFS(t, false)
	for range 30 {
		var model []byte
		grow := func(end int) { model = append(model, make([]byte, max(end-len(model), 0))...) }
		positioned := r.IntN(2) == 0
		create := func() (vfs.File, error) { return crypt.Create("f", vfs.WriteCategoryUnspecified) }
		if positioned {
			_ = crypt.Remove("f")
			create = func() (vfs.File, error) { return crypt.OpenReadWrite("f", vfs.WriteCategoryUnspecified) }
		}
		f, err := create()
		if err != nil {
			t.Fatal(err)
		}
		pos := 0
		for range 20 {
			p := testkit.Bytes(r, r.IntN(3*writeBytes/2))
			original := bytes.Clone(p)
			at := pos
			if positioned && r.IntN(2) == 0 {
				at = r.IntN(len(model) + 1)
				_, err = f.WriteAt(p, int64(at))
			} else {
				pos += len(p)
				_, err = f.Write(p)
			}
			if err != nil || !bytes.Equal(p, original) {
				t.Fatal("the caller's bytes were changed, or", err)
			}
			grow(at + len(p))
			copy(model[at:], p)
		}
		for range 20 {
			off := r.IntN(len(model) + 1)
			p := make([]byte, r.IntN(len(model)-off+1))
			if _, err := f.ReadAt(p, int64(off)); err != nil && err != io.EOF || !bytes.Equal(p, model[off:off+len(p)]) {
				t.Fatal("ReadAt", off, len(p), err)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		got, err := get(crypt, "f")
		info, statErr := crypt.Stat("f")
		if err != nil || statErr != nil || !bytes.Equal(got, model) || info.Size() != int64(len(model)) {
			t.Fatal("contents differ", err, statErr)
		}
	}
}

// TestNothingShows: neither contents nor anything that repeats in them is on the disk, also
// if a file is written anew or reused.
func TestNothingShows(t *testing.T) {
	t.Parallel()
	mem, crypt, _ := newFS(t, false)
	secret := bytes.Repeat([]byte("a known value of sixteen bytes.."), 8)
	seen := map[string]bool{}
	look := func(name string) {
		raw, err := get(mem, name)
		if err != nil || bytes.Contains(raw, secret[:16]) || len(raw) != len(secret)+headerBytes {
			t.Fatalf("%s: %d bytes, %v", name, len(raw), err)
		}
		for i := headerBytes; i < len(raw); i += 16 {
			if block := string(raw[i : i+16]); seen[block] {
				t.Fatal("a block repeats")
			} else {
				seen[block] = true
			}
		}
	}
	put(t, crypt, "1.log", secret)
	look("1.log")
	f, err := crypt.ReuseForWrite("1.log", "2.log", vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(secret)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	look("2.log")
	put(t, crypt, "2.log", secret)
	look("2.log")
}

// TestLogAfterPowerLoss: a log can be opened whatever a power failure leaves of it, a new one
// and one that takes the place of another.
func TestLogAfterPowerLoss(t *testing.T) {
	t.Parallel()
	r := testkit.Rand(t)
	disk := testdisk.NewCrashFS()
	keys, err := Create(disk, "", testkit.Keys(1), false)
	if err != nil {
		t.Fatal(err)
	}
	crypt := keys.FS()
	put(t, crypt, "1.log", make([]byte, 5*4096))
	put(t, crypt, "2.log", nil)
	f, err := crypt.ReuseForWrite("2.log", "3.log", vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(make([]byte, 5*4096))
	}
	if err = errors.Join(err, f.Close(), diskio.SyncDir(disk, "")); err != nil {
		t.Fatal(err)
	}
	for range 50 {
		left := disk.Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: testkit.Fork(r)})
		after, err := Load(left, "", testkit.Keys(1))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"1.log", "3.log"} {
			if _, err := get(after.FS(), name); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// reusingFS reuses files in two steps. MemFS takes a lock twice for that.
type reusingFS struct{ *vfs.MemFS }

func (fs reusingFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.Rename(from, to); err != nil {
		return nil, err
	}
	return fs.OpenReadWrite(to, c)
}

// TestReusedLogAfterRotation: a log that was reused after a rotation and never synced can be read after a
// power failure, also if another start has dropped the key that it had before.
func TestReusedLogAfterRotation(t *testing.T) {
	t.Parallel()
	disk := reusingFS{vfs.NewCrashableMem()}
	keys, err := Create(disk, "", testkit.Keys(1), false)
	if err = errors.Join(err, diskio.MakeDir(disk, "data")); err != nil {
		t.Fatal(err)
	}
	crypt := keys.FS()
	put(t, crypt, "data/1.log", make([]byte, 5*4096))
	if err := keys.Rotate(t.Context(), testkit.Keys(1), func(int64) error { return nil }, nil); err != nil {
		t.Fatal(err)
	}
	f, err := crypt.ReuseForWrite("data/1.log", "data/2.log", vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write([]byte("not synced"))
	}
	if err = errors.Join(err, diskio.SyncDir(disk, "data")); err != nil {
		t.Fatal(err)
	}
	for _, crash := range []bool{false, true} { // another start, and one after a power failure
		if crash {
			disk.MemFS = disk.CrashClone(vfs.CrashCloneCfg{})
		}
		after, err := Load(disk, "", testkit.Keys(1))
		if err == nil {
			err = after.FinishRotation(testkit.Keys(1))
		}
		if err == nil {
			_, err = get(after.FS(), "data/2.log")
		}
		if err != nil || len(after.record.Load().Keys) != 1 {
			t.Fatalf("%d keys, %v", len(after.record.Load().Keys), err)
		}
	}
}

// TestRotationWaitsForOpenTables: a table gets the new key once it is written, also if a link leads to its directory,
// as to that of a raft log on a disk of its own.
func TestRotationWaitsForOpenTables(t *testing.T) {
	if testkit.Simulate(t, TestRotationWaitsForOpenTables) {
		return
	}
	dir, disk := t.TempDir(), t.TempDir()
	if err := os.Symlink(disk, filepath.Join(dir, "raft")); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	keys, err := Create(vfs.Default, dir, testkit.Keys(1), false)
	if err != nil {
		t.Fatal(err)
	}
	crypt, path := keys.FS(), filepath.Join(disk, "000001.sst")
	f, err := crypt.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Write([]byte("half of a "))
	rotated := make(chan error, 1)
	go func() { rotated <- keys.Rotate(t.Context(), testkit.Keys(1), func(int64) error { return nil }, nil) }()
	testkit.Eventually(t, time.Second, "a new key", func() bool { return keys.state.Load().current != 1 })
	if err == nil {
		_, err = f.Write([]byte("table"))
	}
	if err = errors.Join(err, f.Close(), <-rotated); err != nil {
		t.Fatal(err)
	}
	if got, err := get(crypt, path); err != nil || string(got) != "half of a table" {
		t.Errorf("%q, %v", got, err)
	}
	if infos, err := keys.Info(); err != nil || len(infos) != 2 || infos[0].Files != 0 || infos[1].Files != 1 {
		t.Errorf("%+v, %v", infos, err)
	}
}

// wrapper is a provider whose Wrap does what a test wants.
type wrapper struct {
	Provider
	wrap func(ctx context.Context, key []byte) ([]byte, error)
}

func (w *wrapper) Wrap(ctx context.Context, key []byte) ([]byte, error) { return w.wrap(ctx, key) }

// The wrapped keys are the only copy: they are not replaced by what the provider could not unwrap again.
func TestRotationToKeysThatCannotBeUnwrapped(t *testing.T) {
	good, other := testkit.Keys(1), testkit.Keys(2)
	calls := 0
	for name, wrap := range map[string]func(context.Context, []byte) ([]byte, error){
		"another master key": other.Wrap,
		"nothing for the second key": func(ctx context.Context, key []byte) ([]byte, error) {
			if calls++; calls == 2 {
				return nil, nil
			}
			return good.Wrap(ctx, key)
		},
	} {
		mem, crypt, keys := newFS(t, false)
		if err := mem.MkdirAll("data", 0o700); err != nil {
			t.Fatal(err)
		}
		put(t, crypt, "data/1.sst", []byte("x"))
		p := &wrapper{Provider: good, wrap: wrap}
		if err := keys.Rotate(t.Context(), p, func(int64) error { return nil }, nil); !errors.Is(err, base.ErrInvalid) && !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}
		again, err := Load(mem, "", good)
		if err != nil {
			t.Fatalf("%s: the keys are lost: %v", name, err)
		}
		if data, err := get(again.FS(), "data/1.sst"); err != nil || string(data) != "x" {
			t.Errorf("%s: %q, %v", name, data, err)
		}
	}
}

// TestEncryptionEndsMeanwhile: a log can be read that is begun while a rotation switches the encryption off.
func TestEncryptionEndsMeanwhile(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	var keys *Keys
	keys, err := Create(testdisk.Faulty(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpReuseForWrite {
			return keys.Rotate(t.Context(), KeyFile(""), func(int64) error { return nil }, nil)
		}
		return nil
	})), "", testkit.Keys(1), false)
	if err != nil {
		t.Fatal(err)
	}
	crypt := keys.FS()
	put(t, crypt, "1.log", []byte("an old log"))
	for _, reused := range []string{"1.log", "removed to gain space"} {
		f, err := crypt.ReuseForWrite(reused, "2.log", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Write([]byte("a new one"))
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		if got, err := get(crypt, "2.log"); err != nil || !strings.HasPrefix(string(got), "a new one") {
			t.Errorf("%q, %v", got, err)
		}
	}
}

// TestDamagedHeader: a flip of any bit of a header is found, and so are files that do not
// belong here.
func TestDamagedHeader(t *testing.T) {
	t.Parallel()
	mem, crypt, _ := newFS(t, false)
	put(t, crypt, "f", []byte("contents"))
	raw, err := get(mem, "f")
	if err != nil {
		t.Fatal(err)
	}
	for bit := range headerBytes * 8 {
		bad := bytes.Clone(raw)
		bad[bit/8] ^= 1 << (bit % 8)
		put(t, mem, "f", bad)
		if _, err := get(crypt, "f"); !errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) {
			t.Errorf("bit %d: %v", bit, err)
		}
	}
	other, theirs, _ := newFS(t, false)
	put(t, theirs, "f", []byte("contents"))
	foreign, err := get(other, "f")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		raw  []byte
		want error
	}{
		"of another directory": {foreign, base.ErrCorrupt}, // which has a data key 1 as well
		"plain":                {bytes.Repeat([]byte("plain "), 20), base.ErrCorrupt},
		"plain and short":      {[]byte("plain"), base.ErrCorrupt},
		"id and salt damaged":  {slices.Concat(raw[:13], bytes.Repeat([]byte{0xa5}, 20), raw[33:]), base.ErrCorrupt},
		"header zeroed":        {append(make([]byte, headerBytes), raw[headerBytes:]...), base.ErrCorrupt},
		"empty":                {nil, nil},
		"header cut off":       {raw[:headerBytes-1], nil},
		"zeros":                {make([]byte, 1000), nil},
	} {
		put(t, mem, "f", c.raw)
		if got, err := get(crypt, "f"); !errors.Is(err, c.want) || len(got) > 0 {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// TestPlainAccepted: until all files of a directory are encrypted, both kinds are read, and
// what is written is encrypted.
func TestPlainAccepted(t *testing.T) {
	t.Parallel()
	mem, crypt, _ := newFS(t, true)
	for _, old := range []string{"", "short", strings.Repeat("long", 100), strings.Repeat("\x00", 4096) + "what a power failure left"} {
		put(t, mem, "old", []byte(old))
		got, err := get(crypt, "old")
		info, statErr := crypt.Stat("old")
		if string(got) != old || err != nil || statErr != nil || info.Size() != int64(len(old)) {
			t.Errorf("%q: %q, %v, %v", old, got, err, statErr)
		}
		put(t, crypt, "new", []byte(old))
		raw, err := get(mem, "new")
		if got, _ := get(crypt, "new"); len(raw) != len(old)+headerBytes || err != nil || string(got) != old {
			t.Errorf("%q: %d bytes on the disk, read as %q", old, len(raw), got)
		}
	}
}

// TestGolden pins the format of files and of KEYS.
func TestGolden(t *testing.T) {
	t.Parallel()
	key := bytes.Repeat([]byte{7}, KeyBytes)
	header, err := hex.DecodeString("894443454e430d0a" + "01010000" + "00000005" +
		strings.Repeat("2a", 32) + "00000000000000000000000000000000")
	if err != nil {
		t.Fatal(err)
	}
	_, mac, err := derive(key, header)
	if err != nil {
		t.Fatal(err)
	}
	copy(header[macAt:], mac)
	k, err := readHeader(cipherCTR, header, map[uint32][]byte{5: key})
	if err != nil {
		t.Fatal(err)
	}
	text := make([]byte, 40)
	k.stream(0).XORKeyStream(text, text)
	const golden = "f0069e7c1536c399d5f3efd0c8d67e00 " +
		"fcb166c3abed22d2d5b3ca1a5bf6eb12e11c2354b07ac4a8b495842485fd7c95bd455bb817fa24e2"
	if got := hex.EncodeToString(mac) + " " + hex.EncodeToString(text); got != golden {
		t.Errorf("MAC and keystream are %s", got)
	}
	for _, off := range []int{1, 15, 16, 33} {
		part := make([]byte, 40-off)
		if k.stream(int64(off)).XORKeyStream(part, part); !bytes.Equal(part, text[off:]) {
			t.Errorf("the keystream at %d is another", off)
		}
	}
	const keysFile = `{"format":1,"current":2,"plain":true,"keys":[{"id":2,"created":"2026-12-20T01:02:03Z","wrapped":"AQID"}]}` + "\n3a0ec076cab072c5\n"
	r, err := decodeKeys([]byte(keysFile))
	if err != nil || string(r.encode()) != keysFile {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestKeyFile(t *testing.T) {
	t.Parallel()
	ctx := testkit.Context(t)
	dir := t.TempDir()
	a, b := filepath.Join(dir, "a"), filepath.Join(dir, "b")
	for _, path := range []string{a, b} {
		if err := NewKeyFile(path); err != nil {
			t.Fatal(err)
		}
	}
	if err := NewKeyFile(a); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a key file was replaced: %v", err)
	}
	key := bytes.Repeat([]byte{9}, KeyBytes)
	wrapped, err := Wrap(ctx, KeyFile(a), key)
	if err != nil {
		t.Fatal(err)
	}
	missing := filepath.Join(dir, "gone")
	for name, c := range map[string]struct {
		p    Provider
		want error
	}{
		"same":             {KeyFile(a), nil},
		"old":              {KeyFile(b, a), nil},
		"old one is gone":  {KeyFile(a, missing), nil},
		"another":          {KeyFile(b), base.ErrInvalid},
		"missing":          {KeyFile(missing), base.ErrInvalid},
		"of another kind":  {testkit.Keys(3), base.ErrInvalid},
		"does not answer":  {failing{}, base.ErrUnavailable},
		"returns too much": {long{}, base.ErrInvalid},
	} {
		got, err := Unwrap(ctx, c.p, wrapped)
		if !errors.Is(err, c.want) || err == nil && !bytes.Equal(got, key) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := os.Chmod(a, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := Unwrap(ctx, KeyFile(a), wrapped); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a key that others may read was taken: %v", err)
	}
}

// TestKeyFileAsPeopleSaveIt: what an editor, a shell or a copy makes of a key is refused, and the
// error says what is wrong without a word of the key.
func TestKeyFileAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	ctx, path := testkit.Context(t), filepath.Join(t.TempDir(), "kek")
	if err := NewKeyFile(path); err != nil {
		t.Fatal(err)
	}
	right, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	hexadecimal := hex.EncodeToString(right)
	for name, c := range map[string]struct {
		saved []byte
		says  string
	}{
		"add a newline": {append(bytes.Clone(right), '\n'), "33 bytes"},
		"CRLF":          {append(bytes.Clone(right), "\r\n"...), "34 bytes"},
		"BOM":           {append([]byte("\xef\xbb\xbf"), right...), "35 bytes"},
		"cut":           {right[:31], "31 bytes"},
		"empty":         {nil, "0 bytes"},
		"hexadecimal":   {[]byte(hexadecimal + "\n"), "are not accepted"},
		"a password":    {[]byte(hexadecimal[:32]), "32 text characters"},
	} {
		if err := os.WriteFile(path, c.saved, 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Wrap(ctx, KeyFile(path), make([]byte, KeyBytes))
		if !errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), hexadecimal[:16]) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

type failing struct{ Provider }

func (failing) Unwrap(context.Context, []byte) ([]byte, error) { return nil, errors.New("down") }

type long struct{ Provider }

func (long) Unwrap(context.Context, []byte) ([]byte, error) { return make([]byte, KeyBytes+1), nil }

// FuzzFile: whatever a file begins with, opening it gives contents or a typed error.
func FuzzFile(f *testing.F) {
	mem, crypt, _ := newFS(f, false)
	put(f, crypt, "f", []byte("contents"))
	raw, err := get(mem, "f")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Add(raw[:20])
	f.Add(make([]byte, 100))
	f.Fuzz(func(t *testing.T, data []byte) {
		mem, crypt, _ := newFS(t, false)
		put(t, mem, "f", data)
		if _, err := get(crypt, "f"); err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
			t.Fatal(err)
		}
	})
}

// FuzzKeys: no bytes make decoding KEYS panic, and what is accepted is encoded as it was.
func FuzzKeys(f *testing.F) {
	_, _, keys := newFS(f, false)
	f.Add(keys.record.Load().encode())
	f.Add([]byte("{}\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := decodeKeys(data); err == nil {
			if again, err := decodeKeys(r.encode()); err != nil || again.Current != r.Current {
				t.Fatal(err)
			}
		}
	})
}

// BenchmarkRead reads 8 KiB at random places.
func BenchmarkRead(b *testing.B) {
	mem, crypt, _ := newFS(b, false)
	data := make([]byte, 1<<20)
	put(b, crypt, "f", data)
	for name, fsys := range map[string]vfs.FS{"plain": mem, "encrypted": crypt} {
		b.Run(name, func(b *testing.B) {
			f, err := fsys.Open("f")
			if err != nil {
				b.Fatal(err)
			}
			defer f.Close()
			p := make([]byte, 8<<10)
			b.SetBytes(int64(len(p)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := f.ReadAt(p, int64(rand.IntN(len(data)-len(p)))); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestSegments: a stream comes back as it was, and nothing in it can be changed, swapped or
// cut off.
func TestSegments(t *testing.T) {
	t.Parallel()
	r := testkit.Rand(t)
	key := testkit.Bytes(r, KeyBytes)
	for _, size := range []int{0, 1, segmentBytes - 1, segmentBytes, segmentBytes + 1, 3 * segmentBytes} {
		contents := testkit.Bytes(r, size)
		var sealed bytes.Buffer
		w, err := NewSealWriter(&sealed, key)
		for rest := contents; err == nil && len(rest) > 0; {
			n := min(len(rest), 1+r.IntN(50_000))
			_, err = w.Write(rest[:n])
			rest = rest[n:]
		}
		if err = errors.Join(err, w.Close()); err != nil || int64(sealed.Len()) != SealedBytes(int64(size)) {
			t.Fatalf("%d bytes sealed as %d, %v", size, sealed.Len(), err)
		}
		unseal := func(data, key []byte) ([]byte, error) {
			r, err := NewSealReader(bytes.NewReader(data), key)
			if err != nil {
				return nil, err
			}
			return io.ReadAll(r)
		}
		if got, err := unseal(sealed.Bytes(), key); err != nil || !bytes.Equal(got, contents) {
			t.Errorf("%d bytes: %v", size, err)
		}
		flipped, whole := bytes.Clone(sealed.Bytes()), segmentBytes+segmentExtras
		flipped[r.IntN(len(flipped))] ^= 1
		bad := map[string][]byte{"flipped": flipped, "cut": flipped[:r.IntN(len(flipped))], "longer": append(bytes.Clone(sealed.Bytes()), 0)}
		if size == 3*segmentBytes {
			s := sealed.Bytes()
			bad["without the last"] = s[:headerBytes+2*whole]
			bad["swapped"] = slices.Concat(s[:headerBytes], s[headerBytes+whole:headerBytes+2*whole], s[headerBytes:headerBytes+whole], s[headerBytes+2*whole:])
		}
		for name, data := range bad {
			if _, err := unseal(data, key); !errors.Is(err, base.ErrCorrupt) {
				t.Errorf("%d bytes, %s: %v", size, name, err)
			}
		}
	}
}

// statlessFS has files whose Stat fails, and counts those that are open.
type statlessFS struct {
	vfs.FS
	open int
}

func (fs *statlessFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	fs.open++
	return statlessFile{f, fs}, err
}

type statlessFile struct {
	vfs.File
	fs *statlessFS
}

func (statlessFile) Stat() (vfs.FileInfo, error) { return nil, os.ErrPermission }

func (f statlessFile) Close() error {
	f.fs.open--
	return f.File.Close()
}

// TestFailedOpenClosesFile: callers do not close what an Open that failed returned.
func TestFailedOpenClosesFile(t *testing.T) {
	t.Parallel()
	mem, crypt, keys := newFS(t, false)
	put(t, crypt, "f", []byte("x"))
	disk := &statlessFS{FS: mem}
	if f, err := (&fileSystem{FS: disk, keys: keys}).Open("f"); !errors.Is(err, os.ErrPermission) || f != nil || disk.open != 0 {
		t.Errorf("got %v, %v; %d files are open", f, err, disk.open)
	}
}

// TestKeyFileOfAMountedSecret: Kubernetes mounts a secret as a file of root that the group of the service may read.
func TestKeyFileOfAMountedSecret(t *testing.T) {
	for _, c := range []struct {
		mode             fs.FileMode
		ofRoot, writable bool
		exposed          bool
	}{
		{0o600, false, true, false},
		{0o400, true, false, false},
		{0o440, true, false, false},
		{0o640, true, false, false}, // root may change it, the service may not
		{0o440, true, true, true},
		{0o440, false, false, true},
		{0o460, true, false, true},
		{0o444, true, false, true},
		{0o602, true, false, true},
	} {
		if who := exposure(c.mode, c.ofRoot, func() bool { return c.writable }); (who != "") != c.exposed {
			t.Errorf("%+v: %q", c, who)
		}
	}
}

// TestDamagedKeys: each damage to KEYS or its copy is mended by the next start, and only both together lose the keys.
func TestDamagedKeys(t *testing.T) {
	t.Parallel()
	mem, crypt, _ := newFS(t, false)
	put(t, crypt, "a", []byte("value"))
	sound, err := diskio.ReadFile(mem, KeysFile, maxKeysBytes)
	if err != nil {
		t.Fatal(err)
	}
	both := []string{KeysFile, KeysFile + diskio.CopySuffix}
	for i := range len(sound) + 2 {
		for _, name := range both {
			switch i {
			default:
				put(t, mem, name, flipped(sound, i))
			case len(sound):
				put(t, mem, name, nil)
			case len(sound) + 1:
				if err := mem.Remove(name); err != nil {
					t.Fatal(err)
				}
			}
			keys, err := Load(mem, "", testkit.Keys(1))
			if err == nil {
				err = keys.FinishRotation(testkit.Keys(1))
			}
			if err != nil || keys == nil {
				t.Fatalf("%s damaged at %d: %v", name, i, err)
			}
			if got, err := get(keys.FS(), "a"); err != nil || string(got) != "value" {
				t.Fatalf("%s damaged at %d: %q, %v", name, i, got, err)
			}
			for _, name := range both {
				if buf, err := diskio.ReadFile(mem, name, maxKeysBytes); err != nil || !bytes.Equal(buf, sound) {
					t.Fatalf("%s damaged at %d: not mended: %v", name, i, err)
				}
			}
		}
	}
	for _, name := range both {
		put(t, mem, name, flipped(sound, 20))
	}
	if _, err := Load(mem, "", testkit.Keys(1)); !errors.Is(err, base.ErrCorrupt) {
		t.Errorf("both damaged: %v", err)
	}
}

func flipped(data []byte, at int) []byte {
	data = bytes.Clone(data)
	data[at] ^= 1
	return data
}

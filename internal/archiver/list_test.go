package archiver

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

func dirWith(t *testing.T, names ...string) DirStore {
	t.Helper()
	d := DirStore(filepath.Join(t.TempDir(), "not", "yet"))
	for _, name := range names {
		if err := d.Put(t.Context(), name, []byte(name)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func TestDescribeIntervals(t *testing.T) {
	for _, c := range []struct{ name, bases, log, want string }{
		{"no base", "", "10-10 10-20", "restorable [] gaps [] missing []"},
		{"a base without changes", "10-10", "10-10", "restorable [10-10] gaps [] missing []"},
		{"overlaps", "10-15 30-31", "10-10 10-20 10-25 20-30 25-40", "restorable [15-40] gaps [] missing []"},
		{"a gap", "10-15 50-55", "10-10 10-20 50-50 50-60", "restorable [15-20 55-60] gaps [20-50] missing []"},
		{"a gap without a base", "10-15", "10-20 50-50 50-60", "restorable [15-20] gaps [20-50] missing []"},
		{"a gap during a base", "10-55", "10-20 50-50 50-60", "restorable [] gaps [20-50] missing []"},
		{"a missing segment", "10-15 40-45", "10-20 30-40 40-50", "restorable [15-20 45-50] gaps [] missing [20-30]"},
		{"a missing end", "10-15 30-35", "10-20", "restorable [15-20] gaps [] missing [20-35]"},
		{"interrupted pruning", "40-45", "10-20 30-40 40-50", "restorable [45-50] gaps [] missing []"},
	} {
		names := []string{"notes.txt", "0000abcd/log/notes.txt", "0000ffff/notes.txt"}
		var from, to base.Version
		for r := range strings.FieldsSeq(c.bases) {
			_, _ = fmt.Sscanf(r, "%d-%d", &from, &to)
			names = append(names, "0000abcd"+basesDir+rangeName(from, to))
		}
		for r := range strings.FieldsSeq(c.log) {
			_, _ = fmt.Sscanf(r, "%d-%d", &from, &to)
			names = append(names, segmentName("0000abcd", from, to))
		}
		all, err := List(t.Context(), dirWith(t, names...), "")
		if err != nil || len(all) != 1 {
			t.Fatalf("%s: %d lineages: %v", c.name, len(all), err)
		}
		show := func(list []base.ArchiveInterval) (ranges []string) {
			for _, in := range list {
				ranges = append(ranges, fmt.Sprintf("%d-%d", in.From, in.To))
			}
			return ranges
		}
		d := all[0].Describe()
		if got := fmt.Sprint("restorable ", show(d.Intervals), " gaps ", show(d.Gaps), " missing ", show(d.Missing)); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestDirStore(t *testing.T) {
	ctx, names := t.Context(), []string{"a-b", "a/b/c", "a/b0", "a0", "b"} // the slash sorts between - and 0
	d := dirWith(t, names...)
	if err := os.WriteFile(filepath.Join(string(d), "a", ".upload-1"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for prefix, want := range map[string][]string{"": names, "a": names[:4], "a/": names[1:3], "a/b/": names[1:2], "a/b0/": nil, "c": nil} {
		var got []string
		for o, err := range d.List(ctx, prefix) {
			if err != nil || o.Bytes != int64(len(o.Name)) {
				t.Fatalf("%+v: %v", o, err)
			}
			got = append(got, o.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("prefix %q: %q, want %q", prefix, got, want)
		}
	}
	if data, err := d.Get(ctx, "a/b/c"); err != nil || string(data) != "a/b/c" {
		t.Errorf("%q: %v", data, err)
	}
	if err := errors.Join(d.Delete(ctx, "a/b/c"), d.Delete(ctx, "a/b/c")); err != nil {
		t.Error(err)
	}
	if _, err := d.Get(ctx, "a/b/c"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a deleted object: %v", err)
	}
	if _, err := os.Stat(filepath.Join(string(d), "a", "b")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the empty directory remains: %v", err)
	}
	for _, name := range []string{"", "../outside", "a//b", "a/.hidden"} {
		if err := d.Put(ctx, name, nil); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("name %q: %v", name, err)
		}
	}
	if err := os.Truncate(filepath.Join(string(d), "b"), base.MaxObjectBytes+1); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Get(ctx, "b"); !errors.Is(err, base.ErrCorrupt) {
		t.Errorf("an oversized object: %v", err)
	}
	for _, dir := range []string{"", "s3://bucket", filepath.Join(string(d), "a0")} {
		if _, err := Dir(dir); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("directory %q: %v", dir, err)
		}
	}
}

package storage

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

func TestRaiseFormat(t *testing.T) {
	fs := vfs.NewMem()
	cfg := Config{Dir: "/db", FS: fs, ClusterID: "c", Shards: 2, DiskReserveBytes: -1}
	for i, want := range []int{1, 3, 3} {
		s, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Identity().Format; got != want {
			t.Errorf("start %d: format %d, want %d", i, got, want)
		}
		for range 2 {
			if err := s.RaiseFormat(); err != nil {
				t.Fatal(err)
			}
		}
		id, err := readIdentity(fs, "/db")
		if err != nil || id.Format != 3 || id.Has(formatKeys) {
			t.Errorf("%+v, %v", id, err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if err := s.RaiseFormat(); err != nil && !errors.Is(err, base.ErrClosed) {
			t.Errorf("after the end: %v", err)
		}
	}
}

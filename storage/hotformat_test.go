package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// Releases up to 7ec2b156 refuse a directory with a format above 4.
func TestRaiseHotFormat(t *testing.T) {
	cfg := Config{Dir: "/db", FS: vfs.NewMem(), ClusterID: "c", Shards: 2, DiskReserveBytes: -1}
	for i, want := range []int{1, 7} {
		s, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Identity().Format; got != want || (s.ClusterFormat() == base.Format020) != (want == 7) {
			t.Errorf("start %d: format %d, want %d", i, got, want)
		}
		for _, step := range []func() error{s.RaiseFormat, func() error { return s.MarkFormat(base.Format020) }, s.RaiseFormat, s.Close} {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

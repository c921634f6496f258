package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestSplitGolden(t *testing.T) {
	cfg := memConfig(vfs.NewMem())
	cfg.NodeID = "node-1"
	cfg.Shards = 0
	cfg.StartUnsplit = true
	cfg.BeforeStart = func(s *Store) error {
		id := s.Identity()
		id.Format = 255 // the first with this field
		testkit.GoldenFile(t, "testdata/identity_splittable.txt", id.Encode())
		if got, err := decodeIdentity(id.Encode()); err != nil || got != id {
			t.Errorf("decoded %+v, %v", got, err)
		}
		return s.Split(t.Context(), SplitPlan{Shards: 30, ShardOf: func(string) base.ShardID { return 0 }})
	}
	s := mustOpen(t, cfg)
	mark, _, err := s.Space(NodeShard).Value(KindMeta, splitKey())
	if err != nil {
		t.Fatal(err)
	}
	testkit.Golden(t, "split_mark", append(splitKey(), mark...))
}

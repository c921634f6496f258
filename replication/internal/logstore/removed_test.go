package logstore

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestRemovedReplicasLeaveFewFiles: a flush writes a file for each replica that was removed since the last one, with nothing but
// the deletion. Such files overlap no others, and take no space to speak of, so only their number has them merged.
func TestRemovedReplicasLeaveFewFiles(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRemovedReplicasLeaveFewFiles) {
		return
	}
	fs := vfs.NewMem()
	s := mustOpen(t, Config{Dir: "/node/log", FS: fs})
	most := 0
	for replica := uint64(1); replica <= 1500; replica++ {
		shard := replica/10 + 1
		must(t, s.SaveRaftState([]raftpb.Update{{
			ShardID: shard, ReplicaID: replica, State: raftpb.State{Term: 1}, EntriesToSave: []raftpb.Entry{{Term: 1, Index: 1, Cmd: []byte("x")}},
		}}, 1))
		must(t, s.RemoveNodeData(shard, replica))
		if replica%50 != 0 {
			continue
		}
		must(t, s.db.Flush())
		time.Sleep(time.Hour)
		files := 0
		for path := range testdisk.Files(fs, "/node/log") {
			if strings.HasSuffix(path, ".sst") {
				files++
			}
		}
		most = max(most, files)
	}
	if most > 600 {
		t.Errorf("up to %d files; the engine merges them at 500", most)
	}
}

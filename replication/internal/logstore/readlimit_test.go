package logstore

import (
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/lni/dragonboat/v4/raftpb"
)

// TestReadLimit requires that a limited read returns at least the limit, although dragonboat drops its last entry.
func TestReadLimit(t *testing.T) {
	const count, entryBytes = 20, 10_000
	var limit uint64
	cfg := memConfig(vfs.NewMem())
	cfg.ReadLimit = func(_, _, _ uint64) uint64 { return limit }
	s := mustOpen(t, cfg)
	update := raftpb.Update{ShardID: 1, ReplicaID: 1, State: raftpb.State{Term: 1}}
	for i := range uint64(count) {
		update.EntriesToSave = append(update.EntriesToSave, raftpb.Entry{Index: i + 1, Term: 1, Cmd: make([]byte, entryBytes)})
	}
	if err := s.SaveRaftState([]raftpb.Update{update}, 1); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		limit, maxSize uint64
		want           int
	}{
		{0, 64 << 20, 0},
		{1, 64 << 20, 2},
		{2.5 * entryBytes, 64 << 20, 4},
		{math.MaxUint64, 64 << 20, count},
		{1, math.MaxUint64, count}, // the caller needs all entries
	} {
		limit = c.limit
		entries, size, err := s.IterateEntries(nil, 0, 1, 1, 1, count+1, c.maxSize)
		saysPartial := size > c.maxSize
		if err != nil || len(entries) != c.want || saysPartial != (c.want < count) {
			t.Errorf("%+v: %d entries of size %d, %v", c, len(entries), size, err)
		}
	}
}

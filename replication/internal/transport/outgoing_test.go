package transport

import (
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

func TestStrugglingTransfers(t *testing.T) {
	data := make([]byte, slowBytesPerSecond)
	for _, c := range []struct {
		name                  string
		chunkIDs              []uint64
		finished              bool
		age                   time.Duration
		unfinished, struggles bool
	}{
		{"none", nil, false, 0, false, false},
		{"young", []uint64{0}, false, slowAfter - 1, true, false},
		{"slow", []uint64{0, 1}, false, slowAfter, true, true},
		{"slow but far along", []uint64{0, 1}, false, maxAbortableAge, true, false},
		{"started over", []uint64{0, 1, 0}, false, time.Second, true, true},
		{"finished", []uint64{0, 0, 1}, true, slowAfter, false, false},
	} {
		var o outgoing
		began := time.Now()
		for _, id := range c.chunkIDs {
			o.note(&raftpb.Chunk{ChunkId: id, Data: data}, began)
		}
		if c.finished {
			o.note(&raftpb.Chunk{ChunkId: 2, ChunkCount: raftpb.LastChunkCount}, began)
		}
		if unfinished, struggles := o.state(began.Add(c.age)); unfinished != c.unfinished || struggles != c.struggles {
			t.Errorf("%s: unfinished: %v, struggles: %v", c.name, unfinished, struggles)
		}
	}
}

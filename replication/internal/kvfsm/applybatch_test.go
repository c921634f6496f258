package kvfsm

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// An entry of entryOfBatches has so many batches, each with two writes on each shard.
const entryBatches, batchShards = 8, 25

func entryOfBatches() []byte {
	e := logentry.Entry{Origin: 1, Sequence: 1, Floor: 1}
	for i := range entryBatches * batchShards {
		shard := i % batchShards
		var cmd logentry.Command
		for j := range 2 {
			cmd.Writes = append(cmd.Writes, base.Write{Key: base.K(fmt.Sprint("key/", i, "/", j), ""), Value: make([]byte, 256)})
		}
		e.Commands = append(e.Commands, cmd)
		e.Places = append(e.Places, logentry.Place{
			Shard: base.ShardID(shard), More: shard < batchShards-1, Anchor: shard == 0, Positions: []int{2 * shard, 2*shard + 1},
		})
	}
	return e.Append(nil)
}

// batchApplier returns a function that decodes and applies entryOfBatches as a replica does, up to the storage batch.
func batchApplier(t testing.TB) func() {
	store, err := storage.Open(storage.Config{Dir: "/db", FS: vfs.NewMem(), Shards: batchShards, Durability: storage.Volatile, DiskReserveBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	g, err := OpenGroup(store, base.FirstGroup)
	if err != nil {
		t.Fatal(err)
	}
	apply := func(b *storage.Batch, e *logentry.Entry) {
		e.Sequence, e.Floor = g.Index()+1, g.Index()+1
		if _, err := g.ApplyEntry(b, e, g.Index()+1); err != nil {
			t.Fatal(err)
		}
	}
	take := regroupStep(logentry.StepTake, 0)
	for shard := range base.ShardID(batchShards) {
		take.Step.Shards = append(take.Step.Shards, shard)
	}
	first := store.NewBatch()
	defer first.Release()
	apply(first, &logentry.Entry{Origin: 1, Commands: []logentry.Command{take}, Places: make([]logentry.Place, 1)})
	entry := entryOfBatches()
	return func() {
		e, err := logentry.DecodeEntry(entry)
		if err != nil {
			t.Fatal(err)
		}
		b := store.NewBatch()
		defer b.Release()
		if apply(b, e); b.Count() < 2*entryBatches*batchShards {
			t.Fatalf("only %d writes were applied", b.Count())
		}
	}
}

func BenchmarkApplyBatches(b *testing.B) {
	apply := batchApplier(b)
	b.ReportAllocs()
	for b.Loop() {
		apply()
	}
}

// A batch over many shards costs one allocation for each key, and few for its parts.
func TestBatchAllocations(t *testing.T) {
	const keys = 2 * entryBatches * batchShards
	if got := testing.AllocsPerRun(20, batchApplier(t)); got > 1.5*keys {
		t.Errorf("%.0f allocations for %d keys", got, keys)
	}
}

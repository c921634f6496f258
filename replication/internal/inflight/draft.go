package inflight

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// keptArenaBytes is the largest buffer for copied values (logentry.Txn.Arena) with which a Draft is still reused.
const keptArenaBytes = 64 << 10

// Draft builds a Txn from the writes of a caller, and can be reused to save allocations. It borrows the values. Admission copies
// them, because the log may still hold them after the caller has given up.
type Draft struct {
	Txn    logentry.Txn
	writes []base.Write // sorted by shard
	// positions has, for each element of writes, its index in the caller's batch. positions, shards and starts are scratch space
	// for Many.
	positions []int
	shards    []base.ShardID
	starts    []int
}

// Begin starts a transaction with a request ID, which may be zero. The caller must then call exactly one of One, Many and
// OnOneShard.
func (d *Draft) Begin(id base.RequestID) {
	d.Txn.Request, d.Txn.Digest, d.Txn.Anchor, d.Txn.Borrowed = id, 0, 0, true
	d.Txn.Result.Status, d.Txn.Result.Version = 0, 0 // see Txn.Outcome
	d.Txn.Decision = nil
	d.Txn.Home = 0
	d.Txn.Begin()
}

// End drops all references to the caller's data, and reports whether the draft is worth reusing.
func (d *Draft) End() bool {
	clear(d.writes)
	d.Txn.Arena = poison.Reset(d.Txn.Arena)
	return cap(d.Txn.Arena) <= keptArenaBytes
}

// One fills the draft with a single write.
func (d *Draft) One(w *base.Write, id base.ShardID) {
	d.writes = append(d.writes[:0], *w)
	d.Txn.Parts = append(d.Txn.Parts[:0], logentry.Part{Shard: id})
	d.Txn.Parts[0].Command.Writes = d.writes
	d.setDigestAndHome(d.writes)
}

// setDigestAndHome sets the request's digest and home. The digest distinguishes a retry from a different request with the same
// ID. The home is the hash that selects the shard which stores the result.
func (d *Draft) setDigestAndHome(writes []base.Write) {
	if !d.Txn.Request.IsZero() {
		d.Txn.Digest = logentry.Digest(writes)
		d.Txn.Home = xxhash.Sum64String(leastKey(writes).Primary)
	}
}

// leastKey returns the smallest key, whose shard remembers the request. A retry finds the same shard even if it reorders the
// writes.
func leastKey(writes []base.Write) base.Key {
	least := &writes[0].Key
	for i := range writes {
		if writes[i].Key.Compare(*least) < 0 {
			least = &writes[i].Key
		}
	}
	return *least
}

// Many fills the draft with the writes of a batch, sorted by shard and otherwise in their
// order.
func (d *Draft) Many(writes []base.Write, shards int, shardOf func(base.Key) base.ShardID) {
	d.setDigestAndHome(writes)
	d.shards = slices.Grow(d.shards[:0], len(writes))[:len(writes)]
	d.starts = slices.Grow(d.starts[:0], shards+1)[:shards+1]
	clear(d.starts)
	for i := range writes {
		d.shards[i] = shardOf(writes[i].Key)
		d.starts[d.shards[i]+1]++
	}
	for i := range shards {
		d.starts[i+1] += d.starts[i]
	}
	d.writes = slices.Grow(d.writes[:0], len(writes))[:len(writes)]
	d.positions = slices.Grow(d.positions[:0], len(writes))[:len(writes)]
	for i := range writes {
		at := d.starts[d.shards[i]]
		d.starts[d.shards[i]]++
		d.writes[at] = writes[i]
		d.positions[at] = i
	}
	d.split(shards)
	anchor := writes[0].Key
	if !d.Txn.Request.IsZero() {
		anchor = leastKey(writes)
	}
	d.Txn.Anchor = d.partOf(shardOf(anchor))
}

// OnOneShard fills the draft with the writes of a batch on one shard.
func (d *Draft) OnOneShard(writes []base.Write, id base.ShardID) {
	d.setDigestAndHome(writes)
	d.writes = append(d.writes[:0], writes...)
	d.Txn.Parts = append(d.Txn.Parts[:0], logentry.Part{Shard: id, Command: logentry.Command{Writes: d.writes}})
}

// split creates one part for each shard that has writes. d.starts must hold the index at which each shard's writes end.
func (d *Draft) split(shards int) {
	parts := d.Txn.Parts[:0]
	from := 0
	for id := range shards {
		to := d.starts[id]
		if to == from {
			continue
		}
		if len(parts) < cap(parts) {
			parts = parts[:len(parts)+1] // reuses the memory of the old part's result
		} else {
			parts = append(parts, logentry.Part{})
		}
		p := &parts[len(parts)-1]
		p.Shard, p.Command = base.ShardID(id), logentry.Command{Writes: d.writes[from:to]}
		p.Positions = d.positions[from:to]
		from = to
	}
	d.Txn.Parts = parts
}

func (d *Draft) partOf(id base.ShardID) int {
	for i := range d.Txn.Parts { // by index, because parts are large to copy
		if d.Txn.Parts[i].Shard == id {
			return i
		}
	}
	return -1
}

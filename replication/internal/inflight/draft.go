package inflight

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// keptArenaBytes is the largest arena that a reused Draft keeps.
const keptArenaBytes = 64 << 10

// Draft makes a Txn of the writes of a caller, and reuses the memory of earlier drafts. Admission copies
// the values, since the log may hold them for longer than the caller waits.
type Draft struct {
	Txn    logentry.Txn
	writes []base.Write // sorted by shard
	// positions has where each of writes stands among the caller's; it and
	// the next two are scratch space for several shards.
	positions []int
	shards    []base.ShardID
	starts    []int
}

// Begin starts a transaction with a request id, which may be zero. One of One, Many and
// Together comes next.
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
	d.sign(d.writes)
}

// sign sets the digest by which a repeated request is told from another one with the same id, and the request's home.
func (d *Draft) sign(writes []base.Write) {
	if !d.Txn.Request.IsZero() {
		d.Txn.Digest = logentry.Digest(writes)
		d.Txn.Home = xxhash.Sum64String(leastKey(writes).Primary)
	}
}

// leastKey returns the key whose shard remembers a request. A repetition may have the writes in another order.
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
	d.sign(writes)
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

// Together fills the draft with the writes of a batch on one shard.
func (d *Draft) Together(writes []base.Write, id base.ShardID) {
	d.sign(writes)
	d.writes = append(d.writes[:0], writes...)
	d.Txn.Parts = append(d.Txn.Parts[:0], logentry.Part{Shard: id, Command: logentry.Command{Writes: d.writes}})
}

// split makes one part for each shard; starts has where each shard ends.
func (d *Draft) split(shards int) {
	parts := d.Txn.Parts[:0]
	from := 0
	for id := range shards {
		to := d.starts[id]
		if to == from {
			continue
		}
		if len(parts) < cap(parts) {
			parts = parts[:len(parts)+1] // keeps the memory of its result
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
	for i := range d.Txn.Parts { // without copying them
		if d.Txn.Parts[i].Shard == id {
			return i
		}
	}
	return -1
}

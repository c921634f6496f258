package inflight

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// TxDraft builds a Txn from the reads and writes of a transaction's function.
type TxDraft struct {
	Txn   *logentry.Txn
	index map[base.ShardID]int // in Txn.Parts
	wrote int
}

// Reserve preallocates the parts that the writes can need, because parts are large to copy. It must be called first.
func (d *TxDraft) Reserve(writes []base.Write, shards int) {
	parts := 0
	for i := 0; i < len(writes) && parts < shards; i++ {
		if i == 0 || writes[i].Key.Primary != writes[i-1].Key.Primary {
			parts++
		}
	}
	d.Txn.Parts = slices.Grow(d.Txn.Parts, parts)
	d.index = make(map[base.ShardID]int, parts)
}

func (d *TxDraft) part(shard base.ShardID) *logentry.Part {
	i, found := d.index[shard]
	if !found {
		if d.index == nil {
			d.index = make(map[base.ShardID]int)
		}
		i = len(d.Txn.Parts)
		d.index[shard] = i
		d.Txn.Parts = append(d.Txn.Parts, logentry.Part{Shard: shard})
	}
	return &d.Txn.Parts[i]
}

// Write adds a write. The results will be in the order of these calls.
func (d *TxDraft) Write(shard base.ShardID, w base.Write) {
	p := d.part(shard)
	p.Command.Writes = append(p.Command.Writes, w)
	p.Positions = append(p.Positions, d.wrote)
	d.wrote++
}

// Read adds a key that was read.
func (d *TxDraft) Read(shard base.ShardID, r logentry.Read) {
	p := d.part(shard)
	p.Command.Reads = append(p.Command.Reads, r)
}

// Scan adds a range that was read.
func (d *TxDraft) Scan(shard base.ShardID, r logentry.RangeRead) {
	p := d.part(shard)
	p.Command.Ranges = append(p.Command.Ranges, r)
}

// ChangeGuards adds a change of table guards to each of the shards.
func (d *TxDraft) ChangeGuards(shards []base.ShardID, changes []base.TableGuard) {
	section := &logentry.Guards{Changes: changes}
	for _, shard := range shards {
		d.part(shard).Command.Guards = section
	}
}

// Remember makes a shard store the result of the request, even if the transaction writes nothing there. asked is the fingerprint
// whose digest identifies the request, see base.TxOptions.Asked.
func (d *TxDraft) Remember(shard base.ShardID, asked []base.Write) {
	d.Txn.Digest = logentry.Digest(asked)
	d.part(shard)
	d.Txn.Anchor = d.index[shard]
}

// End returns the transaction.
func (d *TxDraft) End() *logentry.Txn {
	for i := range d.Txn.Parts { // the reads come from a map, and a command needs a deterministic order
		slices.SortFunc(d.Txn.Parts[i].Command.Reads, func(a, b logentry.Read) int { return a.Key.Compare(b.Key) })
	}
	return d.Txn
}

package indexes

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const checkpointVersion = 1

// The jobs that have a checkpoint. Their names are part of its key.
const (
	buildJob  = "build"
	repairJob = "repair"
)

// Progress counts the work of a build or a repair, including what an interrupted call had saved.
type Progress struct {
	Rows    int64 // rows whose entries were checked
	Entries int64 // entries whose rows were checked; only a repair does that, after the rows
	Added   int64 // entries that were missing, or had the wrong expiry time
	Removed int64 // entries that no row produces
}

func (p *Progress) add(other Progress) {
	p.Rows += other.Rows
	p.Entries += other.Entries
	p.Added += other.Added
	p.Removed += other.Removed
}

// checkpoint says that a job has finished all keys up to a position, for some indexes. That stays true, because writers
// maintain these indexes, so concurrent jobs may overwrite each other's checkpoints.
type checkpoint struct {
	indexes  []indexID
	after    base.Key     // a key among the rows, or an entry once a repair has finished the rows
	horizon  base.Version // rows that expire by then may have been skipped
	progress Progress
}

// covers reports whether a job for some indexes can resume from the checkpoint.
func (c *checkpoint) covers(ids []indexID) bool {
	return !slices.ContainsFunc(ids, func(id indexID) bool { return !slices.Contains(c.indexes, id) })
}

func (c *checkpoint) encode() []byte {
	buf := wire.AppendList([]byte{checkpointVersion}, c.indexes, func(buf []byte, id indexID) []byte { return append(buf, id[:]...) })
	buf = wire.AppendString(buf, c.after.Primary)
	buf = wire.AppendString(buf, c.after.Secondary)
	buf = wire.AppendUvarint(buf, uint64(c.horizon))
	for _, count := range []int64{c.progress.Rows, c.progress.Entries, c.progress.Added, c.progress.Removed} {
		buf = wire.AppendUvarint(buf, uint64(count))
	}
	return buf
}

// decodeCheckpoint returns the zero checkpoint for bytes that it cannot read. The job then starts at the beginning.
func decodeCheckpoint(data []byte) (c checkpoint) {
	const maxCount = 1 << 62
	in := wire.NewReader(data)
	if in.Byte() != checkpointVersion {
		return checkpoint{}
	}
	c.indexes = wire.ReadList(in, maxListed, idBytes, func(in *wire.Reader) (id indexID) {
		in.Fixed(id[:])
		return id
	})
	c.after.Primary = in.String(base.MaxPrimaryBytes)
	c.after.Secondary = in.String(base.MaxSecondaryBytes)
	c.horizon = base.Version(in.Number(uint64(base.PendingVersion)))
	for _, count := range []*int64{&c.progress.Rows, &c.progress.Entries, &c.progress.Added, &c.progress.Removed} {
		*count = int64(in.Number(maxCount))
	}
	if in.Close() != nil || c.after.Validate() != nil {
		return checkpoint{}
	}
	return c
}

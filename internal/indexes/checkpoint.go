package indexes

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const checkpointVersion = 1

// The names of the jobs that save checkpoints. The name is the secondary of the checkpoint's key.
const (
	buildJob  = "build"
	repairJob = "repair"
)

// Progress counts the work of a job, including what an interrupted call had saved.
type Progress struct {
	Rows    int64 // rows that were checked
	Entries int64 // entries whose rows were looked up; 0 for a build
	Added   int64 // entries that were missing, or had the wrong expiry time
	Removed int64 // stale entries, which belong to no row
	Changed int64 // rows that UpdateEach has changed, or DeleteEach has deleted
}

func (p *Progress) add(other Progress) {
	p.Rows += other.Rows
	p.Entries += other.Entries
	p.Added += other.Added
	p.Removed += other.Removed
	p.Changed += other.Changed
}

// checkpoint records that a job has finished all keys up to a position, for some indexes. That stays true, because writers maintain
// these indexes. It is therefore safe for concurrent jobs to overwrite each other's checkpoints.
type checkpoint struct {
	indexes  []indexID
	after    base.Key     // the position: a row's key or, once a repair has finished the rows, an entry's key
	horizon  base.Version // rows that expire by this time may have been skipped
	progress Progress
}

// checkpoints are the checkpoints of one kind of job in a table. Each index is in at most one, so jobs for different indexes do not
// reset each other's progress. They are concatenated in one value. Storing more than one needs base.Format070.
type checkpoints []checkpoint

// of returns the checkpoint of an index.
func (all checkpoints) of(id indexID) (_ checkpoint, found bool) {
	for _, c := range all {
		if slices.Contains(c.indexes, id) {
			return c, true
		}
	}
	return checkpoint{}, false
}

// earliest returns the checkpoint from which a job for the indexes ids can resume. found is false unless each of them has a
// checkpoint. A position in the range entries counts as later than any row, because a repair walks the rows first.
func (all checkpoints) earliest(ids []indexID, entries base.Range) (first checkpoint, found bool) {
	precedes := func(a, b base.Key) bool {
		if entries.Contains(a) != entries.Contains(b) {
			return entries.Contains(b)
		}
		return a.Compare(b) < 0
	}
	for i, id := range ids {
		c, found := all.of(id)
		if !found {
			return checkpoint{}, false
		}
		horizon := max(first.horizon, c.horizon)
		if i == 0 || precedes(c.after, first.after) {
			first = c
		}
		first.horizon = horizon
	}
	return first, len(ids) > 0
}

// only returns the checkpoints, restricted to the indexes ids.
func (all checkpoints) only(ids []indexID) (kept checkpoints) {
	for _, c := range all {
		c.indexes = slices.DeleteFunc(slices.Clone(c.indexes), func(id indexID) bool { return !slices.Contains(ids, id) })
		if len(c.indexes) > 0 {
			kept = append(kept, c)
		}
	}
	return kept
}

func (all checkpoints) encode() (buf []byte) {
	for _, c := range all {
		buf = wire.AppendList(append(buf, checkpointVersion), c.indexes, func(buf []byte, id indexID) []byte { return append(buf, id[:]...) })
		buf = wire.AppendString(buf, c.after.Primary)
		buf = wire.AppendString(buf, c.after.Secondary)
		buf = wire.AppendUvarint(buf, uint64(c.horizon))
		for _, count := range []int64{c.progress.Rows, c.progress.Entries, c.progress.Added, c.progress.Removed} {
			buf = wire.AppendUvarint(buf, uint64(count))
		}
	}
	return buf
}

// decodeCheckpoints returns nil if data is malformed. The job then starts at the beginning.
func decodeCheckpoints(data []byte) (all checkpoints) {
	for len(data) > 0 {
		in := wire.NewReader(data)
		c := readCheckpoint(in)
		if data = in.Rest(); in.Err() != nil {
			return nil
		}
		if c.after.Validate() == nil { // skip a zero position, which means starting at the beginning
			all = append(all, c)
		}
	}
	return all
}

func readCheckpoint(in *wire.Reader) (c checkpoint) {
	const maxCount = 1 << 62
	if version := in.Byte(); version != checkpointVersion {
		in.Fail("version %d", version)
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
	return c
}

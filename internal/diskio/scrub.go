package diskio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// scrubRound is the time over which the reads of all data files are spread.
	scrubRound = 24 * time.Hour
	// scrubBytesPerSecond limits the rate of these reads. It still allows more than a terabyte per round.
	scrubBytesPerSecond = 16 << 20
	// scrubStepBytes is how much is read between two waits. A timer for each block would cost more than reading the block.
	scrubStepBytes = 256 << 10
)

// Table is a data file of an engine.
type Table struct {
	Name    string
	Bytes   uint64
	Partial bool // the engine uses only parts of the file (virtual sstables), and Bytes estimates one part
}

// Tables returns the data files that an open engine needs, in the order of their names.
func Tables(db *pebble.DB) (tables []Table) {
	levels, _ := db.SSTables() // can fail only when options are passed
	for _, t := range slices.Concat(levels...) {
		tables = append(tables, Table{fmt.Sprintf("%06d%s", uint64(t.BackingSSTNum), tableSuffix), t.Size, t.Virtual})
	}
	slices.SortFunc(tables, func(a, b Table) int { return cmp.Compare(a.Name, b.Name) })
	return slices.CompactFunc(tables, func(a, b Table) bool { return a.Name == b.Name })
}

// scrub reads all data files once per round. The order is random, so that a node that restarts often still covers all files.
func (p *Scrubber) scrub(ctx context.Context) {
	for p.pause(ctx, patrolInterval) {
		tables := Tables(p.DB)
		rand.Shuffle(len(tables), func(i, j int) { tables[i], tables[j] = tables[j], tables[i] })
		for _, table := range tables {
			next := time.Now().Add(scrubRound / time.Duration(len(tables)))
			if p.scrubTable(ctx, table); !p.pause(ctx, time.Until(next)) {
				return
			}
		}
	}
}

// scrubTable verifies a data file. It reports a faulty file, and rereads it until it is intact or the engine stops using it.
func (p *Scrubber) scrubTable(ctx context.Context, table Table) {
	for p.needs(table) {
		found := findingOf(p.path(table.Name), p.FS.CheckTable(ctx, table.Name, scrubBytesPerSecond))
		if ctx.Err() != nil {
			return
		}
		if found.Path == "" {
			break
		}
		if p.report("scrub", found); !p.pause(ctx, patrolInterval) {
			return
		}
	}
	p.report("scrub", Finding{})
}

// CheckTable reads every block of a data file of the open engine, and compares its checksum. A rate of 0 is no limit.
func (g *GuardFS) CheckTable(ctx context.Context, name string, bytesPerSecond int64) (err error) {
	defer RecoverPanic(g.engine.Log.Logger, "check", &err)
	f, err := g.FS.Open(g.PathJoin(g.engine.Root, g.engine.Dir, name))
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(&pacedFile{File: f, ctx: ctx, limiter: NewLimiter(bytesPerSecond)})
	if err != nil {
		return errors.Join(err, f.Close())
	}
	opts := g.engine.Options.Clone()
	opts.EventListener = nil // the running engine shares the listener, and EnsureDefaults would modify it
	opts.EnsureDefaults()
	r, err := sstable.NewReader(ctx, readable, opts.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// pacedFile is a file whose reads are rate-limited, and fail once ctx is canceled.
type pacedFile struct {
	vfs.File
	ctx     context.Context
	limiter *Limiter
	unpaced int // bytes since the last wait
}

// ReadAt implements vfs.File.
func (f *pacedFile) ReadAt(p []byte, off int64) (int, error) {
	if f.unpaced += len(p); f.unpaced >= scrubStepBytes {
		f.limiter.Wait(f.ctx.Done(), f.unpaced)
		f.unpaced = 0
	}
	if f.ctx.Err() != nil {
		return 0, f.ctx.Err()
	}
	return f.File.ReadAt(p, off)
}

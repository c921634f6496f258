package diskio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// sealInterval is how far the seal may lag behind the log. patrolInterval is the pause between two rounds of file checks.
	sealInterval, patrolInterval = time.Second, time.Minute
	// manifestBytesPerRound limits how much of the manifest is read per round, on average. A manifest can grow to 128 MiB.
	manifestBytesPerRound = 4 << 20
)

// Scrubber is the scrubber of a running engine: it checks that the files on disk would be sufficient for the next start. The
// engine would not notice a problem, because it keeps writing to a log that was removed, reads its manifest only once, and may not
// read a data file for years.
type Scrubber struct {
	FS       *GuardFS // the file system on which DB was opened
	DB       *pebble.DB
	Kept     []*SmallFileCache // the small files outside the engine, such as IDENTITY
	Findings *Findings
}

// Run checks the files until ctx is canceled or the store is fenced. The engine must not be closed before Run returns.
func (p *Scrubber) Run(ctx context.Context) {
	var loops sync.WaitGroup // separate goroutines, because a flush or the read of a large file is slow
	defer loops.Wait()
	loops.Go(func() { p.watchLog(ctx) })
	loops.Go(func() { p.scrub(ctx) })
	for round := uint64(0); p.pause(ctx, patrolInterval); round++ {
		p.report("files", cmp.Or(p.checkMarkersExist(), p.checkTableSizes()))
		p.checkManifest(round)
		p.repairSmallFiles()
	}
}

// pause sleeps for d. It returns false if ctx is canceled or the store is fenced.
func (p *Scrubber) pause(ctx context.Context, d time.Duration) bool {
	if !Pause(d, ctx.Done(), p.FS.Fence.Tripped()) {
		return false
	}
	p.FS.CheckMoved()
	return !p.FS.Fence.Down()
}

func (p *Scrubber) path(name string) string {
	return p.FS.PathJoin(p.FS.engine.Root, p.FS.engine.Dir, name)
}

func (p *Scrubber) report(check string, found Finding) {
	if !p.FS.Fence.Down() { // a fenced store's new files exist only in memory, and would appear to be missing
		p.Findings.set(check+" "+p.FS.engine.Root, found)
	}
}

func (p *Scrubber) noteRepair(path string) {
	p.FS.engine.Log.Logger.Warn("rewrote a missing or corrupt file from memory", "path", path)
	p.Findings.noteRepair(path)
}

// watchLog records the growing log in the seal. If the log is missing or corrupt, it flushes the memtables, which still hold all
// of the log's writes. The flush also starts a new log.
func (p *Scrubber) watchLog(ctx context.Context) {
	var sealed sealRecord
	for read := time.Now(); p.FS.Seal.coversLogs && p.pause(ctx, sealInterval); {
		_, log := p.FS.Seal.latest()
		if log != sealed && log.size > 0 && p.FS.sealLog(log, true) {
			sealed = log
		}
		found := p.checkSize(logName(log.file), log.size)
		if found.Path == "" && time.Since(read) >= patrolInterval {
			found, read = p.checkContents(logName(log.file), log), time.Now()
		}
		if _, now := p.FS.Seal.latest(); found.Path != "" && now.file == log.file && p.flush(ctx) == nil {
			p.noteRepair(found.Path)
		}
	}
}

func (p *Scrubber) flush(ctx context.Context) (err error) {
	defer RecoverPanic(p.FS.engine.Log.Logger, "flush", &err)
	done, err := p.DB.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
	case <-ctx.Done():
	case <-p.FS.Fence.Tripped():
	}
	return cmp.Or(p.FS.Fence.Err(), ctx.Err())
}

// checkSize returns a finding if the file is missing or shorter than size.
func (p *Scrubber) checkSize(name string, size uint64) Finding {
	switch info, err := p.FS.FS.Stat(p.path(name)); {
	case errors.Is(err, fs.ErrNotExist):
		return Finding{p.path(name), FaultMissing}
	case err == nil && uint64(info.Size()) < size:
		return Finding{p.path(name), FaultTruncated}
	}
	return Finding{}
}

// checkContents compares a file with its record in the seal.
func (p *Scrubber) checkContents(name string, r sealRecord) Finding {
	return findingOf(p.path(name), r.check(p.FS.FS, p.path(name)))
}

// findingOf converts the error from reading a file into a finding. It returns the zero Finding if the file is not at fault.
func findingOf(path string, err error) Finding {
	switch {
	case IsExhausted(err):
	case IsUnreadable(err):
		return Finding{path, FaultUnreadable}
	case pebble.IsCorruptionError(err), errors.Is(err, base.ErrCorrupt):
		return Finding{path, FaultDamaged}
	}
	return Finding{}
}

// checkManifest compares the manifest with the seal. It reads a large manifest only in some rounds.
func (p *Scrubber) checkManifest(round uint64) {
	manifest, _ := p.FS.Seal.latest()
	name := manifestName(manifest.file)
	found := p.checkSize(name, manifest.size)
	if found.Path == "" {
		if round%(1+manifest.size/manifestBytesPerRound) != 0 {
			return
		}
		found = p.checkContents(name, manifest)
	}
	if now, _ := p.FS.Seal.latest(); now.file == manifest.file {
		p.report("manifest", found)
	}
}

// checkMarkersExist returns a finding if one of the engine's markers is missing. It lists the directory twice, because a single
// listing can miss a marker that is being replaced.
func (p *Scrubber) checkMarkersExist() Finding {
	for _, marker := range []string{MarkerPrefix + "manifest.", MarkerPrefix + "format-version."} {
		lacks := func() bool {
			names, err := p.FS.FS.List(p.path(""))
			return err == nil && !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, marker) })
		}
		if before := lacks(); before && lacks() {
			return Finding{p.path(marker + "*"), FaultMissing}
		}
	}
	return Finding{}
}

// checkTableSizes returns a finding for a data file that is missing or truncated, and that the engine still uses after the check.
func (p *Scrubber) checkTableSizes() Finding {
	for _, table := range Tables(p.DB) {
		if table.Partial {
			table.Bytes = 1
		}
		if found := p.checkSize(table.Name, table.Bytes); found.Path != "" && p.needs(table) {
			return found
		}
	}
	return Finding{}
}

// needs reports whether the engine still uses a table.
func (p *Scrubber) needs(table Table) bool {
	return slices.ContainsFunc(Tables(p.DB), func(t Table) bool { return t.Name == table.Name })
}

// repairSmallFiles rewrites the files in p.Kept that are missing or corrupt.
func (p *Scrubber) repairSmallFiles() {
	var found Finding
	for _, kept := range p.Kept {
		kept.Repair(func(path string, err error) {
			if err != nil {
				found = Finding{path, Fault(fmt.Sprintf("is lost and cannot be rewritten (%v)", err))}
				return
			}
			p.noteRepair(path)
		})
	}
	p.report("small files", found)
}

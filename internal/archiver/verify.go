package archiver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

// maxProblems bounds the problems in a Report. The verification of a data directory has the same limit.
const maxProblems = 100

// Report is the result of verifying an archive.
type Report struct {
	Lineages int      `json:"lineages"`
	Bases    int      `json:"bases"`              // intact base backups
	Segments int      `json:"segments"`           // intact log segments
	Changes  int64    `json:"changes"`            // in those segments
	Bytes    int64    `json:"bytes"`              // stored size of the lineages
	Problems []string `json:"problems,omitempty"` // missing and corrupt objects, at most 100
}

// Verify reads and decodes every base and segment of a lineage, or of all if lineage is empty. If the report has problems,
// the error wraps ErrCorrupt. Objects that are pruned meanwhile are skipped.
func Verify(ctx context.Context, store base.ObjectStore, lineage string, keys cryptfs.Provider) (Report, error) {
	var report Report
	all, err := listNonEmpty(ctx, store, lineage)
	if err != nil {
		return report, err
	}
	for _, l := range all {
		if err := report.addObjects(ctx, store, l, keys); err != nil {
			return report, err
		}
		if err := report.addMissing(ctx, store, l); err != nil {
			return report, err
		}
		report.Lineages++
		report.Bytes += l.Bytes
	}
	switch n := len(report.Problems); n {
	case 0:
		return report, nil
	case 1:
		return report, fmt.Errorf("%w: %s", base.ErrCorrupt, report.Problems[0])
	default:
		return report, fmt.Errorf("%w: %s (and %d more problems)", base.ErrCorrupt, report.Problems[0], n-1)
	}
}

func (rep *Report) problem(text string) {
	if len(rep.Problems) < maxProblems {
		rep.Problems = append(rep.Problems, strings.ReplaceAll(text, base.ErrCorrupt.Error()+": ", ""))
	}
}

// note records a corrupt object as a problem, and returns any other error. It ignores an object that was listed but no longer exists:
// either it was pruned, or addMissing or the verification of its base reports it.
func (rep *Report) note(err error) error {
	if !errors.Is(err, base.ErrCorrupt) {
		return err
	}
	if !errors.Is(err, fs.ErrNotExist) {
		rep.problem(err.Error())
	}
	return nil
}

func (rep *Report) addObjects(ctx context.Context, store base.ObjectStore, l *Lineage, keys cryptfs.Provider) error {
	r, err := openReader(ctx, store, l, keys)
	if err != nil {
		return err
	}
	for _, name := range l.Keyrings {
		if _, err := r.Read(ctx, name); rep.note(err) != nil {
			return err
		}
	}
	for _, b := range l.Bases {
		if err := r.verifyBase(ctx, b); err == nil {
			rep.Bases++
		} else if errors.Is(err, fs.ErrNotExist) && !r.pruned(ctx, b) {
			rep.problem(err.Error())
		} else if rep.note(err) != nil {
			return err
		}
	}
	for changes, err := range r.segments(ctx, l.Segments) {
		if err == nil {
			rep.Segments++
			rep.Changes += countChanges(changes)
		} else if rep.note(err) != nil {
			return err
		}
	}
	return rep.note(r.checkOneHistory(ctx, l, 0, l.Describe().Newest))
}

func (r *Reader) verifyBase(ctx context.Context, b Base) error {
	m, err := r.Manifest(ctx, b)
	if err != nil {
		return err
	}
	return r.streams(ctx, b, &m, func(shard base.ShardID, from io.Reader) (storage.StreamInfo, error) {
		return storage.VerifyStream(ctx, from, shard, m.Shards)
	})
}

// addMissing reports the holes in the log that are not recorded gaps. It lists the lineage again, because pruning may have run since
// the first listing, before. It ignores holes after the end of that listing, because uploads during a listing can look like holes.
func (rep *Report) addMissing(ctx context.Context, store base.ObjectStore, before *Lineage) error {
	all, err := listNonEmpty(ctx, store, before.ID)
	if err != nil {
		return err
	}
	l, end := all[0], before.Describe().Newest
	if len(l.Bases) == 0 {
		rep.problem(l.noBase())
	}
	for _, in := range l.Describe().Missing {
		if in.From <= end {
			rep.problem(fmt.Sprintf("the log segments of lineage %s %s are missing", l.ID, span(in.From, in.To)))
		}
	}
	return nil
}

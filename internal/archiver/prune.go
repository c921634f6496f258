package archiver

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// pruneGrace extends the retention, so that a restore to its very beginning can finish.
	pruneGrace = time.Hour
	// orphanAge is the age of a base without a manifest from which its parts are deleted. Its node has long stopped by then.
	orphanAge = 10 * time.Minute
	// pruneBatch bounds the names in memory, and parallelDeletes the requests in flight.
	pruneBatch      = 10_000
	parallelDeletes = 8
)

// prune deletes the objects of this lineage that no point inside the retention needs. It never runs during uploadBase.
func (s *session) prune(ctx context.Context) error {
	if p := s.state(); p.inConflict() || p.damage != "" && !p.hasBase() { // the newest bases may be of no use
		return nil
	}
	now := min(s.source.Now(), s.state().at).Time() // an archive that has stalled keeps its last days
	bases, err := s.listBases(ctx)
	if err != nil {
		return err
	}
	cutoff, first := base.VersionAt(now.Add(-s.opts.Retention-min(s.opts.Retention, pruneGrace))), 0
	for i, b := range bases {
		if b.Newest <= cutoff {
			first = i
		}
	}
	for _, b := range bases[:first] { // before the parts, so that an interruption leaves no broken base
		if err := s.objects.delete(ctx, b.Name); err != nil {
			return err
		}
	}
	expired, kept := bases[:first], bases[first:]
	err = s.deleteWhere(ctx, s.prefix+partsDir, func(o base.ObjectInfo) (remove, more bool) {
		b, ok := parsePart(o.Name)
		return ok && !slices.Contains(kept, b) && (slices.Contains(expired, b) || now.Sub(b.Newest.Time()) > orphanAge), true
	})
	if err != nil || len(kept) == 0 {
		return err
	}
	oldest := kept[0].From
	if s.source.Fork() != 0 { // standbys need the log from the fork, which precedes the first base
		oldest = min(oldest, cutoff)
	}
	err = s.deleteWhere(ctx, s.prefix+logDir, func(o base.ObjectInfo) (remove, more bool) {
		segment, ok := parseSegment(o)
		return ok && segment.To < oldest, !ok || segment.To < oldest
	})
	if err != nil {
		return err
	}
	if err := s.pruneKeyrings(ctx, min(oldest, cutoff)); err != nil {
		return err
	}
	return s.pruneNotes(ctx, cutoff)
}

// pruneNotes deletes the probes and the replaced summaries and policies from before a version. A bucket may lock younger objects.
func (s *session) pruneNotes(ctx context.Context, before base.Version) error {
	for dir, limit := range map[string]string{aboutDir: summaryName(s.prefix, before), policyDir: policyName(s.prefix, before)} {
		newest, err := s.objects.first(ctx, s.prefix+dir, "")
		if err == nil && newest != "" {
			err = s.deleteWhere(ctx, s.prefix+dir, func(o base.ObjectInfo) (remove, more bool) { return o.Name > max(newest, limit), true })
		}
		if err != nil {
			return err
		}
	}
	return s.deleteWhere(ctx, s.prefix+probesDir, func(o base.ObjectInfo) (remove, more bool) {
		at, _, ok := parseRange(within(o.Name, probesDir))
		return ok && at < before, true
	})
}

// pruneKeyrings deletes the keyrings that were replaced before a version.
func (s *session) pruneKeyrings(ctx context.Context, before base.Version) error {
	names, err := s.objects.keyrings(ctx, s.prefix)
	current, _ := s.ring.currentKey()
	for i := 1; i < len(names) && err == nil; i++ {
		_, id, _ := parseKeyring(names[i-1])
		if replaced, _, _ := parseKeyring(names[i]); replaced < before && id != current {
			err = s.objects.delete(ctx, names[i-1])
		}
	}
	return err
}

// deleteWhere deletes the objects under a prefix that choose selects. It stops at the first error.
func (s *session) deleteWhere(ctx context.Context, prefix string, choose func(base.ObjectInfo) (remove, more bool)) error {
	for {
		var names []string
		err := s.objects.each(ctx, prefix, func(o base.ObjectInfo) bool {
			remove, more := choose(o)
			if remove {
				names = append(names, o.Name)
			}
			return more && len(names) < pruneBatch
		})
		if err != nil {
			return err
		}
		deletes, running := errgroup.WithContext(ctx)
		deletes.SetLimit(parallelDeletes)
		for i := 0; i < len(names) && running.Err() == nil; i++ {
			deletes.Go(func() error { return s.objects.delete(running, names[i]) })
		}
		if err := deletes.Wait(); err != nil || len(names) < pruneBatch {
			return err
		}
	}
}

package archiver

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// pruneGrace extends the retention, so that a restore to the oldest retained point can finish before its objects are deleted.
	pruneGrace = time.Hour
	// orphanAge is the age at which the parts of a base without a manifest are deleted. By then the node that uploaded them has
	// long stopped doing so.
	orphanAge = 10 * time.Minute
	// pruneBatch bounds the names in memory, and parallelDeletes the requests in flight.
	pruneBatch      = 10_000
	parallelDeletes = 8
)

// prune deletes the objects of this lineage that no point inside the retention needs. It never runs during uploadBase.
func (s *session) prune(ctx context.Context) error {
	if p := s.state(); p.inConflict() || p.damage != "" && !p.hasBase() { // the newest bases may be unusable, so keep the older ones
		return nil
	}
	now := min(s.source.Now(), s.state().at).Time() // measure age from the end of the log, so that an outage deletes nothing
	bases, err := s.objects.bases(ctx, s.prefix)
	if err != nil {
		return err
	}
	cutoff, first := base.VersionAt(now.Add(-s.opts.Retention-min(s.opts.Retention, pruneGrace))), 0
	for i, b := range bases {
		if b.Newest <= cutoff {
			first = i
		}
	}
	for _, b := range bases[:first] { // delete manifests before parts, so that an interruption leaves no broken base
		if err := s.objects.delete(ctx, b.Name); err != nil {
			return err
		}
	}
	expired, kept := bases[:first], bases[first:]
	err = s.objects.deleteWhere(ctx, s.prefix+partsDir, func(o base.ObjectInfo) (remove, more bool) {
		b, ok := parsePart(o.Name)
		return ok && !slices.Contains(kept, b) && (slices.Contains(expired, b) || now.Sub(b.Newest.Time()) > orphanAge), true
	})
	if err != nil || len(kept) == 0 {
		return err
	}
	oldest := kept[0].From
	var survey *Survey
	reconciled := false
	if s.pair.Source != nil || s.source.Fork() != 0 {
		oldest = min(oldest, cutoff) // standbys and the list of lost transactions need the log before the first base
		survey = s.pair.Survey(ctx, responseTimeout)
		reconciled = s.Reconcile(ctx, survey) // the checker reports a failing store
	}
	if err := s.pruneLog(ctx, oldest); err != nil {
		return err
	}
	if err := s.pruneKeyrings(ctx, min(oldest, cutoff)); err != nil {
		return err
	}
	if err := s.pruneNotes(ctx, cutoff); err != nil || !reconciled {
		return err
	}
	return s.pruneEnded(ctx, survey, cutoff)
}

// pruneLog deletes the segments that end before a version. It keeps those that record retries of discarded transactions, and those
// that have not been searched for such retries yet.
func (s *session) pruneLog(ctx context.Context, before base.Version) error {
	held := s.held.Load()
	before = earliest(before, held.searched[s.id])
	return s.objects.deleteWhere(ctx, s.prefix+logDir, func(o base.ObjectInfo) (remove, more bool) {
		segment, ok := parseSegment(o)
		expired := ok && segment.To < before
		return expired && !held.segments[o.Name], expired || !ok
	})
}

// pruneEnded deletes the lineages in both archives that ended before cutoff, unless the restore of a later point or the list of lost
// transactions needs them.
func (s *session) pruneEnded(ctx context.Context, survey *Survey, cutoff base.Version) error {
	held := s.held.Load()
	history := survey.History(s.id)
	if history[0].ID != s.id {
		return nil
	}
	needed := map[*SurveyedLineage]bool{}
	for _, l := range history {
		needed[l] = true
		if l.Store == nil {
			continue
		}
		bases, err := objects{l.Store}.bases(ctx, lineageName(l.ID))
		if err != nil {
			return err
		}
		if len(bases) > 0 && bases[0].Newest <= cutoff {
			break
		}
	}
	for _, l := range survey.Family(s.id) {
		mayDelete := l.Own || !s.pair.isConfined()
		if l.Store == nil || needed[l] || !mayDelete || held.keeps(l.ID) {
			continue
		}
		if err := s.pruneLineage(ctx, l, cutoff); err != nil {
			return err
		}
	}
	return nil
}

// pruneLineage deletes a lineage if it was claimed and last written before cutoff. Its markers and keyrings remain (see isFence).
func (s *session) pruneLineage(ctx context.Context, l *SurveyedLineage, cutoff base.Version) error {
	markers, err := s.pair.ReadMarkers(ctx, l.Store, l.ID, true)
	if err == nil && len(markers.Claims) == 0 { // after a rotation of the master key, only a copy can be authenticated
		markers, err = s.pair.ReadCopies(ctx, s.opts.Store, l.ID, true)
	}
	if claim, claimed := markers.Winner(); err != nil || !claimed || claim.At > cutoff {
		return err
	}
	if recent, err := l.WrittenAfter(ctx, cutoff); err != nil || recent {
		return err
	}
	for _, dir := range []string{basesDir, partsDir, logDir, "/"} { // the log goes late, so that a retry still finds the lineage
		err := objects{l.Store}.deleteWhere(ctx, lineageName(l.ID)+dir, func(o base.ObjectInfo) (remove, more bool) { return !isFence(o.Name), true })
		if err != nil {
			return err
		}
	}
	return nil
}

// pruneNotes deletes the probes, summaries, policies and heartbeats from before a version, except the newest summary, policy and
// heartbeat. It leaves younger ones even if they are obsolete, because a bucket may lock them against deletion.
func (s *session) pruneNotes(ctx context.Context, before base.Version) error {
	for _, dir := range []string{aboutDir, policyDir, heartbeatsDir} {
		limit := noteName(s.prefix, dir, before)
		newest, err := s.objects.first(ctx, s.prefix+dir, "")
		if err == nil && newest != "" {
			err = s.objects.deleteWhere(ctx, s.prefix+dir, func(o base.ObjectInfo) (remove, more bool) { return o.Name > max(newest, limit), true })
		}
		if err != nil {
			return err
		}
	}
	return s.objects.deleteWhere(ctx, s.prefix+probesDir, func(o base.ObjectInfo) (remove, more bool) {
		at, _, ok := parseRange(nameInDir(o.Name, probesDir))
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
func (o objects) deleteWhere(ctx context.Context, prefix string, choose func(base.ObjectInfo) (remove, more bool)) error {
	for {
		var names []string
		err := o.each(ctx, prefix, func(info base.ObjectInfo) bool {
			remove, more := choose(info)
			if remove {
				names = append(names, info.Name)
			}
			return more && len(names) < pruneBatch
		})
		if err != nil {
			return err
		}
		deletes, running := errgroup.WithContext(ctx)
		deletes.SetLimit(parallelDeletes)
		for i := 0; i < len(names) && running.Err() == nil; i++ {
			deletes.Go(func() error { return o.delete(running, names[i]) })
		}
		if err := deletes.Wait(); err != nil || len(names) < pruneBatch {
			return err
		}
	}
}

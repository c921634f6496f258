package archiver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// ErrNotArchiving means that this node has no open log at the moment. It matches base.ErrUnavailable.
var ErrNotArchiving = fmt.Errorf("%w: this node is not archiving yet", base.ErrUnavailable)

// running returns the current session if its log is one that a standby can follow: started, with the feed, and in the current
// lineage. Otherwise it returns an error.
func (a *Archiver) running() (*session, error) {
	if s := a.current(); s != nil && s.state().since != 0 && a.feed.Load() && !s.outdated() {
		return s, nil
	}
	return nil, cmp.Or(a.failure(taskLog), ErrNotArchiving)
}

// outdated reports whether a promotion has started another lineage since the session opened.
func (s *session) outdated() bool {
	opened := s.state().lineage
	if opened == "" {
		return false
	}
	current, err := s.source.Lineage()
	return err == nil && opened != lineageName(current)
}

// CanWrite returns nil if this node can upload to the archive.
func (a *Archiver) CanWrite(ctx context.Context) error {
	id, err := a.source.Lineage()
	if err != nil {
		return err
	}
	return a.putUnencrypted(ctx, lineageName(id)+probesDir+rangeName(a.source.Now(), 0), nil)
}

// requestAdvanceNow is like requestAdvance, and also ends the pause before the next round of uploads.
func (s *session) requestAdvanceNow(to base.Version) {
	s.requestAdvance(to)
	s.endPause()
}

// endPause makes the next round of uploads start without the usual pause.
func (s *session) endPause() {
	select {
	case s.skipPause <- struct{}{}:
	default:
	}
}

// Flush returns once the log has all changes up to a version, or when an upload fails.
func (a *Archiver) Flush(ctx context.Context, to base.Version) error {
	for {
		s, err := a.running()
		if err != nil {
			return err
		}
		s.requestAdvanceNow(to)
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		err = s.waitForVersion(bounded, to)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if err := a.failure(taskLog); err != nil {
			return err
		}
	}
}

// CheckKeyring replaces the current keyring if the store has lost it. A site calls it before it stops archiving permanently.
func (a *Archiver) CheckKeyring(ctx context.Context) error {
	s, err := a.running()
	if err != nil {
		return err
	}
	return s.checkKeyring(ctx)
}

// PutPolicy uploads the roles, tokens and eviction rules as of a version. An empty policy is uploaded only to replace another.
func (a *Archiver) PutPolicy(ctx context.Context, at base.Version, policy []byte, empty bool) error {
	s, err := a.running()
	if err != nil {
		return err
	}
	if empty && a.source.Fork() == 0 {
		if earlier, err := a.objects.first(ctx, s.prefix+policyDir, ""); err != nil || earlier == "" {
			return err
		}
	}
	err = a.put(ctx, noteName(s.prefix, policyDir, at), header{}, policy)
	if a.report(ctx, taskPolicy, err) {
		a.Extend()
	}
	return err
}

// Extend makes the log advance to the present, so that an idle standby sees a new segment and looks for other changes in the
// archive. It does not wait.
func (a *Archiver) Extend() {
	if s := a.current(); s != nil {
		s.requestAdvanceNow(a.source.Now())
	}
}

// PlanStandby plans the restore that initializes a new standby. The target is the latest point that is not after limit, or else the
// earliest point after the last gap. If lineage is empty, it uses the current lineage.
func (p *Pair) PlanStandby(ctx context.Context, lineage string, limit base.Version) (*Restore, error) {
	l, err := p.currentLineage(ctx, lineage)
	if err != nil {
		return nil, err
	}
	target := Target{Lineage: l.ID, Follow: true, Others: p.Stores()}
	if d := l.Describe(); limit < d.Newest && len(d.Intervals) > 0 {
		target.To = max(limit, d.Intervals[len(d.Intervals)-1].From) // a standby cannot replay across a gap
	}
	for {
		r, err := NewRestore(ctx, l.store, target, p.Keys)
		if err != nil || r.Manifest.Feed {
			return r, err
		}
		later := slices.IndexFunc(l.Bases, func(b Base) bool { return b.Newest > r.Result.Version })
		if later < 0 {
			return nil, errNoRequestIDs()
		}
		target.To = l.Bases[later].Newest
	}
}

// currentLineage returns the named lineage or, if name is empty, the only lineage that no other has claimed. That lineage may be in
// the site's own archive, if the site was the last primary.
func (p *Pair) currentLineage(ctx context.Context, name string) (*Lineage, error) {
	source := p.Stores()[0]
	s := survey(ctx, responseTimeout, source, p.Own)
	open := slices.DeleteFunc(s.Open(0), func(l *SurveyedLineage) bool { return l.Store == nil })
	inSource := slices.DeleteFunc(slices.Clone(open), func(l *SurveyedLineage) bool { return !l.Own })
	if len(inSource) > 0 || s.Err != nil {
		open = inSource
	}
	if name == "" && len(open) == 1 {
		source, name = open[0].Store, lineageName(open[0].ID)
	}
	all, err := listNonEmpty(ctx, source, name)
	switch {
	case err != nil:
		return nil, err
	case len(all) == 1:
		return all[0], nil
	case len(open) == 0:
		return nil, fmt.Errorf("%w: every lineage in this archive has a successor elsewhere; use the archive of the current primary as the source", base.ErrInvalid)
	}
	all = slices.DeleteFunc(all, func(l *Lineage) bool { return len(s.Lineage(ParseLineage(l.ID)).Claims) > 0 })
	return nil, fmt.Errorf("%w: the archive has several unrelated lineages; choose one with --standby-lineage or Standby.Lineage: %s",
		base.ErrInvalid, summarize(ctx, source, all))
}

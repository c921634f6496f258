package archiver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
)

// policyDir holds the roles, tokens and eviction rules for standbys. Names count down, so a listing starts with the newest.
const policyDir = "/policy/"

// ErrNotArchiving means that this node has no open log at the moment. It matches base.ErrUnavailable.
var ErrNotArchiving = fmt.Errorf("%w: this node is not archiving yet", base.ErrUnavailable)

func policyName(lineage string, at base.Version) string {
	return strings.Replace(summaryName(lineage, at), aboutDir, policyDir, 1)
}

// running returns the session, once it continues a log that a standby can follow.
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

// Flush returns once the log has all changes up to a version, or when an upload fails.
func (a *Archiver) Flush(ctx context.Context, to base.Version) error {
	for {
		s, err := a.running()
		if err != nil {
			return err
		}
		s.want(to)
		select {
		case s.hurry <- struct{}{}:
		default:
		}
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		err = s.reach(bounded, to)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if err := a.failure(taskLog); err != nil {
			return err
		}
	}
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
	err = a.put(ctx, policyName(s.prefix, at), header{}, policy)
	a.report(ctx, taskPolicy, err)
	return err
}

// PlanStandby plans the restore of a new standby: to the latest point that is not after limit, or else to the earliest one.
// Without a lineage, it takes the only one that has no successor.
func PlanStandby(ctx context.Context, store base.ObjectStore, lineage string, limit base.Version, keys cryptfs.Provider) (*Restore, error) {
	all, err := listSome(ctx, store, lineage)
	if err != nil {
		return nil, err
	}
	if len(all) > 1 {
		if all, err = currentLineage(ctx, store, all); err != nil {
			return nil, err
		}
	}
	target := Target{Lineage: all[0].ID}
	if d := all[0].Describe(); limit < d.Newest && len(d.Intervals) > 0 {
		target.To = max(limit, d.Intervals[len(d.Intervals)-1].From) // replay could not cross a gap
	}
	for {
		r, err := NewRestore(ctx, store, target, keys)
		if err != nil || r.Manifest.Feed {
			return r, err
		}
		later := slices.IndexFunc(all[0].Bases, func(b Base) bool { return b.Newest > r.Result.Version })
		if later < 0 {
			return nil, errNoRequestIDs()
		}
		target.To = all[0].Bases[later].Newest
	}
}

// currentLineage narrows a list down to the one lineage without a successor.
func currentLineage(ctx context.Context, store base.ObjectStore, all []*Lineage) (current []*Lineage, _ error) {
	for _, l := range all {
		markers, err := ReadMarkers(ctx, store, ParseLineage(l.ID))
		if err != nil {
			return nil, err
		}
		if len(markers.Claims) == 0 {
			current = append(current, l)
		}
	}
	switch len(current) {
	case 0:
		return nil, fmt.Errorf("%w: every lineage in this archive has a successor elsewhere; use the archive of the current primary as the source", base.ErrInvalid)
	case 1:
		return current, nil
	}
	return nil, fmt.Errorf("%w: the archive has several unrelated lineages; choose one with --standby-lineage or Standby.Lineage: %s",
		base.ErrInvalid, summarize(ctx, store, current))
}

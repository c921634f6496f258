package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

// findPlans plans a restore that may span several lineages, by following the claims between them. The first plan has the base, and
// each later plan has the log of a successor. The warning mentions a successor that is in none of the stores, and any transactions
// of the selected lineage that a takeover has discarded.
func findPlans(ctx context.Context, store base.ObjectStore, target Target, keys cryptfs.Provider) (_ []*plan, warning string, _ error) {
	var s *Survey
	var start *SurveyedLineage
	if target.Follow && !strings.Contains(target.Lineage, "@") {
		s = survey(ctx, responseTimeout, store, target.Others...) // ignore s.Err: other stores may be lost, and planning reports this one
		start = s.startOfRestore(target.Lineage)
	}
	if start == nil {
		p, err := findPlan(ctx, store, target.Lineage, target.To)
		return []*plan{p}, "", err
	}
	chosen, err := s.newestFor(ctx, start, target.To)
	if err != nil {
		return nil, "", err
	}
	if claim, ended := chosen.Winner(); ended && (target.To == 0 || target.To > claim.Version) {
		warning = fmt.Sprintf("lineage %s took over from lineage %s at %s, and none of its writes are restored; "+
			"they are in the archive of the site that took over (--standby-source)", lineageName(claim.Next), lineageName(chosen.ID), formatPoint(claim.Version))
	}
	plans, err := s.plan(ctx, chosen, target.To, len(s.lineages))
	if errors.Is(err, base.ErrCorrupt) { // try again, because a listing is not atomic; see findPlan
		plans, err = s.plan(ctx, chosen, target.To, len(s.lineages))
	}
	if err == nil && chosen != start {
		leftOut := Stretch{SurveyedLineage: start, After: keptVersions(s.ancestry(chosen))[start], To: cmp.Or(target.To, base.PendingVersion)}
		warning = JoinWarnings(warning, leftOut.describeLeftOut(ctx, keys))
	}
	return plans, warning, err
}

// JoinWarnings joins two warnings into one text. Either may be empty.
func JoinWarnings(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + ". Also, " + second
}

// describeLeftOut says how many transactions a stretch has, and how to restore them. It returns "" if there are none.
func (k Stretch) describeLeftOut(ctx context.Context, keys cryptfs.Provider) string {
	count, last := 0, k.After
	skipped, err := k.walk(ctx, &Pair{Keys: keys}, new(k.After), func(_ Segment, transaction []storage.Change) {
		if changesItems(transaction) {
			count++
			last = transaction[0].Version
		}
	})
	name := lineageName(k.ID)
	switch err = cmp.Or(err, skipped); {
	case err != nil:
		return fmt.Sprintf("a takeover may have discarded transactions of lineage %s, which cannot be read: %v", name, err)
	case count == 0:
		return ""
	}
	return fmt.Sprintf("this restore leaves out the transactions of lineage %s that a takeover has discarded, %d in all; "+
		"to restore that lineage with them, use --restore-lineage %s --restore-to %d", name, count, name, last)
}

// startOfRestore returns the lineage from which a restore follows claims: the named one or, if name is empty, the newest lineage of
// the only family in the store. It returns nil if there is no such lineage, or if there is no claim to follow.
func (s *Survey) startOfRestore(name string) (start *SurveyedLineage) {
	for _, l := range s.lineages {
		switch {
		case l.Store == nil:
		case name != "" && l.ID == ParseLineage(name):
			start = l
		case name != "" || !l.Own:
		case start != nil && !slices.Contains(s.Family(start.ID), l):
			return nil
		case start == nil || l.Origin().After(start.Origin()):
			start = l
		}
	}
	if start == nil || len(s.Family(start.ID)) == 1 {
		return nil
	}
	return start
}

// newestFor returns the lineage in which to restore the version to; 0 is the latest. If the log of start reaches that version, it
// returns start, even if a failover has discarded the version. Otherwise it returns the newest successor that had begun by then.
func (s *Survey) newestFor(ctx context.Context, start *SurveyedLineage, to base.Version) (*SurveyedLineage, error) {
	if to != 0 {
		if reaches, err := start.WrittenAfter(ctx, to-1); reaches || err != nil {
			return start, err
		}
	}
	for _, l := range s.History(start.ID) {
		begunByTarget := to == 0 || l.Began < to
		continues := l.Store != nil && l.Origin().After(start.Origin()) && begunByTarget
		if l == start || continues {
			return l, nil
		}
	}
	return start, nil
}

// plan plans the restore of the version to in the lineage from. If that lineage has no base for the target, the plan starts with the
// base of a predecessor. hops bounds the recursion, in case the claims form a cycle.
func (s *Survey) plan(ctx context.Context, from *SurveyedLineage, to base.Version, hops int) ([]*plan, error) {
	all, err := listNonEmpty(ctx, from.Store, lineageName(from.ID))
	if err != nil {
		return nil, err
	}
	l, origin := all[0], from.Origin()
	own, ownErr := l.plan(to)
	hasBase := slices.ContainsFunc(l.Bases, func(b Base) bool { return to == 0 || b.Newest <= to })
	precedesRestore := origin.Kind == MarkReplaced && to != 0 && to < origin.At
	if !hasBase && precedesRestore && hops > 0 {
		earlier, err := s.writerAt(ctx, from, to)
		if err != nil {
			return nil, err
		}
		if earlier != nil {
			return s.plan(ctx, earlier, to, hops-1)
		}
	}
	switch {
	case hasBase || origin.Kind != MarkSuccessor || hops == 0:
		return []*plan{own}, ownErr
	case s.Lineage(origin.Lineage).Store == nil:
		return nil, fmt.Errorf("%w; it continues lineage %s, which is in the other site's archive (--standby-source) unless it was pruned",
			ownErr, lineageName(origin.Lineage))
	case to == 0:
		to = l.end()
	}
	plans, err := s.plan(ctx, s.Lineage(origin.Lineage), min(to, origin.Version), hops-1)
	if err == nil && to > origin.Version {
		rest := &plan{lineage: l, base: Base{Name: origin.name(), From: origin.Version}, to: to}
		plans, err = append(plans, rest), rest.chain()
	}
	if err != nil && len(l.Bases) > 0 { // the target is older than the retention
		return nil, ownErr
	}
	return plans, err
}

// writerAt returns the lineage that the primary was writing at the version at, before the lineage restored took over. Among the
// lineages of the family whose logs reach that version, it is the one that had taken over last. writerAt returns nil if there is none.
func (s *Survey) writerAt(ctx context.Context, restored *SurveyedLineage, at base.Version) (writer *SurveyedLineage, _ error) {
	for _, l := range s.Family(restored.ID)[1:] {
		origin := l.Origin()
		began := origin.At
		if origin.Kind == MarkSuccessor {
			began = origin.Version
		}
		superseded := writer != nil && writer.Origin().After(origin)
		if began >= at || superseded {
			continue
		}
		reaches, err := l.WrittenAfter(ctx, at-1)
		if err != nil {
			return nil, err
		}
		if reaches {
			writer = l
		}
	}
	return writer, nil
}

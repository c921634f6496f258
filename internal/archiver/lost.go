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

// Stretch is the part of a lineage with the versions in (After, To].
type Stretch struct {
	*SurveyedLineage
	After, To base.Version
}

// Divide splits the logs in both archives into the ranges that takeovers have discarded (lost), and the surviving ranges after the
// earliest loss (kept), which may hold retries of the lost transactions. doubt explains why either list may be incomplete, or is nil.
func (p *Pair) Divide(ctx context.Context) (lost, kept []Stretch, doubt, _ error) {
	s := p.Survey(ctx, responseTimeout)
	if s.Err != nil {
		return nil, nil, nil, s.Err
	}
	if len(s.lineages) == 0 {
		return nil, nil, nil, errNoArchive()
	}
	earliestLoss := base.PendingVersion
	var withLogs []string // the current lineage of each family (see Survey) that has a log
	for _, current := range s.Open(0) {
		if s.History(current.ID)[0] != current {
			continue
		}
		discarded, continued, unsure := s.divide(current)
		lost, kept, doubt = append(lost, discarded...), append(kept, continued...), cmp.Or(doubt, unsure)
		for _, stretch := range discarded {
			earliestLoss = min(earliestLoss, stretch.After)
		}
		if slices.ContainsFunc(continued, func(k Stretch) bool { return k.Store != nil }) {
			withLogs = append(withLogs, lineageName(current.ID))
		}
	}
	switch {
	case len(withLogs) == 0:
		doubt = cmp.Or(doubt, errors.New("these archives have no log"))
	case len(withLogs) > 1:
		doubt = fmt.Errorf("cannot tell what was discarded between the lineages %s, because no takeover connects them, as after a restore "+
			"without --standby-source; compare them with cachectl history, and delete those that you no longer need", strings.Join(withLogs, ", "))
	}
	for i := range kept {
		kept[i].After = earliestLoss
	}
	slices.SortFunc(lost, func(a, b Stretch) int { return cmp.Compare(a.Origin().At, b.Origin().At) })
	return lost, slices.DeleteFunc(kept, func(k Stretch) bool { return k.Store == nil || k.To <= k.After }), doubt, nil
}

// divide is Divide for one family. It splits each lineage at the version up to which current has inherited its data. kept has an entry
// for every lineage, even for those without a log. divide returns nothing if current is not the current lineage of its family.
func (s *Survey) divide(current *SurveyedLineage) (lost, kept []Stretch, doubt error) {
	history := s.History(current.ID)
	if history[0] != current {
		return nil, nil, nil
	}
	keptUpTo, keptBefore := keptVersions(history), s.keptBefore(current)
	for _, l := range s.Family(current.ID) {
		after := keptUpTo[l]
		kept = append(kept, Stretch{SurveyedLineage: l, To: after})
		keptWhole := l.End != 0 && l.End <= after
		if l == current || keptWhole {
			continue
		}
		if l.Store != nil {
			lost = append(lost, Stretch{SurveyedLineage: l, After: after, To: base.PendingVersion})
		}
		doubt = cmp.Or(doubt, l.doubt(keptBefore[l] > after))
	}
	if len(history) > 1 && current.Store == nil {
		doubt = fmt.Errorf("the current lineage, %s, is in none of these archives, so retries are not shown as applied", lineageName(current.ID))
	}
	return lost, kept, doubt
}

// keptVersions returns, for each lineage in history, the version up to which history[0] has inherited that lineage's data.
func keptVersions(history []*SurveyedLineage) map[*SurveyedLineage]base.Version {
	keptUpTo := map[*SurveyedLineage]base.Version{}
	upTo := base.PendingVersion
	for _, l := range history {
		keptUpTo[l] = upTo
		upTo = min(upTo, l.Origin().Version)
	}
	return keptUpTo
}

// keptBefore is like keptVersions for the time before the takeover by current. It returns, for each lineage, the version up to which
// the lineages that current has replaced had inherited its data.
func (s *Survey) keptBefore(current *SurveyedLineage) map[*SurveyedLineage]base.Version {
	kept := map[*SurveyedLineage]base.Version{}
	for _, claim := range current.From {
		ended := s.Lineage(claim.Lineage)
		if winner, _ := ended.Winner(); winner.Next != current.ID {
			continue
		}
		for l, upTo := range keptVersions(s.ancestry(ended)) {
			kept[l] = max(kept[l], upTo)
		}
	}
	return kept
}

// doubt returns why the log of an ended lineage may lack writes, or nil. A lineage without a log is assumed to have been pruned,
// unless the last takeover has discarded a part of it (newlyDiscarded).
func (l *SurveyedLineage) doubt(newlyDiscarded bool) error {
	switch {
	case l.Store == nil && newlyDiscarded:
		return fmt.Errorf("lineage %s is in none of these archives", lineageName(l.ID))
	case l.Store != nil && l.End == 0:
		return fmt.Errorf("the site of lineage %s has not uploaded its last writes; start it with its data directories, if they still exist", lineageName(l.ID))
	}
	return nil
}

// Changes calls visit with each change of the stretch, in version order, until visit fails. hole describes the first changes that are
// missing from the log or are in a corrupt segment. With a master key, unencrypted objects are refused.
func (k Stretch) Changes(ctx context.Context, keys cryptfs.Provider, visit func(*storage.Change) error) (hole, _ error) {
	all, err := listNonEmpty(ctx, k.Store, lineageName(k.ID))
	if err != nil {
		return nil, err
	}
	reader := NewReader(k.Store, all[0], keys)
	reader.encryptedOnly = keys != nil
	hasStart := len(all[0].Segments) > 0 && all[0].Segments[0].Starts() // the starting segment is the first that pruning deletes
	segments := slices.DeleteFunc(all[0].Segments, func(s Segment) bool { return s.To <= k.After || s.After >= k.To })
	origin := k.Origin()
	startsAnywhere := hasStart && origin.Kind != MarkSuccessor && k.After <= origin.Version
	at := max(k.After, origin.Version)
	for changes, err := range reader.segments(ctx, segments) {
		s := segments[0]
		segments = segments[1:]
		if errors.Is(err, base.ErrCorrupt) {
			hole = cmp.Or(hole, err)
			continue
		}
		if err != nil {
			return nil, err
		}
		if s.After > at && (s.After > k.Began || !startsAnywhere) {
			hole = cmp.Or(hole, fmt.Errorf("lineage %s lacks its changes from %s to %s", lineageName(k.ID), formatPoint(at), formatPoint(s.After)))
		}
		for i := countUpTo(changes, at); i < countUpTo(changes, k.To); i++ {
			if err := visit(&changes[i]); err != nil {
				return nil, err
			}
		}
		at = max(at, s.To)
	}
	return hole, nil
}

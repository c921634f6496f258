package archiver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// plan lists the objects that restore one version.
type plan struct {
	lineage  *Lineage
	base     Base
	segments []Segment // each continues the one before, and may overlap it
	to       base.Version
}

// findPlan lists the archive and plans the restore of a version; 0 is the latest.
func findPlan(ctx context.Context, store base.ObjectStore, lineage string, to base.Version) (p *plan, err error) {
	for range 2 { // a listing is not atomic, so uploads and pruning during it can look like missing objects
		var all []*Lineage
		if all, err = listNonEmpty(ctx, store, lineage); err != nil {
			return nil, err
		}
		if len(all) > 1 {
			return nil, fmt.Errorf("%w: the archive holds the histories of several clusters or restores; specify one lineage: %s", base.ErrInvalid, summarize(ctx, store, all))
		}
		if p, err = all[0].plan(to); !errors.Is(err, base.ErrCorrupt) {
			break
		}
	}
	return p, err
}

// listNonEmpty is like List, but fails if it finds no lineage. lineage is empty for all lineages, or an ID, or ID@VERSION for one
// branch of a forked lineage. It comes from a user, so it is only compared with the listed IDs, and never used as a prefix.
func listNonEmpty(ctx context.Context, store base.ObjectStore, lineage string) ([]*Lineage, error) {
	all, err := List(ctx, store, "")
	switch {
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, errNoArchive()
	case lineage == "":
		return all, nil
	}
	id, end, isBranch := strings.Cut(lineage, "@")
	for _, l := range all {
		if strings.EqualFold(l.ID, id) {
			if isBranch {
				l, err = l.branch(end)
			}
			return []*Lineage{l}, err
		}
	}
	return nil, fmt.Errorf("%w: the archive has no lineage %.64q, only %s", base.ErrInvalid, lineage, summarize(ctx, store, all))
}

func errNoArchive() error {
	return fmt.Errorf("%w: no archive found; check the directory, or the bucket and prefix", base.ErrInvalid)
}

func summarize(ctx context.Context, store base.ObjectStore, all []*Lineage) string {
	var list []string
	for _, l := range all {
		span := "nothing restorable"
		if in := l.Describe().Intervals; len(in) > 0 {
			span = in[0].FromTime.Format(time.RFC3339) + " to " + in[len(in)-1].ToTime.Format(time.RFC3339)
		}
		if m, _ := (objects{store}).summary(ctx, l.ID); len(m.Nodes) > 0 { // the summary is optional, so ignore an error
			span += fmt.Sprintf("; nodes %s; %d keys; %s", strings.Join(m.Nodes, " "), m.Keys, m.Origin)
		}
		list = append(list, fmt.Sprintf("%s (%s)", l.ID, span))
	}
	return strings.Join(list, ", ")
}

// plan plans the restore of the version to; 0 is the latest. It chooses the newest base that has no change after to, because an older
// base would need the same segments and more.
func (l *Lineage) plan(to base.Version) (*plan, error) {
	if len(l.Bases) == 0 {
		return nil, fmt.Errorf("%w: %s", base.ErrInvalid, l.noBase())
	}
	end := l.end()
	if to == 0 {
		to = end
	}
	if to > end {
		return nil, fmt.Errorf("%w: %s is after the end of the archive; %s", base.ErrInvalid, formatPoint(to), l.describeNearest(to))
	}
	p := &plan{lineage: l, to: to}
	for _, b := range l.Bases {
		if b.Newest <= to {
			p.base = b
		}
	}
	if p.base.Name == "" {
		return nil, fmt.Errorf("%w: %s is before the oldest base backup; %s", base.ErrInvalid, formatPoint(to), l.describeNearest(to))
	}
	return p, p.chain()
}

// end returns the newest version that the log is known to have reached.
func (l *Lineage) end() (end base.Version) {
	for _, s := range l.Segments {
		end = max(end, s.To)
	}
	for _, b := range l.Bases {
		end = max(end, b.Newest)
	}
	return end
}

func (l *Lineage) noBase() string {
	return fmt.Sprintf("lineage %s has no base backup in %s/bases/: the first one has not finished, or its manifest was deleted", l.ID, l.ID)
}

// chain finds the fewest segments that lead from the base to the target.
func (p *plan) chain() error {
	var rest []Segment
	p.segments, rest = chainSegments(p.lineage.Segments, p.base.From, p.to)
	at, previous := p.base.From, p.base.Name
	if n := len(p.segments); n > 0 {
		at, previous = p.segments[n-1].To, p.segments[n-1].Name
	}
	switch {
	case at >= p.to:
		return nil
	case len(rest) == 0:
		return fmt.Errorf("%w: the log segments after version %d are missing, following %s; %s", base.ErrCorrupt, at, previous, p.lineage.describeNearest(p.to))
	case rest[0].Starts():
		return fmt.Errorf("%w: %s is in a gap, because archiving was interrupted for longer than the history is kept; %s",
			base.ErrInvalid, formatPoint(p.to), p.lineage.describeNearest(p.to))
	}
	return fmt.Errorf("%w: the log segments %s are missing, between %s and %s; %s",
		base.ErrCorrupt, span(at, rest[0].After), previous, rest[0].Name, p.lineage.describeNearest(p.to))
}

// chainSegments returns the fewest segments of an ordered list that lead from the version at to the version to, or to the first hole.
// rest has the segments of the list that follow them.
func chainSegments(list []Segment, at, to base.Version) (chain, rest []Segment) {
	for rest = list; at < to; {
		best := Segment{To: at}
		for ; len(rest) > 0 && rest[0].After <= at; rest = rest[1:] {
			if rest[0].To > best.To {
				best = rest[0]
			}
		}
		if best.To == at {
			break
		}
		chain = append(chain, best)
		at = best.To
	}
	return chain, rest
}

// span describes a range of missing segments for an error message. The pattern in parentheses matches the object's name if only one
// segment is missing.
func span(after, to base.Version) string {
	return fmt.Sprintf("after version %d up to %d (%016d-%016d-*)", after, to, to, after)
}

// describeNearest describes the restorable points around a version that is not restorable.
func (l *Lineage) describeNearest(v base.Version) string {
	var before, after base.Version
	for _, in := range l.Describe().Intervals {
		if in.To < v {
			before = in.To
		} else if after == 0 {
			after = in.From
		}
	}
	switch {
	case before != 0 && after != 0:
		return fmt.Sprintf("the nearest restorable points are %s and %s", formatPoint(before), formatPoint(after))
	case before != 0:
		return "the latest restorable point is " + formatPoint(before)
	case after != 0:
		return "the earliest restorable point is " + formatPoint(after)
	}
	return "no point is restorable"
}

// formatPoint formats a version both as a time and as a number, the two forms in which a user can specify a restore target.
func formatPoint(v base.Version) string {
	return fmt.Sprintf("%s (version %d)", v.Time().Format(time.RFC3339Nano), v)
}

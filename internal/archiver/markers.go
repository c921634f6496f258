package archiver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
)

const (
	// markersDir holds the markers of a lineage. A marker's name has all its fields, so one listing reads all markers, without a key.
	markersDir = "/site/"
	// copiesDir holds copies of claims, outside of all lineages. Version 0.3.0 ignores it.
	copiesDir = "sites/"
	// pingPrefix begins the names in markersDir that ask the primary to extend its log (see Ping). Version 0.3.0 ignores them.
	pingPrefix = "ping-"
	// maxMarkers bounds a listing. A lineage has two markers, and two more for each promotion that was withdrawn.
	maxMarkers = 10_000
)

// MarkerKind is the type of a Marker. It also serves as the format version of the name: a reader rejects an unknown kind.
type MarkerKind string

const (
	// MarkEnd says that the primary was demoted or superseded. The log has all its changes, and none is after Version.
	MarkEnd MarkerKind = "end"
	// MarkSuccessor says that the lineage Next continues this one after Version. The first lineage of a pair of sites is recorded as
	// the successor of lineage 0.
	MarkSuccessor MarkerKind = "successor"
	// MarkWithdrawn cancels the MarkSuccessor with the same Next. It exists because a bucket may forbid deleting the claim.
	MarkWithdrawn MarkerKind = "withdrawn"
	// MarkReplaced says that the lineage Next has taken over without continuing the log. Next has none of this lineage's changes
	// after Version.
	MarkReplaced MarkerKind = "replaced"
)

// Marker records in a lineage that its site was demoted, or that another lineage has taken over. A marker of the kind MarkSuccessor
// or MarkReplaced is called a claim.
type Marker struct {
	Kind    MarkerKind   `json:"kind"`
	Lineage uint32       `json:"lineage"`
	Version base.Version `json:"version"`
	Next    uint32       `json:"next,omitempty"`
	At      base.Version `json:"at,omitempty"` // when the promotion was requested; the latest one wins
}

// LineageName returns the name of a lineage in objects and messages.
func LineageName(lineage uint32) string { return lineageName(lineage) }

// ParseLineage is the inverse of LineageName. It returns 0 for any other text.
func ParseLineage(name string) uint32 {
	id, err := strconv.ParseUint(name, 16, 32)
	if err != nil || len(name) != 8 {
		return 0
	}
	return uint32(id)
}

// FormatPoint formats a version both as a time and as a number, the two forms in which a user can specify a restore target.
func FormatPoint(v base.Version) string { return formatPoint(v) }

func (m Marker) name() string {
	return fmt.Sprintf("%s%s%016d-%016d-%08x-%s", lineageName(m.Lineage), markersDir, m.At, m.Version, m.Next, m.Kind)
}

// parseMarker is the inverse of Marker.name. ok is false for any other name.
func parseMarker(name string) (m Marker, ok bool) {
	const rangeBytes = 42
	lineage, _ := lineageOf(name)
	file := nameInDir(name, markersDir)
	if len(file) <= rangeBytes+1 {
		return m, false
	}
	m = Marker{Kind: MarkerKind(file[rangeBytes+1:]), Lineage: ParseLineage(lineage), Next: ParseLineage(file[rangeBytes-8 : rangeBytes])}
	m.At, m.Version, ok = parseRange(file[:rangeBytes])
	return m, ok && m.name() == name && !strings.ContainsFunc(string(m.Kind), func(c rune) bool { return c < 'a' || c > 'z' })
}

// After reports whether the claim m wins over the claim other: the later one wins, and the higher lineage ID breaks a tie.
func (m Marker) After(other Marker) bool {
	return cmp.Or(cmp.Compare(m.At, other.At), cmp.Compare(m.Next, other.Next)) > 0
}

// Markers is the combined meaning of all markers in a lineage.
type Markers struct {
	End base.Version // 0 unless there is a MarkEnd
	// Claims has the newest MarkSuccessor or MarkReplaced of each promotion that was not withdrawn.
	Claims []Marker
	Forged string   // the name of a marker that was ignored because it failed verification, if any
	Ping   string   // the name of the newest object written by Ping, if any
	Bound  LagBound // the newest bound on loss
}

// Winner returns the latest claim, and whether there is one.
func (m Markers) Winner() (winner Marker, found bool) {
	for _, claim := range m.Claims {
		if claim.After(winner) {
			winner = claim
		}
	}
	return winner, len(m.Claims) > 0
}

// siteObjects are the objects of a listing of markersDir, in the order of their names.
type siteObjects struct {
	markers []Marker
	bounds  []LagBound
	ping    string // the name of the newest object written by Ping
}

// listMarkers lists the markers, bounds and pings whose names start with dir+prefix. dir is empty or copiesDir.
func listMarkers(ctx context.Context, store base.ObjectStore, dir, prefix string) (listed siteObjects, _ error) {
	tooMany := func() bool { return len(listed.markers)+len(listed.bounds) > maxMarkers }
	err := objects{store}.each(ctx, dir+prefix, func(o base.ObjectInfo) bool {
		if m, ok := parseMarker(o.Name[len(dir):]); ok {
			listed.markers = append(listed.markers, m)
		} else if b, ok := parseBound(o.Name); ok {
			listed.bounds = append(listed.bounds, b)
		} else if strings.HasPrefix(o.Name, prefix+pingPrefix) {
			listed.ping = o.Name
		}
		return !tooMany()
	})
	if tooMany() {
		err = fmt.Errorf("%w: the archive has more than %d markers in %s", base.ErrCorrupt, maxMarkers, dir+prefix)
	}
	return listed, err
}

// listCopies lists the copies of claims in copiesDir. Callers use it as their first request to a store that may be unreachable, so it
// enforces the timeout even if the store ignores its context.
func listCopies(ctx context.Context, store base.ObjectStore, timeout time.Duration) ([]Marker, error) {
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var listed siteObjects
	returned, err := outside.WaitWithGrace(bounded, time.Second, outside.Start(func() (err error) {
		listed, err = listMarkers(bounded, store, copiesDir, "")
		return err
	}))
	timedOut := err != nil && bounded.Err() != nil
	switch {
	case ctx.Err() != nil:
		return nil, base.ContextEndedError(ctx)
	case !returned || timedOut:
		return nil, NoResponse(timeout)
	}
	return listed.markers, err
}

// collectMarkers combines the markers of one lineage. The list may have duplicates.
func collectMarkers(list []Marker) (all Markers, _ error) {
	claims := map[uint32]Marker{}
	var withdrawn []uint32
	for _, m := range list {
		switch m.Kind {
		case MarkEnd:
			all.End = m.Version
		case MarkSuccessor, MarkReplaced:
			known := claims[m.Next] // a promotion that has waited for a bound repeats its claim with a later version
			if cmp.Or(cmp.Compare(m.At, known.At), cmp.Compare(m.Version, known.Version)) >= 0 {
				claims[m.Next] = m
			}
		case MarkWithdrawn:
			withdrawn = append(withdrawn, m.Next)
		default:
			return all, fmt.Errorf("%w: the archive has the unknown marker %s; use a newer release", base.ErrInvalid, m.name())
		}
	}
	for _, next := range slices.Sorted(maps.Keys(claims)) {
		if !slices.Contains(withdrawn, next) {
			all.Claims = append(all.Claims, claims[next])
		}
	}
	return all, nil
}

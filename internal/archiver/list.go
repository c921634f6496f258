package archiver

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Lineage lists the objects of one history.
type Lineage struct {
	ID       string
	Bases    []Base    // ordered by From
	Segments []Segment // ordered by After, then by To
	Keyrings []string  // oldest first
	Bytes    int64

	store   base.ObjectStore
	hasData bool // false for a pruned lineage, which has only its keyrings and markers
}

// List returns the lineages in a store, or only the one with the given ID. It reads no objects, and ignores unknown names.
func List(ctx context.Context, store base.ObjectStore, id string) (all []*Lineage, _ error) {
	prefix := ""
	if id != "" {
		prefix = id + "/"
	}
	err := objects{store}.each(ctx, prefix, func(o base.ObjectInfo) bool {
		id, _ := lineageOf(o.Name)
		if n := len(all); n > 0 && all[n-1].ID == id {
			all[n-1].add(o)
		} else if l := (&Lineage{ID: id, store: store}); l.add(o) {
			all = append(all, l)
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	for _, l := range all {
		sortSegments(l.Segments)
	}
	return slices.DeleteFunc(all, func(l *Lineage) bool { return !l.hasData }), nil
}

func sortSegments(list []Segment) {
	slices.SortFunc(list, func(a, b Segment) int { return cmp.Or(cmp.Compare(a.After, b.After), cmp.Compare(a.To, b.To)) })
}

// add records an object in the lineage. It returns false unless the name is that of a segment, a base, a part or a keyring.
func (l *Lineage) add(o base.ObjectInfo) bool {
	if s, ok := parseSegment(o); ok {
		l.Segments = append(l.Segments, s)
	} else if b, ok := parseBase(o.Name); ok {
		l.Bases = append(l.Bases, b)
	} else if _, _, ok := parseKeyring(o.Name); ok {
		l.Keyrings = append(l.Keyrings, o.Name)
	} else if _, ok := parsePart(o.Name); !ok {
		return false
	}
	l.Bytes += o.Bytes
	l.hasData = l.hasData || !isFence(o.Name)
	return true
}

// Description says what can be restored from a lineage.
type Description struct {
	ID string `json:"id"`
	// Intervals are the restorable points, oldest first. Both ends are included.
	Intervals []base.ArchiveInterval `json:"intervals"`
	// Gaps are changes that were never uploaded, for example during a long outage
	// of the store. Missing are changes whose objects have disappeared.
	Gaps      []base.ArchiveInterval `json:"gaps"`
	Missing   []base.ArchiveInterval `json:"missing"`
	Newest    base.Version           `json:"newest"` // the end of the log, even if it is not restorable
	Bases     int                    `json:"bases"`
	Segments  int                    `json:"segments"`
	Bytes     int64                  `json:"bytes"`
	Encrypted bool                   `json:"encrypted"`
	// Nodes, Host, Origin and Keys tell lineages apart. They are empty if only
	// version 0.2.0 has written the lineage.
	Nodes    []string  `json:"nodes,omitempty"`
	Host     string    `json:"host,omitempty"`   // of the archiving node
	Origin   string    `json:"origin,omitempty"` // such as the restore that created it
	Keys     int64     `json:"keys"`
	KeysTime time.Time `json:"keys_time,omitzero"` // when Keys was counted
	// Conflict is set if a second writer was seen after the newest base backup.
	Conflict bool `json:"conflict,omitempty"`
	// Unchecked is a part of a long log that was not listed. Intervals assumes
	// that no object in it is missing, and Segments and Bytes omit it.
	Unchecked *base.ArchiveInterval `json:"unchecked,omitempty"`
	// End is set once the site has stopped being the primary, and the log has all
	// its writes.
	End base.Version `json:"end,omitempty"`
	// Successor is the lineage that has taken over. It lacks the writes after Fork.
	Successor string       `json:"successor,omitempty"`
	Fork      base.Version `json:"fork,omitempty"`
	// Predecessor is the lineage whose log this one continues. A restore uses its
	// base backups where this one has none.
	Predecessor string `json:"predecessor,omitempty"`
}

func interval(from, to base.Version) base.ArchiveInterval {
	return base.ArchiveInterval{From: from, To: to, FromTime: from.Time(), ToTime: to.Time()}
}

// Describe derives the restorable intervals from the names of the objects.
func (l *Lineage) Describe() Description {
	d := Description{
		ID: l.ID, Bases: len(l.Bases), Segments: len(l.Segments), Bytes: l.Bytes, Encrypted: len(l.Keyrings) > 0,
		Intervals: []base.ArchiveInterval{}, Gaps: []base.ArchiveInterval{}, Missing: []base.ArchiveInterval{},
	}
	var from base.Version // the log is unbroken from here to d.Newest
	if len(l.Bases) > 0 { // anything older is about to be pruned
		from, d.Newest = l.Bases[0].From, l.Bases[0].From
	}
	for _, s := range l.Segments {
		if s.After > d.Newest {
			d.Intervals = l.appendRestorable(d.Intervals, from, d.Newest)
			switch {
			case d.Newest == 0:
			case s.Starts():
				d.Gaps = append(d.Gaps, interval(d.Newest, s.After))
			default:
				d.Missing = append(d.Missing, interval(d.Newest, s.After))
			}
			from = s.After
		}
		d.Newest = max(d.Newest, s.To)
	}
	d.Intervals = l.appendRestorable(d.Intervals, from, d.Newest)
	if n := len(l.Bases); n > 0 && l.Bases[n-1].Newest > d.Newest { // a manifest is written only after the log has reached Newest
		d.Missing = append(d.Missing, interval(d.Newest, l.Bases[n-1].Newest))
	}
	return d
}

// appendRestorable appends the restorable interval of the unbroken log between from and to. It begins at the first base in that
// range. Without such a base, nothing is appended.
func (l *Lineage) appendRestorable(list []base.ArchiveInterval, from, to base.Version) []base.ArchiveInterval {
	first := to + 1
	for _, b := range l.Bases {
		if b.From >= from {
			first = min(first, b.Newest)
		}
	}
	if first > to {
		return list
	}
	return append(list, interval(first, to))
}

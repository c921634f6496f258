package archiver

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Survey is the graph of the lineages in both archives of a Pair, and of the claims that connect them. It is not safe for
// concurrent use.
//
// A lineage is open until another claims it. Lineages that are connected by claims form a family, which must have only one
// open lineage.
type Survey struct {
	// Err is why a store could not be read. The lineages in that store are missing.
	Err error

	lineages map[uint32]*SurveyedLineage
}

// SurveyedLineage is one lineage in a Survey. It has a log in one of the stores, or a marker names it.
type SurveyedLineage struct {
	Markers // includes the copies of claims; nothing here is authenticated
	ID      uint32
	Store   base.ObjectStore // nil if no log was found
	Own     bool             // Store is the site's own archive
	Began   base.Version     // the version at which the oldest segment begins
	From    []Marker         // the claims that this lineage has made on others
}

// Survey lists the lineages in both stores. It gives up on a store that does not respond within a timeout.
func (p *Pair) Survey(ctx context.Context, timeout time.Duration) *Survey {
	return survey(ctx, timeout, p.Own, p.Source)
}

// survey lists the lineages in the given stores, and skips nil stores. A lineage that is in several stores is attributed to the first.
func survey(ctx context.Context, timeout time.Duration, own base.ObjectStore, others ...base.ObjectStore) *Survey {
	s := &Survey{lineages: map[uint32]*SurveyedLineage{}}
	var markers []Marker
	for i, store := range append([]base.ObjectStore{own}, others...) {
		if store == nil {
			continue
		}
		copies, err := listCopies(ctx, store, timeout)
		if err == nil {
			markers, err = s.addStore(ctx, store, i == 0, append(markers, copies...))
		}
		s.Err = cmp.Or(s.Err, err)
	}
	s.connect(markers)
	return s
}

// connect assigns the markers to their lineages, and records each claim in the From of the lineage that made it.
func (s *Survey) connect(markers []Marker) {
	byLineage := map[uint32][]Marker{}
	for _, m := range markers {
		byLineage[m.Lineage] = append(byLineage[m.Lineage], m)
	}
	for _, id := range slices.Sorted(maps.Keys(byLineage)) {
		all, err := collectMarkers(byLineage[id])
		s.Err = cmp.Or(s.Err, err)
		for _, claim := range all.Claims {
			if next := s.Lineage(claim.Next); id != 0 {
				next.From = append(next.From, claim)
			}
		}
		if id != 0 {
			s.Lineage(id).Markers = all
		}
	}
}

// addStore adds the lineages that have a log in a store, and appends their markers to a list.
func (s *Survey) addStore(ctx context.Context, store base.ObjectStore, own bool, markers []Marker) ([]Marker, error) {
	ids, err := objects{store}.lineages(ctx)
	for i := 0; i < len(ids) && err == nil; i++ {
		var first string
		if first, err = (objects{store}).first(ctx, ids[i]+logDir, ""); err != nil {
			break
		}
		id := ParseLineage(ids[i])
		if segment, ok := parseSegment(base.ObjectInfo{Name: first}); ok && s.Lineage(id).Store == nil {
			s.lineages[id] = &SurveyedLineage{ID: id, Store: store, Own: own, Began: segment.After}
		}
		var listed siteObjects
		listed, err = listMarkers(ctx, store, "", ids[i]+markersDir)
		markers = append(markers, listed.markers...)
	}
	return markers, err
}

// Lineage returns a lineage, and adds it if it is unknown.
func (s *Survey) Lineage(id uint32) *SurveyedLineage {
	if s.lineages[id] == nil {
		s.lineages[id] = &SurveyedLineage{ID: id}
	}
	return s.lineages[id]
}

// Open returns the lineages that no other has claimed, without the lineage except. The one that took over last comes first.
func (s *Survey) Open(except uint32) (open []*SurveyedLineage) {
	for _, l := range s.lineages {
		if len(l.Claims) == 0 && l.ID != except && l.ID != 0 {
			open = append(open, l)
		}
	}
	slices.SortFunc(open, func(a, b *SurveyedLineage) int {
		return cmp.Or(cmp.Compare(b.Origin().At, a.Origin().At), cmp.Compare(b.ID, a.ID))
	})
	return open
}

// Origin returns l's claim on the lineage that its data came from, or the zero Marker. Any other claims of l only stopped rivals
// (see Rivals).
func (l *SurveyedLineage) Origin() (origin Marker) {
	for _, m := range l.From {
		later := origin.Kind != MarkSuccessor && m.Version >= origin.Version
		if m.Kind == MarkSuccessor || later {
			origin = m
		}
	}
	return origin
}

// Family returns the lineage id, followed by all lineages that are directly or indirectly connected to it by claims.
func (s *Survey) Family(id uint32) []*SurveyedLineage {
	family := []*SurveyedLineage{s.Lineage(id)}
	for i := 0; i < len(family); i++ {
		for _, m := range slices.Concat(family[i].Claims, family[i].From) {
			for _, l := range []*SurveyedLineage{s.Lineage(m.Lineage), s.Lineage(m.Next)} {
				if !slices.Contains(family, l) {
					family = append(family, l)
				}
			}
		}
	}
	return family
}

// History returns the current lineage of the family of id, followed by the lineages that its data came from, newest first.
func (s *Survey) History(id uint32) []*SurveyedLineage {
	family := s.Family(id)
	open := slices.DeleteFunc(s.Open(0), func(l *SurveyedLineage) bool { return !slices.Contains(family, l) })
	return s.ancestry(append(open, family[0])[0]) // fall back to id, because forged claims could leave no lineage open
}

// ancestry returns l, followed by the lineages that its data came from, newest first.
func (s *Survey) ancestry(l *SurveyedLineage) []*SurveyedLineage {
	history := []*SurveyedLineage{l}
	for {
		origin := history[len(history)-1].Origin()
		if origin.Lineage == 0 || slices.Contains(history, s.Lineage(origin.Lineage)) {
			return history
		}
		history = append(history, s.Lineage(origin.Lineage))
	}
}

// Rivals returns the open lineages that may have a primary for the same data as a claim, other than the two that the claim names.
// These are the open lineages in the claim's family, and any that began between the family's last upload and the claim. Such a lineage
// without a claim is started by an old release, or by a site that does not know the other site. A lineage that was written at the same
// time as the family belongs to another cache, and is no rival.
func (s *Survey) Rivals(ctx context.Context, claim Marker) (rivals []*SurveyedLineage, _ error) {
	family := s.Family(claim.Lineage)
	for _, l := range s.Open(claim.Next) {
		rival := slices.Contains(family, l)
		if !rival && claim.Version < l.Began && l.Began < claim.At {
			rival = true
			for _, member := range family {
				alongside, err := member.WrittenAfter(ctx, l.Began)
				if err != nil {
					return nil, err
				}
				rival = rival && (!alongside || member.ID == claim.Next)
			}
		}
		if rival && l.ID != claim.Lineage {
			rivals = append(rivals, l)
		}
	}
	return rivals, nil
}

// WrittenAfter reports whether the log extends past a version.
func (l *SurveyedLineage) WrittenAfter(ctx context.Context, v base.Version) (found bool, err error) {
	if l.Store != nil {
		err = NewTail(l.Store, l.ID, nil).eachFrom(ctx, v+1, func(Segment) bool {
			found = true
			return false
		})
	}
	return found, err
}

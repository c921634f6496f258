package archiver

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// isFence reports whether an object is a fence: a marker, or a keyring that authenticates markers. A replaced primary stops when it
// reads them. It may come back at any time, so fences are never pruned.
func isFence(name string) bool {
	_, isMarker := parseMarker(name)
	return isMarker || nameInDir(name, keysDir) != ""
}

// RenewFences uploads the markers, the copies of claims, and the keyrings of ended lineages again, for the family of the current
// lineage (see Survey). That resets their age, so that no lifecycle rule of the bucket expires them. It copies their bytes, so it
// needs none of the master keys that they were written with.
func (p *Pair) RenewFences(ctx context.Context, s *Survey, current uint32) (failures error) {
	prefixes := []string{copiesDir, lineageName(current) + markersDir}
	for _, l := range s.Family(current)[1:] {
		prefixes = append(prefixes, lineageName(l.ID)+markersDir, lineageName(l.ID)+keysDir)
	}
	for i, store := range p.writable() {
		if i > 0 { // the other site's archive may have a keyring that ShareKeyring has copied there
			prefixes = append(prefixes, lineageName(current)+keysDir)
		}
		var err error
		for n := 0; n < len(prefixes) && err == nil; n++ {
			err = objects{store}.renew(ctx, prefixes[n])
		}
		failures = cmp.Or(failures, err)
	}
	return failures
}

// PublishReplacements calls Publish for the authentic claims that the current lineage has made on rivals, which are all its claims
// except its Origin. Such a claim is at first written only to the rival's store.
func (p *Pair) PublishReplacements(ctx context.Context, current *SurveyedLineage) (failures error) {
	for _, claim := range current.From {
		if claim == current.Origin() {
			continue
		}
		authentic, err := p.IsAuthentic(ctx, claim)
		if authentic {
			err = p.Publish(ctx, claim)
		}
		failures = cmp.Or(failures, err)
	}
	return failures
}

// renew uploads the fences and the published bounds on loss under a prefix again.
func (o objects) renew(ctx context.Context, prefix string) error {
	var names []string
	err := o.each(ctx, prefix, func(info base.ObjectInfo) bool {
		if isRenewed(info.Name) {
			names = append(names, info.Name)
		}
		return len(names) < maxMarkers
	})
	for i := 0; i < len(names) && err == nil; i++ {
		var data []byte
		if data, err = o.get(ctx, names[i]); err == nil {
			err = o.rewrite(ctx, names[i], data)
		} else if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	return err
}

// ShareKeyring copies the newest keyring of the site's lineage into the other archive. A primary that does not know this site's
// archive can then authenticate its claim.
func (p *Pair) ShareKeyring(ctx context.Context, lineage uint32) error {
	if p.Keys == nil || len(p.writable()) < 2 {
		return nil
	}
	names, err := objects{p.Own}.keyrings(ctx, lineageName(lineage))
	if err != nil || len(names) == 0 {
		return err
	}
	newest := names[len(names)-1]
	data, err := objects{p.Own}.get(ctx, newest)
	if err != nil {
		return err
	}
	return objects{p.Source}.put(ctx, newest, data)
}

// StrayClaims returns the claims on the family of lineage id that were made by restored sites whose logs are in neither archive. A
// restore test with version 0.4.0 leaves such a claim. Claims made at or after the version before are omitted, because their logs
// may be about to start.
func (s *Survey) StrayClaims(id uint32, before base.Version) (claims []Marker) {
	for _, l := range s.Family(id) {
		origin := l.Origin()
		invisible := l.ID != id && l.Store == nil && len(l.Claims) == 0
		if invisible && origin.Kind == MarkReplaced && origin.At < before {
			claims = append(claims, origin)
		}
	}
	slices.SortFunc(claims, func(a, b Marker) int { return cmp.Compare(a.At, b.At) })
	return claims
}

// Names returns the object names of a claim and of its copy in copiesDir.
func (m Marker) Names() (original, duplicate string) { return m.name(), copiesDir + m.name() }

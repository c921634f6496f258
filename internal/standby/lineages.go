package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// maxHops bounds a walk along successors, which markers could make circular.
const maxHops = 1000

// errNoLog means that a lineage has not started, or is in a store that this node does not know.
var errNoLog = fmt.Errorf("%w: no log found", base.ErrUnavailable)

// lineages finds lineages in the two stores of a site. It is used by one goroutine.
type lineages struct {
	cfg   *Config
	found map[uint32]base.ObjectStore
}

func (s *Site) newLineages() *lineages {
	return &lineages{cfg: &s.cfg, found: map[uint32]base.ObjectStore{}}
}

// storeOf returns the store that has the log of a lineage.
func (l *lineages) storeOf(ctx context.Context, st *state, lineage uint32) (base.ObjectStore, error) {
	if st.Own && st.Lineage == lineage && l.cfg.Archive.Store != nil {
		return l.cfg.Archive.Store, nil
	}
	if store := l.found[lineage]; store != nil {
		return store, nil
	}
	var failure error
	for _, store := range []base.ObjectStore{l.cfg.Source, l.cfg.Archive.Store} {
		if store == nil {
			continue
		}
		has, err := archiver.HasLog(ctx, store, lineage)
		if has {
			l.found[lineage] = store
			return store, nil
		}
		failure = cmp.Or(failure, err)
	}
	return nil, cmp.Or(failure, fmt.Errorf("%w for lineage %s; the primary needs an archive, and all nodes here need it as --standby-source or Standby.Source",
		errNoLog, archiver.LineageName(lineage)))
}

// link is a lineage with its store and markers.
type link struct {
	archiver.Markers
	lineage uint32
	store   base.ObjectStore
}

// read finds a lineage. It omits the claims of this site's current promotion, and those that it is withdrawing.
func (l *lineages) read(ctx context.Context, st *state, lineage uint32) (link, error) {
	store, err := l.storeOf(ctx, st, lineage)
	if err != nil {
		return link{}, err
	}
	markers, err := archiver.ReadMarkers(ctx, store, lineage)
	markers.Claims = slices.DeleteFunc(markers.Claims, func(m archiver.Marker) bool {
		return m.Next == st.Claim.Next || slices.ContainsFunc(st.Unsent, func(own archiver.Marker) bool { return own.Next == m.Next })
	})
	return link{Markers: markers, lineage: lineage, store: store}, err
}

// lastChange returns a version that no change which the standby has from this lineage exceeds.
func (k *link) lastChange(st *state) base.Version {
	if k.End != 0 {
		return min(st.Changed, k.End)
	}
	return st.Changed
}

// last follows the successors that the standby can reach, up to the lineage that has a version.
func (l *lineages) last(ctx context.Context, st *state, upTo base.Version) (link, error) {
	at, err := l.read(ctx, st, st.Lineage)
	if err != nil {
		return link{}, err
	}
	changed := at.lastChange(st)
	for range maxHops {
		claim, _ := at.Winner()
		if claim.Kind != archiver.MarkSuccessor || claim.Version >= upTo || claim.Version < changed {
			return at, nil
		}
		next, err := l.read(ctx, st, claim.Next)
		if errors.Is(err, errNoLog) {
			return at, nil
		} else if err != nil {
			return at, err
		}
		at = next
	}
	return at, fmt.Errorf("%w: lineage %s has more than %d successors", base.ErrCorrupt, archiver.LineageName(st.Lineage), maxHops)
}

// within calls a store, and abandons the call after a time, or when ctx ends.
func within[T any](ctx context.Context, s *Site, timeout time.Duration, call func(context.Context) (T, error)) (none T, _ error) {
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result := make(chan T, 1)
	err := s.calls.Do(bounded, func() error {
		value, err := call(bounded)
		result <- value
		return err
	})
	switch {
	case err == nil:
		return <-result, nil
	case ctx.Err() != nil:
		return none, base.GivenUp(ctx)
	case bounded.Err() != nil || base.CodeOf(err) == base.CodeNone:
		return none, fmt.Errorf("%w: the archive did not respond within %v", base.ErrUnavailable, timeout)
	}
	return none, err
}

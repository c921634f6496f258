package standby

import (
	"cmp"
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// confinement is the mark of a restored or recovered site that no command has made a member of the pair. Nothing shows whether
// such a site is a recovery or a test, so it writes and deletes only in its own archive. It is immutable.
type confinement struct {
	// Claim is the one with which the site has made itself the primary, if it has.
	Claim archiver.Marker `json:"claim,omitzero"`
	// LogMissing means that the claimed lineage had no log in the site's own archive, so its primary will not see the claim.
	LogMissing bool `json:"log_missing,omitempty"`
	// Inherited is the claim of an earlier confined site of the family, which that has never published.
	Inherited archiver.Marker `json:"inherited,omitzero"`
}

// errNoOwnArchive is the error of a marker that a confined site has no place for.
var errNoOwnArchive = fmt.Errorf("%w: this restored site has no archive of its own", base.ErrUnavailable)

// confine returns the confinement of a site that takes over. An earlier restore into the same archive may have left a claim on a
// lineage whose log is elsewhere. That closes the lineage in a survey, but its primary has not seen it.
func (s *Site) confine(ctx context.Context, survey *archiver.Survey, claim archiver.Marker, logMissing bool) *confinement {
	c := &confinement{Claim: claim, LogMissing: logMissing}
	if claim.Lineage == 0 || s.cfg.Source == nil {
		return c
	}
	for _, l := range survey.Family(claim.Lineage) {
		earlier, claimed := l.Winner()
		mayBeRunning := claimed && earlier.Kind == archiver.MarkReplaced && l.Store == nil && l.End == 0
		if !mayBeRunning {
			continue
		}
		published, _ := s.readCopies(ctx, s.cfg.Source, l.ID, storeTimeout) // a store that does not respond proves nothing
		if len(published.Claims) == 0 {
			c.LogMissing, c.Inherited = true, earlier
		}
	}
	return c
}

// isConfined implements archiver.Pair.Confined.
func (s *Site) isConfined() bool { return s.known.Load().Confined != nil }

// warning returns what the operator of a confined primary has to decide, or "".
func (c *confinement) warning() string {
	if c == nil || !c.LogMissing {
		return ""
	}
	return fmt.Sprintf("this site was restored from lineage %s, which is not in its own archive, so that lineage's primary may still accept writes. "+
		"A restore test needs no action. If this site replaces that primary, run cachectl standby promote --force",
		archiver.LineageName(cmp.Or(c.Inherited.Lineage, c.Claim.Lineage)))
}

// joinPair ends the confinement of a primary, and returns once its claim is in the other archive too.
func (s *Site) joinPair(ctx context.Context) error {
	var claim archiver.Marker
	err := s.update(ctx, func(st *state) error {
		if st.Phase != primary || st.Confined == nil {
			return errMoved
		}
		claim = st.Confined.Claim
		for _, m := range []archiver.Marker{claim, st.Confined.Inherited} { // the last is sent first
			if m.Next != 0 && !st.awaitsStore(m) {
				st.send(m)
			}
		}
		st.Confined = nil
		return nil
	})
	if err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, failureTime)
	defer cancel()
	_, _ = s.await(bounded, func(v *view) bool { return !v.awaitsStore(claim) }) // until then, the status warns
	return nil
}

// putMarker writes a marker into a store or, on a confined site, into its own archive.
func (s *Site) putMarker(ctx context.Context, store base.ObjectStore, m archiver.Marker) error {
	if store = s.cfg.Pair.Destination(store); store == nil {
		return errNoOwnArchive
	}
	return s.cfg.Pair.PutMarker(ctx, store, m)
}

// putFinalMarker is putMarker for a marker that cannot be withdrawn any more. A MarkReplaced gets a copy, which its lineage's
// primary finds even if this is not its own archive.
func (s *Site) putFinalMarker(ctx context.Context, store base.ObjectStore, m archiver.Marker) error {
	if err := s.putMarker(ctx, store, m); err != nil || m.Kind != archiver.MarkReplaced {
		return err
	}
	return s.cfg.Pair.PutCopy(ctx, s.cfg.Pair.Destination(store), m)
}

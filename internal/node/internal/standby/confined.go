package standby

import (
	"cmp"
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// confinement marks a restored or recovered site that no operator command has made a member of the pair of sites. Such a site may
// be a real recovery or only a restore test, and nothing shows which. So it is confined: it writes and deletes only in its own
// archive. It is immutable.
type confinement struct {
	// Claim is the claim with which the site has made itself the primary, if it has.
	Claim archiver.Marker `json:"claim,omitzero"`
	// LogMissing means that the claimed lineage had no log in the site's own archive, so its primary will not see the claim.
	LogMissing bool `json:"log_missing,omitempty"`
	// Inherited is a claim that an earlier confined site left in the same archive, and never published to the other archive.
	Inherited archiver.Marker `json:"inherited,omitzero"`
}

// errNoOwnArchive is returned when a confined site must write a marker, but has no archive of its own.
var errNoOwnArchive = fmt.Errorf("%w: this restored site has no archive of its own", base.ErrUnavailable)

// confine returns the confinement for a site that takes over as the primary. An earlier restore into the same archive may have
// left a claim on a lineage whose log is in the other archive. That claim makes the lineage look closed in a survey, although its
// primary has never seen the claim.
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
		published, _ := s.readCopies(ctx, s.cfg.Source, l.ID, storeTimeout) // if the archive does not respond, assume the claim is unpublished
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

// joinPair ends the confinement of a primary, and waits up to failureTimeout for its claim to reach the other archive too.
func (s *Site) joinPair(ctx context.Context) error {
	var claim archiver.Marker
	err := s.update(ctx, func(st *state) error {
		if st.Phase != primary || st.Confined == nil {
			return errStateChanged
		}
		claim = st.Confined.Claim
		for _, m := range []archiver.Marker{claim, st.Confined.Inherited} { // markers are sent in reverse order
			if m.Next != 0 && !st.isQueued(m) {
				st.queueMarker(m)
			}
		}
		st.Confined = nil
		return nil
	})
	if err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, failureTimeout)
	defer cancel()
	_, _ = s.await(bounded, func(v *view) bool { return !v.isQueued(claim) }) // until the claim is sent, the status shows a warning
	return nil
}

// putMarker writes a marker to the given archive or, on a confined site, to the site's own archive.
func (s *Site) putMarker(ctx context.Context, store base.ObjectStore, m archiver.Marker) error {
	if store = s.cfg.Pair.Destination(store); store == nil {
		return errNoOwnArchive
	}
	return s.cfg.Pair.PutMarker(ctx, store, m)
}

// putFinalMarker is putMarker for a marker that cannot be withdrawn. For a MarkReplaced it also writes a copy of the claim, which
// the primary of the replaced lineage finds even if this is not its own archive.
func (s *Site) putFinalMarker(ctx context.Context, store base.ObjectStore, m archiver.Marker) error {
	if err := s.putMarker(ctx, store, m); err != nil || m.Kind != archiver.MarkReplaced {
		return err
	}
	return s.cfg.Pair.PutCopy(ctx, s.cfg.Pair.Destination(store), m)
}

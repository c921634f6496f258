package standby

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
)

// Until a new primary has started its log or published a copy of its claim, a single marker in the archive shows its promotion.
// If that marker is deleted, a later promotion claims the same parent lineage without knowing of the first, and so cannot end the
// first site's lineage. The site that was promoted first has then been overtaken, and must end its own lineage.

// endIfOvertaken looks for such a later promotion. If it finds one, it writes the MarkReplaced that the promotion would have
// written, and returns that marker. Otherwise it returns the zero Marker. An archive that does not respond within the timeout
// counts as showing no promotion.
func (s *Site) endIfOvertaken(ctx context.Context, timeout time.Duration) (none archiver.Marker, _ error) {
	v := s.known.Load()
	own := v.Claim
	lineage, err := s.cfg.Host.Lineage()
	promoted := v.Phase == primary && own.Lineage != 0
	outdated := s.inCluster() && own.Next != lineage // on a standalone node, a different lineage only means a crash with relaxed durability
	if err != nil || !promoted || outdated {
		return none, err
	}
	later, found := s.findLaterPromotion(ctx, own, timeout)
	if !found {
		return none, nil
	}
	m := archiver.Marker{Kind: archiver.MarkReplaced, Lineage: lineage, Version: min(own.Version, later.Version), Next: later.Next, At: later.At}
	if err := callStore(ctx, s, failureTimeout, func(ctx context.Context) error { return s.putFinalMarker(ctx, s.cfg.Archive.Store, m) }); err != nil {
		return none, err
	}
	return m, nil
}

// findLaterPromotion returns an authentic claim on the same parent lineage that is later than the site's own. The claim counts
// only if its new lineage has a log, because a restore test with version 0.4.0 leaves a claim too.
func (s *Site) findLaterPromotion(ctx context.Context, own archiver.Marker, timeout time.Duration) (later archiver.Marker, found bool) {
	for _, store := range s.cfg.Pair.Stores() {
		copies, _ := s.readCopies(ctx, store, own.Lineage, timeout) // on error, the other archive has a copy too
		for _, claim := range copies.Claims {
			if claim.After(own) && s.hasLog(ctx, claim.Next, timeout) {
				return claim, true
			}
		}
	}
	return later, false
}

// hasLog reports whether either archive holds a log of a lineage.
func (s *Site) hasLog(ctx context.Context, lineage uint32, timeout time.Duration) bool {
	return callStore(ctx, s, timeout, func(ctx context.Context) error {
		_, err := s.newLineages().storeOf(ctx, &state{}, lineage)
		return err
	}) == nil
}

// yieldIfOvertaken makes a running primary superseded if endIfOvertaken ends its lineage.
func (s *Site) yieldIfOvertaken(ctx context.Context) error {
	ended, err := s.endIfOvertaken(ctx, slowTimeout)
	if err != nil || ended.Next == 0 {
		return err
	}
	return s.checkOwnMarkers(ctx)
}

package standby

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
)

// Until a new primary has a log or a copy of its claim, a single object shows its promotion. If that is deleted, a later promotion
// claims the same parent lineage and cannot end this one. The earlier primary then has to end its own lineage.

// endIfOvertaken looks for such a promotion, and writes the marker that it would have written. It returns that marker, or the zero
// Marker. A store that does not respond within the timeout proves nothing.
func (s *Site) endIfOvertaken(ctx context.Context, timeout time.Duration) (none archiver.Marker, _ error) {
	v := s.known.Load()
	own := v.Claim
	lineage, err := s.cfg.Host.Lineage()
	promoted := v.Phase == primary && own.Lineage != 0
	outdated := s.inCluster() && own.Next != lineage // on a standalone node, a crash with relaxed durability has started that lineage
	if err != nil || !promoted || outdated {
		return none, err
	}
	later, found := s.findLaterPromotion(ctx, own, timeout)
	if !found {
		return none, nil
	}
	m := archiver.Marker{Kind: archiver.MarkReplaced, Lineage: lineage, Version: min(own.Version, later.Version), Next: later.Next, At: later.At}
	if err := run(ctx, s, failureTime, func(ctx context.Context) error { return s.putFinalMarker(ctx, s.cfg.Archive.Store, m) }); err != nil {
		return none, err
	}
	return m, nil
}

// findLaterPromotion returns an authentic claim on the same lineage that wins over the site's own. It requires a log of the new
// lineage, because a restore test with version 0.4.0 leaves a claim too.
func (s *Site) findLaterPromotion(ctx context.Context, own archiver.Marker, timeout time.Duration) (later archiver.Marker, found bool) {
	for _, store := range s.cfg.Pair.Stores() {
		copies, _ := s.readCopies(ctx, store, own.Lineage, timeout) // the other store has a copy too
		for _, claim := range copies.Claims {
			if claim.After(own) && s.hasLog(ctx, claim.Next, timeout) {
				return claim, true
			}
		}
	}
	return later, false
}

// hasLog reports whether either store shows a log of a lineage.
func (s *Site) hasLog(ctx context.Context, lineage uint32, timeout time.Duration) bool {
	return run(ctx, s, timeout, func(ctx context.Context) error {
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
	return s.lookInLineage(ctx)
}

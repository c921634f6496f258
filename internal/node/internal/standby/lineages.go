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

// maxHops bounds a walk from a lineage through its successors, because corrupt or forged markers could form a cycle.
const maxHops = 1000

// errNoLog means that a lineage has not started its log, or that the log is in an archive that this node does not know.
var errNoLog = fmt.Errorf("%w: no log found", base.ErrUnavailable)

// lineages finds lineages in the two archives of a pair of sites, and caches the results. It is used by one goroutine.
type lineages struct {
	cfg   *Config
	found map[uint32]base.ObjectStore
	// maxAge is how long read reuses a cached listing.
	maxAge   time.Duration
	listings map[uint32]listing
}

func (s *Site) newLineages() *lineages {
	return &lineages{cfg: &s.cfg, found: map[uint32]base.ObjectStore{}, listings: map[uint32]listing{}}
}

// storeOf returns the archive that holds the log of a lineage.
func (l *lineages) storeOf(ctx context.Context, st *state, lineage uint32) (base.ObjectStore, error) {
	if st.Own && st.Lineage == lineage && l.cfg.Archive.Store != nil {
		return l.cfg.Archive.Store, nil
	}
	if store := l.found[lineage]; store != nil {
		return store, nil
	}
	var failure error
	for _, store := range l.cfg.Pair.Stores() {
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

// storeFor returns the archive to which the markers of a lineage belong. If no archive has its log, because the log has not
// started or was lost, that is the standby's source.
func (l *lineages) storeFor(ctx context.Context, st *state, lineage uint32) (base.ObjectStore, error) {
	store, err := l.storeOf(ctx, st, lineage)
	if errors.Is(err, errNoLog) && len(l.cfg.Pair.Stores()) > 0 {
		return l.cfg.Pair.Stores()[0], nil
	}
	return store, err
}

// readCopies returns the claims on a lineage from the copies that promoted sites keep in both archives. The copies survive the
// deletion of the lineage.
func (l *lineages) readCopies(ctx context.Context, st *state, lineage uint32) (markers archiver.Markers, err error) {
	for _, store := range l.cfg.Pair.Stores() {
		if markers, err = l.cfg.Pair.ReadCopies(ctx, store, lineage, st.Sealed); err != nil || len(markers.Claims) > 0 {
			break
		}
	}
	return markers, err
}

// listing holds the markers of a lineage, with the archive that has them and the time of the listing.
type listing struct {
	archiver.Markers
	lineage uint32
	store   base.ObjectStore
	listed  time.Time
}

// read finds a lineage and lists its markers. It omits the claims of this site's current promotion, and of promotions that it is
// withdrawing.
func (l *lineages) read(ctx context.Context, st *state, lineage uint32) (listing, error) {
	if known := l.listings[lineage]; time.Since(known.listed) < l.maxAge {
		return known, nil
	}
	store, err := l.storeOf(ctx, st, lineage)
	if err != nil {
		return listing{}, err
	}
	return l.readIn(ctx, st, store, lineage)
}

// readIn is like read for a known archive, and always makes a new listing.
func (l *lineages) readIn(ctx context.Context, st *state, store base.ObjectStore, lineage uint32) (listing, error) {
	ownIsSealed := st.Own && l.cfg.Host.UsesFormat(base.Format040)
	authenticate := st.Sealed || ownIsSealed
	markers, err := l.cfg.Pair.ReadMarkers(ctx, store, lineage, authenticate)
	if err != nil {
		return listing{}, err
	}
	markers.Claims = slices.DeleteFunc(markers.Claims, func(m archiver.Marker) bool { return st.hasClaimed(m.Next) })
	l.listings[lineage] = listing{Markers: markers, lineage: lineage, store: store, listed: time.Now()}
	return l.listings[lineage], nil
}

// hasClaimed reports whether next is the new lineage of this site's last promotion, or of a promotion whose marker is still queued.
func (st *state) hasClaimed(next uint32) bool {
	return next == st.Claim.Next || slices.ContainsFunc(st.Unsent, func(own archiver.Marker) bool { return own.Next == next })
}

// lastChange returns an upper bound on the versions of the changes that the standby has from this lineage.
func (k *listing) lastChange(st *state) base.Version {
	if k.End != 0 {
		return min(st.Changed, k.End)
	}
	return st.Changed
}

// last follows the chain of successors from the standby's lineage, as far as the standby could replay them. It stops at the
// lineage that contains the version upTo.
func (l *lineages) last(ctx context.Context, st *state, upTo base.Version) (listing, error) {
	at, err := l.read(ctx, st, st.Lineage)
	if err != nil {
		return listing{}, err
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

// survey lists the lineages and claims in both archives. After an error, the result contains what could be read.
func (s *Site) survey(ctx context.Context, timeout time.Duration) (*archiver.Survey, error) {
	survey, err := queryStore(ctx, s, failureTimeout, func(ctx context.Context) (*archiver.Survey, error) { return s.cfg.Pair.Survey(ctx, timeout), nil })
	if err != nil {
		survey = new(archiver.Pair).Survey(ctx, timeout)
	}
	return survey, cmp.Or(err, survey.Err)
}

// rivals returns the open (unclaimed) lineages that a claim would end, apart from the lineage that it continues.
func (s *Site) rivals(ctx context.Context, survey *archiver.Survey, claim archiver.Marker) ([]*archiver.SurveyedLineage, error) {
	rivals, err := queryStore(ctx, s, failureTimeout, func(ctx context.Context) ([]*archiver.SurveyedLineage, error) { return survey.Rivals(ctx, claim) })
	return slices.DeleteFunc(rivals, func(l *archiver.SurveyedLineage) bool { return l.Store == nil && s.known.Load().hasClaimed(l.ID) }), err
}

// provenRivals is like rivals, but omits the lineages for which the only evidence is a forged claim.
func (s *Site) provenRivals(ctx context.Context, v *view, survey *archiver.Survey, claim archiver.Marker) []*archiver.SurveyedLineage {
	rivals, _ := s.rivals(ctx, survey, claim) // after an error, the promotion ends the missed rivals later
	return slices.DeleteFunc(rivals, func(l *archiver.SurveyedLineage) bool {
		if l.Store != nil || !v.Sealed {
			return false
		}
		authentic, err := queryStore(ctx, s, storeTimeout, func(ctx context.Context) (bool, error) { return s.cfg.Pair.IsAuthentic(ctx, l.Origin()) })
		return err == nil && !authentic
	})
}

// queryStore runs a call to an object store, which may hang. It abandons the call once the store has not responded for timeout, or
// when ctx is done.
func queryStore[T any](ctx context.Context, s *Site, timeout time.Duration, call func(context.Context) (T, error)) (none T, _ error) {
	bounded, cancel := archiver.WithIdleTimeout(ctx, timeout)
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
		return none, base.ContextEndedError(ctx)
	case bounded.Err() != nil || base.CodeOf(err) == base.CodeNone:
		return none, archiver.NoResponse(timeout)
	}
	return none, err
}

// callStore is like queryStore, for a call without a result.
func callStore(ctx context.Context, s *Site, timeout time.Duration, call func(context.Context) error) error {
	_, err := queryStore(ctx, s, timeout, func(ctx context.Context) (none struct{}, _ error) { return none, call(ctx) })
	return err
}

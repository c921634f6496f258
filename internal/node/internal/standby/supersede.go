package standby

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/timetext"
)

const (
	// successorInterval is how often a primary checks the archives for a successor: another site that has claimed its lineage.
	successorInterval = 5 * time.Second
	// claimCheckTimeout is how long such a check waits for each response. Later checks start in the meantime, up to
	// maxClaimChecks for each archive.
	claimCheckTimeout = time.Minute
	maxClaimChecks    = int(claimCheckTimeout / successorInterval)
)

// Start is what a node knows about its data directory when it starts.
type Start struct {
	Archived  uint32 // the lineage that the node last archived, or 0
	New       bool   // this start has begun a new lineage, which no site can have claimed
	Joined    bool   // the directory was empty, and the node has joined a cluster that others bootstrapped
	Finalized bool   // the upgrade from 0.2.0 is finalized; before that, no site can have a successor
}

// CheckAtStart begins the startup check, which makes this node refuse data calls if the archive shows a successor. It must be
// called before Run.
func (s *Site) CheckAtStart(ctx context.Context, start Start) {
	defer s.started.Store(true)
	if !s.inCluster() {
		s.formerLineage = start.Archived // a crash with relaxed durability starts a new lineage, but the old one may be claimed
	}
	s.archived = start.Archived
	s.joined = start.Joined
	canHaveSuccessor := s.cfg.Archive.Store != nil && !start.New
	canHaveRival := canHaveSuccessor || s.cfg.Paired()
	if !start.Finalized || !canHaveRival {
		s.checking.Store(false)
		return
	}
	if s.serving.Load() && canHaveSuccessor {
		s.checkLineage(ctx)
	}
	v := s.known.Load()
	neverArchived := start.Archived == 0 || v.Origin != nil
	s.roleUndecided.Store(s.cfg.Paired() && neverArchived && s.serving.Load() && v.roleUndecided())
	s.checking.Store(s.inCluster() || s.roleUndecided.Load())
}

func (s *Site) inCluster() bool { return s.cfg.Host.Store.Identity().ClusterID != "" }

// finishCheck completes the check that CheckAtStart began. In a cluster, the directory may show an earlier lineage, because the
// node was down or has yet to apply its Raft log. So finishCheck asks any Raft group for the current lineage. Waiting for that
// costs nothing, because no write can succeed before some group responds.
func (s *Site) finishCheck(ctx context.Context) {
	for s.checking.Load() && ctx.Err() == nil {
		bounded, cancel := context.WithTimeout(ctx, storeTimeout)
		record, err := s.cfg.Host.ReadAnySite(bounded)
		cancel()
		if err == nil && !record.Fenced {
			s.checkLineage(ctx)
			if s.roleUndecided.Load() {
				err = s.decideFirstRole(ctx)
			}
		}
		if err == nil && s.roleUndecided.Load() { // another node may have stored the state of a newcomer, but not fenced the shards yet
			_, err = s.readEarly(ctx)
		}
		if err != nil {
			backoff.Sleep(ctx, tick)
			continue
		}
		if ctx.Err() == nil {
			s.roleUndecided.Store(false)
			s.checking.Store(false)
		}
	}
	close(s.checked)
}

// awaitCheck waits until the startup check has finished.
func (s *Site) awaitCheck(ctx context.Context) error {
	if !s.checking.Load() {
		return nil
	}
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	select {
	case <-s.checked:
	case <-ctx.Done():
		return fmt.Errorf("this node has not reached a quorum since it started: %w", base.ContextEndedError(ctx))
	}
	if s.checking.Load() {
		return base.ErrClosed
	}
	return nil
}

// checkLineage checks the archives for a successor of the current lineage, unless that lineage was already checked.
func (s *Site) checkLineage(ctx context.Context) {
	lineage, err := s.cfg.Host.Lineage()
	if err != nil || lineage == s.checkedLineage || s.cfg.Archive.Store == nil {
		return
	}
	s.checkedLineage = lineage
	rival, err := s.findSuccessor(ctx, s.readAllClaims)
	mayBeUnseen := rival.Next == 0 && lineage != s.archived
	if err == nil && mayBeUnseen {
		rival, err = s.endIfOvertaken(ctx, briefTimeout)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot check the archive for a promoted standby; starting as the primary", "error", err)
		return
	}
	s.noteRival(rival)
}

// watchWithoutQuorum runs on every member with an archive. A primary that has lost the quorum of the catalog or of shard 0 cannot
// store that it is superseded, but its other groups still accept writes. Each node then has to find the successor itself.
func (s *Site) watchWithoutQuorum(ctx context.Context) {
	for backoff.Sleep(ctx, successorInterval) {
		if !s.serving.Load() || !s.cfg.Host.Finalized() || s.canStoreRole(ctx) {
			continue
		}
		lineage, err := s.cfg.Host.Lineage()
		if err != nil {
			continue
		}
		markers, err := s.readAllClaims(ctx, lineage)
		if rival, found := markers.Winner(); err == nil && found && markers.End == 0 { // with an end marker, a demotion has already fenced all shards
			s.noteRival(rival)
		}
	}
}

// canStoreRole reports whether the catalog and shard 0 respond.
func (s *Site) canStoreRole(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return s.cfg.ReachLeader(ctx) == nil && s.Refresh(ctx) == nil
}

// noteRival records another site's claim, which makes this node refuse data calls, unless the marker is zero or belongs to an
// earlier lineage.
func (s *Site) noteRival(rival archiver.Marker) {
	s.mu.Lock()
	s.rival = rival
	s.mu.Unlock()
	s.publish(s.known.Load())
}

// isCurrent reports whether a marker belongs to the current lineage. On a standalone node, every marker counts as current.
func (s *Site) isCurrent(m archiver.Marker) bool {
	if !s.inCluster() {
		return true
	}
	lineage, err := s.cfg.Host.Lineage()
	return err != nil || lineage == m.Lineage
}

func (s *Site) knownRival() archiver.Marker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rival
}

// claimReader returns the markers of one of this site's own lineages.
type claimReader func(ctx context.Context, lineage uint32) (archiver.Markers, error)

// authenticates reports whether the site ignores markers that were written without its master key.
func (s *Site) authenticates() bool { return s.cfg.Host.Store.ClusterFormat() >= base.Format040 }

// readOwnMarkers lists the markers of a lineage in the site's own archive. It also responds to a ping that it finds there.
func (s *Site) readOwnMarkers(ctx context.Context, lineage uint32, timeout time.Duration) (archiver.Markers, error) {
	markers, err := queryStore(ctx, s, timeout, func(ctx context.Context) (archiver.Markers, error) {
		return s.cfg.Pair.ReadMarkers(ctx, s.cfg.Archive.Store, lineage, s.authenticates())
	})
	if present, _ := s.cfg.Host.Lineage(); err == nil && lineage == present {
		s.noteForged(forgedMarker, markers)
		s.answerPing(markers.Ping)
	}
	return markers, err
}

// readCopies lists the copies of the claims on a lineage in one archive. They reveal a claim even if the lineage was deleted, or
// its own archive cannot be read.
func (s *Site) readCopies(ctx context.Context, store base.ObjectStore, lineage uint32, timeout time.Duration) (archiver.Markers, error) {
	return queryStore(ctx, s, timeout, func(ctx context.Context) (archiver.Markers, error) {
		return s.cfg.Pair.ReadCopies(ctx, store, lineage, s.authenticates())
	})
}

// readAllClaims is the claimReader to use when a caller is waiting. It checks the lineage's markers and the copies in both
// archives, with short timeouts.
func (s *Site) readAllClaims(ctx context.Context, lineage uint32) (archiver.Markers, error) {
	markers, err := s.readOwnMarkers(ctx, lineage, storeTimeout)
	stores := s.cfg.Pair.Stores()
	if err != nil {
		stores = stores[:len(stores)-1]
	}
	for i := 0; i < len(stores) && len(markers.Claims) == 0; i++ {
		copies, _ := s.readCopies(ctx, stores[i], lineage, briefTimeout) // ignore errors: the other site may be lost
		markers.Claims = copies.Claims
	}
	if len(markers.Claims) > 0 {
		return markers, nil
	}
	return markers, err
}

// findSuccessor returns the claim that supersedes this primary, or the zero Marker.
func (s *Site) findSuccessor(ctx context.Context, read claimReader) (none archiver.Marker, _ error) {
	own := s.known.Load().Claim
	present, err := s.cfg.Host.Lineage()
	if err != nil {
		return none, err
	}
	for _, lineage := range slices.Compact([]uint32{present, cmp.Or(s.formerLineage, present)}) {
		markers, err := read(ctx, lineage)
		if err != nil {
			return none, err
		}
		// A node that was down during a demotion learns of it from its peers.
		demoted := markers.End != 0 && (lineage != present || !s.known.Load().confirmed && s.inCluster())
		rival, found := markers.Winner()
		overtaken := lineage != present && !rival.After(own)
		if found && !demoted && !overtaken && rival.Next != own.Next {
			return rival, nil
		}
	}
	return none, nil
}

// answerPing responds to a new ping by extending the log. A new or restored site writes a ping to the archive to find out whether
// this primary is running.
func (s *Site) answerPing(ping string) {
	if last := s.ping.Swap(&ping); ping != "" && (last == nil || *last != ping) {
		s.cfg.Archiver().Extend()
	}
}

// yieldToSuccessor makes the site superseded if the archive shows a successor.
func (s *Site) yieldToSuccessor(ctx context.Context, read claimReader) (err error) {
	before := s.known.Load().job()
	rival := s.knownRival()
	if rival.Next == 0 || !s.isCurrent(rival) {
		rival, err = s.findSuccessor(ctx, read)
	}
	if err != nil || rival.Next == 0 {
		return err
	}
	return s.update(ctx, func(st *state) error {
		if st.Phase == primary && st.job() == before {
			st.yieldTo(rival)
		}
		return nil
	})
}

// watchForSuccessor runs on the leader of a primary, and regularly checks the archives for another site's claim. It also rereads
// the state, to find a demotion whose caller failed before it could fence the shards. A check does not wait for earlier checks,
// so that neither a slow link nor a hung archive delays the detection of a claim.
func (s *Site) watchForSuccessor(ctx context.Context) {
	defer s.note(forgedMarker, "")
	defer s.note(forgedCopy, "")
	var inLineage, inCopies, adjusting errgroup.Group
	adjusting.SetLimit(1)
	inLineage.SetLimit(maxClaimChecks)
	inCopies.SetLimit(maxClaimChecks)
	defer func() { _, _, _ = inLineage.Wait(), inCopies.Wait(), adjusting.Wait() }() // ignore errors: each round retries what has failed
	s.listedAt.Store(new(time.Now()))
	keeper := boundKeeper{Site: s}
	var copiesRead time.Time
	for ctx.Err() == nil {
		began := time.Now()
		inLineage.TryGo(func() error { return s.checkOwnMarkers(ctx) })
		if s.cfg.Paired() && time.Since(copiesRead) >= successorInterval {
			copiesRead = began
			inCopies.TryGo(func() error { return s.checkClaimCopies(ctx, s.cfg.SourceOr(s.cfg.Archive.Store)) })
		}
		_ = s.Refresh(ctx)
		s.establishOnceArchived(ctx)
		adjusting.TryGo(func() error { return keeper.adjust(ctx) })
		interval := renewalInterval(s.knownMaxLag())
		if s.wantsFirstLease() {
			interval = min(interval, pollInterval)
		}
		backoff.Sleep(ctx, max(interval-time.Since(began), tick))
	}
}

// checkOwnMarkers checks the markers in the site's own archive for a claim. If there is none, it renews the write lease.
func (s *Site) checkOwnMarkers(ctx context.Context) error {
	lineage, err := s.cfg.Host.Lineage()
	for again := true; again && err == nil; {
		next := renewal{Site: s, lineage: lineage, began: time.Now(), before: s.known.Load()}
		var listed *archiver.Markers
		err = s.yieldToSuccessor(ctx, func(ctx context.Context, of uint32) (archiver.Markers, error) {
			markers, err := s.readOwnMarkers(ctx, of, claimCheckTimeout)
			if of == lineage {
				listed = &markers
			}
			return markers, err
		})
		if err != nil || listed == nil || len(listed.Claims) > 0 {
			return err
		}
		s.listedAt.Store(new(time.Now()))
		s.unclaimedAt.Store(&next.began)
		next.listed = listed.Bound
		again, err = queryStore(ctx, s, claimCheckTimeout, next.renewLease)
	}
	return err
}

// TimeSinceListing returns the time since this node last listed its markers successfully, if it is the archiving node of a primary with a
// bound on loss. Otherwise it returns 0.
func (s *Site) TimeSinceListing() time.Duration {
	at := s.listedAt.Load()
	if at == nil || !s.serving.Load() || s.StoredMaxLag() == 0 {
		return 0
	}
	return time.Since(*at)
}

// ClaimCheckAlert returns an alert message if this node archives for the primary of a pair, and has been unable to check for a claim
// for longer than alertLag. Otherwise it returns "".
func (s *Site) ClaimCheckAlert() string {
	at := s.unclaimedAt.Load()
	watches := s.cfg.Paired() && s.serving.Load() && s.watching.Load() != 0
	if !watches || at == nil || time.Since(*at) <= alertLag {
		return ""
	}
	return fmt.Sprintf("the archive is too slow or cannot be listed, so this primary would miss a promotion of its standby after %s", timetext.Format(*at))
}

// checkClaimCopies checks one archive for the copy of a claim on this site's lineage, and yields to it.
func (s *Site) checkClaimCopies(ctx context.Context, store base.ObjectStore) error {
	return s.yieldToSuccessor(ctx, func(ctx context.Context, lineage uint32) (archiver.Markers, error) {
		copies, err := s.readCopies(ctx, store, lineage, claimCheckTimeout)
		if present, _ := s.cfg.Host.Lineage(); err == nil && lineage == present { // the keys to authenticate a former lineage's markers may be gone
			s.noteForged(forgedCopy, copies)
		}
		return copies, err
	})
}

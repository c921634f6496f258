package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

const (
	// pollInterval is the time between two listings of the archive by a standby that has caught up.
	pollInterval = 500 * time.Millisecond
	// idlePollInterval replaces pollInterval once the primary has changed nothing for idleTime.
	idlePollInterval = 2900 * time.Millisecond
	idleTime         = 15 * time.Second
	// markerInterval is how often the markers are listed while no segments arrive. idleMarkerInterval replaces it once the
	// primary is idle.
	markerInterval     = 2 * time.Second
	idleMarkerInterval = 30 * time.Second
	// successorGrace is how long a promoted site may take to start its log before its standby reports an error.
	successorGrace = 30 * time.Second
	// noLimit is later than every version.
	noLimit = base.PendingVersion
)

// follower replays the primary's archive on a standby. It is used by one goroutine.
type follower struct {
	*Site
	lineages *lineages
	tail     *archiver.Tail
	tailed   uint32           // the lineage that tail reads
	ahead    archiver.Segment // the last segment that was listed
}

func (s *Site) newFollower() *follower { return &follower{Site: s, lineages: s.newLineages()} }

func (f *follower) tailOf(store base.ObjectStore, lineage uint32) *archiver.Tail {
	if f.tail == nil || f.tailed != lineage {
		f.tail = archiver.NewTail(store, lineage, f.cfg.Pair.Keys)
		f.ahead = archiver.Segment{}
		f.tailed = lineage
	}
	return f.tail
}

func (s *Site) noteActivity() { s.active.Store(new(time.Now())) }

// pace returns how long to wait before the next poll, and sets how long listed markers are cached. Both depend on whether the
// primary is idle.
func (f *follower) pace() time.Duration {
	if time.Since(*f.active.Load()) < idleTime {
		f.lineages.maxAge = markerInterval
		return pollInterval
	}
	f.lineages.maxAge = idleMarkerInterval
	return idlePollInterval
}

// follow is the stepFunc of a standby. It replays the changes that are older than the standby's delay.
func (f *follower) follow(ctx context.Context, v *view) (time.Duration, error) {
	limit := noLimit
	if delay := f.delay(&v.state); delay > 0 {
		limit = base.VersionAt(f.cfg.Host.Wall().Add(-delay).Truncate(time.Second))
	}
	f.pace()
	more, err := f.advance(ctx, v, limit)
	if more {
		return 0, err
	}
	return f.pace(), err
}

// poll returns the next segments to replay. To limit requests, each poll causes just one listing, of the objects that could show
// something new: the markers if the lineage has ended, the policy (roles, tokens and eviction rules) if a delay keeps the standby
// from the end of the log, and otherwise the log.
func (f *follower) poll(ctx context.Context, v *view, tail *archiver.Tail, limit base.Version) (segments []archiver.Segment, more bool, err error) {
	switch {
	case v.Ended:
		f.lineages.maxAge = 0
		return nil, false, nil
	case v.Position >= limit:
	case f.ahead.After <= v.Position && limit < f.ahead.To:
		segments = []archiver.Segment{f.ahead}
	default:
		segments, more, err = tail.Next(ctx, v.Position, limit)
		if len(segments) == 0 && err == nil {
			return nil, false, nil
		}
		f.lineages.maxAge = 0
		if err == nil {
			f.ahead = segments[len(segments)-1]
		}
	}
	f.policyHint.Notify()
	return segments, more, err
}

// advance replays some changes up to a limit, or switches to the lineage's successor. It reports whether more work is ready
// immediately.
func (f *follower) advance(ctx context.Context, v *view, limit base.Version) (more bool, _ error) {
	if len(v.record.Clears) > 0 {
		_, err := f.replace(ctx, v, v.state)
		return true, err
	}
	store, err := f.lineages.storeOf(ctx, &v.state, v.Lineage)
	if errors.Is(err, errNoLog) {
		return f.switchWithoutLog(ctx, v, err)
	}
	if err != nil {
		return false, err
	}
	segments, more, broken := f.poll(ctx, v, f.tailOf(store, v.Lineage), limit)
	at, err := f.lineages.read(ctx, &v.state, v.Lineage) // read the markers after listing the log, so that no listed change lies beyond an unseen marker
	if err != nil {
		f.ahead = archiver.Segment{}
		return false, err
	}
	if v.Ended && at.End == 0 { // the end marker was deleted
		at.End = v.Position
	}
	end := cmp.Or(at.End, noLimit)
	claim, claimed := at.Winner()
	if claimed && (v.Phase != promoting || v.Claim.Lineage != v.Lineage) {
		end = min(end, claim.Version)
		if v.Position >= end || claim.Kind == archiver.MarkReplaced {
			return f.switchToSuccessor(ctx, v, at, claim)
		}
	}
	switch {
	case v.Position >= end && !v.Ended:
		next := v.state
		next.Ended = true
		_, err = f.replace(ctx, v, next)
		return true, err
	case v.Ended || v.Position >= limit:
		return false, nil
	case broken != nil:
		return false, broken
	case len(segments) == 0 && v.Backlog != "":
		next := v.state
		next.Backlog = ""
		next.Applied = 0
		_, err = f.replace(ctx, v, next)
		return false, err
	case len(segments) == 0:
		return false, f.checkComplete(ctx, v, end)
	}
	listed := segments[len(segments)-1].To
	b := &batcher{follower: f, view: v, to: min(listed, end, limit), more: more && listed < min(end, limit)}
	return b.more || b.to == end, b.replay(ctx, segments)
}

// checkComplete returns an error if the log stops before a version that it is known to have reached.
func (f *follower) checkComplete(ctx context.Context, v *view, reached base.Version) error {
	if v.Phase == promoting && v.Claim.Lineage == v.Lineage {
		reached = v.Claim.Version
	}
	if reached == noLimit {
		return nil
	}
	if end, err := f.tail.End(ctx, v.Position); err != nil || end > v.Position {
		return err
	}
	return fmt.Errorf("%w: the last log segments of lineage %s, after %s, are missing; put them back, or rebuild the standby",
		base.ErrCorrupt, archiver.LineageName(v.Lineage), archiver.FormatPoint(v.Position))
}

// switchWithoutLog handles a standby that finds no log of its lineage, because its source was changed to the archive of a new
// primary. The copy of the claim in that archive shows whether the standby needs more of the old log, or can switch to the
// successor.
func (f *follower) switchWithoutLog(ctx context.Context, v *view, noLog error) (switched bool, _ error) {
	copies, err := f.lineages.readCopies(ctx, &v.state, v.Lineage)
	claim, claimed := copies.Winner()
	switch {
	case err != nil || !claimed || v.hasClaimed(claim.Next):
		return false, cmp.Or(err, noLog)
	case claim.Kind == archiver.MarkSuccessor && v.Position < claim.Version:
		return false, fmt.Errorf("%w: this standby lacks the end of lineage %s; set the archive that has it as the source until the standby "+
			"has caught up, or rebuild the standby with empty data directories", base.ErrUnavailable, archiver.LineageName(v.Lineage))
	}
	if v.Ended {
		copies.End = v.Position
	}
	return f.switchToSuccessor(ctx, v, listing{Markers: copies, lineage: v.Lineage}, claim)
}

// switchToSuccessor switches the standby to the lineage that a claim has started, provided that the standby has exactly the data
// from which that lineage started. It waits until the new lineage has a log, because the claim can be withdrawn until then.
func (f *follower) switchToSuccessor(ctx context.Context, v *view, at listing, claim archiver.Marker) (switched bool, _ error) {
	if claim.Kind == archiver.MarkReplaced || at.lastChange(&v.state) > claim.Version {
		if !v.Discarded {
			next := v.state
			next.Discarded = true
			_, err := f.replace(ctx, v, next)
			return true, err
		}
		return false, errRebuild(claim.Next)
	}
	if _, err := f.lineages.storeOf(ctx, &v.state, claim.Next); err != nil {
		switch {
		case !errors.Is(err, errNoLog):
			return false, err
		case f.since(claim.At) < successorGrace+at.Bound.Wait:
			return false, nil
		}
		return false, fmt.Errorf("%w: another site has taken over with lineage %s, which has no log in this site's archives; "+
			"check that it has an archive, and set that as --standby-source or Standby.Source on all nodes here", base.ErrUnavailable, archiver.LineageName(claim.Next))
	}
	if at.store != nil { // reread the claim: a promotion that waits for a bound advances it before starting its log
		latest, err := f.lineages.readIn(ctx, &v.state, at.store, v.Lineage)
		if winner, _ := latest.Winner(); err != nil || winner != claim {
			return true, err
		}
	}
	next := v.state
	next.Lineage = claim.Next
	next.Position = claim.Version
	next.Changed = claim.Version
	next.Split = min(next.Split, claim.Version)
	next.Own = false
	next.Ended = false
	next.Discarded = false
	f.noteActivity()
	_, err := f.replace(ctx, v, next)
	return true, err
}

func errRebuild(lineage uint32) error {
	return fmt.Errorf("%w: the primary continues in lineage %s, after a forced promotion or a restore, and this standby cannot follow it; "+
		"rebuild the standby with empty data directories", base.ErrInvalid, archiver.LineageName(lineage))
}

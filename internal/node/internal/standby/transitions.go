package standby

import (
	"cmp"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// This is the only file that sets the phase. Its functions use neither an archive nor a clock. Their callers store the result
// with Site.update, which retries, or with Site.replace, which fails if the state has changed. testdata/transitions has examples.

// phase is a role, or a step between two roles.
type phase string

const (
	// A primary accepts writes and archives them. It leaves this phase when it is demoted, or finds a successor in the archive.
	primary phase = "primary"
	// A demoting site fences its shards against writes, and uploads the last changes. Until that is done, a promotion can still
	// resume the lineage.
	demoting phase = "demoting"
	// A resuming site abandons a demotion that has not ended the lineage, and makes its shards accept writes again.
	resuming phase = "resuming"
	// A following site is a standby, and replays the archive. If it is a newcomer (new or restored), it first determines its role
	// in the pair.
	following phase = "following"
	// A promoting site replays up to the version of its claim, and writes that claim. It can still give up, for example if it
	// finds a competing claim.
	promoting phase = "promoting"
	// An opening site has won its claim. It starts the new lineage and makes its shards accept writes. This cannot be undone.
	opening phase = "opening"
	// A superseded site has data that is not part of the pair's current lineage. It serves nothing, unless it is promoted by force.
	superseded phase = "superseded"
	// A drilling site accepts test writes, and writes nothing to any archive. It stays in this phase until it is rebuilt. It
	// needs base.Format040.
	drilling phase = "drilling"
)

// firstState is the state of a site that has stored none.
func firstState() state { return state{Format: stateFormat, Phase: primary} }

// fencedState is the state that a node assumes if its shards are fenced, and it has no replica of shard 0, which holds the real
// state.
func fencedState() state { return state{Format: stateFormat, Phase: following} }

// emptyState is the state of a new site of a pair, which has yet to find its role.
func emptyState(lineage uint32) state {
	return state{Phase: following, Lineage: lineage, Newcomer: emptySite}
}

// restoredState is the state of a standby that was restored from an archive.
func restoredState(from *archiver.Restore) state {
	at := from.Result
	return state{
		Phase: following, Lineage: archiver.ParseLineage(at.Lineage), Position: at.Version, Changed: at.Version,
		Sealed: from.ClusterFormat() >= base.Format040,
	}
}

// noReplayReason is the state.Refusal of a restored site that can be neither the primary nor a standby.
const noReplayReason = "its data is a copy of a site that was not the primary, and replay cannot continue from it"

// stateOfCopy returns the state for a directory that was restored from a backup of this site, or recovered from it. The directory
// holds a lineage up to a version. exact means that all its shards are from the same moment, so that replay can continue from it.
// Only a copy of a primary may become the primary by itself.
func (st *state) stateOfCopy(lineage uint32, version base.Version, exact bool) state {
	next := state{Phase: following, Lineage: lineage, Position: version, Newcomer: restoredSite, Delay: st.Delay, Requests: st.Requests}
	switch {
	case st.Origin != nil: // the site never archived, so no archive knows its lineage
		next = *st.Origin
	case st.Phase == primary:
	case st.replays() && exact && !st.Takeover:
		next = *st
		next.enter(following)
		next.Drill = false
	default:
		switch { // use a lineage that an archive knows: a claim on any other would stop no primary
		case st.replays() || st.Newcomer != "":
			next.Lineage, next.Position = st.Lineage, st.Position
		case st.Drill:
			next.Lineage, next.Position = st.Claim.Lineage, st.Claim.Version
		}
		next.Phase = superseded
		next.Refusal = noReplayReason
	}
	return next
}

// outsidePair returns the state of a restored site that starts without being configured as part of a pair. It becomes a primary
// that remembers its origin. Its data may then change, so it can never become a standby.
func (st *state) outsidePair() state {
	origin := *st
	if origin.Newcomer == "" {
		origin.enter(superseded)
		origin.Refusal = noReplayReason
	}
	origin.Newcomer = restoredSite
	return state{Phase: primary, Origin: &origin}
}

// enter starts a phase without the errors of the previous one.
func (st *state) enter(next phase) {
	st.Phase = next
	st.Error = ""
	st.PolicyError = ""
	st.Wait = fenceWait{}
}

// demote begins the demotion of a primary, or gives up a promotion. It does nothing on a standby.
func (st *state) demote() error {
	switch st.Phase {
	case primary:
		st.enter(demoting)
	case promoting:
		st.withdraw("the site was demoted meanwhile")
	case superseded, drilling:
		return errRetired(st)
	}
	return nil
}

// endLineage records that the archive has all changes up to end, and queues the end marker.
func (st *state) endLineage(lineage uint32, end base.Version) {
	st.Lineage = lineage
	st.Position = end
	st.Changed = end
	st.Own = true
	st.Ended = true
	st.Backlog = ""
	st.Bound = bound{}
	st.Origin = nil
	st.Fence = ""
	st.queueMarker(archiver.Marker{Kind: archiver.MarkEnd, Lineage: lineage, Version: end})
}

// finishDemotion makes the site a standby, which keeps the limits on remembered request IDs that it had as the primary.
func (st *state) finishDemotion(requests base.RequestLimits) {
	st.enter(following)
	st.Requests = requests
}

// resume abandons a demotion.
func (st *state) resume() { st.enter(resuming) }

// yieldTo makes a site superseded, because another site has claimed its lineage.
func (st *state) yieldTo(rival archiver.Marker) {
	st.enter(superseded)
	st.Lost = rival.Version
}

// promote begins a promotion, replacing any that is under way. An offline promotion proceeds without the archive.
func (st *state) promote(claim archiver.Marker, p Promotion, offline bool) {
	if st.Phase == promoting {
		st.withdraw("")
	}
	st.enter(promoting)
	st.Claim = claim
	st.Forced = p.Force
	st.Drill = p.Drill
	st.Offline = offline
	st.Targeted = p.To != 0
	st.Fence = ""
	st.Refusal = ""
}

// takeOver begins a forced promotion with the data that the site has, without any replay.
func (st *state) takeOver(claim archiver.Marker) {
	st.enter(promoting)
	st.Claim = claim
	st.Forced = true
	st.Takeover = true
	st.Offline = claim.Lineage == 0
	st.Ended = true
	st.Fence = ""
	st.Refusal = ""
}

// withdraw gives up a promotion, and queues the marker that withdraws its claim.
func (st *state) withdraw(why string) {
	if m := st.Claim; !st.Drill {
		m.Kind = archiver.MarkWithdrawn
		st.queueMarker(m)
	}
	st.enter(following)
	if st.Takeover {
		st.Phase = superseded
	}
	st.Takeover = false
	st.Drill = false
	st.Fence = ""
	st.Refusal = why
}

// open starts the new lineage of the claim. If the claim was not written to the archive, it is queued. fence is the text for
// StandbyStatus.Fence.
func (st *state) open(written bool, fence string) {
	if !written && !st.Drill && st.Claim.Lineage != 0 {
		st.queueMarker(st.Claim)
	}
	*st = state{
		Phase: opening, Lineage: st.Claim.Next, Position: forkOf(st.Claim), Own: true, Claim: st.Claim, Unsent: st.Unsent,
		Takeover: st.Takeover, Drill: st.Drill, Sealed: st.Sealed, Delay: st.Delay, Requests: st.Requests, Confined: st.Confined,
		Fence: cmp.Or(st.Fence, fence),
	}
}

// serve completes the phases opening and resuming, once the shards accept writes.
func (st *state) serve() {
	st.enter(primary)
	if st.Drill {
		st.Phase = drilling
	}
	st.Local = nil
	st.Takeover = false
}

// followPair makes a newcomer an ordinary standby.
func (st *state) followPair() {
	st.enter(following)
	st.Newcomer = ""
}

// stayOutOfPair makes a newcomer superseded, because it cannot follow the lineage in which the pair continues.
func (st *state) stayOutOfPair(lineage uint32) {
	st.enter(superseded)
	st.Refusal = "it is new or restored, and the pair continues in lineage " + archiver.LineageName(lineage)
	if st.Newcomer == emptySite || st.Lineage == 0 {
		st.Newcomer, st.Lineage, st.Position = restoredSite, lineage, 0
	}
}

package standby

import (
	"cmp"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// This is the only file that sets the phase. Its functions touch neither a store nor a clock. Their callers store the result with
// Site.update, which retries, or with Site.replace, which fails if the state has changed. testdata/transitions has examples.

// phase is a role, or a step between two roles.
type phase string

const (
	// A primary accepts writes and archives them. It leaves this phase when it is demoted, or finds a successor in the archive.
	primary phase = "primary"
	// A demoting site fences its shards and uploads the last changes. Until it has, a promotion can still resume the lineage.
	demoting phase = "demoting"
	// A resuming site abandons a demotion that has not ended the lineage, and lifts its fences.
	resuming phase = "resuming"
	// A following site is a standby, and replays the archive. If it is a newcomer, it looks for its role in the pair instead.
	following phase = "following"
	// A promoting site replays up to its claim, and writes that claim. It can still give up, such as when it finds a rival's.
	promoting phase = "promoting"
	// An opening site has won its claim, starts the new lineage and lifts its fences. There is no way back.
	opening phase = "opening"
	// A superseded site has data that is not part of the pair's current lineage. It serves nothing, unless it is promoted by force.
	superseded phase = "superseded"
	// A drilling site accepts test writes and tells nobody. It stays so until it is rebuilt. This phase needs base.Format040.
	drilling phase = "drilling"
)

// firstState is the state of a site that has stored none.
func firstState() state { return state{Format: stateFormat, Phase: primary} }

// fencedState is what a node assumes if its shards are fenced, and it lacks the shard with the state.
func fencedState() state { return state{Format: stateFormat, Phase: following} }

// emptyState is the state of a new site of a pair, which has yet to find its role.
func emptyState(lineage uint32) state {
	return state{Phase: following, Lineage: lineage, Newcomer: empty}
}

// restoredState is the state of a standby that was restored from an archive.
func restoredState(from *archiver.Restore) state {
	at := from.Result
	return state{
		Phase: following, Lineage: archiver.ParseLineage(at.Lineage), Position: at.Version, Changed: at.Version,
		Sealed: from.ClusterFormat() >= base.Format040,
	}
}

// noReplay is the refusal of a copy that can be neither the primary nor a standby.
const noReplay = "its data is a copy of a site that was not the primary, and replay cannot continue from it"

// copied returns the state of a backup or a recovery, which holds a version of a lineage. It is exact if replay can continue from
// it. Only the copy of a primary may become the primary by itself.
func (st *state) copied(lineage uint32, version base.Version, exact bool) state {
	next := state{Phase: following, Lineage: lineage, Position: version, Newcomer: restored, Delay: st.Delay, Requests: st.Requests}
	switch {
	case st.Origin != nil: // no archive knows its own lineage
		next = *st.Origin
	case st.Phase == primary:
	case st.replays() && exact && !st.Takeover:
		next = *st
		next.enter(following)
		next.Drill = false
	default:
		switch { // the lineage of the shards may be in no archive, and a claim on it would stop no primary
		case st.replays() || st.Newcomer != "":
			next.Lineage, next.Position = st.Lineage, st.Position
		case st.Drill:
			next.Lineage, next.Position = st.Claim.Lineage, st.Claim.Version
		}
		next.Phase = superseded
		next.Refusal = noReplay
	}
	return next
}

// outsidePair returns the state of a restored site that starts alone. It is a primary that remembers its origin. Its data may
// then change, so it cannot become a standby any more.
func (st *state) outsidePair() state {
	origin := *st
	if origin.Newcomer == "" {
		origin.enter(superseded)
		origin.Refusal = noReplay
	}
	origin.Newcomer = restored
	return state{Phase: primary, Origin: &origin}
}

// enter starts a phase without the errors of the previous one.
func (st *state) enter(next phase) {
	st.Phase = next
	st.Error = ""
	st.PolicyError = ""
	st.Wait = fenceWait{}
}

// demote begins a demotion, or gives up a promotion. It changes nothing in a standby.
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
	st.send(archiver.Marker{Kind: archiver.MarkEnd, Lineage: lineage, Version: end})
}

// finishDemotion makes the site a standby, which keeps the limits of request IDs that it had.
func (st *state) finishDemotion(requests base.RequestLimits) {
	st.enter(following)
	st.Requests = requests
}

// resume abandons a demotion.
func (st *state) resume() { st.enter(resuming) }

// yieldTo ends the role of a site whose lineage another has claimed.
func (st *state) yieldTo(rival archiver.Marker) {
	st.enter(superseded)
	st.Lost = rival.Version
}

// promote begins a promotion, in place of any that is under way. An offline one does without the store.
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

// takeOver begins a promotion with the data that the site has.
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

// withdraw gives up a promotion.
func (st *state) withdraw(why string) {
	if m := st.Claim; !st.Drill {
		m.Kind = archiver.MarkWithdrawn
		st.send(m)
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

// open starts the lineage of the claim. Unless that claim was written, it is queued. fence is for StandbyStatus.Fence.
func (st *state) open(written bool, fence string) {
	if !written && !st.Drill && st.Claim.Lineage != 0 {
		st.send(st.Claim)
	}
	*st = state{
		Phase: opening, Lineage: st.Claim.Next, Position: forkOf(st.Claim), Own: true, Claim: st.Claim, Unsent: st.Unsent,
		Takeover: st.Takeover, Drill: st.Drill, Sealed: st.Sealed, Delay: st.Delay, Requests: st.Requests, Confined: st.Confined,
		Fence: cmp.Or(st.Fence, fence),
	}
}

// serve ends the phases opening and resuming, once the fences are lifted.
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

// stayOutOfPair refuses a newcomer that cannot follow the lineage in which the pair continues.
func (st *state) stayOutOfPair(lineage uint32) {
	st.enter(superseded)
	st.Refusal = "it is new or restored, and the pair continues in lineage " + archiver.LineageName(lineage)
	if st.Newcomer == empty || st.Lineage == 0 {
		st.Newcomer, st.Lineage, st.Position = restored, lineage, 0
	}
}

package standby

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

const stateFormat = 1

// maxUnsent bounds the markers that are queued for an archive. The oldest are dropped, because their archives are probably lost
// for good.
const maxUnsent = 16

// state is what a site stores about its role, as JSON in a record on shard 0. Its slices are replaced, never modified. Earlier
// versions drop the fields that they do not know.
type state struct {
	Format int   `json:"format"`
	Phase  phase `json:"phase"`
	// On a standby, Lineage and Position are the lineage that it follows and the version up to which it has replayed. From the
	// phase opening on, they are the new lineage and the version at which it starts.
	Lineage  uint32       `json:"lineage,omitempty"`
	Position base.Version `json:"position,omitempty"`
	// Changed is an upper bound on the versions of the applied changes. It exceeds Position only while an oversized transaction
	// is applied in pieces.
	Changed base.Version `json:"changed,omitempty"`
	Own     bool         `json:"own,omitempty"`   // this site wrote Lineage, so it is in its own archive
	Ended   bool         `json:"ended,omitempty"` // Lineage ends at or before Position

	Split     base.Version `json:"split,omitempty"`     // the version of the last oversized transaction; set before its first piece
	Sealed    bool         `json:"sealed,omitempty"`    // the other site authenticates its markers, so others are ignored
	Discarded bool         `json:"discarded,omitempty"` // the current primary lacks changes that this standby has
	Newcomer  newcomer     `json:"newcomer,omitempty"`
	Confined  *confinement `json:"confined,omitempty"`

	// Established means that the first primary has passed its startup check, or has archived. Origin is the state that a restored
	// primary gets if it is started as a site of a pair before it is established.
	Established bool   `json:"established,omitempty"`
	Origin      *state `json:"origin,omitempty"`
	Bound       bound  `json:"bound,omitzero"`

	// Delay and Requests override the options of the nodes that have lower values. Requests are the primary's limits on
	// remembered request IDs.
	Delay    time.Duration      `json:"delay_ns,omitempty"`
	Requests base.RequestLimits `json:"requests,omitzero"`

	// Claim is the marker of the current or last promotion.
	Claim    archiver.Marker   `json:"claim,omitzero"`
	Forced   bool              `json:"forced,omitempty"`
	Offline  bool              `json:"offline,omitempty"`  // the promotion proceeds without the archive
	Takeover bool              `json:"takeover,omitempty"` // the promotion replays nothing: the site is a newcomer, or was superseded
	Drill    bool              `json:"drill,omitempty"`
	Targeted bool              `json:"targeted,omitempty"` // the operator has chosen the version of the claim
	Fence    string            `json:"fence,omitempty"`    // see StandbyStatus.Fence; set once the promotion has waited for the old primary
	Refusal  string            `json:"refusal,omitempty"`  // why the promotion was given up, or a newcomer was refused
	Unsent   []archiver.Marker `json:"unsent,omitempty"`   // markers that have yet to be written to an archive
	Lost     base.Version      `json:"lost,omitempty"`     // on a superseded site: the new primary lacks the writes after this version

	Local []string `json:"local,omitempty"` // the roles and tokens that were created on the standby

	// The remaining fields are stored only so that every node can report the status.
	Applied     base.Version `json:"applied,omitempty"` // when the last batch was replayed
	Wait        fenceWait    `json:"wait,omitzero"`
	Backlog     string       `json:"backlog,omitempty"` // the bottleneck, if the archive had more changes at that time
	Error       string       `json:"error,omitempty"`
	PolicyError string       `json:"policy_error,omitempty"`
}

func (st state) encode() []byte {
	st.Format = stateFormat
	buf, _ := json.Marshal(st) // numbers and strings can always be encoded
	return buf
}

// decodeState is the inverse of encode. A site without a stored state is a primary.
func decodeState(buf []byte) (st state, _ error) {
	if len(buf) == 0 {
		return firstState(), nil
	}
	err := json.Unmarshal(buf, &st)
	known := slices.Contains([]phase{primary, demoting, resuming, following, promoting, opening, superseded, drilling}, st.Phase)
	if err != nil || st.Format != stateFormat || !known {
		return state{}, fmt.Errorf("%w: the stored role of this site is corrupt or has an unknown format", base.ErrCorrupt)
	}
	return st, nil
}

func (st *state) role() base.SiteRole {
	switch st.Phase {
	case primary:
		return base.SitePrimary
	case superseded:
		return base.SiteSuperseded
	case drilling:
		return base.SiteDrill
	}
	return base.SiteStandby
}

func (st *state) replays() bool { return st.Phase == following || st.Phase == promoting }

// partial reports whether a standby may have applied only some changes of a transaction.
func (st *state) partial() bool { return max(st.Split, st.Changed) > st.Position }

// queueMarker queues a marker for sendMarkers to write.
func (st *state) queueMarker(m archiver.Marker) {
	st.Unsent = append(slices.Clone(st.Unsent[max(0, len(st.Unsent)+1-maxUnsent):]), m)
}

// isQueued reports whether a marker is still queued.
func (st *state) isQueued(m archiver.Marker) bool { return slices.Contains(st.Unsent, m) }

// claimPending reports whether the claim of a forced promotion has yet to reach the old primary's archive.
func (st *state) claimPending() bool {
	return st.Phase == primary && st.Confined == nil && st.isQueued(st.Claim)
}

// endMarkerPending reports whether the end marker of the site's lineage has yet to be written.
func (st *state) endMarkerPending() bool {
	return slices.ContainsFunc(st.Unsent, func(m archiver.Marker) bool { return m.Kind == archiver.MarkEnd && m.Lineage == st.Lineage })
}

// NewStandby returns the Origin of a standby that was restored from an archive.
func NewStandby(from *archiver.Restore, delay time.Duration) Origin {
	st := restoredState(from)
	st.Delay = delay
	return st.encode()
}

// Install makes a restored store that is not running a standby: it fences the shards against writes, and stores the state.
func (o Origin) Install(store *storage.Store) error {
	st, err := decodeState(o)
	if err != nil {
		return err
	}
	return replication.MakeStandby(store, st.Position, o)
}

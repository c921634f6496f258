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

// maxUnsent bounds the markers that wait for their stores. The oldest are for stores that are gone for good.
const maxUnsent = 16

// state is what a site stores about its role, as JSON. Its slices are never modified. Earlier versions drop the fields that
// they do not know.
type state struct {
	Format int   `json:"format"`
	Phase  phase `json:"phase"`
	// Lineage and Position say what a standby has. From opening on, they are the new lineage and its fork version.
	Lineage  uint32       `json:"lineage,omitempty"`
	Position base.Version `json:"position,omitempty"`
	// Changed is a version that no applied change exceeds. It is above Position only within an oversized transaction.
	Changed base.Version `json:"changed,omitempty"`
	Own     bool         `json:"own,omitempty"`   // this site wrote Lineage, so it is in its own archive
	Ended   bool         `json:"ended,omitempty"` // Lineage ends at or before Position

	Split     base.Version `json:"split,omitempty"`     // of the last oversized transaction; set before its first piece
	Sealed    bool         `json:"sealed,omitempty"`    // the other site authenticates its markers
	Discarded bool         `json:"discarded,omitempty"` // the current primary lacks changes that this standby has
	Newcomer  newcomer     `json:"newcomer,omitempty"`
	Confined  *confinement `json:"confined,omitempty"`

	// Established means that the first primary has passed its check, or has archived. Origin is the state that a restored primary
	// gets if it starts as a site of a pair before that.
	Established bool   `json:"established,omitempty"`
	Origin      *state `json:"origin,omitempty"`
	Bound       bound  `json:"bound,omitzero"`

	// Delay and Requests apply to the nodes whose own options are lower. Requests are those of the primary.
	Delay    time.Duration      `json:"delay_ns,omitempty"`
	Requests base.RequestLimits `json:"requests,omitzero"`

	// Claim is the marker of the current or last promotion.
	Claim    archiver.Marker   `json:"claim,omitzero"`
	Forced   bool              `json:"forced,omitempty"`
	Offline  bool              `json:"offline,omitempty"`  // the promotion does without the store
	Takeover bool              `json:"takeover,omitempty"` // the promotion replays nothing: the site is a newcomer, or was superseded
	Drill    bool              `json:"drill,omitempty"`
	Targeted bool              `json:"targeted,omitempty"` // the operator has chosen the version of the claim
	Fence    string            `json:"fence,omitempty"`    // see StandbyStatus; set once the promotion has waited for the old primary
	Refusal  string            `json:"refusal,omitempty"`  // why the promotion was given up, or a newcomer was refused
	Unsent   []archiver.Marker `json:"unsent,omitempty"`
	Lost     base.Version      `json:"lost,omitempty"` // superseded: the new primary lacks the writes after this version

	Local []string `json:"local,omitempty"` // the roles and tokens that were created on the standby

	// The rest is for the status, which every node can therefore report.
	Applied     base.Version `json:"applied,omitempty"` // the time of the last replay
	Wait        fenceWait    `json:"wait,omitzero"`
	Backlog     string       `json:"backlog,omitempty"` // the bottleneck, if the archive had more at that time
	Error       string       `json:"error,omitempty"`
	PolicyError string       `json:"policy_error,omitempty"`
}

func (st state) encode() []byte {
	st.Format = stateFormat
	buf, _ := json.Marshal(st) // numbers and strings can always be encoded
	return buf
}

// decodeState is the inverse of encode. A site without a state is a primary.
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

// partial reports whether a standby may have only some changes of a transaction.
func (st *state) partial() bool { return max(st.Split, st.Changed) > st.Position }

// send queues a marker.
func (st *state) send(m archiver.Marker) {
	st.Unsent = append(slices.Clone(st.Unsent[max(0, len(st.Unsent)+1-maxUnsent):]), m)
}

// awaitsStore reports whether a marker is queued.
func (st *state) awaitsStore(m archiver.Marker) bool { return slices.Contains(st.Unsent, m) }

// unfenced reports whether the claim of a forced promotion has yet to reach the old primary's archive.
func (st *state) unfenced() bool {
	return st.Phase == primary && st.Confined == nil && st.awaitsStore(st.Claim)
}

// ending reports whether the marker of a demotion has yet to be written.
func (st *state) ending() bool {
	return slices.ContainsFunc(st.Unsent, func(m archiver.Marker) bool { return m.Kind == archiver.MarkEnd && m.Lineage == st.Lineage })
}

// NewStandby returns the Origin of a standby that was restored from an archive.
func NewStandby(from *archiver.Restore, delay time.Duration) Origin {
	st := restoredState(from)
	st.Delay = delay
	return st.encode()
}

// Install fences the shards of a restored store that is not running, and stores the state.
func (o Origin) Install(store *storage.Store) error {
	st, err := decodeState(o)
	if err != nil {
		return err
	}
	return replication.MakeStandby(store, st.Position, o)
}

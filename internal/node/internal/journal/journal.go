// Package journal keeps the recent events of a node, and a few other facts that are stored in the same file: the alerts that are
// firing, the start of an upgrade, a corrupt data file, an ID of the directory, and the public backup keys of other nodes. A node
// can run without the file.
package journal

import (
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
)

const (
	// MaxEvents is the number of events that a node keeps. That normally covers weeks, and about an hour during an incident.
	MaxEvents = 500
	// maxRangeEvents bounds the range deletions among them. Applications may delete ranges
	// all day, which must not push out the record of drains, backups and alerts.
	maxRangeEvents = 100
	// maxEventBytes bounds the message of an event, which may include the error of a call.
	maxEventBytes = 400
)

// The kinds of events.
const (
	KindNode        = "node"         // a node has started, joined, left, or is drained
	KindAlert       = "alert"        // an alert was raised or resolved
	KindLeader      = "leader"       // shards have a new leader
	KindCall        = "call"         // a caller has changed the cluster, or created or removed a backup
	KindChange      = "change"       // an option or the groups of the cluster have changed
	KindDeleteRange = "delete_range" // a caller has deleted a range of keys
)

// Config is what a journal needs from its node.
type Config struct {
	Node    string
	Clock   base.Clock
	Logger  *slog.Logger
	OnAlert func(base.Alert) // may be nil
	Files   Files
	CanSave func() bool // reports whether there is a disk with room for the file
	Data    Data
}

// Journal holds the events of one node. Its methods may be called concurrently.
type Journal struct {
	cfg         Config
	directoryID string                 // see contents; set by Load
	suspect     atomic.Pointer[string] // a data file that was corrupt before this start, until it has been rechecked

	mu          sync.Mutex // protects the fields below
	list        []base.ClusterEvent
	unsaved     bool         // there are changes that the file does not have yet
	unfinalized time.Time    // see contents
	peerKeys    PeerKeys     // see contents
	firing      []base.Alert // see contents; replaced, never modified
}

// New returns an empty journal. Call Load before anything is added.
func New(cfg Config) *Journal { return &Journal{cfg: cfg} }

// Add records an event, and drops the oldest one if there is no room.
func (j *Journal) Add(event base.ClusterEvent) {
	if len(event.Message) > maxEventBytes {
		event.Message = strings.ToValidUTF8(event.Message[:maxEventBytes], "") + " ..."
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if event.Kind == KindDeleteRange {
		j.list = dropOldRangeEvent(j.list)
	}
	if len(j.list) >= MaxEvents {
		j.list = slices.Delete(j.list, 0, len(j.list)-MaxEvents+1)
	}
	j.list, j.unsaved = append(j.list, event), true
}

// dropOldRangeEvent makes room for one more range deletion in list.
func dropOldRangeEvent(list []base.ClusterEvent) []base.ClusterEvent {
	oldest, count := 0, 0
	for i := range slices.Backward(list) {
		if list[i].Kind == KindDeleteRange {
			oldest, count = i, count+1
		}
	}
	if count < maxRangeEvents {
		return list
	}
	return slices.Delete(list, oldest, oldest+1)
}

// Addf records an event of this node at the current time. by is the caller that caused it, or "".
func (j *Journal) Addf(kind, by, format string, args ...any) {
	j.Add(base.ClusterEvent{At: j.cfg.Clock(), Node: j.cfg.Node, Kind: kind, By: by, Message: fmt.Sprintf(format, args...)})
}

// Last returns the latest n events, the newest first.
func (j *Journal) Last(n int) []base.ClusterEvent {
	j.mu.Lock()
	defer j.mu.Unlock()
	list := slices.Clone(j.list[max(0, len(j.list)-max(n, 0)):])
	slices.Reverse(list)
	return list
}

// Origin returns the message of the event that SaveOrigin wrote, or "" if this directory never had that event or has dropped it. The
// event is recognized by its position: no other event precedes the first start of a node, even in directories of older versions.
func (j *Journal) Origin() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	if complete := len(j.list) < MaxEvents; complete && len(j.list) > 0 && j.list[0].Kind == KindCall {
		return j.list[0].Message
	}
	return ""
}

// NoteAlert records that an alert was raised or resolved, and passes it on to OnAlert.
func (j *Journal) NoteAlert(a base.Alert) {
	j.mu.Lock()
	j.firing = slices.DeleteFunc(slices.Clone(j.firing), func(old base.Alert) bool { return old.Name == a.Name })
	if a.Active {
		j.firing = append(j.firing, a)
	}
	j.mu.Unlock()
	if a.Active {
		j.Addf(KindAlert, "", "%s: %s", a.Name, a.Message)
	} else {
		j.Addf(KindAlert, "", "%s resolved after %v: %s", a.Name, j.cfg.Clock().Sub(a.Since).Round(time.Second), a.Message)
	}
	if j.cfg.OnAlert != nil {
		j.cfg.OnAlert(a)
	}
}

// ResolveEarlierAlerts resolves the alerts that were firing when the node stopped and have not fired again. It reads the list of
// firing alerts before it calls active, so that an alert that is raised in between is not resolved.
func (j *Journal) ResolveEarlierAlerts(active func() []base.Alert) {
	j.mu.Lock()
	firing := j.firing
	j.mu.Unlock()
	current := active()
	for _, a := range firing {
		if !slices.ContainsFunc(current, func(now base.Alert) bool { return now.Name == a.Name }) {
			a.Active = false
			j.NoteAlert(a)
		}
	}
}

// TrackUpgrade returns how long the node has been waiting for the upgrade to be finalized. The first call starts that clock.
func (j *Journal) TrackUpgrade(finalized bool) time.Duration {
	now := j.cfg.Clock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if finalized {
		j.unfinalized = time.Time{}
		return 0
	}
	if j.unfinalized.IsZero() || now.Before(j.unfinalized) {
		j.unfinalized = now
		j.unsaved = true
	}
	return now.Sub(j.unfinalized)
}

// PeerKeys is what a node knows about the backup keys of the others. Its maps and slices are replaced, never modified.
type PeerKeys struct {
	// Last maps each member that has responded to its latest public key, or to nil if the member has no master key.
	Last     map[string]*cryptfs.Recipient `json:"last,omitempty"`
	Awaiting []AwaitingBackup              `json:"awaiting,omitempty"` // oldest first
}

// AwaitingBackup is a backup that lacks the current keys of some nodes.
type AwaitingBackup struct {
	Dir   string   `json:"dir"`
	Nodes []string `json:"nodes"`
}

// PeerKeys returns the result of the latest UpdatePeerKeys.
func (j *Journal) PeerKeys() PeerKeys {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.peerKeys
}

// UpdatePeerKeys calls update, which must not block, under the journal's lock.
func (j *Journal) UpdatePeerKeys(update func(*PeerKeys)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	before := j.peerKeys
	update(&j.peerKeys)
	if !reflect.DeepEqual(before, j.peerKeys) {
		j.unsaved = true
	}
}

package raftnode

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// A replica whose log was lost or corrupted must not run again: it could vote twice in a term, and other replicas rely on the
// entries that it has acknowledged. Small files named after the replica, called notes, detect this. They are kept in
// Config.NotesDir, outside the directory of the log, which may be lost as a whole. Each kind of note has a subdirectory.
const (
	// startedNote is an empty file. It records that the replica was started, so the replica must have a log.
	startedNote = "started"
	// damagedNote records that the replica is corrupt and must not start. The file contains the reason.
	damagedNote = "damaged"
)

// notePath returns the path of a replica's note of the given kind.
func (n *Node) notePath(kind string, r ReplicaID) string {
	return n.cfg.FS.PathJoin(n.cfg.NotesDir, kind, fmt.Sprintf("shard-%d-replica-%d", r.Group, r.Replica))
}

func (n *Node) hasNote(kind string, r ReplicaID) (bool, error) {
	_, err := n.cfg.FS.Stat(n.notePath(kind, r))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, diskio.Typed("read the record of a replica", err)
}

// writeNote writes a note durably, and reports whether it succeeded. A failure is logged.
func (n *Node) writeNote(kind string, r ReplicaID, text string) bool {
	path := n.notePath(kind, r)
	dir := n.cfg.FS.PathDir(path)
	err := diskio.MakeDir(n.cfg.FS, dir)
	if err == nil {
		err = n.writeFile(path, text)
	}
	if err = errors.Join(err, diskio.SyncDir(n.cfg.FS, dir)); err != nil {
		n.cfg.Logger.Error("a replica cannot be recorded as "+kind, "group", r.Group, "replica", r.Replica, "error", err)
	}
	return err == nil
}

func (n *Node) writeFile(path, text string) error {
	f, err := n.cfg.FS.Create(path, "")
	if err != nil {
		return err
	}
	if text != "" {
		_, err = io.WriteString(f, text+"\n")
		err = errors.Join(err, f.Sync())
	}
	return errors.Join(err, f.Close())
}

func (n *Node) removeNote(kind string, r ReplicaID) error {
	u := &n.unrecorded
	u.mu.Lock()
	u.notes = slices.DeleteFunc(u.notes, func(one note) bool { return one.kind == kind && one.replica == r })
	u.mu.Unlock()
	if err := n.cfg.FS.Remove(n.notePath(kind, r)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// checkNotes returns an ErrCorrupt if a replica must not start. hasLog says whether it has a log.
func (n *Node) checkNotes(r ReplicaID, hasLog bool) error {
	damaged, err := n.hasNote(damagedNote, r)
	if damaged || n.transport.IsIsolated(RaftID(r.Group), r.Replica) { // an isolated replica is corrupt even if its note could not be written
		return fmt.Errorf("%w: replica %d of group %d is marked as corrupt; see %s for the reason", base.ErrCorrupt, r.Replica, r.Group, n.notePath(damagedNote, r))
	}
	if err != nil || hasLog {
		return err
	}
	started, err := n.hasNote(startedNote, r)
	if started {
		return fmt.Errorf("%w: replica %d of group %d was started before and has no raft log: the log was lost", base.ErrCorrupt, r.Replica, r.Group)
	}
	return err
}

// recordStart records that a replica has a log.
func (n *Node) recordStart(r ReplicaID) {
	if started, _ := n.hasNote(startedNote, r); !started {
		n.record(note{startedNote, r, ""})
	}
}

// recordPause is the time between two attempts to write a note.
const recordPause = 10 * time.Second

// note is a file that is to be written.
type note struct {
	kind    string
	replica ReplicaID
	text    string
}

// unrecorded holds the notes that could not be written, for retries. Without its note, a replica that has lost its log would be
// mistaken for a new one, and a corrupt replica for an intact one.
type unrecorded struct {
	mu    sync.Mutex // protects the fields below, and is held while the notes are written again
	notes []note
	tried time.Time
}

// record writes a note. If that fails, it queues the note for retryNotes.
func (n *Node) record(one note) {
	if n.writeNote(one.kind, one.replica, one.text) {
		return
	}
	n.unrecorded.mu.Lock()
	defer n.unrecorded.mu.Unlock()
	n.unrecorded.notes = append(n.unrecorded.notes, one)
}

// retryNotes retries the notes that record could not write, at most once per recordPause.
func (n *Node) retryNotes() {
	u := &n.unrecorded
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.notes) > 0 && time.Since(u.tried) >= recordPause {
		u.notes, u.tried = slices.DeleteFunc(u.notes, func(one note) bool { return n.writeNote(one.kind, one.replica, one.text) }), time.Now()
	}
}

// IsDamaged reports whether a started replica was found to be corrupt. It returns true even before OnDamage is called.
func (n *Node) IsDamaged(r ReplicaID) bool {
	return n.transport.IsIsolated(RaftID(r.Group), r.Replica)
}

// onNoData is called when a replica lacks the data of the shards that a regroup assigns to it. The replica is treated as corrupt.
func (n *Node) onNoData(spec ReplicaSpec, cause error) {
	if n.transport.Isolate(RaftID(spec.Group), spec.Replica) {
		n.onDamaged(RaftID(spec.Group), spec.Replica, cause)
	}
}

// onDamaged records and stops a corrupt replica. It is called once the transport has isolated the replica, and drops its messages.
func (n *Node) onDamaged(group, replica uint64, cause error) {
	r := ReplicaID{Group: GroupOf(group), Replica: replica}
	cause = fmt.Errorf("replica %d of group %d: %w", r.Replica, r.Group, cause)
	n.calls.Go(func() {
		n.cfg.Logger.Error("stopping a corrupt replica", "error", cause)
		n.record(note{damagedNote, r, cause.Error()})
		if err := n.raft.StopReplica(group, replica); err != nil {
			n.cfg.Logger.Warn("a corrupt replica was not running", "group", r.Group, "replica", replica, "error", err)
		}
		n.cfg.OnDamage(r, cause)
	})
}

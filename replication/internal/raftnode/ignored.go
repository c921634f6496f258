package raftnode

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// receivedFlag is the file that dragonboat keeps beside a snapshot from another node until raft has accepted it,
// and for a moment beside one of its own.
const receivedFlag = "dragonboat.snapshot.message"

// removeIgnoredSnapshots removes snapshots from other nodes that came too late. Raft ignores one if the replica
// has caught up meanwhile, and dragonboat would keep it, a copy of all data of the group, until the next start.
func (n *Node) removeIgnoredSnapshots() {
	parts := n.partitions()
	for _, log := range n.logs.List() {
		for _, dir := range n.snapshotsOf(parts, log.Shard, log.Replica) {
			if n.isIgnoredSnapshot(dir, log.Snapshot) {
				_ = n.cfg.FS.RemoveAll(dir) // or else with the next look
			}
		}
	}
}

// removeUnfinishedSnapshots removes the snapshots that a crash has interrupted, before dragonboat starts. dragonboat does
// so only for the replicas that start again.
func (n *Node) removeUnfinishedSnapshots() {
	for _, dir := range n.filesIn(n.filesIn(n.partitions()...)...) {
		if unfinishedSnapshot(dir) == dir {
			_ = n.cfg.FS.RemoveAll(dir) // or else at the next start
		}
	}
}

// emptyCutCopies frees the space of the copies for a replica that have ended halfway, which the next copy needs. dragonboat
// removes their directories a quarter of an hour later; it would panic if one vanished while it lists them.
func (n *Node) emptyCutCopies(group, replica uint64) {
	for _, dir := range n.snapshotsOf(n.partitions(), group, replica) {
		if !strings.HasSuffix(dir, receivingSuffix) {
			continue
		}
		for _, file := range n.filesIn(dir) {
			_ = n.cfg.FS.Remove(file) // or else with its directory
		}
	}
}

// partitions returns the directories in which dragonboat has a directory for each replica.
func (n *Node) partitions() []string {
	return n.filesIn(n.filesIn(n.cfg.FS.PathJoin(n.filesDir(), hostDir))...)
}

// snapshotsOf returns the directories of the snapshots of a replica.
func (n *Node) snapshotsOf(partitions []string, group, replica uint64) (dirs []string) {
	for _, part := range partitions {
		dirs = append(dirs, n.filesIn(n.cfg.FS.PathJoin(part, fmt.Sprintf("snapshot-%d-%d", group, replica)))...)
	}
	return dirs
}

// isIgnoredSnapshot reports whether a directory has a snapshot that raft has not accepted, from before the newest.
func (n *Node) isIgnoredSnapshot(dir string, newest uint64) bool {
	_, hex, _ := strings.Cut(n.cfg.FS.PathBase(dir), "-")
	if index, err := strconv.ParseUint(hex, 16, 64); err != nil || index >= newest {
		return false
	}
	info, err := n.cfg.FS.Stat(n.cfg.FS.PathJoin(dir, receivedFlag))
	return err == nil && time.Since(info.ModTime()) > 2*snapshotTimeout // else it may be one of its own
}

// filesIn returns the paths of what is in some directories.
func (n *Node) filesIn(dirs ...string) (paths []string) {
	for _, dir := range dirs {
		names, _ := n.cfg.FS.List(dir)
		for _, name := range names {
			paths = append(paths, n.cfg.FS.PathJoin(dir, name))
		}
	}
	return paths
}

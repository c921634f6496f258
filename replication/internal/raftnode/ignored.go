package raftnode

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// receivedFlag is the file that dragonboat keeps next to a received snapshot until raft has accepted the snapshot. It also
// exists briefly next to a snapshot that the node takes itself.
const receivedFlag = "dragonboat.snapshot.message"

// removeIgnoredSnapshots removes received snapshots that arrived too late. Raft ignores a snapshot if the replica has caught up
// meanwhile. dragonboat would keep its file, which holds all data of the group, until the next start.
func (n *Node) removeIgnoredSnapshots() {
	parts := n.partitions()
	for _, log := range n.logs.List() {
		for _, dir := range n.snapshotsOf(parts, log.Shard, log.Replica) {
			if n.isIgnoredSnapshot(dir, log.Snapshot) {
				_ = n.cfg.FS.RemoveAll(dir) // the next call retries
			}
		}
	}
}

// removeUnfinishedSnapshots removes the snapshots that a crash has interrupted, before dragonboat starts. dragonboat does
// so only for the replicas that start again.
func (n *Node) removeUnfinishedSnapshots() {
	for _, dir := range n.filesIn(n.filesIn(n.partitions()...)...) {
		if unfinishedSnapshot(dir) == dir {
			_ = n.cfg.FS.RemoveAll(dir) // the next start retries
		}
	}
}

// clearInterruptedTransfers deletes the files of a replica's interrupted incoming snapshot transfers, because the next transfer needs the
// space. It leaves their directories, which dragonboat removes 15 minutes later: dragonboat would panic if a directory vanished
// while it lists them.
func (n *Node) clearInterruptedTransfers(group, replica uint64) {
	for _, dir := range n.snapshotsOf(n.partitions(), group, replica) {
		if !strings.HasSuffix(dir, receivingSuffix) {
			continue
		}
		for _, file := range n.filesIn(dir) {
			_ = n.cfg.FS.Remove(file) // otherwise it is removed with its directory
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

// isIgnoredSnapshot reports whether dir holds a snapshot that raft has not accepted, and whose index is below newest.
func (n *Node) isIgnoredSnapshot(dir string, newest uint64) bool {
	_, hex, _ := strings.Cut(n.cfg.FS.PathBase(dir), "-")
	if index, err := strconv.ParseUint(hex, 16, 64); err != nil || index >= newest {
		return false
	}
	info, err := n.cfg.FS.Stat(n.cfg.FS.PathJoin(dir, receivedFlag))
	return err == nil && time.Since(info.ModTime()) > 2*snapshotTimeout // a recent flag may belong to a snapshot that this node is taking
}

// filesIn returns the paths of the files and directories directly in dirs. It ignores errors.
func (n *Node) filesIn(dirs ...string) (paths []string) {
	for _, dir := range dirs {
		names, _ := n.cfg.FS.List(dir)
		for _, name := range names {
			paths = append(paths, n.cfg.FS.PathJoin(dir, name))
		}
	}
	return paths
}

package raftnode

import (
	"sync"
)

// dropStrandedReads makes the only voter of a group forget its pending ReadIndex rounds. A round that is under way when the last
// other voter is removed is never confirmed, and dragonboat sends no heartbeats to learners while a round is pending. A learner that
// has missed its first message would wait forever, and the group would never get a second replica. The callers of the dropped
// rounds time out, as they would anyway.
//
// The call does nothing if the replica's raft lock is taken.
func (e hostInternals) dropStrandedReads(shard uint64) {
	node, found := e.replica(shard)
	if !found {
		return
	}
	mu := fieldPtr[sync.Mutex](node, "raftMu")
	if !mu.TryLock() {
		return
	}
	defer mu.Unlock()
	if raft := fieldOf(node, "p", "raft"); fieldOf(raft, "remotes").Len() == 1 {
		fieldOf(raft, "readIndex", "pending").Clear()
		fieldOf(raft, "readIndex", "queue").SetZero()
	}
}

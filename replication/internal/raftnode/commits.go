package raftnode

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// ExpectCommits asks the leader of a group not to delay its commit notices to this node during a period. A commit notice is a
// message that only tells a follower the new commit index; leaders normally hold it back briefly, in case an entry follows.
// ExpectCommits reports whether delays were allowed before the call.
func (n *Node) ExpectCommits(id base.GroupID, now time.Time, period time.Duration) (wasDelayed bool) {
	return n.transport.ExpectCommits(RaftID(id), now, period)
}

// SendCommits immediately sends the commit index to a follower of a group that this node leads. For a short time afterwards,
// commit notices to that follower are not delayed.
func (n *Node) SendCommits(id base.GroupID, replica uint64) {
	n.transport.SendCommits(RaftID(id), replica)
}

// HasUnapplied reports whether the log of a local replica has entries that it has not applied.
func (n *Node) HasUnapplied(id base.GroupID, replica uint64) bool {
	last, known := n.logs.LastIndex(RaftID(id), replica)
	return known && last > n.LastApplied(id)
}

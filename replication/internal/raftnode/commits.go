package raftnode

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// ExpectCommits asks the leader of a group for undelayed commit notices during a period. It reports whether delays were
// allowed until now.
func (n *Node) ExpectCommits(id base.GroupID, now time.Time, period time.Duration) (wasDelayed bool) {
	return n.transport.ExpectCommits(RaftID(id), now, period)
}

// SendCommits sends the commit index to a follower of a group that this node leads, now and for a short while without delay.
func (n *Node) SendCommits(id base.GroupID, replica uint64) {
	n.transport.SendCommits(RaftID(id), replica)
}

// HasUnapplied reports whether the log of a local replica has entries that it has not applied.
func (n *Node) HasUnapplied(id base.GroupID, replica uint64) bool {
	last, known := n.logs.LastIndex(RaftID(id), replica)
	return known && last > n.Passed(id)
}

package transport

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// maxToldReplicas bounds the replicas per group in toldCommits. A group has far fewer at any time, so the excess are former
// replicas.
const maxToldReplicas = 64

// toldCommits records the highest commit index that the leaders on this node have sent to each replica. A cluster snapshot uses
// it to check that a node that does not take part cannot have applied entries that the snapshot lacks.
type toldCommits struct {
	mu      sync.Mutex // protects byGroup
	byGroup map[uint64][]toldCommit
}

// silentReplicaTimeout is how long a replica that does not respond is still sent new commit indexes. The connection to a frozen or
// partitioned node accepts messages for a long time, and a cluster snapshot can leave out a node only if that node learns of no
// new commits. Gossip takes longer than this to declare a node failed.
const silentReplicaTimeout = 3 * time.Second

// toldCommit is the highest commit index that was sent to one replica, with the term of the last message to it.
type toldCommit struct {
	replica, term, index uint64
	unansweredSince      time.Time // when the oldest message without a response was sent; zero if there is none
}

// find returns the record of a replica, or nil if it has none. REQUIRES: mu is held.
func (c *toldCommits) find(group, replica uint64) *toldCommit {
	all := c.byGroup[group]
	if i := slices.IndexFunc(all, func(t toldCommit) bool { return t.replica == replica }); i >= 0 {
		return &all[i]
	}
	return nil
}

// add adds a record for a replica. If the group already has maxToldReplicas records, it evicts the one with the lowest commit index.
// REQUIRES: mu is held.
func (c *toldCommits) add(group, replica uint64) *toldCommit {
	if c.byGroup == nil {
		c.byGroup = map[uint64][]toldCommit{}
	}
	all := c.byGroup[group]
	slices.SortFunc(all, func(a, b toldCommit) int { return cmp.Compare(b.index, a.index) })
	all = append(all[:min(len(all), maxToldReplicas-1)], toldCommit{replica: replica})
	c.byGroup[group] = all
	return &all[len(all)-1]
}

// recordSent records the commit index of a message that is about to be sent. If the replica has been silent for
// silentReplicaTimeout, it first lowers the message's commit index to the highest one sent before.
func (c *toldCommits) recordSent(m *raftpb.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	told := c.find(m.ShardID, m.To)
	if told == nil {
		told = c.add(m.ShardID, m.To)
	}
	if told.unansweredSince.IsZero() || told.term != m.Term {
		told.unansweredSince, told.term = time.Now(), m.Term
	} else if time.Since(told.unansweredSince) > silentReplicaTimeout {
		m.Commit = min(m.Commit, told.index)
	}
	told.index = max(told.index, m.Commit)
}

// recordResponse records that the sender of a message is not silent.
func (c *toldCommits) recordResponse(m *raftpb.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if told := c.find(m.ShardID, m.From); told != nil {
		told.unansweredSince = time.Time{}
	}
}

func (c *toldCommits) forget(group uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byGroup, group)
}

// ToldBeyond returns the replicas of a group to which this node has sent a commit index greater than index.
func (t *Transport) ToldBeyond(group, index uint64) (replicas []uint64) {
	t.told.mu.Lock()
	defer t.told.mu.Unlock()
	for _, told := range t.told.byGroup[group] {
		if told.index > index {
			replicas = append(replicas, told.replica)
		}
	}
	return replicas
}

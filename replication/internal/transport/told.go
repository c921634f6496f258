package transport

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// maxTold bounds the replicas of a group in toldCommits. A group has far fewer at a time; the others have left it.
const maxTold = 64

// toldCommits has the highest commit index that the leaders of this node have sent to each replica.
type toldCommits struct {
	mu      sync.Mutex // protects byGroup
	byGroup map[uint64][]toldCommit
}

// tellTimeout is for how long a replica that does not answer hears of further commits. The connection to a frozen or cut node
// takes messages for long, and a cluster snapshot can only do without a node that learns nothing new. Gossip gives a node up later.
const tellTimeout = 3 * time.Second

type toldCommit struct {
	replica, term, index uint64
	asked                time.Time // when the first message without an answer was sent; zero if there is none
}

// find returns nil for a replica that was told nothing. REQUIRES: mu is held.
func (c *toldCommits) find(group, replica uint64) *toldCommit {
	all := c.byGroup[group]
	if i := slices.IndexFunc(all, func(t toldCommit) bool { return t.replica == replica }); i >= 0 {
		return &all[i]
	}
	return nil
}

// add makes room for a replica in the place of the one that was told least. REQUIRES: mu is held.
func (c *toldCommits) add(group, replica uint64) *toldCommit {
	if c.byGroup == nil {
		c.byGroup = map[uint64][]toldCommit{}
	}
	all := c.byGroup[group]
	slices.SortFunc(all, func(a, b toldCommit) int { return cmp.Compare(b.index, a.index) })
	all = append(all[:min(len(all), maxTold-1)], toldCommit{replica: replica})
	c.byGroup[group] = all
	return &all[len(all)-1]
}

// tell records the commit index of a message that is about to be sent, and lowers it for a silent replica.
func (c *toldCommits) tell(m *raftpb.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	told := c.find(m.ShardID, m.To)
	if told == nil {
		told = c.add(m.ShardID, m.To)
	}
	if told.asked.IsZero() || told.term != m.Term {
		told.asked, told.term = time.Now(), m.Term
	} else if time.Since(told.asked) > tellTimeout {
		m.Commit = min(m.Commit, told.index)
	}
	told.index = max(told.index, m.Commit)
}

// hear records that the sender of a message is not silent.
func (c *toldCommits) hear(m *raftpb.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if told := c.find(m.ShardID, m.From); told != nil {
		told.asked = time.Time{}
	}
}

func (c *toldCommits) forget(group uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byGroup, group)
}

// ToldBeyond returns the replicas of a group to which this node has sent a commit index above an entry.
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

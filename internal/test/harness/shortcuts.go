package harness

import (
	"sync"

	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/replication"
)

// shortcutTotals adds up the replication.Shortcuts of nodes.
type shortcutTotals struct {
	mu  sync.Mutex // protects sum
	sum replication.Shortcuts
}

func (s *shortcutTotals) add(n *node.Node) {
	taken := n.Shortcuts()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sum.FilteredIDs += taken.FilteredIDs
	s.sum.UnconfirmedReruns += taken.UnconfirmedReruns
	s.sum.HeldCommits += taken.HeldCommits
}

// Shortcuts returns how often the transactions of all nodes took paths that only save work. Call it once, at the end of a load.
func (c *Cluster) Shortcuts() replication.Shortcuts {
	for _, i := range c.running() {
		c.shortcuts.add(c.node(i))
	}
	c.t.Logf("shortcuts: %+v", c.shortcuts.sum)
	return c.shortcuts.sum
}

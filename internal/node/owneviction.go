package node

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
)

// ownEviction holds the eviction rules of a standalone node: the rules in its options, or else the rules that a restore has saved.
type ownEviction struct {
	restored atomic.Bool // the rules are in cluster.EvictionFile
	changing sync.Mutex  // held while that file and rules are replaced
	rules    atomic.Pointer[[]base.EvictionRule]
}

// loadOwnEviction loads the rules of a standalone node. Rules in the options permanently replace restored rules.
func (n *Node) loadOwnEviction() error {
	files := n.store.Files()
	rules, err := cluster.LoadEviction(files)
	switch {
	case len(n.cfg.Eviction) > 0:
		if rules != nil || err != nil {
			err = files.Save(cluster.EvictionFile, nil)
		}
		rules = n.cfg.Eviction
	case err != nil:
		err = fmt.Errorf("cannot read the restored eviction rules; set Options.Eviction (--evict), or remove cluster/%[1]s and "+
			"cluster/%[1]s.copy from the data directory: %[2]w", cluster.EvictionFile, err)
	default:
		n.eviction.restored.Store(len(rules) > 0)
	}
	n.eviction.rules.Store(&rules)
	return err
}

// setOwnEviction replaces the restored rules of a standalone node.
func (n *Node) setOwnEviction(rules []base.EvictionRule) error {
	if !n.eviction.restored.Load() {
		return fmt.Errorf("%w: a standalone node takes its eviction rules from Options.Eviction (--evict); restart it to change them", base.ErrInvalid)
	}
	n.eviction.changing.Lock()
	defer n.eviction.changing.Unlock()
	if err := n.store.Usable(); err != nil {
		return err
	}
	if err := n.store.Files().Save(cluster.EvictionFile, cluster.EncodeEviction(rules)); err != nil {
		return &base.Error{Outcome: base.OutcomeUnknown, Err: err} // the next start may find the old rules or the new ones
	}
	n.eviction.rules.Store(&rules)
	n.host.Evictor.SetRules(rules)
	return nil
}

// evictionRules returns the rules as this node knows them. The caller must not change them.
func (n *Node) evictionRules() []base.EvictionRule {
	if n.member != nil {
		return n.member.cluster.EvictionRules()
	}
	return *n.eviction.rules.Load()
}

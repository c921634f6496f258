package cluster

import (
	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
)

// EvictionFile holds the eviction rules that a restore or recovery has given a standalone node. A cluster that the node
// bootstraps moves them into its catalog.
const EvictionFile = "EVICTION"

// EncodeEviction returns the contents of an EvictionFile with valid rules.
func EncodeEviction(rules []base.EvictionRule) []byte { return catalog.EncodeOnlyEviction(rules) }

// DecodeEviction is the inverse of EncodeEviction. For an empty file it returns nil, and for a file without rules an empty slice.
func DecodeEviction(buf []byte) ([]base.EvictionRule, error) {
	if len(buf) == 0 {
		return nil, nil
	}
	state, err := catalog.Decode(buf)
	if err != nil {
		return nil, err
	}
	rules, _ := state.Eviction()
	return append([]base.EvictionRule{}, rules...), nil
}

// LoadEviction reads the EvictionFile of a node. See DecodeEviction.
func LoadEviction(files Files) ([]base.EvictionRule, error) {
	return loadFile(files, EvictionFile, DecodeEviction)
}

// SavedPolicy returns what a backup keeps of the catalog: the roles, and the contents of an EvictionFile. eviction is nil if rules
// were never set. Both come from the catalog with the returned epoch. An error means that the roles cannot be parsed.
func (c *Cluster) SavedPolicy() (_ *access.Policy, eviction []byte, epoch base.Version, _ error) {
	state := c.catalog.State()
	parsed := c.policy.Parse(state)
	return parsed.Policy, savedEviction(state), state.Epoch(), parsed.Err
}

func savedEviction(state *catalog.State) []byte {
	if rules, set := state.Eviction(); set {
		return EncodeEviction(rules)
	}
	return nil
}

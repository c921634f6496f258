package catalog

import (
	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
)

// Policy returns the records of roles and tokens.
func (s *State) Policy() []base.Item {
	var items []base.Item
	for _, item := range s.items {
		if item.Key.Primary == access.RolePrimary || item.Key.Primary == access.TokenPrimary {
			items = append(items, item)
		}
	}
	return items
}

// ChangePolicy turns writes to roles and tokens into a catalog transition, by making them conditional and advancing the epoch.
func (s *State) ChangePolicy(writes []base.Write) ([]base.Write, error) {
	if err := s.checkFounded(); err != nil || len(writes) == 0 {
		return nil, err
	}
	b := s.change()
	for _, w := range writes {
		b.add(w)
	}
	return b.done(), nil
}

// EpochRange returns the key range of the epoch item, whose version identifies a State.
func EpochRange() base.Range { return base.Primary(epochPrimary) }

package catalog

import (
	"maps"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// batch collects the writes of one change.
type batch struct {
	state  *State
	writes []base.Write
}

func (s *State) change() *batch { return &batch{state: s} }

// put writes a record, on the condition that it has not changed since the batch's State.
func (b *batch) put(key base.Key, value []byte) *batch {
	return b.add(base.Write{Kind: base.WritePut, Key: key, Value: value})
}

func (b *batch) node(n NodeRecord) *batch   { return b.put(nodeKey(n.ID), encodeNode(&n)) }
func (b *batch) group(r GroupRecord) *batch { return b.put(groupKey(r.Group), encodeGroup(&r)) }

func (b *batch) remove(key base.Key) *batch {
	return b.add(base.Write{Kind: base.WriteDelete, Key: key})
}

func (b *batch) add(w base.Write) *batch {
	w.Cond = base.Cond{Kind: base.CondVersion, Version: b.state.versions[w.Key]}
	b.writes = append(b.writes, w)
	return b
}

// done adds the write that advances the epoch, and returns all writes.
func (b *batch) done() []base.Write {
	return b.put(epochKey(), []byte{recordVersion}).writes
}

// preview returns the State that the writes would produce, with placeholder versions. It thus rejects a change that Build would
// refuse, before the change is written.
func (s *State) preview(writes []base.Write) (*State, error) {
	next, err := s.after(writes, s.Epoch()+1)
	if err != nil {
		return nil, invalid("the change contradicts the catalog: %v", err)
	}
	return next, nil
}

// after returns the State that results from applying the writes at the given version.
func (s *State) after(writes []base.Write, version base.Version) (*State, error) {
	items := make(map[base.Key]base.Item, len(s.items)+len(writes))
	for _, item := range s.items {
		items[item.Key] = item
	}
	for _, w := range writes {
		switch w.Kind {
		case base.WritePut:
			items[w.Key] = base.Item{Key: w.Key, Value: w.Value, Version: version}
		case base.WriteDelete:
			delete(items, w.Key)
		}
	}
	return Build(slices.Collect(maps.Values(items)))
}

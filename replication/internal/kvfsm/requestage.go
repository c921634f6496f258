package kvfsm

import (
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// RequestDecided returns when the request with a sequence number of Expiring was decided, or 0 if it is forgotten.
func (m *Machine) RequestDecided(sequence uint64) (at base.Version, _ error) {
	for kv, err := range m.store.Space(m.shard).Values(storage.KindRequest, sequenceKey(sequence), 1) {
		if err != nil {
			return 0, err
		}
		r, err := decodeSequence(kv.Key, kv.Value)
		if err != nil {
			return 0, err
		}
		if r.sequence == sequence {
			at = r.at
		}
	}
	return at, nil
}

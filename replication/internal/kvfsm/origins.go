package kvfsm

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// maxOrigins bounds the origins that a group remembers. An origin identifies the entries that one node proposes between a start
// and the next stop. Beyond the bound, the least recently used origin is dropped, and retries of its entries are refused. See
// origins.expired.
const maxOrigins = 256

// originPrefix begins the keys of remembered entries, which are among the group's metadata:
//
//	'e' origin u64 | slot u8 -> version u8 | sequence u64 | floor u64 | head | results
//
// The head is the group's log position after the entry. The slot of an entry is its sequence number modulo logentry.Window, so
// an origin overwrites its own oldest entry and its space is bounded.
const (
	originPrefix = 'e'
	slotVersion  = 2
)

// origins holds the results of the newest entries of each origin, so that a retried entry is not applied twice.
type origins map[uint64]*origin

type origin struct {
	floor uint64 // the node no longer waits for entries below this sequence number
	index uint64 // log index of the origin's newest entry
	slots [logentry.Window]slot
}

type slot struct {
	sequence uint64 // 0 = empty
	results  []byte
}

func (l location) slotKey(origin uint64, at int) []byte {
	return append(wire.AppendUint64(l.key([]byte{originPrefix}), origin), byte(at))
}

// load reads the origins from storage, and returns the head that the newest entry has saved.
func (s origins) load(from records) (newest head, err error) {
	clear(s)
	for kv, err := range from.all([]byte{originPrefix}) {
		if err != nil {
			return head{}, err
		}
		h, err := s.loadSlot(kv.Key[1:], kv.Value)
		if err != nil {
			return head{}, err
		}
		if h.index > newest.index {
			newest = h
		}
	}
	for _, o := range s {
		o.trim()
	}
	return newest, nil
}

func (s origins) loadSlot(key, value []byte) (head, error) {
	k, v := wire.NewReader(key), wire.NewReader(value)
	id, at := k.Uint64(), k.Byte()
	version := v.Byte()
	sequence, floor := v.Uint64(), v.Uint64()
	var h head
	if version == slotVersion {
		h = readHead(v)
	} else {
		v.Fail("version %d, expected %d", version, slotVersion)
	}
	if sequence == 0 || sequence%logentry.Window != uint64(at) {
		v.Fail("entry %d in slot %d", sequence, at)
	}
	results := v.Rest()
	if k.Close() != nil || v.Err() != nil {
		return head{}, fmt.Errorf("%w: remembered entry of an origin", base.ErrCorrupt)
	}
	o := s.get(id)
	o.floor, o.index = max(o.floor, floor), max(o.index, h.index)
	o.slots[at] = slot{sequence, append([]byte(nil), results...)}
	return h, nil
}

func (s origins) get(id uint64) *origin {
	o := s[id]
	if o == nil {
		o = new(origin)
		s[id] = o
	}
	return o
}

// recall reports whether the entry must be skipped. If it was applied before, recall also returns its results. If it is below the
// floor of its origin, results is nil.
func (s origins) recall(e *logentry.Entry) (results []byte, skip bool) {
	o := s[e.Origin]
	if o == nil {
		return nil, false
	}
	switch sl := &o.slots[e.Sequence%logentry.Window]; {
	case e.Sequence < o.floor || e.Sequence < sl.sequence:
		return nil, true
	case sl.sequence == e.Sequence:
		return sl.results, true
	}
	return nil, false
}

// expired reports whether the group may have applied an entry and then forgotten its origin. Origins are dropped in the order of
// their last entries. So an origin cannot have been dropped if it began to propose (e.Since) after the last entry of the oldest
// remaining origin.
func (s origins) expired(e *logentry.Entry) bool {
	return e.Since != 0 && len(s) >= maxOrigins && s[e.Origin] == nil && e.Since < s[s.oldest()].index
}

// oldest returns the origin that was used least recently. There must be one.
func (s origins) oldest() (oldest uint64) {
	found := false
	for id, o := range s { // deterministic despite the map order, because the indexes are distinct
		if !found || o.index < s[oldest].index {
			oldest, found = id, true
		}
	}
	return oldest
}

// trim drops the results below the floor of the origin.
func (s *origin) trim() {
	for at := range s.slots {
		if s.slots[at].sequence < s.floor {
			s.slots[at].results = nil
		}
	}
}

// remember stores the results of an applied entry, and h, the head after it.
func (s origins) remember(b *storage.Batch, at location, e *logentry.Entry, h head, results []byte) {
	if s[e.Origin] == nil {
		s.forgetDecided(b, at)
		if len(s) >= maxOrigins {
			s.forgetOldest(b, at)
		}
	}
	o := s.get(e.Origin)
	if e.Floor > o.floor {
		o.floor = e.Floor
		o.trim()
	}
	o.index = h.index
	n := int(e.Sequence % logentry.Window)
	o.slots[n] = slot{e.Sequence, results}
	at.setSlot(b, e.Origin, e.Floor, h, o.slots[n])
}

// setSlot writes a slot of an origin.
func (l location) setSlot(b *storage.Batch, origin, floor uint64, after head, sl slot) {
	value := make([]byte, 0, 41+len(sl.results))
	value = wire.AppendUint64(append(value, slotVersion), sl.sequence)
	value = wire.AppendUint64(value, floor)
	value = after.append(value)
	b.Set(l.shard, storage.KindMeta, l.slotKey(origin, int(sl.sequence%logentry.Window)), append(value, sl.results...))
}

// forgetDecided deletes the results of entries that no caller waits for. The origins of stopped nodes would otherwise keep them
// forever. The newest entry of each origin stays, because it holds the floor and the head.
func (s origins) forgetDecided(b *storage.Batch, from location) {
	for id, o := range s {
		for at := range o.slots {
			if sl := &o.slots[at]; sl.sequence != 0 && sl.sequence < o.floor {
				b.Unset(from.shard, storage.KindMeta, from.slotKey(id, at))
				*sl = slot{}
			}
		}
	}
}

func (s origins) forgetOldest(b *storage.Batch, from location) {
	oldest := s.oldest()
	for at := range s[oldest].slots {
		if s[oldest].slots[at].sequence != 0 {
			b.Unset(from.shard, storage.KindMeta, from.slotKey(oldest, at))
		}
	}
	delete(s, oldest)
}

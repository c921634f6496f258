package lease

import (
	"hash/maphash"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	// keySlots is how many slots the keys of a group share by their hash. A collision makes a read wait needlessly for one commit.
	keySlots = 4096
	// maxDecodedBytes is the size above which an entry is not searched for keys, since that would delay its acknowledgement.
	maxDecodedBytes = 256 << 10
	// plainEncoding is dragonboat's header byte of an entry that is not compressed.
	plainEncoding = 0
)

// received implements rule 3 of the package comment for a follower in one term. It has the indexes of the newest received entries that
// may affect a read, which the follower must apply before that read. Writers hold Gate.mu, and readers need no lock.
type received struct {
	newest atomic.Uint64 // the newest entry
	anyKey atomic.Uint64 // the newest entry that may affect any key, because its keys are not in byKey
	byKey  *keyMarks     // set before the first lease is used
	// decodeUntil is when entries stop being searched for keys, because no lease has been used for a while.
	decodeUntil time.Time
}

// keyMarks has, for each hash of a key, the index of the newest entry that writes such a key.
type keyMarks struct {
	seed  maphash.Seed
	slots [keySlots]atomic.Uint64
}

func (k *keyMarks) of(key base.Key) *atomic.Uint64 {
	return &k.slots[maphash.Comparable(k.seed, key)%keySlots]
}

func raise(mark *atomic.Uint64, index uint64) {
	if index > mark.Load() {
		mark.Store(index)
	}
}

// trackKeys makes note record the keys of entries individually for a while.
func (r *received) trackKeys(now time.Time) {
	if r.byKey == nil {
		r.byKey = &keyMarks{seed: maphash.MakeSeed()}
	}
	r.decodeUntil = now.Add(2 * Duration)
}

// note records received entries. It must be called before Raft can acknowledge them.
func (r *received) note(entries []raftpb.Entry, now time.Time) {
	for i := range entries {
		e := &entries[i]
		if e.Type == raftpb.ConfigChangeEntry || len(e.Cmd) == 0 {
			continue // the state machine never sees it
		}
		raise(&r.newest, e.Index)
		if !now.Before(r.decodeUntil) || !r.noteKeys(e) {
			raise(&r.anyKey, e.Index)
		}
	}
}

// noteKeys records the keys that an entry writes in byKey, and reports whether the entry affects only those keys.
func (r *received) noteKeys(e *raftpb.Entry) bool {
	if e.Type != raftpb.EncodedEntry || e.Cmd[0] != plainEncoding || len(e.Cmd) > maxDecodedBytes {
		return false
	}
	decoded, err := logentry.DecodeEntry(e.Cmd[1:])
	if err != nil {
		return false
	}
	for i := range decoded.Commands {
		c := &decoded.Commands[i]
		for j := range c.Writes {
			if c.Writes[j].Kind > base.WriteTouch {
				return false
			}
			raise(r.byKey.of(c.Writes[j].Key), e.Index)
		}
		if hasOtherEffects(c) {
			return false
		}
	}
	return true
}

// hasOtherEffects reports whether a command may change more than the keys of its writes. It clears the fields of c that are known to
// have no other effect, and checks that nothing is left. So a field that is added to Command later counts as changing every key.
func hasOtherEffects(c *logentry.Command) bool {
	c.Stamp = 0
	c.Request = base.RequestID{}
	c.Digest = 0
	c.Home = 0
	c.Reads = nil
	c.Ranges = nil
	c.Writes = nil
	c.Concurrent = false
	c.Transient = false
	return !reflect.ValueOf(c).Elem().IsZero()
}

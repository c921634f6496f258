package transport

import (
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

const (
	// A snapshot transfer is slow if it has averaged less than slowBytesPerSecond after slowAfter.
	slowBytesPerSecond = 8 << 20
	slowAfter          = 20 * time.Second
	// maxAbortableAge is the age up to which a slow or repeated transfer is reported as struggling. Aborting an older transfer would
	// waste too much work.
	maxAbortableAge = 2 * time.Minute
)

// outgoing records the snapshots that a leader has sent to one replica. It is safe for concurrent use.
type outgoing struct {
	mu       sync.Mutex // protects the fields below
	attempts int
	began    time.Time // when the last attempt began
	bytes    int64     // sent in the last attempt
	index    uint64    // log index of the last attempt's snapshot
	finished bool      // the last attempt has sent its final chunk
}

// note records that a chunk is being sent.
func (o *outgoing) note(c *raftpb.Chunk, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c.ChunkId == 0 {
		o.attempts++
		o.began, o.bytes, o.index = now, 0, c.Index
	}
	o.bytes += int64(len(c.Data))
	o.finished = c.IsLastChunk()
}

// state reports whether a transfer is unfinished, and whether it is struggling: still young, and either slow or a retry.
func (o *outgoing) state(now time.Time) (unfinished, struggles bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.attempts == 0 || o.finished {
		return false, false
	}
	age := now.Sub(o.began)
	slow := age >= slowAfter && float64(o.bytes) < slowBytesPerSecond*age.Seconds()
	troubled := slow || o.attempts > 1
	return true, troubled && age < maxAbortableAge
}

func (o *outgoing) lastIndex() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.index
}

// Transfer describes an unfinished snapshot transfer from this node.
type Transfer struct {
	Group      uint64
	Replica    uint64 // the receiver
	Index      uint64 // index of the last log entry that the snapshot includes
	Struggling bool   // the transfer is slow or has restarted, and aborting it would waste little
}

// Transfers returns the unfinished snapshot transfers to replicas that still respond.
func (t *Transport) Transfers() (all []Transfer) {
	now := time.Now()
	t.followers.all.Range(func(key, value any) bool {
		to, r := key.(replica), value.(*follower)
		if unfinished, struggles := r.snapshots.state(now); unfinished && t.followers.responds(r) {
			all = append(all, Transfer{Group: to.shard, Replica: to.id, Index: r.snapshots.lastIndex(), Struggling: struggles})
		}
		return true
	})
	return all
}

package raftnode

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
)

// A leader reads old entries for a lagging replica with each proposal, and new entries wait meanwhile. This file limits those
// reads for learners, which no quorum needs.
const (
	// Learners are limited for lateWriteMemory after a write has taken lateWrite, and only while writes keep completing.
	lateWrite       = 30 * time.Millisecond
	lateWriteMemory = 30 * time.Second
	writingTime     = 250 * time.Millisecond
	// A limited learner gets learnerBytesPerSecond, or learnerLead times the growth of the log if that is more. Its backlog
	// therefore drains at least as fast as it grew.
	learnerBytesPerSecond = 10 << 20
	learnerLead           = 2
	// learnerReadBytes is the least that a limited read returns, unless it returns nothing. Entries are whole, so smaller reads
	// would exceed the limit by far.
	learnerReadBytes = 512 << 10

	unlimited = math.MaxUint64
)

// writeTimes has the times, in Unix nanoseconds, of the last write that a node's leaders completed, and of the last late one.
type writeTimes struct {
	last     atomic.Int64
	lastLate atomic.Int64
}

func (w *writeTimes) note(now time.Time, took time.Duration) {
	w.last.Store(now.UnixNano())
	if took > lateWrite {
		w.lastLate.Store(now.UnixNano())
	}
}

// suffer reports whether writes are being completed, and some were late.
func (w *writeTimes) suffer(now time.Time) bool {
	within := func(at *atomic.Int64, d time.Duration) bool { return now.Sub(time.Unix(0, at.Load())) < d }
	return within(&w.last, writingTime) && within(&w.lastLate, lateWriteMemory)
}

// learnerBudget is the state of the limit for one group. The zero value is ready, and it is safe for concurrent use.
type learnerBudget struct {
	mu       sync.Mutex // protects the fields below
	readAt   time.Time
	appended uint64 // to the node's logs, at readAt
	earned   uint64
}

// take returns the bytes that learners may read now, which is 0 until they have earned learnerReadBytes.
func (b *learnerBudget) take(now time.Time, appended uint64) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	passed, grown := min(max(now.Sub(b.readAt), 0), time.Second), appended-b.appended
	b.readAt, b.appended = now, appended
	b.earned += max(uint64(learnerBytesPerSecond*passed.Seconds()), learnerLead*grown)
	if b.earned < learnerReadBytes {
		return 0
	}
	granted := b.earned
	b.earned = 0
	return granted
}

// NoteWrite records that a leader of this node has completed a write, and how long that took.
func (n *Node) NoteWrite(took time.Duration) { n.writes.note(time.Now(), took) }

// readLimit implements logstore.Config.ReadLimit. It runs under dragonboat's locks.
func (n *Node) readLimit(group, replica, first uint64) uint64 {
	now, id := time.Now(), ReplicaID{Group: GroupOf(group), Replica: replica}
	if !n.writes.suffer(now) {
		return unlimited
	}
	machine, running := n.stateMachines.Load(id)
	members, known := n.memberships.Load(id)
	if !running || !known {
		return unlimited
	}
	acknowledged := func(voter uint64) (uint64, bool) { return n.transport.Acknowledged(group, voter) }
	if !onlyLearnersLack(first, n.Passed(id.Group), members.(*dragonboat.Membership), acknowledged) {
		return unlimited
	}
	return machine.(*StateMachine).learners.take(now, n.logs.Appended())
}

// onlyLearnersLack reports whether an entry can be read only for a learner: the local replica has applied it, and every voter
// that responds has acknowledged it.
func onlyLearnersLack(index, applied uint64, members *dragonboat.Membership, acknowledged func(voter uint64) (last uint64, responds bool)) bool {
	if len(members.NonVotings) == 0 || index > applied {
		return false
	}
	for voter := range members.Nodes {
		if last, responds := acknowledged(voter); responds && last < index {
			return false
		}
	}
	return true
}

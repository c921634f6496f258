package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// A commit notice is a Replicate message without entries, which raft sends to every follower whenever the commit index advances.
// Notices and their acknowledgements are half of the messages of an entry, and the next entry carries the same information. So a
// leader delays the notices for a follower on which nobody is waiting:
//
//   - A follower allows that in each acknowledgement, unless ExpectCommits was called. Older releases never allow it.
//   - SendCommits overrides the permission. The leader calls it when the follower asks for a read barrier.
//   - Any other message for the same node is sent together with the delayed notices.
//
// To raft this is a network that delays or loses a message, so safety does not depend on any of it.
const (
	// MaxCommitDelay is the longest delay of a commit notice. It covers the pause between the writes of a caller in the same data center.
	MaxCommitDelay = 2 * time.Millisecond
	// undelayedPeriod is how long SendCommits disables the delay. A follower that reads less often requests each notice that it
	// needs.
	undelayedPeriod = 100 * time.Millisecond
	// delayAllowed is the bit in HintHigh of a ReplicateResp by which a follower allows the delay. Raft does not use that field there.
	delayAllowed = 1
)

// ExpectCommits makes the local replica of a group ask its leader for undelayed commit notices, at least for a period from now.
// It reports whether the replica allowed delays before the call, in which case the leader may still hold a notice.
func (t *Transport) ExpectCommits(group uint64, now time.Time, period time.Duration) (wasDelayed bool) {
	if group >= maxGroups {
		return false
	}
	expected, elapsed := &t.expectedUntil[group], int64(now.Sub(t.began))
	for {
		old := expected.Load()
		// The deadline is set undelayedPeriod too late, so that most calls find it sufficient and need not write to shared memory.
		if old >= elapsed+int64(period) || expected.CompareAndSwap(old, elapsed+int64(period+undelayedPeriod)) {
			return old <= elapsed
		}
	}
}

// SendCommits sends the delayed commit notice for a follower, and delays none for the next undelayedPeriod. It does not block.
func (t *Transport) SendCommits(group, replica uint64) {
	if f := t.followers.find(group, replica); f != nil {
		f.undelayedUntil.Store(int64(time.Since(t.began) + undelayedPeriod)) // before the flush: mayDelay accesses the two in the opposite order
		f.flushCommits()
	}
}

// StopDelayingCommits sends all delayed commit notices, and delays no more. It does not block.
func (t *Transport) StopDelayingCommits() {
	t.closing.Store(true)
	t.followers.all.Range(func(_, f any) bool {
		f.(*follower).flushCommits()
		return true
	})
}

func (f *follower) flushCommits() {
	if d := f.delayedBy.Load(); d != nil {
		d.flushSoon()
	}
}

// noteAck records whether an acknowledgement allows the delay of commit notices.
func (f *follower) noteAck(m *raftpb.Message) {
	allowed := m.HintHigh&delayAllowed != 0
	if f.allowsDelay.Swap(allowed) && !allowed {
		f.flushCommits()
	}
}

// commitDelayer is the connection to one peer as dragonboat sees it. It delays commit notices and passes everything else to lanes.
type commitDelayer struct {
	t *Transport

	// sending serializes dragonboat's goroutine and the timer, and protects the fields below; taken before mu. It is a
	// semaphore because it is held during I/O, and waiting for a mutex would stop simulated time.
	sending chan struct{}
	lanes   *lanes
	out     raftpb.MessageBatch // the header of the last batch, and a reusable buffer
	err     error               // first error of the connection, after which nothing is sent
	closed  bool

	mu      sync.Mutex       // protects the fields below; never held during I/O
	delayed []raftpb.Message // at most one notice for each replica on the peer
	// timer flushes delayed. It keeps running when an entry replaces a notice, which is cheaper than a reset for each entry.
	timer *time.Timer
	armed bool
}

// SendMessageBatch implements raftio.IConnection. It also returns the error of an earlier flush.
func (d *commitDelayer) SendMessageBatch(batch raftpb.MessageBatch) error {
	d.sending <- struct{}{}
	defer func() { <-d.sending }()
	if d.err != nil {
		return d.err
	}
	batch.Requests = d.schedule(d.out.Requests, batch.Requests)
	d.send(batch)
	return d.err
}

// send sends a batch whose messages are in the buffer of d.out. REQUIRES: d.sending is held.
func (d *commitDelayer) send(batch raftpb.MessageBatch) {
	if len(batch.Requests) > 0 {
		d.err = d.lanes.SendMessageBatch(batch)
	}
	clear(batch.Requests)
	d.out, d.out.Requests = batch, batch.Requests[:0]
}

// schedule appends to out the messages that must be sent now, and keeps the commit notices that may be delayed.
// REQUIRES: d.sending is held.
func (d *commitDelayer) schedule(out, messages []raftpb.Message) []raftpb.Message {
	now := time.Since(d.t.began)
	// On a saturated network a notice must not wait behind a large entry.
	saturated := d.lanes.backlog != nil || isHeavy(messages)
	d.mu.Lock()
	defer d.mu.Unlock()
	if saturated {
		out = d.takeDelayed(out)
	}
	for i := range messages {
		m := &messages[i]
		switch m.Type {
		case raftpb.ReplicateResp:
			if !m.Reject && m.ShardID != catalogShardID && m.ShardID < maxGroups && d.t.expectedUntil[m.ShardID].Load() <= int64(now) {
				m.HintHigh |= delayAllowed
			}
		case raftpb.Replicate:
			d.delayed = slices.DeleteFunc(d.delayed, func(old raftpb.Message) bool { return old.ShardID == m.ShardID && old.To == m.To })
			if slices.ContainsFunc(m.Entries, changesGroup) {
				d.suspendDelay(m, now)
			}
			if len(m.Entries) == 0 && !saturated && d.mayDelay(m, now) {
				d.delayed = append(d.delayed, *m)
				continue
			}
		}
		out = append(out, *m)
	}
	if len(out) > 0 {
		// Notices go last, because the target of a leadership transfer ignores TimeoutNow while it has entries to apply.
		return d.takeDelayed(out)
	}
	if !d.armed && len(d.delayed) > 0 {
		d.arm(MaxCommitDelay)
	}
	return out
}

// changesGroup reports whether an entry changes the membership or begins a term. Followers act on these when they apply them.
func changesGroup(e raftpb.Entry) bool { return e.Type == raftpb.ConfigChangeEntry || len(e.Cmd) == 0 }

// suspendDelay disables the delay for the recipient of a message for undelayedPeriod.
func (d *commitDelayer) suspendDelay(m *raftpb.Message, now time.Duration) {
	if f := d.t.followers.find(m.ShardID, m.To); f != nil {
		f.undelayedUntil.Store(int64(now + undelayedPeriod))
	}
}

// mayDelay reports whether a commit notice may wait. REQUIRES: d.mu is held, so a concurrent flushSoon finds the notice.
func (d *commitDelayer) mayDelay(m *raftpb.Message, now time.Duration) bool {
	f := d.t.followers.find(m.ShardID, m.To)
	if f == nil {
		return false
	}
	f.delayedBy.Store(d)
	return f.allowsDelay.Load() && f.undelayedUntil.Load() <= int64(now) && !d.t.closing.Load()
}

// takeDelayed moves the delayed notices to out. REQUIRES: d.mu is held.
func (d *commitDelayer) takeDelayed(out []raftpb.Message) []raftpb.Message {
	out = append(out, d.delayed...)
	d.delayed = d.delayed[:0]
	return out
}

// arm schedules a flush. REQUIRES: d.mu is held.
func (d *commitDelayer) arm(after time.Duration) {
	if d.armed = true; d.timer == nil {
		d.timer = time.AfterFunc(after, d.flush)
	} else {
		d.timer.Reset(after)
	}
}

// flushSoon sends the delayed notices without waiting for the network.
func (d *commitDelayer) flushSoon() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.delayed) > 0 {
		d.arm(0)
	}
}

func (d *commitDelayer) flush() {
	d.sending <- struct{}{}
	defer func() { <-d.sending }()
	d.mu.Lock()
	batch := d.out
	batch.Requests, d.armed = d.takeDelayed(batch.Requests), false
	d.mu.Unlock()
	if d.err == nil && !d.closed {
		d.send(batch)
	}
}

// Close implements raftio.IConnection. Delayed notices are lost, and the next heartbeat replaces them.
func (d *commitDelayer) Close() {
	d.lanes.cancel() // interrupts a flush that is blocked in a write
	d.sending <- struct{}{}
	defer func() { <-d.sending }()
	d.closed = true
	d.mu.Lock()
	if d.delayed = nil; d.timer != nil {
		d.timer.Stop()
	}
	d.mu.Unlock()
	d.lanes.Close()
}

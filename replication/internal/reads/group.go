package reads

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"

	"github.com/distributedcache/cache/internal/base"
)

// Group is a raft group as this node sees it, with or without a replica.
type Group struct {
	ID base.GroupID
	// Replica is nil if this node has none. It is set when the replica has started, and cleared
	// before its data is deleted. Only methods of the Group change it, since they notify Reader.Rearranged.
	Replica       atomic.Pointer[GroupReplica]
	LeaderChanges base.Notifier

	node  *Node
	lease groupLease
	// confirmedRemotely is when another node last confirmed a round, or 0 if none has. It counts nanoseconds on the monotonic clock
	// since a fixed local start time (contact.epoch, in contact.go). See servesRemotely.
	confirmedRemotely atomic.Int64

	mu           sync.Mutex // protects what follows
	next         *round     // the round that new readers join, until it starts
	queued       bool       // the group is in Node.queue, waiting for next to start
	running      int        // rounds in progress; at most maxRounds
	confirmed    confirmedRead
	applied      appliedPosition
	term         leaderTerm // zero if this node does not lead, or learnTerm has not finished
	learning     bool       // a goroutine of learnTerm is running
	voterChanges int        // incremented before and after each change of the voters by this node

	outvotedTerm  uint64    // the last term in which this node led while Reader.Outvoted was set
	outvotedSince time.Time // when Avoided first saw that
}

// Readable returns the replica if it is current, else nil.
func (g *Group) Readable() *GroupReplica {
	if r := g.Replica.Load(); r != nil && r.Current {
		return r
	}
	return nil
}

// SetCurrent replaces r by a copy whose field Current has the given value, and returns the copy. It returns nil if r is no longer
// the group's replica.
func (g *Group) SetCurrent(r *GroupReplica, current bool) *GroupReplica {
	next := NewGroupReplica(r.ID, r.Group, current)
	if !g.replace(r, next) {
		return nil
	}
	return next
}

// SetReplica sets the replica, nil for none.
func (g *Group) SetReplica(r *GroupReplica) {
	for !g.replace(g.Replica.Load(), r) {
	}
}

// replace sets the replica to next if it is still old, and reports whether it did.
func (g *Group) replace(old, next *GroupReplica) bool {
	if !g.Replica.CompareAndSwap(old, next) {
		return false
	}
	g.node.Reader.Rearranged.Notify()
	return true
}

// Regrouped refreshes the replica's list of shards, after the shards of the group have changed.
func (g *Group) Regrouped() {
	for r := g.Replica.Load(); r != nil && g.SetCurrent(r, r.Current) == nil; r = g.Replica.Load() {
	}
}

// Removed is called when the group has removed the local replica. It sends readers to other nodes. Package cluster deletes the
// replica later.
func (g *Group) Removed() {
	if r := g.Readable(); r != nil {
		g.MarkBehind(r)
	}
}

// Drop clears the replica if it has this id.
func (g *Group) Drop(id uint64) {
	for r := g.Replica.Load(); r != nil && r.ID == id; r = g.Replica.Load() {
		if g.replace(r, nil) {
			return
		}
	}
}

// Leader returns the replica that leads the group as far as this node knows, 0 for none.
func (g *Group) Leader() uint64 {
	leader, _ := g.node.Engine.Leader(g.ID)
	return leader
}

// NodeOf returns the node that a replica of the group is on, "" if that is not known.
func (g *Group) NodeOf(replica uint64) string {
	if r := g.Replica.Load(); r != nil && r.ID == replica {
		return g.node.Name
	}
	return g.node.Engine.NodeOf(g.ID, replica)
}

// Term returns the group's term as far as this node knows.
func (g *Group) Term() uint64 {
	_, term := g.node.Engine.Leader(g.ID)
	return term
}

// LeaderTerm returns the term, and whether this node's replica leads in it. A proposal must take both values from one call,
// because it is only worth waiting for while that leader keeps its term.
func (g *Group) LeaderTerm() (term uint64, leads bool) {
	r := g.Replica.Load()
	leader, term := g.node.Engine.Leader(g.ID)
	return term, r != nil && leader == r.ID
}

// Pause waits before another attempt, for one tick or until the node is closed.
func (g *Group) Pause() { g.pauseFor(g.node.Tick) }

func (g *Group) pauseFor(d time.Duration) {
	select {
	case <-time.After(d):
	case <-g.node.background.Done():
	}
}

// AwaitResult waits for the result of a proposal or a ReadIndex that was made in a term. It gives up after timeout, and as soon as
// the term has ended, because the next leader may lack what this leader has not committed. While the node is closing, it waits for at
// most AttemptTimeout. If ended is true, raft has responded and rs was released, so rs must not be used again.
func (g *Group) AwaitResult(ctx context.Context, rs *dragonboat.RequestState, term uint64, timeout time.Duration) (_ dragonboat.RequestResult, ended bool) {
	n := g.node
	started, poll := time.Now(), 2*n.Tick
	timer := time.NewTimer(poll)
	defer timer.Stop()
	for {
		changed := g.LeaderChanges.Changed()
		if g.Term() != term {
			return dragonboat.RequestResult{}, false
		}
		timer.Reset(poll)
		poll = 2 * n.Tick
		select {
		case result := <-rs.ResultC():
			rs.Release()
			if result.Dropped() {
				// There is no leader, or the leadership is being transferred, which takes some milliseconds. Raft
				// drops requests at once, so without a pause the caller would spin.
				g.pauseFor(n.Tick / 8)
			}
			return result, true
		case <-n.Engine.Fence().Tripped():
			return dragonboat.RequestResult{}, false
		case <-ctx.Done():
			return dragonboat.RequestResult{}, false
		case <-changed:
			poll = n.Tick / 8 // raft reports the change a moment before Leader returns it
		case <-timer.C:
			waited := time.Since(started)
			if waited > timeout || (waited > n.AttemptTimeout && n.Stopped()) {
				return dragonboat.RequestResult{}, false
			}
		}
	}
}

// MarkBehind marks replica r as not current, which sends readers to other nodes until it has caught up again.
func (g *Group) MarkBehind(r *GroupReplica) {
	if g.SetCurrent(r, false) != nil {
		g.node.Tasks.Spawn(g.CatchUp)
	}
}

// handOverTime is how long an outvoted node (see Reader.Outvoted) has to lead a group before it serves reads and writes anyway. Such
// a node may win an election, but transfers the leadership sooner than this if another node can lead.
const handOverTime = 10 * time.Second

// Avoided reports whether this node's replica must neither serve reads nor return the results of writes, because the node's data
// differs from that of the majority (Reader.Outvoted). A replica that has led for handOverTime is not avoided, since no other can lead.
func (g *Group) Avoided() bool {
	if !g.node.Reader.Outvoted.Load() {
		return false
	}
	term, leads := g.LeaderTerm()
	g.mu.Lock()
	defer g.mu.Unlock()
	if leads && g.outvotedTerm != term {
		g.outvotedTerm, g.outvotedSince = term, time.Now()
	}
	return !leads || time.Since(g.outvotedSince) < handOverTime
}

// CatchUp waits until this node's replica is current, and marks it so.
func (g *Group) CatchUp() {
	n := g.node
	for !n.Stopped() && !n.Engine.Fence().Down() {
		r := g.Replica.Load()
		if r == nil || r.Current {
			return
		}
		mayServe := func() bool { return !n.Reader.Withdrawn.Load() && !g.Avoided() }
		if mayServe() && g.readIndex(time.Now(), n.RequestTimeout, r) == nil && mayServe() && g.SetCurrent(r, true) != nil {
			return
		}
		g.Pause()
	}
}

// appliedPosition is how far a replica has applied its log.
type appliedPosition struct{ replica, index uint64 }

// recordApplied records that a replica has applied every entry up to index. The state machine's own index can be lower, because it
// never sees raft's internal entries, such as those of elections and membership changes.
func (g *Group) recordApplied(r *GroupReplica, index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.applied.replica != r.ID || g.applied.index < index {
		g.applied = appliedPosition{r.ID, index}
	}
}

// AppliedIndex returns an index up to which a replica has applied every entry.
func (g *Group) AppliedIndex(r *GroupReplica) uint64 {
	index := r.Group.Visible.Reached()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.applied.replica == r.ID {
		index = max(index, g.applied.index)
	}
	return index
}

// waitApplied waits until a replica has applied every entry up to index, for timeout at most.
func (g *Group) waitApplied(r *GroupReplica, index uint64, timeout time.Duration) bool {
	if g.AppliedIndex(r) >= index {
		return true // this covers raft's internal entries too, for which Visible never advances
	}
	ready := r.Group.Visible.Await(index)
	if ready == nil {
		return true
	}
	defer r.Group.Visible.Forget(ready)
	select {
	case <-ready:
		return true
	case <-time.After(timeout):
	case <-g.node.Engine.Fence().Tripped():
	case <-g.node.background.Done():
	}
	return g.AppliedIndex(r) >= index
}

// confirmedRead describes the newest successful read round: the replica has applied everything that was acknowledged before the
// round started.
type confirmedRead struct {
	replica uint64    // 0 = there was no round
	started time.Time // has a monotonic reading, which stands still while the machine is suspended
}

// recordConfirmed records a successful round.
func (g *Group) recordConfirmed(r *GroupReplica, started time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.confirmed.replica != r.ID || started.After(g.confirmed.started) {
		g.confirmed = confirmedRead{r.ID, started}
	}
}

// Staleness returns an upper bound on the age of a replica's state, or base.UnknownAge if there is none. It takes the lower of two
// bounds. One is the age of the last successful round. The other is the age of the newest version in the replica, which is on disk and
// so survives a restart: any write that the replica lacks has a later version, and so was acknowledged after that version's time, give
// or take the clock offset.
func (g *Group) Staleness(r *GroupReplica) time.Duration {
	g.mu.Lock()
	confirmed := g.confirmed
	g.mu.Unlock()
	n, age := g.node, base.UnknownAge
	if confirmed.replica == r.ID {
		age = max(time.Since(confirmed.started), time.Since(confirmed.started.Round(0)))
	}
	return min(age, versionAge(r.Group.VisibleClock(), n.Clock.Wall(), 2*n.MaxClockOffset))
}

// versionAge returns an upper bound on how long ago a version was assigned, given that clocks differ by up to offset. A version from
// the future comes from a clock that was off by more than that, so its age is base.UnknownAge.
func versionAge(v base.Version, now time.Time, offset time.Duration) time.Duration {
	if age := now.Sub(v.Time()) + offset; v != 0 && age >= 0 {
		return age
	}
	return base.UnknownAge
}

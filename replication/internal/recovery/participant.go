package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

const (
	// A paused node resumes by itself after pauseLimit plus the coordinator's round trip to the slowest node, which is capped at
	// maxRoundTrip.
	pauseLimit, maxRoundTrip = 300 * time.Millisecond, time.Second
	// partLease is how long a part is kept after the last request for it.
	partLease = 2 * time.Minute
	maxParts  = 4 // maximum number of concurrent parts for backups on one node
	// maxViewParts and viewLease are maxParts and partLease for pinned views, which are counted separately. A standalone
	// node has no such limit, so this one is only a safeguard.
	maxViewParts = 1024
	viewLease    = 30 * time.Second
	// pieceBytes is how much of a shard is sent at a time. After each piece, Export sleeps for as long as the piece took, up to
	// maxSendPause, to leave half of the disk and CPU time to other work.
	pieceBytes   = 256 << 10
	maxSendPause = 20 * time.Millisecond
)

// Replicas gives a Participant access to the replicas of its node.
type Replicas interface {
	// Machines returns the state machines of the shards that the node has complete replicas of.
	Machines() map[base.ShardID]*kvfsm.Machine
	// Leader returns the node that leads a group, or "" if no leader is known, and the leader's term.
	Leader(group base.GroupID) (node string, term uint64)
	// Passed returns an index up to which the replica of a group has applied all entries. It includes Raft's internal entries, which
	// the state machine does not see.
	Passed(group base.GroupID) uint64
	// ToldBeyond returns the nodes to which this node has sent a commit index of a group that is greater than index.
	ToldBeyond(group base.GroupID, index uint64) []string
}

// Participant takes and keeps this node's parts of cluster snapshots.
type Participant struct {
	store           *storage.Store
	replicas        Replicas
	applying        *gate      // closed while the node is paused
	mu              sync.Mutex // protects parts, standing and closed
	parts           map[base.RequestID]*part
	bystanderTimers map[base.RequestID]*time.Timer // the snapshots of which this node is a bystander, with their timeouts
	closed          bool
	waiting         []*catchUp // catch-ups that have no storage snapshot yet; also protected by mu

	anyWaiting atomic.Bool // whether waiting is non-empty; avoids locking mu for each entry
	lease      time.Duration
	background context.Context // canceled by Close, which aborts running exports
	cancel     context.CancelFunc
}

// part is one node's contribution to a cluster snapshot: a snapshot of its store, taken while the node was paused.
type part struct {
	snap        *storage.Snapshot
	shards      map[base.ShardID]base.GroupID // the shards that are complete in snap, with their groups
	passed      map[base.GroupID]uint64       // by group: snap reflects all entries up to this index
	applied     map[base.GroupID]uint64       // by group: the last entry that the state machine had applied
	catchUps    map[base.GroupID]*catchUp     // replace snap for their groups; set before the resume
	forViews    bool
	resumed     atomic.Bool
	resumeTimer *time.Timer
	expiry      *time.Timer

	readers  int  // number of running reads; protected by Participant.mu, like released
	released bool // the part was dropped, and the last reader closes it
}

// NewParticipant returns the Participant of a node.
func NewParticipant(store *storage.Store, replicas Replicas) *Participant {
	p := &Participant{store: store, replicas: replicas, applying: newGate(), parts: map[base.RequestID]*part{}, lease: partLease}
	p.bystanderTimers = map[base.RequestID]*time.Timer{}
	p.background, p.cancel = context.WithCancel(context.Background())
	return p
}

// Applying returns the lock that must be held while entries are applied.
func (p *Participant) Applying() sync.Locker { return p.applying }

// HandleRequest serves the pause, resume and release requests of a cluster snapshot.
func (p *Participant) HandleRequest(ctx context.Context, q *transport.Request) ([]byte, error) {
	switch bystander := string(q.Bytes) == standByMark; {
	case q.Kind == transport.SnapshotPause && bystander:
		return nil, p.standBy(q.ID)
	case q.Kind == transport.SnapshotResume && bystander:
		return p.resumeBystander(q.ID)
	case q.Kind == transport.SnapshotPause || q.Kind == transport.SnapshotPin:
		roundTrip := min(wire.NewReader(q.Bytes).Uint64(), uint64(maxRoundTrip)) // 0 from an old release (formats 1 and 2), which sends none
		part, err := p.pause(ctx, q.ID, pauseLimit+time.Duration(roundTrip), q.Kind == transport.SnapshotPin)
		if err != nil || !part.forViews {
			return nil, err
		}
		return transport.AppendShardStates(nil, part.positions()), nil
	case q.Kind == transport.SnapshotResume:
		return p.handleResume(q.ID, q.Bytes)
	case q.Kind == transport.SnapshotCatchUp:
		nodes, err := p.planCatchUps(q.ID, q.Bytes)
		if err != nil {
			return nil, err
		}
		return p.handleResume(q.ID, nodes)
	default:
		p.Release(q.ID)
		return nil, nil
	}
}

func (p *Participant) handleResume(id base.RequestID, encodedNodes []byte) ([]byte, error) {
	states, err := p.Resume(id)
	if err == nil && len(encodedNodes) > 0 { // an old release (formats 1 and 2) sends no list of nodes
		err = p.checkOutsiders(id, states, encodedNodes)
	}
	if err != nil {
		return nil, err
	}
	return transport.AppendShardStates(nil, states), nil
}

// errAlreadyPaused is returned if a node gets two pause requests for one snapshot. That happens if it is addressed both by its own
// name and by the name of a node that had its address before.
var errAlreadyPaused = fmt.Errorf("%w: this node has already paused for this snapshot", base.ErrUnavailable)

func errTooManyParts() error {
	return fmt.Errorf("%w: %d backups are already in progress", base.ErrOverloaded, maxParts)
}

// errAlreadyResumed returns the error for a resume request that arrives after the node has resumed because of its timeout.
func errAlreadyResumed() error {
	return fmt.Errorf("%w: the node timed out waiting for a slow node and resumed; check the alerts", base.ErrUnavailable)
}

// Pause stops applying entries, and takes this node's part of a snapshot. The node stays paused until Resume is called or limit has
// passed. If ctx is done first, Pause has no effect, because the coordinator has already given up.
func (p *Participant) Pause(ctx context.Context, id base.RequestID, limit time.Duration) error {
	_, err := p.pause(ctx, id, limit, false)
	return err
}

// admit returns an error if the node cannot keep another part. REQUIRES: p.mu is held.
func (p *Participant) admit(id base.RequestID, forViews bool) error {
	kept := 0
	for _, part := range p.parts {
		if part.forViews == forViews {
			kept++
		}
	}
	switch {
	case p.closed:
		return base.ErrClosed
	case p.parts[id] != nil:
		return errAlreadyPaused
	case forViews && kept >= maxViewParts:
		return fmt.Errorf("%w: views have already pinned %d snapshots; retry when one has finished", base.ErrOverloaded, maxViewParts)
	case !forViews && kept >= maxParts:
		return errTooManyParts()
	}
	return nil
}

func (p *Participant) leaseOf(part *part) time.Duration {
	if part.forViews {
		return viewLease
	}
	return p.lease
}

func (p *Participant) pause(ctx context.Context, id base.RequestID, limit time.Duration, forViews bool) (*part, error) {
	p.mu.Lock()
	err := p.admit(id, forViews)
	p.mu.Unlock()
	if err != nil {
		return nil, err
	}
	p.applying.close()
	if ctx.Err() != nil {
		p.applying.open()
		return nil, fmt.Errorf("%w: an entry took too long to apply, so the node could not pause: %w", base.ErrUnavailable, base.Ended(ctx))
	}
	part, err := p.take()
	if err != nil {
		p.applying.open()
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.admit(id, forViews); err != nil {
		p.applying.open()
		_ = part.snap.Close()
		return nil, err
	}
	part.forViews = forViews
	if forViews {
		part.snap.Protect()
	}
	p.parts[id] = part
	part.resumeTimer = time.AfterFunc(limit, func() { p.resume(part) })
	part.expiry = time.AfterFunc(p.leaseOf(part), func() { p.Release(id) })
	return part, nil
}

// take takes a snapshot of the store, and records which shards are complete in it.
func (p *Participant) take() (*part, error) {
	before, passed, applied := p.replicas.Machines(), map[base.GroupID]uint64{}, map[base.GroupID]uint64{}
	for _, m := range before {
		if _, known := passed[m.ID()]; !known {
			passed[m.ID()], applied[m.ID()] = p.replicas.Passed(m.ID()), m.Index()
		}
	}
	snap, err := p.store.NewSnapshot()
	if err != nil {
		return nil, err
	}
	taken := &part{snap: snap, shards: map[base.ShardID]base.GroupID{}, passed: passed, applied: applied}
	for id, m := range p.replicas.Machines() {
		if before[id] == m {
			taken.shards[id] = m.ID()
		}
	}
	return taken, nil
}

// resume lets the node apply entries again. It reports false if the part was already resumed.
func (p *Participant) resume(part *part) bool {
	if !part.resumed.CompareAndSwap(false, true) {
		return false
	}
	p.applying.open()
	return true
}

// Resume ends the pause for a snapshot. It returns the shards in this node's part, each with its applied index.
func (p *Participant) Resume(id base.RequestID) ([]transport.ShardState, error) {
	part, err := p.open(id)
	if err != nil {
		return nil, err
	}
	defer p.leave(part)
	part.resumeTimer.Stop()
	if !p.resume(part) {
		return nil, errAlreadyResumed()
	}
	var states []transport.ShardState
	byGroup := map[base.GroupID][]base.ShardID{} // reading a position takes a scan, and a group may have a thousand shards
	for shard, group := range part.shards {
		byGroup[group] = append(byGroup[group], shard)
	}
	for group, shards := range byGroup {
		at, err := kvfsm.PositionIn(part.snap, group)
		if errors.Is(err, base.ErrUnavailable) {
			continue // the replica was installing a raft snapshot; its sender had applied more
		}
		if err != nil {
			return nil, err
		}
		leader, term := p.replicas.Leader(group)
		for _, shard := range shards {
			states = append(states, transport.ShardState{Shard: shard, Group: group, Applied: at.Index, Clock: at.Clock, LeaderNode: leader, Term: term})
		}
	}
	return states, nil
}

// checkOutsiders returns an error if a node that did not pause may have applied entries that this node's part lacks. The snapshot
// could then contain a write in another group that depends on those entries. The check is skipped if one group has all shards,
// because every state of a single group is consistent.
func (p *Participant) checkOutsiders(id base.RequestID, states []transport.ShardState, encodedNodes []byte) error {
	paused, err := transport.DecodeNodes(encodedNodes)
	if err != nil {
		return err
	}
	part, err := p.open(id)
	if err != nil {
		return err
	}
	defer p.leave(part)
	applied := map[base.GroupID]uint64{}
	for _, s := range states {
		applied[s.Group] = max(s.Applied, part.passed[s.Group])
	}
	if len(applied) == 1 && len(states) == p.store.Identity().Shards {
		return nil
	}
	for group, index := range applied {
		for _, node := range p.replicas.ToldBeyond(group, index) {
			if !slices.Contains(paused, node) {
				return fmt.Errorf("%w: node %q is a follower of group %d but is not participating; fix its connectivity or stop it", base.ErrUnavailable, node, group)
			}
		}
	}
	return nil
}

// open returns a part and registers the caller as a reader, which suspends the part's expiry. The caller must call leave.
func (p *Participant) open(id base.RequestID) (*part, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	part := p.parts[id]
	if part == nil {
		return nil, fmt.Errorf("%w: the node holds no part of this snapshot", base.ErrUnavailable)
	}
	part.readers++
	part.expiry.Stop()
	return part, nil
}

func (p *Participant) leave(part *part) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if part.readers--; part.readers > 0 {
		return
	}
	if part.released {
		part.close()
	} else {
		part.expiry.Reset(p.leaseOf(part))
	}
}

// Export sends a shard of a snapshot in pieces, see storage.Snapshot.Export. The last piece has the
// summary of the stream.
func (p *Participant) Export(ctx context.Context, id base.RequestID, shard base.ShardID, send func(piece []byte) error) error {
	part, err := p.open(id)
	if err != nil {
		return err
	}
	defer p.leave(part)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.background, cancel)()
	w := &pieceWriter{send: send, pacer: diskio.NewPacer(1), done: ctx.Done()}
	info, err := part.snap.Export(ctx, shard, w)
	if err == nil {
		err = w.flush()
	}
	if err != nil {
		return err
	}
	end := transport.StreamSummary{Entries: info.Entries, Bytes: info.StreamBytes, Digest: info.Digest}
	return send(end.AppendEnd(nil))
}

// Release drops this node's part of a snapshot. Its readers may finish.
func (p *Participant) Release(id base.RequestID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endStandBy(id)
	if part := p.parts[id]; part != nil {
		p.drop(id, part)
	}
}

// drop removes a part, resumes the node if necessary, and closes the part unless it has readers. REQUIRES: p.mu is held.
func (p *Participant) drop(id base.RequestID, part *part) {
	delete(p.parts, id)
	part.expiry.Stop()
	part.resumeTimer.Stop()
	p.resume(part)
	p.stopWaiting(func(c *catchUp) bool { return part.catchUps[c.group] == c })
	if part.released = true; part.readers == 0 {
		part.close()
	}
}

// Parts returns the number of snapshots of which this node keeps shards.
func (p *Participant) Parts() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, part := range p.parts {
		if len(part.shards) > 0 {
			n++
		}
	}
	return n
}

// Close drops all parts and aborts running exports. Later calls of Pause fail.
func (p *Participant) Close() {
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for id := range p.bystanderTimers {
		p.endStandBy(id)
	}
	for id, part := range p.parts {
		p.drop(id, part)
	}
}

// pieceWriter is an io.Writer that sends its input in pieces of about pieceBytes, and sleeps after each piece.
type pieceWriter struct {
	buf   []byte
	began time.Time // when the first byte of the current piece was written
	send  func([]byte) error
	pacer *diskio.Pacer
	done  <-chan struct{} // interrupts the sleep after a piece
}

// Write implements io.Writer.
func (w *pieceWriter) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, pieceBytes) { // a block may be larger than a message between nodes
		if len(w.buf) == 0 {
			w.buf, w.began = transport.BeginStreamPiece(w.buf), time.Now()
		}
		if w.buf = append(w.buf, part...); len(w.buf) < pieceBytes {
			continue
		}
		if err := w.flush(); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func (w *pieceWriter) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	err := w.send(w.buf)
	w.buf = poison.Reset(w.buf)
	w.pacer.Throttle(min(time.Since(w.began), maxSendPause), w.done)
	return err
}

package lease

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base/leasefault"
)

// Keeper holds the Gate of each of a node's replicas. It is safe for concurrent use. A node without leases has a nil Keeper, which
// has no gates and delays nothing.
type Keeper struct {
	faults leasefault.Faults
	gates  sync.Map // Raft's number of a group -> *Gate

	retired atomic.Bool

	mu      sync.RWMutex           // protects deliver
	deliver func([]raftpb.Message) // nil unless the Keeper is open
}

// NewKeeper returns a Keeper without replicas. faults is nil outside tests.
func NewKeeper(faults *leasefault.Faults) *Keeper {
	k := new(Keeper)
	if faults != nil {
		k.faults = *faults
	}
	return k
}

// Open sets the function that passes delayed messages to Raft. That function must not block.
func (k *Keeper) Open(deliver func([]raftpb.Message)) {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.deliver = deliver
}

// Close drops all delayed messages, and waits for a running delivery. Filter must not be called afterward.
func (k *Keeper) Close() {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.deliver = nil
	for g := range k.all {
		g.close()
	}
}

func (k *Keeper) all(yield func(*Gate) bool) {
	if k != nil {
		k.gates.Range(func(_, g any) bool { return yield(g.(*Gate)) })
	}
}

// StoredLog describes the log with which a replica starts.
type StoredLog struct {
	Term      uint64 // no entry has a later term
	LastIndex uint64
}

// Add creates the gate of a replica that is about to start, unless it has one. Calls of Add and Remove must not overlap.
func (k *Keeper) Add(group, replica uint64, stored StoredLog) {
	if k == nil {
		return
	}
	if g := k.Gate(group); g == nil || g.replica != replica {
		k.Remove(group)
		k.gates.Store(group, &Gate{keeper: k, replica: replica, stored: stored, term: new(term)})
	}
}

// Remove drops the gate of a replica that will never run again.
func (k *Keeper) Remove(group uint64) {
	if g := k.Gate(group); g != nil {
		k.gates.Delete(group)
		g.close()
	}
}

// Gate returns the gate of the local replica of a group, or nil.
func (k *Keeper) Gate(group uint64) *Gate {
	if k == nil {
		return nil
	}
	found, _ := k.gates.Load(group)
	g, _ := found.(*Gate)
	return g
}

// Filter returns the messages that may be passed to Raft now, including delayed ones that the new messages have released. It reuses
// the slice.
func (k *Keeper) Filter(messages []raftpb.Message) []raftpb.Message {
	if k == nil {
		return messages
	}
	kept := messages[:0]
	var released []raftpb.Message
	for i := range messages {
		if m := &messages[i]; k.admit(m, &released) {
			kept = append(kept, *m)
		}
	}
	return append(kept, released...)
}

func (k *Keeper) admit(m *raftpb.Message, released *[]raftpb.Message) bool {
	if !replicates(m) && m.Type != raftpb.Heartbeat && m.Type != raftpb.HeartbeatResp {
		return true
	}
	g := k.Gate(m.ShardID)
	if g == nil || g.replica != m.To {
		return !replicates(m) // drop it: the replica may start just in time to receive it, unseen by its gate
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.admit(m, time.Now(), released)
}

// replicates reports whether a message can contribute to a commit.
func replicates(m *raftpb.Message) bool {
	return m.Type == raftpb.Replicate || m.Type == raftpb.ReplicateResp
}

// wake delivers the messages of a gate whose delay has ended.
func (k *Keeper) wake(g *Gate) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if k.deliver == nil {
		return
	}
	if due := g.takeDue(); len(due) > 0 {
		k.deliver(due)
	}
}

// PrepareHandOver briefly suspends the leases of all groups that this node leads. They then expire together, and only the
// first of several leadership transfers has to wait.
func (k *Keeper) PrepareHandOver() {
	for g := range k.all {
		g.Suspend()
		g.Resume()
	}
}

// Retire permanently stops requesting and granting leases. It returns how long the node should keep running, so that no write has to
// wait for the lease of a stopped node.
func (k *Keeper) Retire() (wait time.Duration) {
	if k == nil {
		return 0
	}
	k.retired.Store(true)
	for g := range k.all {
		wait = max(wait, g.Suspend())
	}
	return wait
}

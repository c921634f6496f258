package raftnode

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/replication/internal/consistency"
	"github.com/distributedcache/cache/replication/internal/lease"
	"github.com/distributedcache/cache/replication/internal/logstore"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// Config configures raft on a node. Every field is required unless its comment says otherwise.
type Config struct {
	Store  *storage.Store
	Logger *slog.Logger
	Dir    string // directory on FS for the raft log and dragonboat's other files
	// NotesDir is the directory on FS that records which replicas were started, are corrupt or have forked (notes.go, fork.go).
	NotesDir string
	FS       storage.FS
	Node     string
	Address  string
	Network  mux.Network
	Tick     time.Duration
	// ElectionTicks is the election timeout, HeartbeatTicks the heartbeat interval.
	ElectionTicks, HeartbeatTicks int
	// SnapshotEntries is the number of entries after which a group's log is truncated regardless of its size, retaining the
	// newest KeepEntries. With 0, logs are truncated only by size.
	SnapshotEntries, KeepEntries uint64
	SnapshotBytesPerSecond       int64       // 0 = no bound
	OnFail                       func(error) // may be nil
	// OnDamage is called on one of Node's goroutines after a running replica was found to be corrupt and was stopped.
	OnDamage  func(ReplicaID, error)
	ApplyLock sync.Locker             // held while entries are applied; nil: no lock
	Markers   *consistency.Markers    // may be nil
	Pins      Pins                    // may be nil
	Avoided   func(base.GroupID) bool // see StateMachineConfig
	Leases    *lease.Keeper           // nil without read leases
	// LogBytes is the target size of the raft log of an idle node. If half the size of the data is larger, that is the target.
	LogBytes int64
	// MaxUnappliedBytes bounds the committed but unapplied entries of a replica, beyond which it accepts no more; 0 means 96 MiB.
	MaxUnappliedBytes uint64
	// ProposeNoop appends an entry that changes nothing to the log of a group.
	ProposeNoop func(context.Context, base.GroupID) error
	// ConfirmLeader reports whether this node's replica leads a group and has applied all committed entries. It proves the same as
	// ReadIndex, but does not wait for a save of the log. It may return false at any time, which means only that it is not sure.
	ConfirmLeader  func(context.Context, base.GroupID) bool
	OnLeaderChange func(base.GroupID) // called when a group has a new leader, or none; must not block
	OnRemoved      func(base.GroupID) // called when a group has removed this node's replica; must not block; may be nil
	// OnRegroup is called when a local replica has received or given up its shards, before readers can see the entry that did so.
	// It must not block.
	OnRegroup func(base.GroupID)
	OnApplied func()                       // called when readers can see more entries of some group; must not block; may be nil
	Tune      func(*config.NodeHostConfig) // adjusts dragonboat's configuration, for measurements; may be nil
}

// Node is the raft engine of one node. Its methods may be called concurrently, except for
// StartReplica and RemoveReplica, of which one call may run at a time.
type Node struct {
	cfg       Config
	raft      *dragonboat.NodeHost
	logs      *logstore.Store
	files     *hostFS // dragonboat's files other than the log
	logRoute  *logRoute
	internals hostInternals // private fields of the raft field above; set before opened is closed
	opened    chan struct{} // closed when raft has started
	// fence is shared with the log store and the files: when any of them fails, no message is
	// sent, nothing is written, and no proposal is confirmed.
	fence     *diskio.Fence
	registry  *transport.Registry
	transport *transport.Transport
	outbox    outbox
	timers    electionTimers
	nodeNames nodeNames
	pacer     *diskio.Pacer // throttles snapshot transfers
	// underReplicated and transferReportedAt are set by PrioritizeSnapshots. The latter is when a running snapshot transfer was last
	// reported, in Unix nanoseconds.
	underReplicated    atomic.Bool
	transferReportedAt atomic.Int64
	marking            atomic.Bool // a write of MarkLog is under way
	forked             atomic.Bool // onFork was called
	unrecorded         unrecorded
	stateMachines      sync.Map // ReplicaID -> *StateMachine, of each replica that was started
	memberships        sync.Map // ReplicaID -> *dragonboat.Membership, see appliedMembers
	stop               chan struct{}
	// ctx is canceled when Close begins. compaction tracks the goroutine of compactLogs.
	ctx        context.Context
	cancel     context.CancelFunc
	compaction sync.WaitGroup
	calls      sync.WaitGroup // goroutines of UnlessFailed, MarkLog, membersOf, onFork and onDamaged

	Instruments Instruments
}

// Open starts raft without replicas.
func Open(cfg Config) (*Node, error) {
	if err := CheckNotForked(cfg.FS, cfg.NotesDir); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, fence: diskio.NewFence(), stop: make(chan struct{}), opened: make(chan struct{}), pacer: diskio.NewPacer(snapshotPauseFactor)}
	n.timers.node = n
	n.timers.timeouts.configured = time.Duration(cfg.ElectionTicks) * cfg.Tick
	n.logRoute = attachLogger(cfg.Logger, n.handlePanic)
	n.ctx, n.cancel = context.WithCancel(context.Background())
	if err := n.open(); err != nil {
		n.cancel()
		n.logRoute.Detach()
		return nil, err
	}
	n.compaction.Go(n.compactLogs)
	return n, nil
}

// NodeHost returns dragonboat's NodeHost.
func (n *Node) NodeHost() *dragonboat.NodeHost { return n.raft }

// Fence returns the fence that trips when the node fails.
func (n *Node) Fence() *diskio.Fence { return n.fence }

// Failed returns an error if the node has failed. Calls of its log store then block until Close.
func (n *Node) Failed() error {
	if err := n.fence.Err(); err != nil {
		return fmt.Errorf("%w: this node has failed: %v", base.ErrUnavailable, err)
	}
	return nil
}

// blameFence replaces a non-nil error by the error that tripped the fence, if the fence has tripped. On a failed disk, files and logs
// appear to be missing or corrupt, and such errors would mislead.
func (n *Node) blameFence(err *error) {
	if *err != nil {
		*err = cmp.Or(n.fence.Err(), *err)
	}
}

// UnlessFailed runs fn, which uses the log store. It returns early if the node fails; fn then stays blocked until Close.
func (n *Node) UnlessFailed(fn func() error) error {
	done := make(chan error, 1)
	n.calls.Go(func() { done <- fn() })
	select {
	case err := <-done:
		return err
	case <-n.fence.Tripped():
		return n.Failed()
	}
}

// Propose proposes an entry.
func (n *Node) Propose(session *client.Session, entry []byte, timeout time.Duration) (rs *dragonboat.RequestState, err error) {
	defer n.fenceOnPanic(&err)
	return n.raft.Propose(session, entry, timeout)
}

// ReadIndex starts a ReadIndex round. It gets at least two ticks, because dragonboat refuses less than one.
func (n *Node) ReadIndex(id base.GroupID, timeout time.Duration) (rs *dragonboat.RequestState, err error) {
	defer n.fenceOnPanic(&err)
	return n.raft.ReadIndex(RaftID(id), max(timeout, 2*n.cfg.Tick))
}

// RaftID returns the ID by which dragonboat knows a group. It is one higher than the group's ID, because dragonboat does not allow 0.
func RaftID(id base.GroupID) uint64 { return uint64(id) + 1 }

// GroupOf is the inverse of RaftID.
func GroupOf(group uint64) base.GroupID { return base.GroupID(group - 1) }

// LogDir returns where the raft log is, in the Dir of a Config.
func LogDir(fsys storage.FS, dir string) string { return fsys.PathJoin(dir, "log") }

// Leader returns the leader of a group as far as this node knows, and the term. replica is 0 if no leader is known.
func (n *Node) Leader(id base.GroupID) (replica, term uint64) {
	replica, term, known, err := n.raft.GetLeaderID(RaftID(id))
	if err != nil || !known {
		return 0, term
	}
	return replica, term
}

// SentCommit returns the highest commit index that this node has sent as the leader of a group.
func (n *Node) SentCommit(id base.GroupID) uint64 { return n.transport.SentCommit(RaftID(id)) }

// LastApplied returns an index up to which the local replica of a group has applied all entries, or 0 if no replica runs here. Unlike
// the state machine's index, it also counts the entries of elections and membership changes. It does not wait for an entry that is
// being applied.
func (n *Node) LastApplied(id base.GroupID) uint64 { return n.internals.lastApplied(RaftID(id)) }

// NodesSentCommitAbove returns the nodes to which this node has sent a commit index of the group that is higher than index.
func (n *Node) NodesSentCommitAbove(id base.GroupID, index uint64) (nodes []string) {
	for _, replica := range n.transport.ToldBeyond(RaftID(id), index) {
		nodes = append(nodes, n.NodeOf(id, replica))
	}
	return nodes
}

// hostID derives dragonboat's NodeHostID from the name of a node. dragonboat requires the form of a UUID.
func hostID(node string) string {
	var id [16]byte
	binary.BigEndian.PutUint64(id[:8], xxhash.Sum64String("1"+node))
	binary.BigEndian.PutUint64(id[8:], xxhash.Sum64String("2"+node))
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // version 8, RFC 9562
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// releaseOnFailure unblocks calls of the log store if the node fails before the returned function is
// called.
func (n *Node) releaseOnFailure() (done func()) {
	started := make(chan struct{})
	go func() {
		select {
		case <-n.fence.Tripped():
			n.logs.Release()
		case <-started:
		}
	}()
	return func() { close(started) }
}

// open starts the log store, the transport and dragonboat.
func (n *Node) open() (err error) {
	receiveFrom := n.oldLeasesExpiry()
	if err := n.syncExistingDirs(); err != nil {
		return err
	}
	n.logs, err = logstore.Open(logstore.Config{
		Dir: LogDir(n.cfg.FS, n.cfg.Dir), FS: n.cfg.FS, Logger: n.cfg.Logger, Fence: n.fence, Node: n.cfg.Node,
		MemTableBytes: max(n.cfg.LogBytes/4, 1), Durable: n.durable, Relieve: n.cfg.Store.FreeBallast, Findings: n.cfg.Store.Findings(),
		DiskFull: func() bool { return n.cfg.Store.Writable() != nil }, AfterSave: n.timers.afterSave,
		OnStall: n.announceStall, ClusterFormat: n.cfg.Store.ClusterFormat(),
	})
	if err != nil {
		return err
	}
	n.registry = transport.NewRegistry()
	if removed := n.cfg.OnRemoved; removed != nil {
		n.registry.OnRemoved = func(id uint64) { removed(GroupOf(id)) }
	}
	n.transport = transport.New(transport.Config{
		Network: n.cfg.Network, Logger: n.cfg.Logger, Fenced: n.fence.Down,
		SnapshotBytesPerSecond: n.cfg.SnapshotBytesPerSecond, DurableIndex: n.logs.DurableIndex, LastIndex: n.logs.LastIndex, OnDamaged: n.onDamaged,
		CheckSpace: n.cfg.Store.Writable, HasSpaceFor: n.cfg.Store.HasSpaceFor, Pacer: n.pacer,
		HasMemoryFor: n.acceptsEntries, WithholdsAck: n.withholdsAck, OnHeartbeat: n.keepLeader, OnConnect: n.resumeSending, OnDisconnect: n.replaceLeaders, OnSnapshotInterrupted: n.clearInterruptedTransfers,
		Contradicts: n.logs.Contradicts, OnFork: n.onFork, Leases: n.cfg.Leases, ReceiveFrom: receiveFrom, OnTransfer: n.Instruments.noteTransfer,
		OnStallNotice: n.timers.observeStall,
	})
	n.removeFlags()
	n.removeUnfinishedSnapshots()
	n.files = newHostFS(n.cfg.FS, n.filesDir(), n.fence)
	n.files.flush = n.cfg.Store.Sync
	n.files.closing = n.ctx.Done()
	hc := config.NodeHostConfig{
		NodeHostDir:    n.filesDir(),
		NodeHostID:     hostID(n.cfg.Node),
		RaftAddress:    n.cfg.Address,
		RTTMillisecond: uint64(n.cfg.Tick.Milliseconds()),
		// The queue to each peer is also bounded by count, but entries may be large.
		MaxSendQueueSize:    maxQueueBytes,
		MaxReceiveQueueSize: maxQueueBytes,
		Expert: config.ExpertConfig{
			LogDBFactory:        n.logs,
			TransportFactory:    n.transport,
			NodeRegistryFactory: n.registry,
			FS:                  n.files,
			Engine:              config.EngineConfig{ExecShards: logstore.StepWorkers, CommitShards: 2, ApplyShards: ApplyWorkers, SnapshotShards: 64, CloseShards: 4},
			LogDB:               config.GetTinyMemLogDBConfig(),
		},
	}
	hc.RaftEventListener = listener{onLeader: n.cfg.OnLeaderChange, counts: &n.Instruments, shards: n.shardsOf, last: map[uint64]uint64{}}
	hc.Expert.LogDB.Shards = logstore.StepWorkers // must divide ExecShards; the rest of the LogDB configuration is unused
	if n.cfg.Tune != nil {
		n.cfg.Tune(&hc)
	}
	err = n.logRoute.Open(n.cfg.Node, func() (err error) {
		n.raft, err = dragonboat.NewNodeHost(hc)
		return err
	})
	if err == nil && n.raft == nil {
		err = errors.New("raft did not start and gave no reason")
	}
	if n.blameFence(&err); err != nil {
		return errors.Join(fmt.Errorf("start raft: %w", err), n.logs.Close())
	}
	return n.attachInternals()
}

// attachInternals checks the private fields of the new NodeHost and starts to use them. On an error it closes the host.
func (n *Node) attachInternals() error {
	n.internals = internalsOf(n.raft)
	if err := checkPrivateFields(n.internals.host, privateFields()); err != nil {
		n.raft.Close() // also closes the log store
		return err
	}
	n.internals.sending = n.internals.field("transport", "mu")
	n.internals.listenToConnections(connectionEvents{n})
	n.outbox.set(n.internals.field("transport").Addr().Interface().(messageSender))
	close(n.opened)
	return nil
}

// durable waits until the effects of all entries that a replica has applied are on disk.
func (n *Node) durable(group, replica uint64) error {
	if m, found := n.stateMachines.Load(ReplicaID{Group: GroupOf(group), Replica: replica}); found {
		return m.(*StateMachine).Durable()
	}
	return n.cfg.Store.Sync()
}

// acceptsEntries reports whether a replica may accept more entries, which raft holds in memory until they are applied. Only committed
// entries count toward the limit: after a crash, a replica may not know that its entries are committed, and it learns that only
// from the next entry.
func (n *Node) acceptsEntries(group, replica uint64) bool {
	m, found := n.stateMachines.Load(ReplicaID{Group: GroupOf(group), Replica: replica})
	return !found || n.logs.CommittedBytesAfter(group, replica, m.(*StateMachine).Group.Index()) <= cmp.Or(n.cfg.MaxUnappliedBytes, maxUnappliedBytes)
}

// removeFlags removes dragonboat's flag files, because dragonboat does not start if they are corrupt, and recreates missing ones from
// its configuration. They are not needed to identify the directory, since the files IDENTITY and FORMAT do that.
func (n *Node) removeFlags() {
	for _, name := range []string{statusFile, idFile} {
		_ = n.cfg.FS.Remove(n.cfg.FS.PathJoin(n.filesDir(), name))
	}
}

// syncExistingDirs syncs the directories of notes and snapshots that exist at startup. An earlier process may have exited before it
// synced them, and dragonboat syncs only the directories that it creates.
func (n *Node) syncExistingDirs() error {
	notes, host := n.cfg.NotesDir, n.cfg.FS.PathJoin(n.filesDir(), hostDir)
	return diskio.SyncExistingDirs(n.cfg.FS, slices.Concat([]string{notes, n.filesDir(), host}, n.filesIn(notes, host), n.partitions())...)
}

// filesDir returns the NodeHostDir.
func (n *Node) filesDir() string { return filesDirIn(n.cfg.FS, n.cfg.Dir) }

func filesDirIn(fsys storage.FS, dir string) string { return fsys.PathJoin(dir, "host") }

// snapshotPauseFactor is how long a node pauses while it sends or receives snapshots, as a multiple of the time spent on them, so that
// callers notice little when a node joins. urgentSnapshotPauseFactor applies while shards lack replicas, when finishing early
// matters more. There is no pause while writes outpace a transfer; see paceTransfers.
const (
	snapshotPauseFactor       = 1
	urgentSnapshotPauseFactor = 0
)

// maxQueueBytes bounds the messages that wait to be sent to one peer, or to be processed by one
// replica.
const maxQueueBytes = 64 << 20

// ApplyWorkers is how many goroutines apply committed entries. A group whose entries wait for the disk holds up the groups that
// share its worker, on followers too. The number is small because a node has few groups, and each worker wakes up five times a
// second even when it is idle.
const ApplyWorkers = 4

// Watch fences the node when its store fails, and calls OnFail when the node fails. It returns after
// that, or when the node is closed. The owner runs it on a goroutine.
func (n *Node) Watch() {
	select {
	case <-n.cfg.Store.Fenced():
		n.fence.Trip(n.cfg.Store.Err())
	case <-n.fence.Tripped():
	case <-n.stop:
	}
	select {
	case <-n.stop: // errors during Close do not count as a failure of the node
		return
	default:
	}
	n.cfg.Logger.Error("raft has failed on this node", "error", n.fence.Err())
	if n.cfg.OnFail != nil {
		n.cfg.OnFail(n.fence.Err())
	}
}

// Close stops raft.
func (n *Node) Close() {
	n.outbox.set(nil)
	n.transport.StopDelayingCommits()
	n.cancel()
	// Compactions take the lock of a replica, which a write holds while it waits for disk space. So bound the wait for space.
	defer time.AfterFunc(2*closeTimeout, n.logs.StopWaiting).Stop()
	n.compaction.Wait()
	n.snapshotBeforeClose()
	close(n.stop)
	defer n.releaseOnFailure()() // only now: the fence must be down before blocked calls return
	n.logs.StopWaiting()
	n.files.guard.Retry(false)
	n.raft.Close()
	n.calls.Wait()
	n.files.freeing.Wait()
	_ = n.logs.Close() // does nothing if dragonboat has already closed the log store
	n.logRoute.Detach()
}

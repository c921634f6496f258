package transport

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/replication/internal/lease"
)

// DefaultMaxFrameBytes exceeds kvfsm.MaxCommandBytes, because an entry that does not fit into a frame could never be committed.
const DefaultMaxFrameBytes = 24 << 20

// writeTimeout is how long a peer may take to accept a batch or a piece of a chunk before it counts as gone.
const writeTimeout = 5 * time.Second

// idleTimeout is how long an accepted connection may stay open without delivering a complete frame. It must exceed the minute after
// which dragonboat closes an unused connection, because a batch sent on a connection that the receiver has closed is silently lost.
const idleTimeout = 3 * time.Minute

// Config configures a Transport.
type Config struct {
	Network mux.Network
	Logger  *slog.Logger // nil discards

	// MaxFrameBytes limits the frames that are sent and accepted; 0 means DefaultMaxFrameBytes. It must be the same on all nodes,
	// and large enough for an entry with the longest command, and for a chunk with its 2 MiB of data.
	MaxFrameBytes int

	// SnapshotBytesPerSecond limits the total bandwidth of all outgoing snapshots; 0 means no limit.
	SnapshotBytesPerSecond int64

	// DurableIndex returns the index of the last durable entry of a replica of this node; nil: it is
	// not known. A leader without other voters commits before its own fsync. Learners must not
	// learn of that commit index earlier, or they would serve reads of entries that may be lost.
	DurableIndex func(group, replica uint64) uint64

	// LastIndex returns the index of the last entry in the log of a replica of this node. A heartbeat
	// with a higher commit index means that the log has lost acknowledged entries, for which raft
	// would panic. The replica is then isolated, and OnDamaged is called once; it must not block.
	// nil: no check.
	LastIndex func(group, replica uint64) (last uint64, known bool)
	OnDamaged func(group, replica uint64, cause error)

	// Contradicts reports whether a replica of this node has committed an entry with a different term at an index. Messages with
	// such entries are dropped. If the sender considers its entry committed too, the history has forked, and OnFork is called; it
	// must not block. nil: no check.
	Contradicts func(group, replica, index, term uint64) bool
	OnFork      func(group, replica, index uint64)

	// CheckSpace returns an error if the disk of this node is too full to receive more of a snapshot;
	// nil: no check.
	CheckSpace func() error

	// Pacer slows down the writing of snapshots that are received; nil is full speed.
	Pacer *diskio.Pacer

	// HasSpaceFor reports whether the disk of this node has space for the given bytes of entries. If not, the entries are dropped
	// and the leader resends them later, so that a full disk does not fail the node. nil: no check.
	HasSpaceFor func(bytes int64) bool

	// HasMemoryFor reports whether a replica of this node has memory for more entries. If not, the entries are dropped and the leader
	// resends them later. This bounds the memory of a replica that applies entries more slowly than its leader commits them.
	// nil: no check.
	HasMemoryFor func(group, replica uint64) bool

	// WithholdsAck reports whether to drop an acknowledgement from a replica of this node, in order to slow its leader down.
	// nil: all are sent.
	WithholdsAck func(group, replica uint64) bool

	// OnHeartbeat is called for each heartbeat that is passed to Raft. It must not block. nil: not called.
	OnHeartbeat func(*raftpb.Message)
	// OnStallNotice is called for each StallNotice that arrives. It must not block. nil: not called.
	OnStallNotice func(group, replica uint64)

	// OnDisconnect is called when an incoming connection closes that has carried messages from leaders. leaders maps each of their
	// groups to the leader's replica ID. elect makes a replica of this node start an election. ctx is canceled when the host
	// closes, and OnDisconnect must then return. nil: not called.
	OnDisconnect func(ctx context.Context, leaders map[uint64]uint64, elect func(group, replica uint64))

	// OnTransfer is called when the election for a term is caused by a leadership transfer. nil: not called.
	OnTransfer func(group, term uint64)

	// OnConnect is called when a connection for messages was opened to an address. nil: not called.
	OnConnect func(address string)

	// OnSnapshotInterrupted is called when a snapshot transfer to a replica of this node was interrupted, before another transfer to that
	// replica is admitted. nil: not called.
	OnSnapshotInterrupted func(group, replica uint64)

	// Leases delays incoming messages to keep the promises of read leases; nil without them.
	Leases *lease.Keeper
	// ReceiveFrom is the time before which no messages are read. A restarted node uses it to wait out the read leases that it may
	// have granted before.
	ReceiveFrom time.Time

	// Fenced reports whether the node has failed, after which nothing is sent. It is called for each
	// write; nil: never.
	Fenced func() bool
}

func (c Config) withDefaults() Config {
	c.MaxFrameBytes = cmp.Or(c.MaxFrameBytes, DefaultMaxFrameBytes)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Fenced == nil {
		c.Fenced = func() bool { return false }
	}
	if c.HasSpaceFor == nil {
		c.HasSpaceFor = func(int64) bool { return true }
	}
	if c.HasMemoryFor == nil {
		c.HasMemoryFor = func(uint64, uint64) bool { return true }
	}
	if c.CheckSpace == nil {
		c.CheckSpace = func() error { return nil }
	}
	return c
}

// maxSnapshots is the maximum number of concurrent outgoing snapshot transfers. More would only slow one another down.
const maxSnapshots = 2

// dialTimeout bounds the time to open a connection. Meanwhile, the messages for the peer wait in its queue.
const dialTimeout = 5 * time.Second

// maxPooledBytes is the size of the largest buffer that is pooled. Longer batches are rare.
const maxPooledBytes = 4 << 20

// Errors of the sending side.
var (
	// ErrFenced is returned for every attempt to send once the node is fenced.
	ErrFenced = errors.New("the node is fenced and sends nothing")
	// ErrTooManySnapshots is returned for a snapshot transfer beyond maxSnapshots. Dragonboat retries later, but treats the error as
	// a failure of the peer, and may send it no messages for up to 1.5 s. So callers should not add more replicas at once than
	// maxSnapshots.
	ErrTooManySnapshots = errors.New("too many snapshots are being sent")
)

// Transport carries the Raft traffic of one node. It is safe for concurrent use. Pass it as config.ExpertConfig.TransportFactory.
type Transport struct {
	cfg         Config
	limiter     *diskio.Limiter
	snapshots   chan struct{} // one slot for each outgoing stream
	sending     base.BusyTime // the time during which any snapshot was being sent
	buffers     sync.Pool     // of *[]byte, for outgoing batches
	warnings    mux.LogLimit
	stats       counters
	told        toldCommits
	sentCommits [maxGroups]atomic.Uint64 // by group: the highest commit index sent to a peer
	isolated    [maxGroups]atomic.Uint64 // by group: the replica of this node that is isolated; 0 = none
	responses   [maxGroups]response      // by group
	elections   [maxGroups]electionState // by group
	followers   followers
	incoming    incomingSnapshots
	began       time.Time

	expectedUntil [maxGroups]atomic.Int64 // by group, since began: see ExpectCommits
	closing       atomic.Bool             // see StopDelayingCommits
}

// maxGroups bounds the numbers that dragonboat uses for groups, which start at 1.
const maxGroups = uint64(base.LastGroup) + 2

// SentCommit returns the highest commit index that this node has sent as leader of a group. No other
// replica has applied later entries of its term.
func (t *Transport) SentCommit(group uint64) uint64 {
	if group >= maxGroups {
		return 0
	}
	return t.sentCommits[group].Load()
}

// Forget drops the state of a group whose replica has been removed from this node.
func (t *Transport) Forget(group uint64) {
	t.told.forget(group)
	if group < maxGroups {
		t.sentCommits[group].Store(0)
		t.elections[group].skipped.Store(0)
	}
}

// recordCommits lowers the commit indexes of outgoing messages to DurableIndex, and records them in sentCommits and told. It is
// called concurrently, by one goroutine for each peer.
func (t *Transport) recordCommits(messages []raftpb.Message) {
	for i := range messages {
		m := &messages[i]
		if (m.Type != raftpb.Replicate && m.Type != raftpb.Heartbeat) || m.ShardID >= maxGroups {
			continue
		}
		sent := &t.sentCommits[m.ShardID]
		old := sent.Load()
		if m.Commit > old && t.cfg.DurableIndex != nil {
			m.Commit = min(m.Commit, t.cfg.DurableIndex(m.ShardID, m.From))
		}
		t.told.recordSent(m)
		for m.Commit > old && !sent.CompareAndSwap(old, m.Commit) {
			old = sent.Load()
		}
	}
}

// response is the latest response of a follower to entries from this node. The two fields may briefly belong to different
// responses. That is harmless, because they are used only to explain why a write was slow.
type response struct {
	replica atomic.Uint64
	at      atomic.Int64 // since Transport.began
}

// noteResponses records which replica has responded last. It is called before Raft sees the messages.
func (t *Transport) noteResponses(messages []raftpb.Message) {
	for i := range messages {
		if m := &messages[i]; m.Type == raftpb.ReplicateResp && m.ShardID < maxGroups {
			r := &t.responses[m.ShardID]
			r.replica.Store(m.From)
			r.at.Store(int64(time.Since(t.began)))
		}
	}
}

// LastResponse returns the replica of a group that last responded to entries from this node, and how long ago. replica is 0 if
// none has responded.
func (t *Transport) LastResponse(group uint64) (replica uint64, ago time.Duration) {
	if group >= maxGroups {
		return 0, 0
	}
	r := &t.responses[group]
	return r.replica.Load(), time.Since(t.began) - time.Duration(r.at.Load())
}

// New returns a Transport, which is idle until a NodeHost starts with it.
func New(cfg Config) *Transport {
	t := &Transport{cfg: cfg.withDefaults(), snapshots: make(chan struct{}, maxSnapshots), began: time.Now()}
	t.followers.began = t.began
	t.limiter = diskio.NewLimiter(t.cfg.SnapshotBytesPerSecond)
	t.buffers.New = func() any { return new([]byte) }
	return t
}

// Create implements config.TransportFactory.
func (t *Transport) Create(nh config.NodeHostConfig, messages raftio.MessageHandler, chunks raftio.ChunkHandler) raftio.ITransport {
	open, end := context.WithCancel(context.Background())
	return &hostTransport{
		Transport: t, deployment: nh.GetDeploymentID(), messages: messages, chunks: chunks,
		repeater: newTimeoutNowRepeater(messages), ctx: open, cancel: end,
	}
}

// maxAddressBytes is the longest address; a DNS name has at most 253 bytes.
const maxAddressBytes = 300

// Validate implements config.TransportFactory. The Network defines the form of
// addresses.
func (*Transport) Validate(addr string) bool { return addr != "" && len(addr) <= maxAddressBytes }

// counters count what a Transport has done since New.
type counters struct {
	framesIn, framesOut, bytesIn, bytesOut atomic.Uint64
	batchesIn, batchesOut                  atomic.Uint64 // batches of messages; a batch that is split into several frames counts once
	chunksIn, chunksOut                    atomic.Uint64 // of snapshots
	payloadOut                             atomic.Uint64 // bytes of entries and snapshots
	snapshotsOut                           atomic.Uint64 // bytes of snapshots
	dropped                                atomic.Uint64 // messages that were not sent or not delivered
	faults                                 atomic.Uint64 // connections that were closed for invalid input
	snapshotsRefused                       atomic.Uint64 // outgoing transfers refused because of maxSnapshots
}

// Sent returns how many bytes of entries and snapshots, and how many chunks of snapshots, were sent.
func (t *Transport) Sent() (bytes, chunks uint64) {
	return t.stats.payloadOut.Load(), t.stats.chunksOut.Load()
}

// SnapshotSendStats returns statistics about outgoing snapshot transfers: the total time during which any was running, the time spent
// waiting for SnapshotBytesPerSecond, and the bytes sent.
func (t *Transport) SnapshotSendStats() (sending, limited time.Duration, bytes uint64) {
	return t.sending.Total(), t.limiter.Waited(), t.stats.snapshotsOut.Load()
}

// warn logs a fault of a peer, unless one was logged shortly before.
func (t *Transport) warn(message string, conn net.Conn, err error) {
	if skipped, ok := t.warnings.Allow(nil, time.Now()); ok {
		t.cfg.Logger.Warn(message, "peer", conn.RemoteAddr().String(), "error", err, "skipped", skipped)
	}
}

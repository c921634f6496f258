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

// DefaultMaxFrameBytes is more than kvfsm.MaxCommandBytes: what fits in no frame is never decided.
const DefaultMaxFrameBytes = 24 << 20

// writeTimeout is how long a peer may take to accept a batch or a piece of a chunk before it counts as gone.
const writeTimeout = 5 * time.Second

// idleTimeout is how long an accepted connection may stay without a whole frame. It must exceed the minute after
// which dragonboat closes an unused connection: a batch sent on one that the peer has closed is lost unnoticed.
const idleTimeout = 3 * time.Minute

// Config is what a Transport needs to know.
type Config struct {
	Network mux.Network
	Logger  *slog.Logger // nil discards

	// MaxFrameBytes limits the frames sent and accepted; 0 is
	// DefaultMaxFrameBytes. It must be the same on all nodes and hold an
	// entry of the longest command and a chunk, whose data are 2 MiB.
	MaxFrameBytes int

	// SnapshotBytesPerSecond caps what all outgoing snapshots take together;
	// 0 is no cap.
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

	// Contradicts reports whether a replica of this node knows another entry to be committed at an index. Messages with such
	// entries are dropped. OnFork is called for each that the sender knows to be committed too; it must not block. nil: no check.
	Contradicts func(group, replica, index, term uint64) bool
	OnFork      func(group, replica, index uint64)

	// CheckSpace returns an error if the disk of this node is too full to receive more of a snapshot;
	// nil: no check.
	CheckSpace func() error

	// Pacer slows down the writing of snapshots that are received; nil is full speed.
	Pacer *diskio.Pacer

	// HasSpaceFor reports whether the disk of this node has space for so many bytes of entries. Other
	// entries are dropped, and the leader sends them again; so a full disk does not fail the node.
	// nil: no check.
	HasSpaceFor func(bytes int64) bool

	// Keeps reports whether a replica of this node has memory for more entries. Others are dropped, and the
	// leader sends them again: so a replica that applies slower than its leader commits takes no more than that.
	// nil: no check.
	Keeps func(group, replica uint64) bool

	// WithholdsAck reports whether to drop an acknowledgement of a replica of this node, which slows its leader down.
	// nil: all are sent.
	WithholdsAck func(group, replica uint64) bool

	// OnHeartbeat is called for each heartbeat that is passed to Raft. It must not block. nil: not called.
	OnHeartbeat func(*raftpb.Message)
	// OnStallNotice is called for each StallNotice that arrives. It must not block. nil: not called.
	OnStallNotice func(group, replica uint64)

	// OnDisconnect is called when a connection ends over which leaders have sent, with these: their
	// replicas by group. elect has a replica of this node start an election. ctx ends when the host
	// closes; OnDisconnect must return then. nil: not called.
	OnDisconnect func(ctx context.Context, leaders map[uint64]uint64, elect func(group, replica uint64))

	// OnTransfer is called when the leader of a term is being elected because its predecessor hands over. nil: not called.
	OnTransfer func(group, term uint64)

	// OnConnect is called when a connection for messages was opened to an address. nil: not called.
	OnConnect func(address string)

	// OnCopyCut is called when the copy for a replica of this node has ended halfway, before another one is admitted. nil: not called.
	OnCopyCut func(group, replica uint64)

	// Leases delays incoming messages to keep the promises of read leases; nil without them.
	Leases *lease.Keeper
	// ReceiveFrom is the time before which no message is received.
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
	if c.Keeps == nil {
		c.Keeps = func(uint64, uint64) bool { return true }
	}
	if c.CheckSpace == nil {
		c.CheckSpace = func() error { return nil }
	}
	return c
}

// maxSnapshots is how many snapshots are sent at once. More would only slow one another down.
const maxSnapshots = 2

// dialTimeout bounds the opening of a connection. While one is opened the
// messages for the peer wait in its queue.
const dialTimeout = 5 * time.Second

// maxPooledBytes is the size of the largest buffer that is pooled. Longer batches are rare.
const maxPooledBytes = 4 << 20

// Errors of the sending side.
var (
	// ErrFenced is returned for everything that a failed node is to send.
	ErrFenced = errors.New("the node is fenced and sends nothing")
	// ErrTooManySnapshots is returned for the snapshot over the limit.
	// Dragonboat retries later, but treats it as a failure of the peer and may send it no messages
	// for up to 1.5 s. So no more replicas should be added at once than there may be snapshots.
	ErrTooManySnapshots = errors.New("too many snapshots are being sent")
)

// Transport carries the raft traffic of one node. It is safe for concurrent
// use, and what goes into config.ExpertConfig.TransportFactory.
type Transport struct {
	cfg         Config
	limiter     *diskio.Limiter
	snapshots   chan struct{} // one slot for each outgoing stream
	sending     base.BusyTime // of these streams
	buffers     sync.Pool     // of *[]byte, for outgoing batches
	warnings    mux.LogLimit
	stats       counters
	told        toldCommits
	sentCommits [maxGroups]atomic.Uint64 // by group: the highest commit index sent to a peer
	isolated    [maxGroups]atomic.Uint64 // by group: the replica of this node that is isolated; 0 = none
	responses   [maxGroups]response      // by group
	elections   [maxGroups]electionState // by group
	followers   followers
	incoming    incomingCopies
	began       time.Time

	expectedUntil [maxGroups]atomic.Int64 // by group, since began: see ExpectCommits
	closing       atomic.Bool             // see StopDelayingCommits
}

// maxGroups bounds the numbers that raft has for groups, which begin with 1.
const maxGroups = uint64(base.LastGroup) + 2

// SentCommit returns the highest commit index that this node has sent as leader of a group. No other
// replica has applied later entries of its term.
func (t *Transport) SentCommit(group uint64) uint64 {
	if group >= maxGroups {
		return 0
	}
	return t.sentCommits[group].Load()
}

// Forget drops what is known of a group that has no replica on this node any more.
func (t *Transport) Forget(group uint64) {
	t.told.forget(group)
	if group < maxGroups {
		t.sentCommits[group].Store(0)
		t.elections[group].skipped.Store(0)
	}
}

// recordCommits updates sentCommits and told before a batch is sent, and lowers commit indexes to DurableIndex.
// One goroutine for each peer calls it.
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
		t.told.tell(m)
		for m.Commit > old && !sent.CompareAndSwap(old, m.Commit) {
			old = sent.Load()
		}
	}
}

// response is the latest response of a follower to entries that this node has sent it. The two parts
// may be of different responses for a moment: it only explains why a write was slow.
type response struct {
	replica atomic.Uint64
	at      atomic.Int64 // since Transport.began
}

// noteResponses records which replica has answered. It is called before the raft engine sees the messages.
func (t *Transport) noteResponses(messages []raftpb.Message) {
	for i := range messages {
		if m := &messages[i]; m.Type == raftpb.ReplicateResp && m.ShardID < maxGroups {
			r := &t.responses[m.ShardID]
			r.replica.Store(m.From)
			r.at.Store(int64(time.Since(t.began)))
		}
	}
}

// LastResponse returns the replica of a group that has answered this node last, and how long ago; 0 if
// none has.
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
	batchesIn, batchesOut                  atomic.Uint64 // of messages; one that is split counts once
	chunksIn, chunksOut                    atomic.Uint64 // of snapshots
	payloadOut                             atomic.Uint64 // bytes of entries and snapshots
	snapshotsOut                           atomic.Uint64 // bytes of snapshots
	dropped                                atomic.Uint64 // messages that were not sent or not delivered
	faults                                 atomic.Uint64 // connections that were closed for invalid input
	snapshotsRefused                       atomic.Uint64 // because too many were being sent
}

// Sent returns how many bytes of entries and snapshots, and how many chunks of snapshots, were sent.
func (t *Transport) Sent() (bytes, chunks uint64) {
	return t.stats.payloadOut.Load(), t.stats.chunksOut.Load()
}

// SentCopies returns for how long snapshots were sent, for how much of that they have waited for SnapshotBytesPerSecond, and
// their size.
func (t *Transport) SentCopies() (sending, limited time.Duration, bytes uint64) {
	return t.sending.Total(), t.limiter.Waited(), t.stats.snapshotsOut.Load()
}

// warn logs a fault of a peer, unless one was logged shortly before.
func (t *Transport) warn(message string, conn net.Conn, err error) {
	if skipped, ok := t.warnings.Allow(nil, time.Now()); ok {
		t.cfg.Logger.Warn(message, "peer", conn.RemoteAddr().String(), "error", err, "skipped", skipped)
	}
}

package harness

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/programs/common/childprocess"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/security"
	"github.com/distributedcache/cache/storage"
)

// Call is a question to a node.
type Call struct {
	Do      Kind             // Get, Put, which deletes too, or one of those below
	Write   base.Write       `json:",omitzero"` // or the key to read
	Read    base.ReadOptions `json:",omitzero"`
	Range   base.Range       `json:",omitzero"` // of askWatch and askScan
	Timeout time.Duration    // 0 = that of the caller
}

// Further questions.
const (
	askReady    Kind = "ready"    // returns when the node answers for all shards
	askCurrent  Kind = "current"  // an error unless all replicas of the node can be read: a node is ready by what others have, too
	askDescribe Kind = "describe" // the nodes and the shards as this node sees them, and the number of moves that are left
	askHeap     Kind = "heap"     // how much of the heap is in use, after a collection
	askWatch    Kind = "watch"    // the next events of a range
	askScan     Kind = "scan"     // its items
)

// Answer is the answer of the node.
type Answer struct {
	Value   []byte
	Version base.Version
	Failed  bool
	Outcome base.Outcome
	Found   base.Version // with Mismatch
	// Mismatch says that a condition did not hold; the other two, which error it is.
	Mismatch, Unavailable, Indeterminate bool

	Text      string
	Nodes     []base.NodeInfo
	Shards    []base.ShardInfo
	Moves     int // that are left
	HeapBytes int64
	Events    []CursorEvent
	Items     []base.Item
}

// control answers for a node.
type control struct {
	n *node.Node
}

func (c *control) answer(ctx context.Context, call Call) (a Answer, err error) {
	if call.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, call.Timeout)
		defer cancel()
	}
	switch call.Do {
	case Get:
		it, err := c.n.Get(ctx, call.Write.Key, call.Read)
		if !errors.Is(err, base.ErrNotFound) {
			a.fill(err)
		}
		a.Value, a.Version = it.Value, it.Version
	case Put:
		version, err := c.n.Write(ctx, call.Write, base.RequestID{})
		a.fill(err)
		a.Version = version
	case askReady:
		err = c.n.Ready(ctx)
	case askCurrent:
		if !c.n.Current() {
			err = errors.New("some replicas are catching up")
		}
	case askDescribe:
		err = c.describe(ctx, &a)
	case askHeap:
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		a.HeapBytes = int64(stats.HeapAlloc)
	case askWatch:
		a.Events, err = c.watch(ctx, call)
	case askScan:
		a.Items, err = c.scan(ctx, call)
	default:
		err = errors.New("no such question: " + string(call.Do))
	}
	return a, err
}

func (c *control) describe(ctx context.Context, a *Answer) (err error) {
	if a.Nodes, err = c.n.Nodes(ctx); err != nil {
		return err
	}
	if a.Shards, err = c.n.Shards(ctx); err != nil {
		return err
	}
	plan, err := c.n.Rebalance(ctx)
	a.Moves = len(plan.Moves)
	return err
}

func (a *Answer) fill(err error) {
	if err == nil {
		return
	}
	a.Failed, a.Text = true, err.Error()
	a.Unavailable, a.Indeterminate = errors.Is(err, base.ErrUnavailable), errors.Is(err, base.ErrIndeterminate)
	if e, ok := errors.AsType[*base.Error](err); ok {
		a.Outcome = e.Outcome
	}
	if mismatch, ok := errors.AsType[*base.VersionError](err); ok {
		a.Mismatch, a.Found = true, mismatch.Have
	}
}

// nodeCommand is the first argument of a process with a node.
const nodeCommand = "node"

// NodeMain is the life of such a process. It returns at once in any other.
func NodeMain() { childprocess.Main(nodeCommand, runNode) }

// runNode opens a node, which answers questions until there are no more. A question that comes too early is refused.
func runNode(cfg processConfig) error {
	var opened atomic.Pointer[control]
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		childprocess.Serve(func(ctx context.Context, call Call) (Answer, error) {
			if c := opened.Load(); c != nil {
				return c.answer(ctx, call)
			}
			return Answer{}, errors.New("the node is not open yet")
		})
	}()
	n, err := node.Open(ctx, cfg.node())
	if err != nil {
		return err
	}
	opened.Store(&control{n: n})
	<-ctx.Done()
	return n.Close()
}

// node returns the configuration of the node.
func (cfg *processConfig) node() node.Config {
	member := &node.ClusterConfig{
		Addr: cfg.Addr, Advertise: cfg.Addr, Peers: cfg.Peers, Name: "harness", Expect: cfg.Expect, Replication: 3,
		Insecure: cfg.Certs.CertFile == "", DeadNodeGrace: cfg.Grace,
		Raft: replication.RaftConfig{MaxClockOffset: 500 * time.Millisecond, SnapshotEntries: 5000, KeepEntries: 500, ReadLeases: cfg.ReadLeases},
	}
	whole := node.Config{
		Dir: filepath.Join(cfg.Dir, "data"), NodeID: cfg.Node, Shards: cfg.Shards, Limits: base.DefaultLimits(),
		Logger:  slog.New(slog.NewTextHandler(logTo(), nil)),
		Storage: storage.Config{DiskReserveBytes: -1, MemTableBytes: 4 << 20},
		Cluster: member,
	}
	if cfg.Sealed {
		whole.Storage.Keys = testkit.Keys(1)
		whole.Audit = &node.AuditConfig{Dir: cfg.auditDir(), Writes: true}
	}
	if !member.Insecure {
		member.TLS = security.TLS{CertFile: cfg.Certs.CertFile, KeyFile: cfg.Certs.KeyFile, CAFile: cfg.Certs.CAFile}
	}
	return whole
}

func (cfg *processConfig) auditDir() string { return filepath.Join(cfg.Dir, "audit") }

// logTo is where a process logs to.
func logTo() io.Writer {
	if os.Getenv(logEnv) != "" {
		return os.Stderr
	}
	return io.Discard
}

// logEnv set to anything has the processes log to standard error.
const logEnv = "HARNESS_LOG"

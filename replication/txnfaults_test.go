package replication

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

var faultRounds = flag.Int("txnfaultrounds", 1, "how often every step of a transaction meets every fault")

// Shards and nodes of a faultBench. The coordinator has no replicas, so each of its steps is a
// request to another node, which can be held.
const (
	anchorShard      base.ShardID = 0
	participantShard base.ShardID = 1
	coordinatorNode               = 3
	faultTxns                     = 7                      // in a cell
	leastHeld                     = 4                      // of them must be at the step when the fault comes,
	heldAlone                     = 300 * time.Millisecond // unless the others share an entry that is held

	// askTimeout is the timeout of a request to one node, before the next is tried.
	askTimeout = 100 * time.Millisecond
)

// stopPoint is a step of a transaction, on its anchor or on another shard.
type stopPoint struct {
	name     string
	kind     logentry.StepKind
	onAnchor bool
	refused  bool // for transactions that are refused
}

func stopPoints() []stopPoint {
	return []stopPoint{
		{name: "prepare", kind: logentry.StepPrepare},
		{name: "decide", kind: logentry.StepDecide, onAnchor: true},
		{name: "commit on a participant", kind: logentry.StepCommit},
		{name: "forget", kind: logentry.StepDropRecords, onAnchor: true},
		{name: "refuse", kind: logentry.StepRefuse, onAnchor: true, refused: true},
		{name: "abort on a participant", kind: logentry.StepAbort, refused: true},
	}
}

type faultKind string

const (
	killed faultKind = "killed"
	paused faultKind = "paused past the deadline"
	cutOff faultKind = "cut off"
)

type victim string

const (
	theCoordinator victim = "coordinator"
	theParticipant victim = "participant"
	theAnchor      victim = "anchor"
)

// TestEveryStepMeetsEveryFault holds transactions at each of their steps, before the request
// reaches its shard or before the answer returns. Then it kills, suspends or isolates the
// coordinator, or the leader of a participant or of the anchor. What callers were told must be
// true, and all transactions must end once the deadline has passed.
func TestEveryStepMeetsEveryFault(t *testing.T) {
	testkit.CITier(t)
	testkit.NotShort(t)
	for _, fault := range []faultKind{killed, paused, cutOff} {
		t.Run(string(fault), testkit.Bubble(func(t *testing.T) { newFaultBench(t, false).cells(fault, 1) }))
		t.Run(string(fault)+" with shared entries", testkit.Bubble(func(t *testing.T) { newFaultBench(t, true).cells(fault, 3) }))
	}
}

// cells runs one of each oneOf cells in a row, in every round. Independent draws could leave only cells in which nothing is applied.
func (b *faultBench) cells(fault faultKind, oneOf int) {
	if testing.Short() {
		oneOf *= 3
	}
	endWatches := b.follow(b.ctx, testkit.Fork(b.rng), b.wholeTxn)
	passed, chosen := 0, 0
	for range *faultRounds {
		for _, at := range stopPoints() {
			for _, who := range []victim{theCoordinator, theParticipant, theAnchor} {
				if passed%oneOf == 0 {
					chosen = passed + b.rng.IntN(oneOf)
				}
				if passed++; passed-1 != chosen {
					continue
				}
				b.cell(at, fault, who)
				if b.t.Failed() {
					return
				}
			}
		}
	}
	endWatches()
	b.agree()
	if b.steps < b.txns/2 {
		b.t.Errorf("only %d of %d transactions were held: the test proves too little", b.steps, b.txns)
	}
	b.t.Logf("%d cells, %d transactions: %d applied, %d not applied, %d unknown of which %d were applied; %d steps were held",
		b.count, b.txns, b.outcomes[base.OutcomeApplied], b.outcomes[base.OutcomeNotApplied], b.outcomes[base.OutcomeUnknown], b.unknownApplied, b.steps)
}

// faultBench is a cluster whose nodes lose power, hang and are isolated, under a clock that only
// the test advances.
type faultBench struct {
	*cluster
	ctx    context.Context
	rng    *rand.Rand
	ghosts sync.WaitGroup // nodes that have lost power

	mu     sync.Mutex // protects outage and keysOf
	outage *outage
	keysOf map[string]int // how many keys a transaction writes, by its value

	sharing bool // commands share entries as always, else each may have its own

	count, txns, steps, unknownApplied int // count is the number of cells
	outcomes                           map[base.Outcome]int
}

// outage is a node that no request reaches or leaves.
type outage struct {
	node    string
	over    chan struct{} // closed at the end
	hangs   bool          // requests wait for the end
	refused chan struct{} // one element for each refused request
}

func newFaultBench(t *testing.T, sharing bool) *faultBench {
	b := &faultBench{cluster: newCluster(t, 4), ctx: testkit.Context(t), outcomes: map[base.Outcome]int{}, sharing: sharing}
	b.keysOf = map[string]int{}
	if !sharing {
		b.full = 1
	}
	b.rng = testkit.Rand(t)
	t.Cleanup(b.ghosts.Wait)
	b.clock = testkit.NewClock(time.Time{})
	for _, n := range b.nodes {
		n.fs = testdisk.NewCrashFS()
	}
	b.found(onFirst)
	for i := range b.nodes {
		b.watch(i)
	}
	for i := range coordinatorNode {
		b.waitCurrent(i)
	}
	return b
}

func onFirst(base.ShardID) []int { return []int{0, 1, 2} }

// watch applies outages to the requests of a node.
func (b *faultBench) watch(i int) {
	fn := passFn(func(ctx context.Context, from, to string) error {
		b.mu.Lock()
		o := b.outage
		b.mu.Unlock()
		if o == nil || from != o.node && to != o.node {
			return nil
		}
		if !o.hangs {
			select {
			case o.refused <- struct{}{}:
			default:
			}
			return fmt.Errorf("%w: %s is cut off", base.ErrUnavailable, o.node)
		}
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		select {
		case <-o.over:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%w: %s hangs", base.ErrUnavailable, o.node)
		}
	})
	b.nodes[i].remote.passing.Store(&fn)
}

// begin makes a node unreachable, until the function that it returns is called.
func (b *faultBench) begin(i int, hangs bool) (o *outage, end func()) {
	o = &outage{node: b.peers[i].Node, over: make(chan struct{}), hangs: hangs, refused: make(chan struct{}, 1)}
	set := func(o *outage) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.outage = o
	}
	set(o)
	b.net.Isolate(b.peers[i].Address)
	return o, func() {
		set(nil)
		close(o.over)
		b.net.Heal()
	}
}

// crash cuts the power of a node. Part of what it had not synced is lost.
func (b *faultBench) crash(i int) {
	n := b.nodes[i]
	b.cluster.mu.Lock()
	host, store := n.host, n.store
	n.host, n.store = nil, nil
	b.cluster.mu.Unlock()
	n.remote.unreachable.Store(true)
	_ = n.endpoint.Close()
	n.fs = n.fs.(testdisk.CrashFS).Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * b.rng.IntN(3), RNG: testkit.Fork(b.rng)})
	b.ghosts.Go(func() {
		host.Close()
		_ = store.Close()
	})
}

func (b *faultBench) restart(i int) {
	b.t.Helper()
	b.start(i)
	b.watch(i)
	if i < coordinatorNode {
		b.startReplicas(i, onFirst)
		b.waitCurrent(i)
	}
}

// place gives each of the first shards a leader of its own.
func (b *faultBench) place() {
	b.t.Helper()
	for shard := range base.ShardID(coordinatorNode) {
		testkit.Eventually(b.t, time.Minute, fmt.Sprintf("node %d to lead shard %d", shard, shard), func() bool {
			h := b.hostOf(int(shard))
			if h.log.Leads(shard) {
				return true
			}
			for i := range coordinatorNode {
				if b.hostOf(i).log.Leads(shard) {
					_ = b.hostOf(i).TransferLeader(b.ctx, shard.OwnGroup(), uint64(shard+1))
				}
			}
			return false
		})
	}
}

// hold stops the steps of the coordinator at a point.
type hold struct {
	at      stopPoint
	release chan struct{}
	free    func()     // closes release; further calls do nothing
	mu      sync.Mutex // protects the rest
	rng     *rand.Rand
	held    map[base.RequestID]bool // transactions
	before  map[string]bool         // entries that were stopped before they reached their shard
}

func (h *hold) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.held)
}

// reached returns whether enough transactions are at the step. If they share entries, a held entry
// may hold other transactions too, and no more may come. Commit records are always deleted together,
// and those that come later wait until the first are gone.
func (h *hold) reached(sharing bool) func() bool {
	sharing = sharing || h.at.kind == logentry.StepDropRecords
	last, since := 0, time.Now()
	return func() bool {
		n := h.count()
		if n != last {
			last, since = n, time.Now()
		}
		return n >= leastHeld || sharing && n > 0 && time.Since(since) > heldAlone
	}
}

// asks reports whether an entry was stopped before it reached its shard.
func (h *hold) asks() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, before := range h.before {
		if before {
			return true
		}
	}
	return false
}

// stops reports whether an entry has a step that is to be stopped, on the way to its shard or back.
func (h *hold) stops(q *transport.Request, back bool) bool {
	if q.Kind != transport.Propose || (base.ShardID(q.Group) == anchorShard) != h.at.onAnchor {
		return false
	}
	e, err := logentry.DecodeEntry(q.Bytes)
	if err != nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	id := fmt.Sprint(q.Group, " ", e.Origin, " ", e.Sequence)
	found := false
	for i := range e.Commands {
		s := &e.Commands[i].Step
		if s.Kind != h.at.kind {
			continue
		}
		if _, asked := h.before[id]; !asked && !back {
			h.before[id] = h.rng.IntN(2) == 0
		}
		if found = h.before[id] != back; found {
			for _, txn := range append(e.Commands[i].DropRecords, s.Txn) {
				h.held[txn] = true
			}
		}
	}
	return found
}

func (b *faultBench) arm(at stopPoint) *hold {
	h := &hold{at: at, release: make(chan struct{}), rng: testkit.Fork(b.rng), held: map[base.RequestID]bool{}, before: map[string]bool{}}
	h.free = sync.OnceFunc(func() { close(h.release) })
	r := b.nodes[coordinatorNode].remote
	asking := func(q *transport.Request) {
		if h.stops(q, false) {
			<-h.release
		}
	}
	asked := askedFn(func(q *transport.Request, err error) error {
		if err == nil && h.stops(q, true) {
			<-h.release
		}
		return err
	})
	r.asking.Store(&asking)
	r.asked.Store(&asked)
	return h
}

// agree checks that all replicas are equal, in every space.
func (b *faultBench) agree() {
	b.t.Helper()
	for shard := range base.ShardID(testShards) {
		testkit.Eventually(b.t, time.Minute, fmt.Sprintf("equal replicas of shard %d", shard), func() bool {
			var first []byte
			for i := range coordinatorNode {
				sn, err := b.nodes[i].store.NewSnapshot()
				if err != nil {
					b.t.Fatal(err)
				}
				info, err := sn.Export(b.ctx, shard, new(bytes.Buffer))
				sn.Close()
				if err != nil {
					b.t.Fatal(err)
				}
				if i == 0 {
					first = info.Digest[:]
				} else if !bytes.Equal(first, info.Digest[:]) {
					return false
				}
			}
			return true
		})
	}
}

// quiet waits until no node has locks or outcomes. It advances the clock meanwhile: a transaction
// whose deadline has passed may have begun again with a later one, and been stopped again.
func (b *faultBench) quiet(what string, nodes ...int) {
	b.t.Helper()
	left := ""
	defer func() {
		if b.t.Failed() {
			b.t.Log("left: ", left)
		}
	}()
	testkit.Eventually(b.t, time.Minute, "the end of all transactions: "+what, func() bool {
		left = ""
		b.clock.Advance(inflight.LockTimeout / 100)
		for _, i := range nodes {
			for _, g := range b.hostOf(i).Shards {
				r := g.Replica()
				outcomes, err := []*kvfsm.CommitRecord(nil), error(nil)
				if r != nil {
					outcomes, err = r.Machine.CommitRecords(1)
				}
				if err != nil || r == nil || len(outcomes)+len(r.Machine.Prepared()) > 0 {
					left = fmt.Sprintf("node %d, shard %d: %v, %v", i, g.ID, outcomes, err)
					if r != nil {
						for _, by := range r.Machine.Prepared() {
							left += fmt.Sprintf("; held for %v, until %v from now", by, by.Deadline.Time().Sub(b.clock.Now()))
						}
					}
					return false
				}
			}
		}
		return true
	})
}

// others returns the nodes with replicas, without one.
func others(i int) (nodes []int) {
	for j := range coordinatorNode {
		if j != i {
			nodes = append(nodes, j)
		}
	}
	return nodes
}

// replaced waits until the shards that a node led have other leaders.
func (b *faultBench) replaced(i int) {
	b.t.Helper()
	for shard := range base.ShardID(testShards) {
		testkit.Eventually(b.t, time.Minute, fmt.Sprintf("another leader of shard %d", shard), func() bool {
			for _, j := range others(i) {
				if b.hostOf(j).log.Leads(shard) {
					return true
				}
			}
			return false
		})
	}
}

func outcomeOf(err error) base.Outcome {
	var e *base.Error
	switch {
	case err == nil:
		return base.OutcomeApplied
	case errors.As(err, &e):
		return e.Outcome
	default:
		return base.OutcomeUnknown
	}
}

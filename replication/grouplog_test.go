package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// heldEntries records the entries of a shard that a node forwards to another one, and holds the
// first ones. One that is sent again, as when the leader changes, is recorded once.
type heldEntries struct {
	held    chan struct{} // one element for each held entry
	release chan struct{} // closed by free
	free    func()        // is called at the end of the test too, or else no node could be closed after a failure
	mu      sync.Mutex    // protects what follows
	kinds   [][]logentry.StepKind
	sent    map[string]bool
}

func (c *cluster) holdEntries(i int, shard base.ShardID, first int) *heldEntries {
	h := &heldEntries{held: make(chan struct{}, first), release: make(chan struct{}), sent: map[string]bool{}}
	h.free = sync.OnceFunc(func() { close(h.release) })
	c.t.Cleanup(h.free)
	asking := func(q *transport.Request) {
		e, err := logentry.DecodeEntry(q.Bytes)
		if q.Kind != transport.Propose || q.Group != shard.OwnGroup() || err != nil {
			return
		}
		var kinds []logentry.StepKind
		for i := range e.Commands {
			kinds = append(kinds, e.Commands[i].Step.Kind)
		}
		id := fmt.Sprint(e.Sequence, kinds) // what the leader has refused is left out the next time
		h.mu.Lock()
		again := h.sent[id]
		if !again {
			h.sent[id], h.kinds = true, append(h.kinds, kinds)
		}
		n := len(h.kinds)
		h.mu.Unlock()
		if !again && n <= first {
			h.held <- struct{}{}
			<-h.release
		}
	}
	c.nodes[i].remote.asking.Store(&asking)
	return h
}

// entries returns the kinds of steps in each entry.
func (h *heldEntries) entries() [][]logentry.StepKind {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.kinds)
}

// Writes that arrive while a batch of their shard is in flight share the next one, and do not wait
// for it forever. Ten times as many need a few more entries.
func TestEntriesAreShared(t *testing.T) {
	if testkit.Simulate(t, TestEntriesAreShared) {
		return
	}
	c := onThree(t, 4)
	ctx := testkit.Context(t)
	h := c.hostOf(3) // has no replica, so that each of its entries is a request
	for _, writes := range []int{30, 300} {
		held := c.holdEntries(3, 1, 1)
		put := func(i int) error {
			_, err := h.Write(ctx, &base.Write{Key: keyOn(h, 1, i), Value: []byte("v")}, base.RequestID{})
			return err
		}
		first := make(chan error, 1)
		go func() { first <- put(0) }()
		<-held.held
		rest := make(chan error, writes)
		for i := range writes {
			go func() { rest <- put(1 + i) }()
		}
		for range writes {
			if err := <-rest; err != nil {
				t.Error(err)
			}
		}
		held.free()
		if err := <-first; err != nil {
			t.Error(err)
		}
		if entries := held.entries(); len(entries) > maxInFlightBatches+writes/fullBatchCommands {
			t.Errorf("%d writes: entries with steps of kinds %v", writes, entries)
		}
	}
}

// A touch is small, and so is the commit of a transaction, but each has whole values written.
func TestEntriesHaveFewTouches(t *testing.T) {
	for name, txn := range map[string]*logentry.Txn{
		"touches":  {Parts: []logentry.Part{{Command: logentry.Command{Writes: slices.Repeat([]base.Write{{Kind: base.WriteTouch}}, base.MaxTouches+1)}}}},
		"a commit": {Parts: make([]logentry.Part, 1), Prepared: base.MaxTouches + 1},
	} {
		begun := proposalBatch{writes: make([]*inflight.Pending, 1)}
		if used, _ := begun.take([]*inflight.Pending{inflight.NewAdmissionWithBudget(1, 1, 0).Force(txn)}, nil, 0); used != 0 {
			t.Errorf("%s beyond the limit: added to an entry", name)
		}
	}
}

// diskFS is a file system in memory with a free space that the test sets.
type diskFS struct {
	testdisk.Sized
	free atomic.Uint64
}

// onDisks is onThree on disks with an end.
func onDisks(t *testing.T, nodes int) *cluster {
	c := newCluster(t, nodes)
	c.reserve = 1 << 30
	for _, n := range c.nodes {
		disk := new(diskFS)
		disk.Sized = testdisk.Sized{FS: n.fs, Total: 1 << 40, Free: disk.free.Load}
		disk.free.Store(1 << 35)
		n.fs = disk
	}
	return c.foundOnThree()
}

// A leader whose disk is full refuses the writes of an entry that need space, and applies those
// that release locks.
func TestFullLeaderRefusesWhatSharesAnEntry(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFullLeaderRefusesWhatSharesAnEntry) {
		return
	}
	c := onDisks(t, 4)
	ctx := testkit.Context(t)
	h := c.hostOf(3)
	key := keyOn(h, 1, 1)
	mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("old")})
	by := c.prepareOn(ctx, h, []base.Key{key})
	for _, n := range c.nodes[:3] { // any of them may come to lead
		n.fs.(*diskFS).free.Store(1<<30 - 1<<20)
		testkit.Eventually(t, time.Minute, "a full disk", func() bool { return n.store.Writable() != nil })
	}

	held := c.holdEntries(3, 1, 1)
	results := make(chan error, 2)
	prepare := func(i int) {
		cmd := logentry.Command{Step: logentry.Step{Kind: logentry.StepPrepare, Owner: by}}
		cmd.Writes = []base.Write{{Key: keyOn(h, 1, i), Value: []byte("v")}}
		results <- h.raft.proposeCommand(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: 1, Command: cmd}}})
	}
	waiting := func(n int) func() bool { return func() bool { return queuedWrites(h, 1) == n } }
	go prepare(2)
	<-held.held
	setLate(h, 1, false)
	go prepare(3)
	testkit.Eventually(t, time.Minute, "a prepare that waits", waiting(1))
	freed := make(chan error, 1)
	go func() {
		_, err := h.raft.txns.Step(ctx, 1, logentry.Step{Kind: logentry.StepAbort, Owner: by})
		freed <- err
	}()
	testkit.Eventually(t, time.Minute, "a step that waits", waiting(2))
	held.free()
	for range cap(results) {
		var e *base.Error
		if err := <-results; !errors.Is(err, base.ErrNoSpace) || !errors.As(err, &e) || e.Outcome != base.OutcomeNotApplied {
			t.Errorf("a prepare on a full disk: %v", err)
		}
	}
	if err := <-freed; err != nil {
		t.Errorf("the step: %v", err)
	}
	entries := held.entries()
	shared := slices.ContainsFunc(entries, func(kinds []logentry.StepKind) bool { return len(kinds) == 2 })
	if last := entries[len(entries)-1]; !shared || !slices.Equal(last, []logentry.StepKind{logentry.StepAbort}) {
		t.Errorf("entries with steps of kinds %v", entries)
	}
}

// A new replica gets a snapshot instead of a long log.
func TestLongLogsAreCut(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLongLogsAreCut) {
		return
	}
	c := newCluster(t, 1)
	c.startAll()
	ctx := testkit.Context(t)
	h := c.leader(0).host
	key := keyOn(h, 0, 1)
	for _, entries := range []int{10, maxReplay} {
		for range entries {
			mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("v")})
		}
		if err := h.raft.truncateLog(ctx, h.raft.group(0)); err != nil {
			t.Fatal(err)
		}
		first, last, err := h.raft.engine.LogRange(0)
		if long := last > maxReplay; err != nil || first > 1 != long {
			t.Errorf("entries %d to %d are left, %v", first, last, err)
		}
	}
}

// An abandoned write that arrives late does not undo what the same node has written after it.
func TestGivenUpWriteIsNotAppliedAfterALaterOne(t *testing.T) {
	if testkit.Simulate(t, TestGivenUpWriteIsNotAppliedAfterALaterOne) {
		return
	}
	c := onThree(t, 4)
	ctx := testkit.Context(t)
	h := c.hostOf(3)
	key := keyOn(h, 1, 0)
	held := c.holdEntries(3, 1, 1)
	giveUp := startWrite(ctx, h, key)
	<-held.held
	giveUp(t)
	want := mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("later")})
	held.free()
	waitNoBatch(t, h, 1)
	if it, err := h.Get(ctx, 1, key, base.ReadOptions{}); err != nil || it.Version != want {
		t.Errorf("the key has %q of version %d, want that of version %d, %v", it.Value, it.Version, want, err)
	}
}

// An abandoned write shares an entry with one that is still waited for. It may be applied, so later
// writes of the same node wait for that entry.
func TestLaterWriteWaitsForAGivenUpOne(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLaterWriteWaitsForAGivenUpOne) {
		return
	}
	c := onThree(t, 4)
	ctx := testkit.Context(t)
	h := c.hostOf(3)
	key := keyOn(h, 1, 0)
	held := c.holdEntries(3, 1, 2)
	waiting := func(n int) func() bool { return func() bool { return queuedWrites(h, 1) == n } }
	write := func(key base.Key, done chan<- error) {
		_, err := h.Write(ctx, &base.Write{Key: key, Value: []byte("v")}, base.RequestID{})
		done <- err
	}
	others, later := make(chan error, 2), make(chan error, 1)
	go write(keyOn(h, 1, 1), others)
	<-held.held
	setLate(h, 1, false)
	giveUp := startWrite(ctx, h, key)
	testkit.Eventually(t, time.Minute, "a write that waits", waiting(1))
	go write(keyOn(h, 1, 2), others)
	testkit.Eventually(t, time.Minute, "two writes that wait", waiting(2))
	setLate(h, 1, true)
	<-held.held // both
	giveUp(t)
	go write(key, later)
	select {
	case err := <-later:
		t.Errorf("the later write was answered first: %v", err)
		later <- err
	case <-time.After(4 * lateBatch):
	}
	held.free()
	for _, done := range []<-chan error{others, others, later} {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if it, err := h.Get(ctx, 1, key, base.ReadOptions{}); err != nil || string(it.Value) != "v" {
		t.Errorf("the key has %q, %v", it.Value, err)
	}
}

// queuedWrites returns how many writes wait behind the batches in flight of a shard.
func queuedWrites(h *Host, shard base.ShardID) int {
	g := h.raft.group(shard.OwnGroup())
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.mu.queue)
}

// setLate says whether the batch in flight of a shard is late, however long it takes: else the writes behind
// it wait.
func setLate(h *Host, shard base.ShardID, late bool) {
	g := h.raft.group(shard.OwnGroup())
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.lastStart = time.Time{}
	if !late {
		g.mu.lastStart = time.Now().Add(time.Hour)
	}
}

// startWrite begins to write a key. giveUp ends the call before the answer.
func startWrite(ctx context.Context, h *Host, key base.Key) (giveUp func(*testing.T)) {
	call, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		_, err := h.Write(call, &base.Write{Key: key, Value: []byte("given up")}, base.RequestID{})
		done <- err
	}()
	return func(t *testing.T) {
		t.Helper()
		cancel()
		if err := <-done; !errors.Is(err, base.ErrIndeterminate) {
			t.Fatalf("a write that was given up ended with %v", err)
		}
	}
}

// waitNoBatch waits until no batch of a shard is in flight.
func waitNoBatch(t *testing.T, h *Host, shard base.ShardID) {
	t.Helper()
	g := h.raft.group(shard.OwnGroup())
	testkit.Eventually(t, time.Minute, "the end of all entries", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return len(g.mu.inFlight) == 0
	})
}

// A watch of several groups needs the clocks of the idle ones to move, also when the disks are full.
func TestClockAdvancesOnFullDisks(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestClockAdvancesOnFullDisks) {
		return
	}
	c := onDisks(t, 3)
	ctx, h := testkit.Context(t), c.hostOf(0)
	mustWrite(t, ctx, h, base.Write{Key: keyOn(h, 1, 1)})
	for _, n := range c.nodes {
		n.fs.(*diskFS).free.Store(1<<30 - 1<<20)
		testkit.Eventually(t, time.Minute, "a full disk", func() bool { return n.store.Writable() != nil })
	}
	time.Sleep(time.Second)
	now := base.VersionAt(h.Now())
	if err := h.advanceClock(ctx, 1); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the clock to move", func() bool { return h.Shard(1).Replica().Machine.Resolved() >= now })
}

// fill leaves so many bytes on the disks of some nodes.
func (c *cluster) fill(free uint64, nodes ...int) {
	for _, i := range nodes {
		n := c.nodes[i]
		n.fs.(*diskFS).free.Store(free)
		testkit.Eventually(c.t, time.Minute, "a full disk", func() bool { return n.store.Writable() != nil })
	}
}

// Other programs have filled the disks of a majority. Reads go on, also under another leader.
func TestReadsUnderANewLeaderOfFullDisks(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestReadsUnderANewLeaderOfFullDisks) {
		return
	}
	c := onDisks(t, 3)
	ctx, key := testkit.Context(t), keyOn(c.hostOf(0), 1, 1)
	mustWrite(t, ctx, c.hostOf(0), base.Write{Key: key, Value: []byte("v")})
	time.Sleep(time.Second)
	first := slices.Index(c.nodes, c.leader(1))
	next := (first + 1) % 3
	c.fill(1<<27, first, (first+2)%3)
	if err := c.hostOf(first).TransferLeader(ctx, base.ShardID(1).OwnGroup(), uint64(next+1)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "another leader", func() bool { return c.leader(1) == c.nodes[next] })
	brief, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := c.hostOf(next).Barrier(brief); err != nil {
		t.Error(err)
	}
}

// Below the reserve a transaction over several groups may read and delete. It may store nothing, also on its anchor.
func TestTransactionsOfGroupsOnFullDisks(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestTransactionsOfGroupsOnFullDisks) {
		return
	}
	c := onDisks(t, 4)
	ctx, h := testkit.Context(t), c.hostOf(3)
	keys := []base.Key{keyOn(h, 0, 1), keyOn(h, 1, 1)}
	for _, key := range keys {
		mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("v")})
	}
	c.fill(1<<30-1<<20, 0, 1, 2)
	for i, key := range keys {
		writes := []base.Write{{Key: key, Value: []byte("more")}, {Kind: base.WriteDelete, Key: keys[1-i]}}
		if _, err := h.MultiWrite(ctx, writes, base.RequestID{}); !errors.Is(err, base.ErrNoSpace) {
			t.Errorf("a put on shard %d: %v", i, err)
		}
	}
	for i, key := range keys {
		_, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			_, err := tx.MultiGet([]base.Key{keys[1-i]})
			return errors.Join(err, tx.Write(base.Write{Kind: base.WriteDelete, Key: key}))
		})
		if err != nil {
			t.Errorf("a delete on shard %d: %v", i, err)
		}
	}
}

// A write is known to be applied, though another group has no majority.
func TestOutcomeBesideALostGroup(t *testing.T) {
	t.Run("on other nodes", testkit.Bubble(func(t *testing.T) { outcomeBesideALostGroup(t, []int{1}) }))
	t.Run("with a replica here", testkit.Bubble(func(t *testing.T) { outcomeBesideALostGroup(t, []int{1, 2}) }))
}

func outcomeBesideALostGroup(t *testing.T, lost []int) {
	c := newCluster(t, 3).found(func(shard base.ShardID) []int {
		if shard == 0 {
			return lost
		}
		return []int{0}
	})
	ctx, h, id := testkit.Context(t), c.hostOf(2), base.NewRequestID()
	if _, err := h.Write(ctx, &base.Write{Key: keyOn(h, 1, 1)}, id); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "a current replica", func() bool { return len(lost) == 1 || h.Shard(0).Readable() != nil })
	c.stop(1)
	brief, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if outcome, _, err := h.Outcome(brief, id); outcome != base.OutcomeApplied || err != nil || brief.Err() != nil {
		t.Errorf("%v, %v", outcome, err)
	}
}

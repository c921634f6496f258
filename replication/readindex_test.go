package replication

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/raftnode"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// reading watches a key: no read may return an older version than any write or read, on any node,
// has returned before it began.
type reading struct {
	c        *cluster
	key      base.Key
	answered atomic.Uint64 // the newest version that was returned
	writes   atomic.Int64
	reads    atomic.Int64
	old      atomic.Int64    // reads that returned an older one
	ended    [3]atomic.Int64 // reads on each node, failed ones too
	pen      testkit.RWLock  // held for reading by each write
	eyes     testkit.RWLock  // held for reading by each read
}

// begin writes and reads on all nodes until end is called. A write has no deadline of its own: a machine that
// is slower would apply none.
func (r *reading) begin(readers int) (end func()) {
	ctx, stop := context.WithCancel(testkit.Context(r.c.t))
	var all sync.WaitGroup
	for i := range r.c.nodes {
		all.Go(func() { r.write(ctx, i) })
		for range readers {
			all.Go(func() { r.read(ctx, i) })
		}
	}
	return func() {
		stop()
		all.Wait()
	}
}

func (r *reading) write(ctx context.Context, i int) {
	h := r.c.hostOf(i)
	for ctx.Err() == nil {
		time.Sleep(netLatency)
		r.pen.RLock()
		version, err := h.Write(ctx, &base.Write{Key: r.key}, base.RequestID{})
		r.pen.RUnlock()
		if err == nil {
			r.answer(version)
			r.writes.Add(1)
		}
	}
}

func (r *reading) read(ctx context.Context, i int) {
	h := r.c.hostOf(i)
	for ctx.Err() == nil {
		time.Sleep(netLatency)
		r.eyes.RLock()
		before := r.answered.Load()
		call, cancel := context.WithTimeout(ctx, time.Second)
		it, err := h.Get(call, h.ShardOf(r.key), r.key, base.ReadOptions{})
		cancel()
		if err == nil {
			r.reads.Add(1)
			if uint64(it.Version) < before {
				r.old.Add(1)
			}
			r.answer(it.Version)
		}
		r.ended[i].Add(1)
		r.eyes.RUnlock()
	}
}

func (r *reading) answer(version base.Version) {
	for {
		old := r.answered.Load()
		if uint64(version) <= old || r.answered.CompareAndSwap(old, uint64(version)) {
			return
		}
	}
}

// What a read has returned on one node, later reads return on all nodes, though followers may apply
// an entry before their leader.
func TestReadsNeverGoBack(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestReadsNeverGoBack) {
		return
	}
	c := onThree(t, 3)
	r := &reading{c: c, key: keyOn(c.hostOf(0), 0, 1)}
	end := r.begin(2)
	defer end()
	writes, reads := int64(1500), int64(5000)
	if testkit.Race {
		writes, reads = writes/5, reads/5
	}
	testkit.Eventually(t, 3*time.Minute, "reads", func() bool { return r.writes.Load() > writes && r.reads.Load() > reads })
	end()
	if r.old.Load() > 0 {
		t.Errorf("%d of %d reads were old", r.old.Load(), r.reads.Load())
	}
}

// stuck is a disk whose writes can be blocked.
type stuck struct {
	mu testkit.RWLock // locked for writing while the disk is blocked
}

// MaybeError implements errorfs.Injector.
func (s *stuck) MaybeError(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
		s.mu.RLock()
		defer s.mu.RUnlock()
	}
	return nil
}

// String implements errorfs.Injector.
func (s *stuck) String() string { return "stuck" }

// depose blocks the disk of one leader after the other until another leader has written for a
// while, and reads on all nodes. It stops after so many times, or at the first old read. A leader
// with such a disk neither receives nor sends raft messages, and still believes that it leads.
//
// A single check that fails sends the readers of that leader to other nodes. If blind is set, no node
// reads before the other leader has written, so that the first check comes when there is something to find.
func depose(t *testing.T, times int, blind bool, prepare func(*cluster)) *reading {
	c := newCluster(t, 3)
	disks := make([]stuck, len(c.nodes))
	for i, n := range c.nodes {
		n.fs = testdisk.Faulty(n.fs, &disks[i])
	}
	c.foundOnThree()
	prepare(c)
	r := &reading{c: c, key: keyOn(c.hostOf(0), 0, 1)}
	end := r.begin(1)
	defer end()
	for i := 0; i < times && r.old.Load() == 0; i++ {
		r.deposeOne(disks, blind || i%2 == 0, blind)
	}
	end()
	t.Logf("%d reads, %d old, %d writes", r.reads.Load(), r.old.Load(), r.writes.Load())
	return r
}

// deposeOne blocks the disk of a leader: if idle is set, while no write is in flight.
func (r *reading) deposeOne(disks []stuck, idle, blind bool) {
	t := r.c.t
	var old *clusterNode
	var g *groupLog
	testkit.Eventually(t, time.Minute, "a leader that reads without raft", func() bool {
		old = r.c.leader(0) // perhaps one that has yet to learn that it was replaced
		g = old.host.raft.group(0)
		_, term := g.log.engine.Leader(0)
		rep := g.Replica.Load()
		return rep != nil && g.Voters(rep, term) != nil
	})
	at := slices.Index(r.c.nodes, old)
	write, read := func() {}, func() {}
	defer func() { write(); read() }() // also if the test fails, or else no node could be closed
	if idle {
		r.pen.Lock()
		write = sync.OnceFunc(r.pen.Unlock)
		testkit.Eventually(t, time.Minute, "what was told to be applied", func() bool {
			rep := g.Replica.Load()
			return rep != nil && g.AppliedIndex(rep) >= g.log.engine.SentCommit(0)
		})
	}
	if blind {
		r.eyes.Lock()
		read = sync.OnceFunc(r.eyes.Unlock)
	}
	disks[at].mu.Lock()
	defer disks[at].mu.Unlock()
	write()
	written, ended := r.writes.Load(), r.ended[at].Load()
	testkit.Eventually(t, time.Minute, "another leader", func() bool { return r.writes.Load() > written+8 })
	read()
	if blind {
		testkit.Eventually(t, time.Minute, "a read on the old leader", func() bool { return r.ended[at].Load() > ended })
	}
}

// A leader that was replaced without its knowledge returns nothing old.
func TestDeposedLeadersShowNothingOld(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestDeposedLeadersShowNothingOld) {
		return
	}
	r := depose(t, 3, false, func(*cluster) {})
	if r.old.Load() > 0 || r.reads.Load() == 0 {
		t.Errorf("%d of %d reads were old", r.old.Load(), r.reads.Load())
	}
}

// The test above fails if voters agree to every query.
func TestVotersThatAgreeToAllAreFound(t *testing.T) {
	if testkit.Simulate(t, TestVotersThatAgreeToAllAreFound) {
		return
	}
	agree := func(q *transport.Request, answer []byte) []byte {
		if q.Kind != transport.ReadIndex {
			return answer
		}
		all, err := transport.DecodeReadIndexReplies(answer)
		if err != nil {
			return answer
		}
		for i := range all {
			all[i].OK = true
		}
		return transport.AppendReadIndexReplies(nil, all)
	}
	r := depose(t, 20, true, func(c *cluster) {
		for _, n := range c.nodes {
			n.remote.altered.Store(&agree)
		}
	})
	if r.old.Load() == 0 {
		t.Errorf("none of %d reads was old", r.reads.Load())
	}
}

// However many shards a read needs, each other node gets two requests at most: one for the shards
// that are led here, and one for those that it leads.
func TestOneQuestionToEachNode(t *testing.T) {
	if testkit.Simulate(t, TestOneQuestionToEachNode) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	var keys []base.Key
	for _, id := range c.hostOf(0).AllShards {
		keys = append(keys, keyOn(c.hostOf(0), id, 1))
	}
	for i := range c.nodes {
		h := c.hostOf(i)
		var asked, others atomic.Int64
		count := func(q *transport.Request) {
			if q.Kind == transport.ReadIndex {
				asked.Add(1)
			} else {
				others.Add(1)
			}
		}
		c.nodes[i].remote.asking.Store(&count)
		testkit.Eventually(t, time.Minute, "leaders that know their term", func() bool {
			asked.Store(0)
			others.Store(0)
			if _, err := h.MultiGet(ctx, keys, base.ReadOptions{}); err != nil {
				t.Fatal(err)
			}
			return asked.Load() > 0 && asked.Load() <= 4 && others.Load() == 0
		})
	}
}

// Raft does not forward proposals of a follower: a leader shows only what it has proposed itself.
func TestNothingIsForwarded(t *testing.T) {
	if testkit.Simulate(t, TestNothingIsForwarded) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	h := c.hostOf(c.follower(ctx))
	g := h.raft.group(0)
	before := g.Replica.Load().Group.Index()
	rs, err := h.raft.engine.NodeHost().Propose(h.raft.engine.NodeHost().GetNoOPSession(raftnode.RaftID(0)), []byte("entry"), time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if result := <-rs.ResultC(); result.Completed() {
		t.Error("it was decided")
	}
	mustWrite(t, ctx, h, base.Write{Key: keyOn(h, 0, 1)})
	testkit.Eventually(t, time.Minute, "the write", func() bool { return g.Replica.Load().Group.Index() > before })
}

// A leader without other voters commits entries that are not on its disk yet. A learner does not
// show them, since they would be lost with the leader.
func TestLearnersShowNothingThatCanBeLost(t *testing.T) {
	if testkit.Simulate(t, TestLearnersShowNothingThatCanBeLost) {
		return
	}
	c := newCluster(t, 2)
	disk := &stuck{}
	c.nodes[0].fs = testdisk.Faulty(c.nodes[0].fs, disk)
	c.found(func(base.ShardID) []int { return []int{0} })
	ctx := short(t)
	h, learner := c.hostOf(0), c.hostOf(1)
	key := keyOn(h, 0, 1)
	first := mustWrite(t, ctx, h, base.Write{Key: key})
	m := Member{Replica: 5, Node: c.peers[1].Node}
	testkit.Eventually(t, time.Minute, "a learner", func() bool { return h.AddLearner(ctx, c.changeOf(ctx, 0, m)) == nil })
	c.startReplica(1, ReplicaSpec{Group: 0, Replica: m.Replica})
	testkit.Eventually(t, time.Minute, "the learner to catch up", func() bool { return learner.Shard(0).Readable() != nil })
	if _, err := learner.Get(ctx, 0, key, base.ReadOptions{}); err != nil { // its state is confirmed now
		t.Fatal(err)
	}

	disk.mu.Lock()
	free := sync.OnceFunc(disk.mu.Unlock)
	defer free() // or else no node could be closed after a failure
	written := make(chan error, 1)
	go func() {
		_, err := h.Write(ctx, &base.Write{Key: key}, base.RequestID{})
		written <- err
	}()
	shown := func() base.Version {
		it, err := learner.Get(ctx, 0, key, base.ReadOptions{Stale: true, MaxStale: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		return it.Version
	}
	index := learner.Shards[0].Replica().Machine.Index()
	for range 50 { // heartbeats are sent every two ticks
		time.Sleep(2 * time.Millisecond)
		if v := shown(); v != first || learner.Shards[0].Replica().Machine.Index() != index {
			t.Errorf("the learner shows version %d, which is on no disk", v)
			break
		}
	}
	free()
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the learner to follow", func() bool { return shown() > first })
}

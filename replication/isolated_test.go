package replication

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// onThree returns a cluster whose shards are on the first three nodes, after these have caught up.
func onThree(t *testing.T, nodes int) *cluster {
	t.Helper()
	return newCluster(t, nodes).foundOnThree()
}

func (c *cluster) foundOnThree() *cluster {
	c.t.Helper()
	c.found(func(base.ShardID) []int { return []int{0, 1, 2} })
	for i := range 3 {
		c.waitCurrent(i)
	}
	return c
}

// waitCurrent waits until a node can read all shards locally.
func (c *cluster) waitCurrent(i int) {
	c.t.Helper()
	h := c.hostOf(i)
	testkit.Eventually(c.t, time.Minute, fmt.Sprintf("node %d to catch up", i), func() bool {
		_, remotes := h.Split(h.AllShards, base.ReadOptions{})
		return len(remotes) == 0
	})
}

// follower returns a node with replicas that leads no shard.
func (c *cluster) follower(ctx context.Context) int {
	c.t.Helper()
	const i = 2
	h := c.hostOf(i)
	testkit.Eventually(c.t, time.Minute, "the others to lead", func() bool {
		led := h.Led()
		for _, l := range led {
			_ = h.TransferLeader(ctx, l.Group, 1)
		}
		return len(led) == 0
	})
	for _, id := range h.AllShards {
		c.leader(id)
	}
	return i
}

// isolate cuts a node off from raft, and from requests too if so asked.
func (c *cluster) isolate(i int, requests bool) {
	c.net.Isolate(c.peers[i].Address)
	c.nodes[i].remote.unreachable.Store(requests)
}

func (c *cluster) onAsk(i int, fn askedFn) { c.nodes[i].remote.asked.Store(&fn) }

// short returns a context for calls that must not hang.
func short(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(testkit.Context(t), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func mustWrite(t *testing.T, ctx context.Context, h *Host, w base.Write) base.Version {
	t.Helper()
	v, err := h.Write(ctx, &w, base.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// prepareOn leaves locks of a transaction without a coordinator on the keys.
func (c *cluster) prepareOn(ctx context.Context, h *Host, keys []base.Key) logentry.Owner {
	c.t.Helper()
	by := logentry.Owner{Txn: base.NewRequestID(), Anchor: h.ShardOf(keys[len(keys)-1]), Deadline: base.VersionAt(time.Now().Add(time.Hour))}
	for _, key := range keys {
		cmd := logentry.Command{
			Step:   logentry.Step{Kind: logentry.StepPrepare, Owner: by},
			Writes: []base.Write{{Key: key, Value: []byte("new")}},
		}
		txn := &logentry.Txn{Parts: []logentry.Part{{Shard: h.ShardOf(key), Command: cmd}}}
		if err := h.raft.proposeCommand(ctx, txn); err != nil || txn.Result.Status != logentry.StatusApplied {
			c.t.Fatalf("prepare %v: %+v, %v", key, txn.Result, err)
		}
	}
	return by
}

// A node without contact serves stale reads as long as they may be that old, also of locked keys,
// and no longer.
func TestStaleReadsOfANodeThatIsCutOff(t *testing.T) {
	if testkit.Simulate(t, TestStaleReadsOfANodeThatIsCutOff) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	i := c.follower(ctx)
	h := c.hostOf(i)
	keys := []base.Key{keyOn(h, 0, 1), keyOn(h, 1, 1)}
	for _, key := range keys {
		mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("old")})
	}
	c.prepareOn(ctx, h, keys)
	if err := h.Barrier(ctx); err != nil { // its state is confirmed now
		t.Fatal(err)
	}
	c.isolate(i, true)
	defer c.net.Heal()
	for _, id := range h.AllShards {
		g := h.raft.group(id.OwnGroup())
		g.MarkBehind(g.Replica.Load())
	}
	ro := base.ReadOptions{Stale: true, MaxStale: time.Hour}
	for _, key := range keys {
		if it, err := h.Get(ctx, h.ShardOf(key), key, ro); err != nil || string(it.Value) != "old" {
			t.Errorf("get: %q, %v", it.Value, err)
		}
	}
	if items, err := h.MultiGet(ctx, keys, ro); err != nil || string(items[1].Value) != "old" {
		t.Errorf("multiget: %v, %v", items, err)
	}
	n := 0
	for it, err := range h.Scan(ctx, base.All(), ro) {
		if n++; err != nil || string(it.Value) != "old" {
			t.Fatalf("scan: %q, %v", it.Value, err)
		}
	}
	if n != len(keys) {
		t.Errorf("scan: %d items", n)
	}
	call, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	ro.MaxStale = time.Nanosecond
	it, err := h.Get(call, 0, keys[0], ro)
	var stale *base.StaleError
	if !errors.Is(err, base.ErrUnavailable) || !errors.As(err, &stale) || stale.Age <= 0 || stale.Age > time.Hour {
		t.Errorf("a read that must not be that old: %q, %v", it.Value, err)
	}
	testkit.Eventually(t, time.Minute, "the silence to be noticed", func() bool { return h.UnavailableShards(call) == len(h.AllShards) })
}

// A node loses contact while it reads a locked key whose anchor it could read a moment before.
func TestHeldKeyOnANodeThatLosesTouch(t *testing.T) {
	if testkit.Simulate(t, TestHeldKeyOnANodeThatLosesTouch) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	i := c.follower(ctx)
	h := c.hostOf(i)
	keys := []base.Key{keyOn(h, 0, 1), keyOn(h, 1, 1)}
	for _, key := range keys {
		mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("old")})
	}
	c.prepareOn(ctx, h, keys)
	if err := h.Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	c.isolate(i, false)
	defer c.net.Heal()
	type read struct {
		it  base.Item
		err error
	}
	done := make(chan read, 1)
	go func() {
		it, err := h.Get(ctx, 0, keys[0], base.ReadOptions{})
		done <- read{it, err}
	}()
	select {
	case r := <-done:
		if r.err != nil || string(r.it.Value) != "old" {
			t.Errorf("%q, %v", r.it.Value, r.err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the read hangs")
	}
}

// The replica becomes current between the barriers of Outcome and its search for the request.
func TestOutcomeOnANodeThatComesBack(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestOutcomeOnANodeThatComesBack) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	i := c.follower(ctx)
	h := c.hostOf(i)
	c.isolate(i, false)
	defer c.net.Heal()
	for _, s := range h.Shards {
		g := s.Group()
		g.SetCurrent(g.Replica.Load(), false)
	}
	id := base.NewRequestID()
	w := base.Write{Key: keyOn(h, 0, 1), Value: []byte("v")}
	version, err := c.hostOf(0).Write(ctx, &w, id)
	if err != nil {
		t.Fatal(err)
	}
	c.onAsk(i, func(q *transport.Request, err error) error {
		if q.Kind == transport.Barrier && q.Group == 0 {
			g := h.Shards[0].Group() // as if it had caught up before the write
			g.SetCurrent(g.Replica.Load(), true)
		}
		return err
	})
	outcome, at, err := h.Outcome(ctx, id)
	if err != nil || outcome != base.OutcomeApplied || at != version {
		t.Errorf("%v, version %d, %v; want version %d", outcome, at, err, version)
	}
}

// A replica that its group has removed sends readers elsewhere at once, though nobody reads and the cluster deletes it only later. A
// watch would wait on it for changes that never come.
func TestRemovedReplicaIsNotRead(t *testing.T) {
	if testkit.Simulate(t, TestRemovedReplicaIsNotRead) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	i := c.follower(ctx)
	if err := c.hostOf(0).RemoveMember(ctx, c.changeOf(ctx, 0, Member{Replica: uint64(i + 1), Node: c.peers[i].Node})); err != nil {
		t.Fatal(err)
	}
	time.Sleep(100 * time.Millisecond)
	if h := c.hostOf(i); h.Shard(0).Readable() != nil || h.Shard(1).Readable() == nil {
		t.Errorf("readable: the removed replica %v, another one %v", h.Shard(0).Readable() != nil, h.Shard(1).Readable() != nil)
	}
}

// A transaction that has deleted keys scans the keys behind them, all of which are on another node.
func TestScanBehindDeletionsOfTheTransaction(t *testing.T) {
	if testkit.Simulate(t, TestScanBehindDeletionsOfTheTransaction) {
		return
	}
	c := onThree(t, 4)
	ctx := short(t)
	h := c.hostOf(3)
	for n := range 6 {
		mustWrite(t, ctx, h, base.Write{Key: base.K("p", fmt.Sprint(n)), Value: []byte("v")})
	}
	ran := 0
	_, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{MaxAttempts: 3}, func(tx *Tx) error {
		ran++
		for n := range 2 {
			if err := tx.Write(base.Write{Kind: base.WriteDelete, Key: base.K("p", fmt.Sprint(n))}); err != nil {
				return err
			}
		}
		var got []string
		for it, err := range tx.RangeScan(base.Primary("p"), base.ReadOptions{Limit: 3}) {
			if err != nil {
				return err
			}
			got = append(got, it.Key.Secondary)
		}
		if fmt.Sprint(got) != "[2 3 4]" {
			t.Errorf("scan of three: %v", got)
		}
		return nil
	})
	if err != nil || ran != 1 {
		t.Errorf("%v after %d attempts", err, ran)
	}
}

// Malformed requests of other nodes are refused.
func TestSenselessRequestsAreAnswered(t *testing.T) {
	if testkit.Simulate(t, TestSenselessRequestsAreAnswered) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	cmd := logentry.Command{Ranges: []logentry.RangeRead{{Range: base.All()}}, Reads: []logentry.Read{{Key: base.K("k", "")}}}
	q := transport.Request{Kind: transport.CheckReads, Shard: base.CatalogShard, Bytes: cmd.Append(nil)}
	testkit.Eventually(t, time.Minute, "an answer", func() bool {
		_, err := c.leader(base.CatalogShard).host.HandleRequest(ctx, q.Append(nil))
		return err == nil
	})
}

// One of two keys exists at any time. A View on a node without replicas must never see both, or
// none.
func TestViewFromAfarIsOfOneMoment(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestViewFromAfarIsOfOneMoment) {
		return
	}
	c := onThree(t, 4)
	ctx, stop := context.WithCancel(testkit.Context(t))
	h := c.hostOf(3)
	a, b := keyOn(h, 0, 1), keyOn(h, 1, 1)
	flip := func(on, off base.Key) error {
		_, err := c.hostOf(0).MultiWrite(ctx, []base.Write{{Key: on, Value: []byte("v")}, {Kind: base.WriteDelete, Key: off}}, base.RequestID{})
		return err
	}
	if err := flip(a, b); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			time.Sleep(netLatency)
			if err := errors.Join(flip(b, a), flip(a, b)); err != nil && ctx.Err() == nil {
				t.Error(err)
				return
			}
		}
	}()
	seen := 0
	for end := time.Now().Add(time.Second); time.Now().Before(end); {
		there := 0
		err := h.View(ctx, base.DefaultLimits(), 0, func(tx *Tx) error {
			there = 0
			items, err := tx.MultiGet([]base.Key{a, b})
			for _, it := range items {
				if it.Exists() {
					there++
				}
			}
			return err
		})
		switch {
		case errors.Is(err, base.ErrConflict):
		case err != nil:
			t.Fatal(err)
		case there != 1:
			t.Fatalf("%d of the two keys, after %d good views", there, seen)
		default:
			seen++
		}
	}
	stop()
	<-done
	t.Logf("%d views", seen)
}

// A final refusal by the leader is not repeated until the deadline.
func TestRefusalsOfTheLeaderAreFinal(t *testing.T) {
	if testkit.Simulate(t, TestRefusalsOfTheLeaderAreFinal) {
		return
	}
	c := onThree(t, 4)
	ctx := short(t)
	h := c.hostOf(3)
	key := keyOn(h, 0, 1)
	mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("v")})
	for _, cause := range []error{base.ErrTooLarge, base.ErrNoSpace, base.ErrInvalid} {
		c.onAsk(3, func(q *transport.Request, err error) error {
			if q.Kind == transport.Propose {
				return &base.Error{Outcome: base.OutcomeNotApplied, Err: cause}
			}
			return err
		})
		started := time.Now()
		_, err := h.Write(ctx, &base.Write{Key: key, Value: []byte("w")}, base.RequestID{})
		var e *base.Error
		if !errors.Is(err, cause) || !errors.As(err, &e) || e.Outcome != base.OutcomeNotApplied {
			t.Errorf("%v: %v after %v", cause, err, time.Since(started))
		}
	}
}

// A node has one replica of a shard, also if that does not run.
func TestAnotherReplicaOnTheDiskIsKept(t *testing.T) {
	if testkit.Simulate(t, TestAnotherReplicaOnTheDiskIsKept) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	h := c.hostOf(0)
	key := keyOn(h, 0, 1)
	mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("v")})
	testkit.Eventually(t, time.Minute, "the replica to apply the write", func() bool {
		rec, err := h.Shards[0].Space.Get(key)
		return err == nil && rec.Version != 0
	})
	c.stop(0)
	c.start(0)
	h = c.hostOf(0)
	err := h.StartReplica(ctx, ReplicaSpec{Group: 0, Replica: 100})
	if !errors.Is(err, base.ErrInvalid) {
		t.Errorf("another replica: %v", err)
	}
	if rec, err := h.Shards[0].Space.Get(key); err != nil || string(rec.Value) != "v" {
		t.Errorf("the data of the first: %q, %v", rec.Value, err)
	}
}

// Close returns soon, whatever waits for other nodes that do not answer.
func TestCloseWhileOthersAreSilent(t *testing.T) {
	if testkit.Simulate(t, TestCloseWhileOthersAreSilent) {
		return
	}
	c := onThree(t, 4)
	ctx := short(t)
	h := c.hostOf(3)
	keys := []base.Key{keyOn(h, 0, 1), keyOn(h, 1, 1)}
	for _, key := range keys {
		mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("v")})
	}
	c.nodes[3].remote.unreachable.Store(true)
	calls, cancel := context.WithCancel(ctx)
	results := make(chan error, 3)
	go func() {
		_, err := h.Write(calls, &base.Write{Key: keys[0], Value: []byte("w")}, base.RequestID{})
		results <- err
	}()
	go func() {
		_, err := h.MultiWrite(calls, []base.Write{{Key: keys[0]}, {Key: keys[1]}}, base.RequestID{})
		results <- err
	}()
	go func() { results <- h.Barrier(calls) }()
	testkit.Eventually(t, time.Minute, "writes under way", func() bool { n, _ := h.InFlight(); return n == 2 })
	started := time.Now()
	c.stop(3)
	if took := time.Since(started); took > 15*time.Second {
		t.Errorf("close took %v", took)
	}
	cancel()
	for range cap(results) {
		if err := <-results; err == nil {
			t.Error("done without the others")
		}
	}
}

// A node comes to lead a shard while its readers wait for the answer of the leader. The leader is
// the node itself then, and must not wait for those readers.
func TestReadersOfANodeThatComesToLead(t *testing.T) {
	if testkit.Simulate(t, TestReadersOfANodeThatComesToLead) {
		return
	}
	c := onThree(t, 3)
	ctx := short(t)
	n := c.leader(0)
	g := n.host.raft.group(0)
	hold := make(chan struct{})
	var held atomic.Int64
	asking := func(q *transport.Request) {
		if q.Kind == transport.Barrier {
			held.Add(1)
			<-hold
		}
	}
	n.remote.asking.Store(&asking)
	if g.SetCurrent(g.Replica.Load(), false) == nil {
		t.Fatal("the replica is another one by now")
	}
	done := make(chan error, 2)
	for i := range 2 { // as many rounds as may run at a time
		go func() { done <- g.WaitCurrent(ctx) }()
		testkit.Eventually(t, time.Minute, "the question", func() bool { return held.Load() > int64(i) })
	}
	g.SetCurrent(g.Replica.Load(), true)
	close(hold)
	for range cap(done) {
		if err := <-done; err != nil {
			t.Errorf("the node waits for itself: %v", err)
		}
	}
}

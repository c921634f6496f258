package replication

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// An entry that replicas cannot decode must not get into a log, since it would stop them all for
// good.
func TestWhatCannotBeReadIsNotProposed(t *testing.T) {
	if testkit.Simulate(t, TestWhatCannotBeReadIsNotProposed) {
		return
	}
	c := newCluster(t, 1)
	c.startAll()
	h, ctx := c.leader(0).host, testkit.Context(t)
	key := keyOn(h, 0, 1)
	behind := base.ReadOptions{After: base.Key{Primary: key.Primary, Secondary: strings.Repeat("x", 5000)}}
	_, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
		for _, err := range tx.RangeScan(base.Primary(key.Primary), behind) {
			if err != nil {
				return err
			}
		}
		return tx.Write(base.Write{Key: key})
	})
	if !errors.Is(err, base.ErrInvalid) {
		t.Errorf("a scan from behind a key that cannot be: %v", err)
	}
	txn := &logentry.Txn{Parts: []logentry.Part{{Shard: 0, Command: logentry.Command{Ranges: make([]logentry.RangeRead, 1<<16+1)}}}}
	if err := h.log.Propose(ctx, txn); !errors.Is(err, base.ErrTooLarge) {
		t.Errorf("too many ranges: %v", err)
	}
	mustWrite(t, ctx, h, base.Write{Key: key})
}

// The largest batch that limits allow fits in a raft message. One that does not would block all
// later entries.
func TestTheLargestBatchIsDecided(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestTheLargestBatchIsDecided) {
		return
	}
	if testing.Short() {
		t.Skip("moves 100 MB")
	}
	c := onThree(t, 3)
	ctx := testkit.Context(t)
	h := c.hostOf(0)
	primary := keyOn(h, 0, 1).Primary
	batch := func(values, bytes int) error {
		var writes []base.Write
		for i := range values {
			writes = append(writes, base.Write{Key: base.K(primary, string(rune('a'+i))), Value: make([]byte, bytes)})
		}
		_, err := h.MultiWrite(ctx, writes, base.RequestID{})
		return err
	}
	if err := batch(4, base.HardMaxValueBytes-100); err != nil {
		t.Errorf("16 MiB: %v", err)
	}
	if err := batch(6, base.HardMaxValueBytes); !errors.Is(err, base.ErrTooLarge) {
		t.Errorf("24 MiB: %v", err)
	}
	if err := batch(1, 1); err != nil {
		t.Error(err)
	}
}

// A transaction does not write what it was refused.
func TestRefusedWritesAreNotCommitted(t *testing.T) {
	if testkit.Simulate(t, TestRefusedWritesAreNotCommitted) {
		return
	}
	c := newCluster(t, 1)
	c.startAll()
	h, ctx := c.leader(0).host, testkit.Context(t)
	limits := base.DefaultLimits()
	limits.MaxBatchOps = 1
	first, second := keyOn(h, 0, 1), keyOn(h, 0, 2)
	if _, err := h.Update(ctx, limits, base.TxOptions{}, func(tx *Tx) error {
		if err := tx.Write(base.Write{Key: first}); err != nil {
			return err
		}
		if err := tx.Write(base.Write{Key: second}); !errors.Is(err, base.ErrTooLarge) {
			t.Errorf("one write too many: %v", err)
		}
		return tx.Write(base.Write{Key: first, Value: []byte("again")})
	}); err != nil {
		t.Fatal(err)
	}
	items, err := h.MultiGet(ctx, []base.Key{first, second}, base.ReadOptions{})
	if err != nil || string(items[0].Value) != "again" || items[1].Exists() {
		t.Errorf("written: %v, %v", items, err)
	}
}

// has reports whether a forwarded entry has a step of a kind.
func has(q *transport.Request, kind logentry.StepKind) bool {
	if q.Kind != transport.Propose {
		return false
	}
	e, err := logentry.DecodeEntry(q.Bytes)
	return err == nil && slices.ContainsFunc(e.Commands, func(c logentry.Command) bool { return c.Step.Kind == kind })
}

// A transaction rests on a key that expires after its shard has prepared and before the decision.
// Another one finds it expired meanwhile, and acts on that.
func TestExpiryBeforeADecision(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestExpiryBeforeADecision) {
		return
	}
	c := newCluster(t, 4)
	c.clock = testkit.NewClock(time.Time{})
	c.foundOnThree()
	h, other, ctx := c.hostOf(3), c.hostOf(0), testkit.Context(t)
	quote, sold, released := keyOn(h, 0, 1), keyOn(h, 1, 1), keyOn(h, 2, 1)
	const ttl = time.Second
	mustWrite(t, ctx, h, base.Write{Key: quote, TTL: ttl})
	// act writes a key if the quote exists, or does not, and nobody has sold by it.
	act := func(h *Host, key base.Key, live bool) (acted bool) {
		if _, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			items, err := tx.MultiGet([]base.Key{quote, sold})
			if acted = err == nil && items[0].Exists() == live && !items[1].Exists(); acted {
				return tx.Write(base.Write{Key: key})
			}
			return err
		}); err != nil {
			t.Error(err)
		}
		return acted
	}
	var once sync.Once
	late := func(q *transport.Request) {
		if has(q, logentry.StepDecide) {
			once.Do(func() {
				c.clock.Advance(2 * ttl)
				if !act(other, released, false) {
					t.Error("the quote has not expired")
				}
			})
		}
	}
	c.nodes[3].remote.asking.Store(&late)
	if act(h, sold, true) {
		t.Error("sold by a quote, and released since it had expired")
	}
}

// A batch has found an item that expires after its shard has prepared and before the decision. A reader sees
// neither the item nor the writes of the batch meanwhile, so the batch must not find the item in the end.
func TestExpiryOfWhatABatchHasFound(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestExpiryOfWhatABatchHasFound) {
		return
	}
	c := newCluster(t, 4)
	c.clock = testkit.NewClock(time.Time{})
	c.foundOnThree()
	h, ctx := c.hostOf(3), testkit.Context(t)
	const ttl = time.Second
	present := base.Cond{Kind: base.CondPresent}
	for i, w := range []base.Write{
		{Kind: base.WriteCheck, Cond: present}, {Kind: base.WritePut, Cond: present}, {Kind: base.WriteDelete, Cond: present}, {Kind: base.WriteDelete},
	} {
		sold := keyOn(h, 1, i)
		w.Key = keyOn(h, 0, i)
		mustWrite(t, ctx, h, base.Write{Key: w.Key, TTL: ttl})
		var once sync.Once
		late := func(q *transport.Request) {
			if has(q, logentry.StepDecide) {
				once.Do(func() {
					c.clock.Advance(2 * ttl)
					mustWrite(t, ctx, c.hostOf(0), base.Write{Key: keyOn(h, 1, 100)}) // the anchor learns the time
				})
			}
		}
		c.nodes[3].remote.asking.Store(&late)
		results, err := h.MultiWrite(ctx, []base.Write{{Key: sold}, w}, base.RequestID{})
		if w.Cond == present && !errors.Is(err, base.ErrVersionMismatch) || w.Cond != present && (err != nil || results[1].Version != 0) {
			t.Errorf("%+v on an item that has expired: %v, %v", w, results, err)
		}
	}
}

// The clock of a participant is past the expiry of a lease on the anchor, and so would be the version of the batch.
func TestLeaseOnTheAnchorOfALaterBatch(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeaseOnTheAnchorOfALaterBatch) {
		return
	}
	c := newCluster(t, 4)
	c.clock = testkit.NewClock(time.Time{})
	c.foundOnThree()
	h, ctx := c.hostOf(3), testkit.Context(t)
	const ttl = 100 * time.Millisecond
	for i, id := range []base.RequestID{{}, base.NewRequestID()} {
		now := c.clock.Advance(time.Second)
		lease := base.Write{Kind: base.WriteCheck, Cond: base.Cond{Kind: base.CondPresent}, Key: keyOn(h, 0, i)}
		mustWrite(t, ctx, h, base.Write{Key: lease.Key, TTL: ttl})
		c.clock.Advance(2 * ttl)
		mustWrite(t, ctx, h, base.Write{Key: keyOn(h, 1, 100)})
		c.clock.Set(now)
		results, err := h.MultiWrite(ctx, []base.Write{lease, {Key: keyOn(h, 1, i)}}, id)
		if e, ok := errors.AsType[*base.VersionError](err); !ok || e.Key != lease.Key {
			t.Errorf("request id %v: %v, %v", id, results, err)
		}
	}
}

// An item that an Update has read expires before the commit, on the anchor: the function runs
// again, and sees that.
func TestExpiryOnTheAnchor(t *testing.T) {
	if testkit.Simulate(t, TestExpiryOnTheAnchor) {
		return
	}
	c := newCluster(t, 4)
	c.clock = testkit.NewClock(time.Time{})
	c.foundOnThree()
	h, ctx := c.hostOf(3), short(t)
	key, other := keyOn(h, 0, 1), keyOn(h, 1, 1)
	const ttl = time.Second
	mustWrite(t, ctx, h, base.Write{Key: key, TTL: ttl})
	runs, live := 0, false
	if _, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
		runs++
		items, err := tx.MultiGet([]base.Key{key})
		if err != nil {
			return err
		}
		if live = items[0].Exists(); live {
			c.clock.Advance(2 * ttl)
		}
		return errors.Join(tx.Write(base.Write{Key: key}), tx.Write(base.Write{Key: other}))
	}); err != nil || live || runs != 2 {
		t.Errorf("%d runs, live %v, %v", runs, live, err)
	}
}

// An Update is repeated while its first call is about to be decided, which changes what the second
// has read. The second gets the first outcome and no conflict.
func TestRepeatedWhileItIsDecided(t *testing.T) {
	if testkit.Simulate(t, TestRepeatedWhileItIsDecided) {
		return
	}
	c := onThree(t, 4)
	h, ctx := c.hostOf(3), testkit.Context(t)
	from, to := keyOn(h, 0, 1), keyOn(h, 1, 1)
	mustWrite(t, ctx, h, base.Write{Key: from})
	mustWrite(t, ctx, h, base.Write{Key: to})
	deciding, release := make(chan struct{}, 1), make(chan struct{})
	var once, free sync.Once
	hold := func(q *transport.Request) {
		if has(q, logentry.StepDecide) {
			once.Do(func() {
				deciding <- struct{}{}
				<-release
			})
		}
	}
	var mu sync.Mutex
	prepares := 0
	met := askedFn(func(q *transport.Request, err error) error {
		mu.Lock()
		defer mu.Unlock()
		if has(q, logentry.StepPrepare) {
			if prepares++; prepares > 1 { // the second call conflicts with the locks of the first
				free.Do(func() { close(release) })
			}
		}
		return err
	})
	c.nodes[3].remote.asking.Store(&hold)
	c.nodes[3].remote.asked.Store(&met)
	id := base.NewRequestID()
	update := func(attempts int) (base.Version, error) {
		return h.Update(ctx, base.DefaultLimits(), base.TxOptions{RequestID: id, MaxAttempts: attempts}, func(tx *Tx) error {
			_, err := tx.MultiGet([]base.Key{from, to})
			return errors.Join(err, tx.Write(base.Write{Key: from, Value: []byte("-1")}), tx.Write(base.Write{Key: to, Value: []byte("+1")}))
		})
	}
	first := make(chan base.Version)
	go func() {
		version, err := update(0)
		if err != nil {
			t.Error(err)
		}
		first <- version
	}()
	<-deciding
	again, err := update(1)
	if version := <-first; err != nil || again != version {
		t.Errorf("applied at %d; repeated: %d, %v", version, again, err)
	}
}

// A View reads two keys of one shard. After the first read that key is written, and then a
// transaction is committed that has a lock on the second: the View must not show both.
func TestViewOfOneShardIsOfOneMoment(t *testing.T) {
	if testkit.Simulate(t, TestViewOfOneShardIsOfOneMoment) {
		return
	}
	c := newClusterOn(t, 4, func(id base.ShardID) []int {
		if id == 1 {
			return []int{0, 1, 3}
		}
		return []int{0, 1, 2}
	})
	ctx := testkit.Context(t)
	h, viewer := c.hostOf(0), c.hostOf(2)
	plain, held, anchor := keyOn(h, 0, 1), keyOn(h, 0, 2), keyOn(h, 1, 1)
	mustWrite(t, ctx, h, base.Write{Key: plain, Value: []byte("old")})
	mustWrite(t, ctx, h, base.Write{Key: held, Value: []byte("old")})
	by := logentry.Owner{Txn: base.NewRequestID(), Anchor: 1, Deadline: base.VersionAt(time.Now().Add(time.Minute))}
	at := base.Version(0)
	step := func(shard base.ShardID, kind logentry.StepKind, writes ...base.Write) {
		cmd := logentry.Command{Step: logentry.Step{Kind: kind, Owner: by, At: at, Shards: []base.ShardID{0, 1}}, Writes: writes}
		txn := &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: cmd}}}
		if err := h.raft.proposeCommand(ctx, txn); err != nil || txn.Result.Status != logentry.StatusApplied {
			t.Fatalf("step %d: %+v, %v", kind, txn.Result, err)
		}
		at = max(at, txn.Result.Version)
	}
	step(0, logentry.StepPrepare, base.Write{Key: held, Value: []byte("new")})
	runs := 0
	err := viewer.View(ctx, base.DefaultLimits(), 0, func(tx *Tx) error {
		runs++
		first, err := tx.Get(plain)
		if err != nil {
			return err
		}
		if runs == 1 {
			mustWrite(t, ctx, h, base.Write{Key: plain, Value: []byte("new")})
			step(1, logentry.StepDecide, base.Write{Key: anchor})
		}
		second, err := tx.Get(held)
		if runs > 1 && string(first.Value)+string(second.Value) != "newnew" {
			t.Errorf("run %d read %s and %s", runs, first.Value, second.Value)
		}
		return err
	})
	if err != nil || runs != 2 {
		t.Errorf("%d runs, %v", runs, err)
	}
	step(0, logentry.StepCommit)
}

// Writes to shards without a leader are abandoned by their callers, and must not take the places of
// others.
func TestGivenUpWritesMakeRoom(t *testing.T) {
	if testkit.Simulate(t, TestGivenUpWritesMakeRoom) {
		return
	}
	c := newCluster(t, 3)
	c.tune = func(cfg *Config) { cfg.MaxInFlight = 2 * minQueuePurge }
	c.startAll()
	leader := c.leader(0)
	h := leader.host
	for i, n := range c.nodes {
		if n != leader {
			c.stop(i)
		}
	}
	var all sync.WaitGroup
	for range 16 {
		all.Go(func() {
			for range 200 {
				ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
				_, err := h.Write(ctx, &base.Write{Key: keyOn(h, 0, 1)}, base.RequestID{})
				cancel()
				if errors.Is(err, base.ErrOverloaded) {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// Few writes that were given up must not keep their places and their memory either.
func TestFewGivenUpWritesMakeRoom(t *testing.T) {
	if testkit.Simulate(t, TestFewGivenUpWritesMakeRoom) {
		return
	}
	c := newCluster(t, 3)
	c.startAll()
	leader := c.leader(0)
	h := leader.host
	for i, n := range c.nodes {
		if n != leader {
			c.stop(i)
		}
	}
	for range 5 {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		_, err := h.Write(ctx, &base.Write{Key: keyOn(h, 0, 1), Value: make([]byte, 1<<20)}, base.RequestID{})
		if cancel(); err == nil {
			t.Fatal("a write without a majority")
		}
	}
	testkit.Eventually(t, time.Minute, "no write that waits", func() bool { waiting, _ := h.InFlight(); return waiting == 0 })
}

// The deletion of a range waits like any write, so it counts among them.
func TestRangeDeletesAreAdmitted(t *testing.T) {
	if testkit.Simulate(t, TestRangeDeletesAreAdmitted) {
		return
	}
	c := newCluster(t, 3)
	c.tune = func(cfg *Config) { cfg.MaxInFlight = 4 }
	c.startAll()
	leader := c.leader(0)
	h := leader.host
	for i, n := range c.nodes {
		if n != leader {
			c.stop(i)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	errs := make([]error, 16)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() { errs[i] = h.DeleteRange(ctx, base.Primary(keyOn(h, 0, 1).Primary), base.NewRequestID()) })
	}
	if all.Wait(); !errors.Is(errors.Join(errs...), base.ErrOverloaded) {
		t.Errorf("none was refused: %v", errs)
	}
}

// A node whose clock is an hour ahead writes to a shard. That must not advance the clock of the
// shard by an hour, or everything that is due within the hour would expire.
func TestWrongClocksStayWhereTheyAre(t *testing.T) {
	if testkit.Simulate(t, TestWrongClocksStayWhereTheyAre) {
		return
	}
	c := onThree(t, 4)
	h, ctx := c.hostOf(3), testkit.Context(t)
	h.raft.reads.Clock = base.NewSteadyClock(func() time.Time { return time.Now().Add(time.Hour) })
	version, err := h.Write(ctx, &base.Write{Key: keyOn(h, 0, 1)}, base.RequestID{})
	if ahead := time.Until(version.Time()); err != nil || ahead > time.Minute {
		t.Errorf("the shard is %v ahead, %v", ahead, err)
	}
}

// A node whose clock is an hour behind takes a lease on a shard that has been idle. The lease must not have expired already, or
// another node would take it too.
func TestLeaseOfAClockThatIsBehind(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeaseOfAClockThatIsBehind) {
		return
	}
	c := onThree(t, 4)
	h, ctx := c.hostOf(3), testkit.Context(t)
	time.Sleep(time.Minute)
	h.raft.reads.Clock = base.NewSteadyClock(func() time.Time { return time.Now().Add(-time.Hour) })
	lease := base.Write{Key: keyOn(h, 0, 1), TTL: 30 * time.Second, Cond: base.Cond{Kind: base.CondVersion}}
	mustWrite(t, ctx, h, lease)
	if _, err := c.hostOf(0).Write(ctx, &lease, base.RequestID{}); !errors.Is(err, base.ErrVersionMismatch) {
		t.Errorf("the second holder: %v", err)
	}
}

// A value that is written with a time in the past expires at its version, which may be ahead of the clock of a reader.
func TestPastExpiryAheadOfTheReader(t *testing.T) {
	if testkit.Simulate(t, TestPastExpiryAheadOfTheReader) {
		return
	}
	c := newCluster(t, 4)
	c.clock = testkit.NewClock(time.Time{}) // it stands still, so versions run ahead of it
	c.foundOnThree()
	ctx, writer, reader := testkit.Context(t), c.hostOf(0), c.hostOf(3)
	key := keyOn(writer, 1, 1)
	for _, expires := range []base.Version{0, 0, 1} {
		mustWrite(t, ctx, writer, base.Write{Key: key, Value: []byte("v"), ExpiresAt: expires})
	}
	for it, err := range reader.Scan(ctx, base.Primary(key.Primary), base.ReadOptions{}) {
		t.Errorf("a scan finds %+v, %v", it, err)
	}
	err := reader.View(ctx, base.DefaultLimits(), 5, func(tx *Tx) error {
		items, err := tx.MultiGet([]base.Key{key})
		if err == nil && items[0].Exists() {
			t.Errorf("a View finds %+v", items[0])
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

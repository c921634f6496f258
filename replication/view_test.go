package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// TestViewSeesThatAKeyWasThere reads two shards; a key comes and goes between its two reads. The
// removal of an older key disturbs no View.
func TestViewSeesThatAKeyWasThere(t *testing.T) {
	if testkit.Simulate(t, TestViewSeesThatAKeyWasThere) {
		return
	}
	c := newCluster(t, 1)
	c.startAll()
	ctx := testkit.Context(t)
	h := c.leader(0).host
	if err := h.Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	keys := make(map[base.ShardID]base.Key)
	for i := 0; len(keys) < 2; i++ {
		key := base.K(fmt.Sprint("key/", i), "")
		keys[h.ShardOf(key)] = key
	}
	write := func(ctx context.Context, w base.Write) {
		t.Helper()
		if _, err := h.Write(ctx, &w, base.RequestID{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, removal := range []base.Write{{}, {Kind: base.WriteDelete}, {ExpiresAt: 1}} {
		meddle := removal.Kind == base.WriteDelete || removal.ExpiresAt != 0
		var old []base.Key
		for i := 0; len(old) < 2; i++ {
			if key := base.K(fmt.Sprint("old/", i), ""); len(old) == 0 || h.ShardOf(key) != h.ShardOf(old[0]) {
				old = append(old, key)
				write(ctx, base.Write{Key: key})
			}
		}
		tx, err := h.newTx(ctx, base.DefaultLimits(), true, false)
		if err != nil {
			t.Fatal(err)
		}
		var flicker base.Key
		for _, key := range keys {
			if _, err := tx.MultiGet([]base.Key{key}); err != nil {
				t.Fatal(err)
			}
			flicker = key
		}
		if meddle {
			write(ctx, base.Write{Key: flicker, Value: []byte("v")})
			removal.Key = flicker
			write(ctx, removal)
		}
		for _, key := range old {
			write(ctx, base.Write{Kind: base.WriteDelete, Key: key})
		}
		if again, err := tx.finishReadOnly(nil); err != nil || again != meddle {
			t.Errorf("meddled %v: again %v, %v", meddle, again, err)
		}
		tx.close()
	}
}

// TestAKeyIsReadTwice reads a key of another node twice, and changes it in between. Without remote views, the reads are
// not consistent, so the function runs again.
func TestAKeyIsReadTwice(t *testing.T) {
	if testkit.Simulate(t, TestAKeyIsReadTwice) {
		return
	}
	c := newCluster(t, 4)
	c.format = format030{}
	c.foundOnThree()
	ctx := testkit.Context(t)
	remotes, local := c.hostOf(3), c.hostOf(0)
	key, other := keyOn(remotes, 0, 1), keyOn(remotes, 1, 1)
	write := func(w base.Write) error {
		_, err := local.Write(ctx, &w, base.RequestID{})
		return err
	}
	put := base.Write{Key: key, Value: []byte("v")}
	remove := base.Write{Kind: base.WriteDelete, Key: key}
	view := func(fn func(*Tx) error) error { return remotes.View(ctx, base.DefaultLimits(), 0, fn) }
	update := func(fn func(*Tx) error) error {
		_, err := remotes.Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			return errors.Join(fn(tx), tx.Write(base.Write{Key: other}))
		})
		return err
	}
	for name, run := range map[string]func(func(*Tx) error) error{"view": view, "update": update} {
		for _, goes := range []bool{false, true} { // the key is created, and removed again
			if err := write(remove); err != nil {
				t.Fatal(err)
			}
			ran := 0
			err := run(func(tx *Tx) error {
				ran++
				first, err := tx.MultiGet([]base.Key{key})
				if err != nil {
					return err
				}
				if ran == 1 {
					if err := write(put); err != nil {
						return err
					}
				}
				second, err := tx.MultiGet([]base.Key{key})
				if err != nil {
					return err
				}
				if ran == 1 && goes {
					return write(remove)
				}
				if ran > 1 && first[0].Version != second[0].Version {
					t.Errorf("%s: run %d read versions %d and %d", name, ran, first[0].Version, second[0].Version)
				}
				return nil
			})
			if err != nil || ran != 2 {
				t.Errorf("%s, goes %v: ran %d times, %v", name, goes, ran, err)
			}
		}
	}
}

// TestViewComesToAnEnd reads keys of two shards that are written all the time, on a node with
// the shards and on one without. No View needs more than one attempt after it has taken locks.
func TestViewComesToAnEnd(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestViewComesToAnEnd) {
		return
	}
	c := newCluster(t, 4)
	c.clock = testkit.NewClock(time.Time{}) // no lock expires
	viewsBesideWriters(t, c.found(onFirst))
}

// The locks of a View need no more space than a delete.
func TestViewComesToAnEndOnAFullDisk(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestViewComesToAnEndOnAFullDisk) {
		return
	}
	c := onDisks(t, 4)
	c.fill(1<<30-1<<20, 3)
	viewsBesideWriters(t, c)
}

// viewsBesideWriters has nodes 0 and 3 read keys that nodes 0 to 2 keep writing.
func viewsBesideWriters(t *testing.T, c *cluster) {
	ctx, stop := context.WithCancel(testkit.Context(t))
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	keys := []base.Key{keyOn(c.hostOf(0), 0, 1), keyOn(c.hostOf(0), 1, 1)}
	for i := range 8 {
		writers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				time.Sleep(netLatency)
				_, err := c.hostOf(i%3).Write(ctx, &base.Write{Key: keys[i%2], Value: fmt.Append(nil, n)}, base.RequestID{})
				if err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all := base.PrimaryPrefix("key-1-")
	ran := 0
	for n := range 20 {
		err := c.hostOf(n%2*3).View(ctx, base.DefaultLimits(), attemptsWithoutLocks+1, func(tx *Tx) error {
			ran++
			if n%4 > 1 {
				_, err := tx.MultiGet(keys)
				return err
			}
			for _, err := range tx.RangeScan(all, base.ReadOptions{}) {
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Errorf("view %d: %v", n, err)
		}
	}
	t.Logf("%d runs of 20 views", ran)
}

// TestViewsBesideExpiry scans keys that expire all the time, on a node with their shards and on one
// without, while others are deleted.
func TestViewsBesideExpiry(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestViewsBesideExpiry) {
		return
	}
	c := newClusterOn(t, 4, func(base.ShardID) []int { return []int{0, 1, 2} })
	ctx, stop := context.WithCancel(testkit.Context(t))
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for i := range 4 {
		writers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				time.Sleep(netLatency)
				writes := []base.Write{
					{Key: base.K(fmt.Sprintf("session/%d/%d", i, n%50), ""), TTL: time.Duration(1+n%40) * time.Millisecond},
					{Key: base.K(fmt.Sprintf("gone/%d/%d", i, n/2%50), ""), Kind: []base.WriteKind{base.WritePut, base.WriteDelete}[n%2]},
				}
				if _, err := c.hostOf(i%3).MultiWrite(ctx, writes, base.RequestID{}); err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for n := range 20 {
		err := c.hostOf(n%2*3).View(ctx, base.DefaultLimits(), 2*attemptsWithoutLocks, func(tx *Tx) error {
			for _, err := range tx.RangeScan(base.All(), base.ReadOptions{}) {
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Errorf("view %d: %v", n, err)
		}
	}
}

// No delete watermark covers a removal that is committed and that its shard has yet to apply: a
// View that has seen it cannot tell whether the key existed in between.
func TestViewDistrustsRemovalsOnTheirWay(t *testing.T) {
	if testkit.Simulate(t, TestViewDistrustsRemovalsOnTheirWay) {
		return
	}
	b := newStepsBench(t, 1)
	b.write("old")
	b.at = 0
	b.txn = logentry.Owner{Txn: base.NewRequestID(), Anchor: 1, Deadline: base.VersionAt(b.clock.Now().Add(inflight.LockTimeout))}
	remove := logentry.Command{
		Step:   logentry.Step{Kind: logentry.StepPrepare, Owner: b.txn},
		Writes: []base.Write{{Kind: base.WriteDelete, Key: b.keys[0]}},
	}
	prepare := &logentry.Txn{Parts: []logentry.Part{{Shard: 0, Command: remove}}}
	if err := b.raftlog().proposeCommand(b.ctx, prepare); err != nil {
		t.Fatal(err)
	}
	b.step(1, logentry.StatusApplied, logentry.StepDecide)
	for _, followed := range []bool{false, true} {
		tx, err := b.any().newTx(b.ctx, base.DefaultLimits(), true, false)
		if err != nil {
			t.Fatal(err)
		}
		items, err := tx.MultiGet(b.keys)
		if err != nil || items[0].Exists() || string(items[1].Value) != "new" {
			t.Fatal(items, err)
		}
		if again, err := tx.finishReadOnly(nil); err != nil || again == followed {
			t.Errorf("followed %v: again %v, %v", followed, again, err)
		}
		tx.close()
		b.step(0, logentry.StatusApplied, logentry.StepCommit)
	}
	b.step(1, logentry.StatusApplied, logentry.StepDropRecords)
	b.drained()
}

// A transaction asks each other node once for the keys of a MultiGet, and detects what has changed
// there since.
func TestAMultiGetAsksEachNodeOnce(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAMultiGetAsksEachNodeOnce) {
		return
	}
	c := newCluster(t, 4)
	c.format = format030{}
	c.foundOnThree()
	h, ctx := c.hostOf(3), testkit.Context(t)
	var keys []base.Key
	for i := range 40 {
		keys = append(keys, base.K(fmt.Sprint("key-", i), ""))
		if i > 0 { // the first stays absent
			mustWrite(t, ctx, h, base.Write{Key: keys[i], Value: []byte("v")})
		}
	}
	var gets atomic.Int32
	c.onAsk(3, func(q *transport.Request, err error) error {
		if q.Kind == transport.Get {
			gets.Add(1)
		}
		return err
	})
	for _, change := range []bool{false, true} {
		tx, err := h.newTx(ctx, base.DefaultLimits(), true, false)
		if err != nil {
			t.Fatal(err)
		}
		gets.Store(0)
		items, err := tx.MultiGet(keys)
		if err != nil || items[0].Exists() || string(items[39].Value) != "v" {
			t.Fatal(items, err)
		}
		if n := gets.Load(); n < 1 || n > 3 {
			t.Errorf("%d requests", n)
		}
		if change {
			mustWrite(t, ctx, h, base.Write{Kind: base.WriteDelete, Key: keys[39]})
		}
		if again, err := tx.finishReadOnly(nil); err != nil || again != change {
			t.Errorf("changed %v: again %v, %v", change, again, err)
		}
		tx.close()
	}
}

// prepareNew gives a transaction, whose anchor is shard 1, a lock on the key of shard 0.
func (b *stepsBench) prepareNew() {
	b.at = 0
	b.txn = logentry.Owner{Txn: base.NewRequestID(), Anchor: 1, Deadline: base.VersionAt(b.clock.Now().Add(inflight.LockTimeout))}
	b.step(0, logentry.StatusApplied, logentry.StepPrepare)
}

// A View of one shard has met a transaction that looked undecided. It may have been acknowledged
// before something else that the View has seen.
func TestViewOfOneShardLooksAgain(t *testing.T) {
	if testkit.Simulate(t, TestViewOfOneShardLooksAgain) {
		return
	}
	b := newStepsBench(t, 1)
	b.write("old")
	for _, decide := range []bool{false, true} {
		b.prepareNew()
		tx, err := b.any().newTx(b.ctx, base.DefaultLimits(), true, false)
		if err != nil {
			t.Fatal(err)
		}
		if items, err := tx.MultiGet(b.keys[:1]); err != nil || string(items[0].Value) != "old" {
			t.Fatal(items, err)
		}
		if decide {
			b.step(1, logentry.StatusApplied, logentry.StepDecide)
		}
		if again, err := tx.finishReadOnly(nil); err != nil || again != decide {
			t.Errorf("decided %v: again %v, %v", decide, again, err)
		}
		tx.close()
		if !decide {
			b.step(0, logentry.StatusApplied, logentry.StepAbort)
		}
	}
	b.step(0, logentry.StatusApplied, logentry.StepCommit)
	b.step(1, logentry.StatusApplied, logentry.StepDropRecords)
	b.drained()
}

// The replica has lost contact: that it still has a transaction prepared says nothing about other
// replicas.
func TestReplicaOutOfTouchProvesNothing(t *testing.T) {
	if testkit.Simulate(t, TestReplicaOutOfTouchProvesNothing) {
		return
	}
	c := onThree(t, 3)
	ctx := testkit.Context(t)
	h := c.hostOf(0)
	key := keyOn(h, 0, 1)
	mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("old")})
	c.waitCurrent(0)
	by := logentry.Owner{Txn: base.NewRequestID(), Anchor: 1, Deadline: base.VersionAt(time.Now().Add(time.Minute))}
	cmd := logentry.Command{Step: logentry.Step{Kind: logentry.StepPrepare, Owner: by}, Writes: []base.Write{{Key: key, Value: []byte("new")}}}
	if err := h.raft.proposeCommand(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: 0, Command: cmd}}}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the prepare", func() bool { return h.Shards[0].Replica().Machine.HasPrepared(by.Txn) })
	tx, err := h.newTx(ctx, base.DefaultLimits(), true, false)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.close()
	g := h.Shards[0].Group()
	g.SetCurrent(g.Replica.Load(), false)
	if _, err := tx.MultiGet([]base.Key{key}); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("the read of a value that may be outdated: %v", err)
	}
	if again, err := tx.finishReadOnly(nil); err != nil || !again {
		t.Errorf("again %v, %v", again, err)
	}
	if _, err := h.raft.txns.Step(ctx, 0, logentry.Step{Kind: logentry.StepAbort, Owner: by}); err != nil {
		t.Error(err)
	}
}

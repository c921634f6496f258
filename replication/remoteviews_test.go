package replication

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// format030 is the Format of a cluster whose upgrade from 0.3.0 is not finalized.
type format030 struct{}

func (format030) UsesFormat(format int) bool       { return format <= base.Format030 }
func (format030) Raise(context.Context, int) error { return nil }

// remoteBench is a cluster whose fourth node has no replicas.
type remoteBench struct {
	*cluster
	ctx      context.Context
	h        *Host
	requests atomic.Int32 // of that node, to read or validate
}

func newRemoteBench(t *testing.T) *remoteBench {
	b := &remoteBench{cluster: onThree(t, 4), ctx: testkit.Context(t)}
	b.h = b.hostOf(3)
	b.onAsk(3, func(q *transport.Request, err error) error {
		maintains := q.Kind == transport.ViewRead && q.ID.IsZero()
		if err == nil && !maintains && q.Kind != transport.Propose {
			b.requests.Add(1)
		}
		return err
	})
	return b
}

func itemKey(primary string, i int) base.Key { return base.K(primary, fmt.Sprintf("%04d", i)) }

// fill writes a value to the first keys of a primary, through another node.
func (b *remoteBench) fill(primary string, keys int, value string) {
	b.t.Helper()
	var writes []base.Write
	for i := range keys {
		writes = append(writes, base.Write{Key: itemKey(primary, i), Value: []byte(value)})
	}
	if _, err := b.hostOf(0).MultiWrite(b.ctx, writes, base.RequestID{}); err != nil {
		b.t.Fatal(err)
	}
}

func (b *remoteBench) kept() (views int) {
	for i := range 3 {
		if h := b.nodes[i].host; h != nil {
			views += h.KeptViews.Len()
		}
	}
	return views
}

// readTwo reads two keys of a large primary, and calls between in its first run. It returns the values of each run.
func (b *remoteBench) readTwo(between func()) (runs []string) {
	b.t.Helper()
	b.fill("large", 100, "old")
	err := b.h.View(b.ctx, base.DefaultLimits(), 0, func(tx *Tx) error {
		first, err := tx.Get(itemKey("large", 0))
		if len(runs) == 0 {
			between()
		}
		second, failed := tx.Get(itemKey("large", 1))
		runs = append(runs, fmt.Sprintf("%s %s", first.Value, second.Value))
		return errors.Join(err, failed)
	})
	if err != nil {
		b.t.Fatal(err)
	}
	return runs
}

func TestRemoteViewOutlastsWritesAndASlowFunction(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRemoteViewOutlastsWritesAndASlowFunction) {
		return
	}
	b := newRemoteBench(t)
	runs := b.readTwo(func() {
		b.fill("large", 100, "new")
		time.Sleep(25 * time.Second)
	})
	if !slices.Equal(runs, []string{"old old"}) || b.requests.Load() != 2 {
		t.Errorf("the runs read %q with %d requests", runs, b.requests.Load())
	}
	time.Sleep(2 * sweepInterval)
	if n := b.kept(); n != 0 {
		t.Errorf("%d views are kept after the transaction", n)
	}
}

func TestLostRemoteViewRunsTheFunctionAgain(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLostRemoteViewRunsTheFunctionAgain) {
		return
	}
	b := newRemoteBench(t)
	runs := b.readTwo(func() {
		b.fill("large", 100, "new")
		b.stop(slices.Index(b.nodes, b.leader(b.h.ShardOf(itemKey("large", 0)))))
	})
	if !slices.Equal(runs, []string{"old ", "new new"}) || b.h.Reruns() != 1 {
		t.Errorf("the runs read %q, and %d reruns were counted", runs, b.h.Reruns())
	}
}

func TestRemoteViewsOfAFailedNodeExpire(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRemoteViewsOfAFailedNodeExpire) {
		return
	}
	b := newRemoteBench(t)
	b.fill("large", 500, "value")
	next, stop := iter.Pull2(b.h.Scan(b.ctx, base.Primary("large"), base.ReadOptions{}))
	defer stop()
	if _, err, _ := next(); err != nil || b.kept() != 1 {
		t.Fatalf("%d views are kept for a long scan: %v", b.kept(), err)
	}
	b.isolate(3, true)
	time.Sleep(15 * time.Second)
	if n := b.kept(); n != 0 {
		t.Errorf("%d views are kept", n)
	}
}

func TestRemoteReadsNeedFewRequests(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRemoteReadsNeedFewRequests) {
		return
	}
	b := newRemoteBench(t)
	b.fill("small", 10, "value")
	b.fill("large", 100, "value")
	for primary, want := range map[string][]int32{"small": {1, 1}, "large": {6, 1}} {
		var requests []int32 // of each run
		_, err := b.h.Update(b.ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			b.requests.Store(0)
			for i := range 5 {
				if _, err := tx.Get(itemKey(primary, i)); err != nil {
					return err
				}
			}
			for _, err := range tx.RangeScan(base.Primary(primary), base.ReadOptions{Reverse: true, Limit: 2}) {
				if err != nil {
					return err
				}
			}
			if requests = append(requests, b.requests.Load()); len(requests) == 1 {
				b.fill(primary, 1, "conflict")
			} else {
				mustWrite(t, b.ctx, b.hostOf(0), base.Write{Key: itemKey(primary, 6)}) // at most read ahead, and so no conflict
			}
			return tx.Write(base.Write{Key: itemKey(primary, 0)})
		})
		if err != nil || !slices.Equal(requests, want) {
			t.Errorf("the runs on a %s primary made %v requests, want %v: %v", primary, requests, want, err)
		}
	}
	time.Sleep(2 * sweepInterval)
	b.requests.Store(0)
	for _, err := range b.h.Scan(b.ctx, base.Primary("large"), base.ReadOptions{}) {
		if err != nil || b.requests.Load() != 1 || b.kept() != 0 {
			t.Fatalf("a short scan made %d requests and left %d views: %v", b.requests.Load(), b.kept(), err)
		}
	}
}

// Each scan runs twice in a transaction that runs twice, so it also meets what was read ahead.
func TestRemoteScansMatchLocalOnes(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRemoteScansMatchLocalOnes) {
		return
	}
	b, rng := newRemoteBench(t), testkit.Rand(t)
	sizes := []int{1, 5, 31, 32, 200, 900, 12}
	for i, size := range sizes {
		b.fill(fmt.Sprint("p", i), size, string(testkit.Bytes(rng, 1+200_000*(i/6)))) // the last fills a page with two items
	}
	collect := func(items iter.Seq2[base.Item, error]) (all []string) {
		for it, err := range items {
			all = append(all, fmt.Sprint(it.Key, it.Version, len(it.Value), err))
			clear(it.Value) // it belongs to the caller
		}
		return all
	}
	for range 150 {
		p := rng.IntN(len(sizes))
		from, to := itemKey(fmt.Sprint("p", p), rng.IntN(sizes[p])), itemKey(fmt.Sprint("p", p+rng.IntN(2)*rng.IntN(4)), rng.IntN(1000))
		r := []base.Range{{Start: from, End: to}, base.Primary(from.Primary), base.PrimaryPrefix("p")}[rng.IntN(3)]
		ro := base.ReadOptions{Reverse: rng.IntN(2) == 0, KeysOnly: rng.IntN(2) == 0, Limit: rng.IntN(2) * rng.IntN(300), Distinct: rng.IntN(4) == 0}
		if got, want := collect(b.h.Scan(b.ctx, r, ro)), collect(b.hostOf(0).Scan(b.ctx, r, ro)); !slices.Equal(got, want) {
			t.Fatalf("%v with %+v: %d items, want %d", r, ro, len(got), len(want))
		}
		ro.Distinct = false
		runs := 0
		_, err := b.h.Update(b.ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			_, _ = tx.Get(itemKey("trigger", 0))
			if runs++; runs == 1 {
				b.fill("trigger", 1, "")
			}
			for _, reverse := range []bool{ro.Reverse, !ro.Reverse} {
				ro := ro
				ro.Reverse = reverse
				if got, want := collect(tx.RangeScan(r, ro)), collect(b.hostOf(0).Scan(b.ctx, r, ro)); !slices.Equal(got, want) {
					t.Errorf("run %d, %v with %+v: %d items, want %d", runs, r, ro, len(got), len(want))
				}
			}
			got, err := tx.Get(from)
			if want, _ := b.hostOf(0).Get(b.ctx, b.h.ShardOf(from), from, base.ReadOptions{}); string(got.Value) != string(want.Value) {
				t.Errorf("run %d: %v has another value: %v", runs, from, err)
			}
			return nil
		})
		if err != nil || runs != 2 {
			t.Fatalf("%d runs: %v", runs, err)
		}
	}
}

package transport

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// getRouter answers gets after a while. Each key is its own value, and the watermark of a shard its number.
type getRouter struct {
	*world
	took  func(keys int) (time.Duration, error) // of a request
	alone time.Duration                         // that a get takes that goes alone; 0 is a millisecond
	value []byte                                // of all keys, if not nil

	mu     sync.Mutex                  // protects what follows
	shared []int                       // how many keys each request had
	reads  map[string]base.ReadOptions // with which each primary was requested, if not nil
	single int                         // gets that went alone
}

func (r *getRouter) AskNode(ctx context.Context, _ string, request []byte) ([]byte, error) {
	q, err := DecodeRequest(request)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	r.shared = append(r.shared, len(q.Keys))
	for _, key := range q.Keys {
		if r.reads != nil {
			r.reads[key.Primary] = q.Read
		}
	}
	r.mu.Unlock()
	took, err := r.took(len(q.Keys))
	return r.answer(ctx, q, took, err, 0, 1, 2, 3)
}

func (r *getRouter) Ask(ctx context.Context, _ func() base.GroupID, request []byte) ([]byte, error) {
	q, err := DecodeRequest(request)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	r.single++
	r.mu.Unlock()
	return r.answer(ctx, q, cmp.Or(r.alone, time.Millisecond), nil, q.Shard)
}

func (r *getRouter) answer(ctx context.Context, q *Request, took time.Duration, err error, shards ...base.ShardID) ([]byte, error) {
	select {
	case <-time.After(took):
	case <-ctx.Done():
		err = ctx.Err()
	}
	p := Page{}
	for _, k := range q.Keys {
		it := base.Item{Key: k, Version: 1, Value: r.value}
		if it.Value == nil {
			it.Value = []byte(k.Primary)
		}
		p.Items = append(p.Items, it)
	}
	for _, id := range shards {
		p.Watermarks = append(p.Watermarks, DeleteWatermark{Shard: id, Version: base.Version(id)})
	}
	return p.Append(nil), err
}

// getAll has callers read a key each, one after the other at the given interval, and returns how long the slowest took.
func (r *getRouter) getAll(t *testing.T, callers int, interval, timeout time.Duration) (slowest time.Duration) {
	c := NewClient(r, base.ShardID.OwnGroup, 0)
	var all sync.WaitGroup
	var mu sync.Mutex
	for i := range callers {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			key, shard, began := base.K(fmt.Sprint(i), ""), base.ShardID(i%4), time.Now()
			it, watermark, err := c.Get(ctx, shard, key, base.ReadOptions{})
			if err != nil || string(it.Value) != key.Primary || it.Key != key || watermark != base.Version(shard) {
				t.Errorf("%v: %+v with watermark %d, %v", key, it, watermark, err)
			}
			mu.Lock()
			defer mu.Unlock()
			slowest = max(slowest, time.Since(began))
		})
		time.Sleep(interval)
	}
	all.Wait()
	return slowest
}

// Gets that come while others are under way to their node go together, and each gets what it asked for.
func TestGetsShareRequests(t *testing.T) {
	for _, c := range []struct {
		name    string
		took    time.Duration
		err     error
		callers int
		shared  []int
		single  int
		slowest time.Duration
	}{
		{"alone", time.Millisecond, nil, 1, []int{1}, 0, time.Millisecond},
		{"together", time.Millisecond, nil, 20, []int{1, 1, 18}, 0, 2 * time.Millisecond},
		{"more than one request takes", time.Millisecond, nil, 100, []int{1, 1, maxSharedGets, 34}, 0, 2 * time.Millisecond},
		{"behind slow ones", sharedGetTimeout / 2, nil, 20, []int{1, 1, 18}, 0, sharedGetTimeout/2 + maxGetWait},
		{"behind silent ones", time.Hour, nil, 20, []int{1, 1, 18}, 20, sharedGetTimeout + maxGetWait + time.Millisecond},
		{"of a node that no longer leads", time.Millisecond, &NotLeaderError{}, 20, []int{1, 1, 18}, 20, 3 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _ := newWorld(4, 1, 0)
				r := &getRouter{world: w, took: func(int) (time.Duration, error) { return c.took, c.err }}
				slowest := r.getAll(t, c.callers, time.Nanosecond, time.Minute) // apart, so that their order is known
				if fmt.Sprint(r.shared) != fmt.Sprint(c.shared) || r.single != c.single {
					t.Errorf("requests with %v keys, and %d of their own; want %v and %d", r.shared, r.single, c.shared, c.single)
				}
				if slowest > c.slowest {
					t.Errorf("the slowest took %v, want %v", slowest, c.slowest)
				}
				r.shared, r.single = nil, 0
				if r.getAll(t, 1, 0, time.Minute); (r.single == 0) != (c.err == nil && c.took < sharedGetTimeout) {
					t.Errorf("after that: %v shared, %d alone", r.shared, r.single)
				}
				time.Sleep(minBackoff)
				if r.getAll(t, 1, 0, time.Minute); len(r.shared) == 0 {
					t.Error("gets go alone for ever")
				}
			})
		})
	}
}

// Stale gets share requests with each other only, and none is answered with an older value than it allows.
func TestStaleGetsShareRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 40
		w, _ := newWorld(4, 1, 0)
		r := &getRouter{world: w, took: func(int) (time.Duration, error) { return time.Millisecond, nil }, reads: map[string]base.ReadOptions{}}
		c := NewClient(r, base.ShardID.OwnGroup, 0)
		wanted := map[string]base.ReadOptions{}
		var all sync.WaitGroup
		for i := range callers {
			key, ro := base.K(fmt.Sprint(i), ""), base.ReadOptions{}
			if i%2 == 1 {
				ro = base.ReadOptions{Stale: true, MaxStale: time.Duration(1+i%7) * time.Second}
			}
			wanted[key.Primary] = ro
			all.Go(func() {
				if it, _, err := c.Get(t.Context(), 0, key, ro); err != nil || string(it.Value) != key.Primary {
					t.Errorf("%v: %+v, %v", key, it, err)
				}
			})
			time.Sleep(time.Nanosecond)
		}
		all.Wait()
		if fmt.Sprint(r.shared) != "[1 1 1 1 18 18]" || r.single != 0 {
			t.Errorf("requests with %v keys, and %d of their own", r.shared, r.single)
		}
		for primary, want := range wanted {
			if got := r.reads[primary]; got.Stale != want.Stale || got.MaxStale > want.MaxStale {
				t.Errorf("get %s with %+v was sent with %+v", primary, want, got)
			}
		}
	})
}

// Gets share requests also when all nodes are slow: alone they would make these slower.
func TestGetsOfSlowNodesShareRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 2 * sharedGetTimeout
		w, _ := newWorld(4, 1, 0)
		r := &getRouter{world: w, took: func(int) (time.Duration, error) { return slow, nil }, alone: slow}
		c := NewClient(r, base.ShardID.OwnGroup, 0)
		for _, want := range []int{1, 1} { // only the first does not expect that
			if _, _, err := c.Get(t.Context(), 1, base.K("a", ""), base.ReadOptions{}); err != nil || r.single != want {
				t.Errorf("%v, %d gets went alone, want %d", err, r.single, want)
			}
			time.Sleep(minBackoff)
		}
	})
}

// refusedReader is a router to which a follower is named for reads that refuses them.
type refusedReader struct {
	*getRouter
	refused int
}

func (r *refusedReader) Reader(base.GroupID) string { return "follower" }

func (r *refusedReader) AskNode(ctx context.Context, node string, request []byte) ([]byte, error) {
	if node == "follower" {
		r.refused++
		return nil, &NotLeaderError{}
	}
	return r.getRouter.AskNode(ctx, node, request)
}

// A node that refuses reads is asked once in a while. The leader gets
// the same shared requests instead.
func TestLeaderStandsInForAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWorld(4, 1, 0)
		r := &refusedReader{getRouter: &getRouter{world: w, took: func(int) (time.Duration, error) { return time.Millisecond, nil }}}
		c := NewClient(r, base.ShardID.OwnGroup, 0)
		keys := []base.Key{base.K("a", ""), base.K("b", ""), base.K("c", "")}
		items := make([]base.Item, len(keys))
		for range 3 {
			if err := c.MultiGet(t.Context(), keys, []int{0, 1, 2}, items, base.ReadOptions{}, func(base.Key) base.ShardID { return 1 }, nil); err != nil || items[2].Key != keys[2] {
				t.Fatalf("%v, %v", items, err)
			}
			if _, _, err := c.Get(t.Context(), 1, keys[0], base.ReadOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if fmt.Sprint(r.shared) != "[3 1 3 1 3 1]" || r.refused != 1 || r.single != 0 {
			t.Errorf("requests with %v keys, %d refused, %d alone", r.shared, r.refused, r.single)
		}
	})
}

// The leader fails so late that the reader may be asked again by then.
func TestMultiGetDoesNotGoBackToTheReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWorld(4, 1, 0)
		r := &refusedReader{getRouter: &getRouter{world: w, took: func(int) (time.Duration, error) { return 2 * nodeTimeout, nil }}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		keys := []base.Key{base.K("a", ""), base.K("b", "")}
		err := NewClient(r, base.ShardID.OwnGroup, 0).MultiGet(ctx, keys, []int{0, 1}, make([]base.Item, 2), base.ReadOptions{}, func(base.Key) base.ShardID { return 1 }, nil)
		if err != nil || r.single != len(keys) {
			t.Errorf("%v; %d keys were read alone", err, r.single)
		}
	})
}

// A caller who gives up does so at once, and costs the others of its request no more than a request of their own.
func TestSharedGetOfACallerWhoGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWorld(4, 1, 0)
		r := &getRouter{world: w, took: func(int) (time.Duration, error) { return 50 * time.Millisecond, nil }}
		c := NewClient(r, base.ShardID.OwnGroup, 0)
		get := func(timeout time.Duration) (time.Duration, error) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			_, _, err := c.Get(ctx, 1, base.K("a", ""), base.ReadOptions{})
			return time.Since(began), err
		}
		var all sync.WaitGroup
		for i, timeout := range []time.Duration{time.Second, time.Second, 10 * time.Millisecond, time.Second, 5 * time.Millisecond} {
			all.Go(func() {
				took, err := get(timeout)
				if gaveUp := timeout < time.Second; (err != nil) != gaveUp || took > min(timeout, 60*time.Millisecond) {
					t.Errorf("caller %d: %v after %v", i, err, took)
				}
			})
			time.Sleep(time.Nanosecond)
		}
		all.Wait()
	})
}

// Large values are not collected into answers that nodes would have to refuse.
func TestLargeValuesAreNotShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWorld(4, 1, 0)
		r := &getRouter{world: w, took: func(int) (time.Duration, error) { return time.Millisecond, nil }, value: make([]byte, maxSharedValue+1)}
		c := NewClient(r, base.ShardID.OwnGroup, 0)
		for range 2 {
			if _, _, err := c.Get(t.Context(), 1, base.K("a", ""), base.ReadOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if fmt.Sprint(r.shared) != "[1]" || r.single != 1 {
			t.Errorf("requests with %v keys, and %d alone", r.shared, r.single)
		}
	})
}

// A node that is far away gets further requests after maxGetWait. One that has become as slow through load gets one at a time.
func TestGetsWaitForACongestedNode(t *testing.T) {
	const slow, callers = 20 * time.Millisecond, 100
	for name, c := range map[string]struct {
		idle        time.Duration
		least, most int
		slowest     time.Duration
	}{
		"distant":   {slow, 30, callers, slow + maxGetWait},
		"congested": {time.Millisecond, 5, 7, 2 * slow},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _ := newWorld(4, 1, 0)
				took := c.idle
				r := &getRouter{world: w, took: func(int) (time.Duration, error) { return took, nil }}
				client := NewClient(r, base.ShardID.OwnGroup, 0)
				get := func() {
					began := time.Now()
					if _, _, err := client.Get(t.Context(), 1, base.K("a", ""), base.ReadOptions{}); err != nil || time.Since(began) > c.slowest {
						t.Errorf("a get returned %v after %v, want at most %v", err, time.Since(began), c.slowest)
					}
				}
				for range 10 {
					get()
					took = slow
				}
				r.shared = nil
				var all sync.WaitGroup
				for range callers {
					all.Go(get)
					time.Sleep(time.Millisecond)
				}
				all.Wait()
				if n := len(r.shared); n < c.least || n > c.most || r.single != 0 {
					t.Errorf("%d shared and %d single requests, want %d to %d shared ones", n, r.single, c.least, c.most)
				}
			})
		})
	}
}

func TestCongestionEnds(t *testing.T) {
	var trips RoundTrips
	now := time.Now()
	after := func(requests int, took time.Duration) time.Duration {
		for range requests {
			now = now.Add(took)
			trips.Observe(now.Add(-took), now)
		}
		return trips.Congestion()
	}
	for _, step := range []struct {
		what      string
		requests  int
		took      time.Duration
		congested bool
	}{
		{"idle", 100, time.Millisecond, false},
		{"jitter", 1, 5 * time.Millisecond, false},
		{"load", 100, 10 * time.Millisecond, true},
		{"idle again", 100, time.Millisecond, false},
		{"a longer route", 7000, 10 * time.Millisecond, false},
	} {
		if got := after(step.requests, step.took); got > 0 != step.congested {
			t.Errorf("%s: congestion of %v", step.what, got)
		}
	}
}

package sites

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
	"github.com/distributedcache/cache/shard"
)

// keyIn returns a key of a shard.
func keyIn(number int) cache.Key {
	for i := 0; ; i++ {
		if primary := fmt.Sprint("account", i); int(shard.Of(primary, cityShards)) == number {
			return cache.K(primary, "balance")
		}
	}
}

// payAcrossGroups pays from the first shard to the last.
func payAcrossGroups(ctx context.Context, node *cache.Cache) error {
	_, err := node.MultiPut(ctx, []cache.Op{cache.AddOp(keyIn(0), -1), cache.AddOp(keyIn(cityShards-1), 1)})
	return err
}

// wantLatency checks the mean simulated time of a call that independent callers repeat.
func wantLatency(t *testing.T, what string, limit time.Duration, callers int, call func(caller int) error) {
	t.Helper()
	const warmUp, calls = 10, 30
	random := testkit.Rand(t)
	var total atomic.Int64
	var all sync.WaitGroup
	for caller := range callers {
		r := testkit.Fork(random)
		all.Go(func() {
			for i := range warmUp + calls {
				time.Sleep(time.Duration(5000+r.IntN(30000)) * time.Microsecond)
				began := time.Now()
				if err := call(caller); err != nil {
					t.Errorf("%s: %v", what, err)
					return
				}
				if i >= warmUp {
					total.Add(int64(time.Since(began)))
				}
			}
		})
	}
	all.Wait()
	mean := time.Duration(total.Load()) / time.Duration(callers*calls)
	t.Logf("%s: %v", what, mean)
	if mean > limit {
		t.Errorf("%s takes longer than %v", what, limit)
	}
}

// keepCalling repeats a call that must not fail, until stop is called or the test ends.
func keepCalling(t *testing.T, pause time.Duration, call func(ctx context.Context) error) (stop func()) {
	running, cancel := context.WithCancel(t.Context())
	var caller sync.WaitGroup
	caller.Go(func() {
		for ; running.Err() == nil; time.Sleep(pause) {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			if err := call(ctx); err != nil {
				t.Errorf("a call failed: %v", err)
			}
			cancel()
		}
	})
	t.Cleanup(caller.Wait)
	return func() {
		cancel()
		caller.Wait()
	}
}

func TestLeadersFollowZones(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeadersFollowZones) {
		return
	}
	c := newCities(t, 3, "a1", "a2", "b1", "b2", "c1", "c2")
	stop := keepCalling(t, 100*time.Millisecond, func(ctx context.Context) error { return payAcrossGroups(ctx, c.node("a1")) })
	for range 3 {
		c.awaitLeaders("b", "drill", func() { c.prefer("b", "a") })
		c.awaitLeaders("a", "drill", func() { c.prefer("a", "b") })
	}
	for _, name := range []string{"a2", "b1", "c1"} {
		c.stop(name)
		shards, err := c.node("a1").Admin().Shards(t.Context())
		if err != nil || slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return strings.HasPrefix(s.Leader, "c") }) {
			t.Errorf("after stopping %s: %+v, %v", name, shards, err)
		}
		c.awaitLeaders("a", "restart", func() { c.start(name) })
	}
	stop()
	alerts, err := c.node("a1").Admin().Alerts(t.Context())
	if err != nil || slices.ContainsFunc(alerts, func(a cache.Alert) bool { return a.Name == "leaders_move" }) {
		t.Errorf("alerts after planned transfers: %+v, %v", alerts, err)
	}
	time.Sleep(3 * time.Second)
	wantLatency(t, "cross-group payment", 5*time.Millisecond, 1, func(int) error { return payAcrossGroups(t.Context(), c.node("a1")) })

	c.awaitLeaders("b", "loss of a", func() { c.each("a", c.unplug) })
	c.each("a", c.stop)
	c.awaitLeaders("a", "return of a", func() { c.each("a", c.start) })
}

func TestDistantQuorum(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDistantQuorum) {
		return
	}
	c := newCities(t, 5, "a1", "a2", "b1", "c1", "c2")
	ctx := t.Context()
	c.awaitLeaders("a", "start", func() { c.prefer("a", "b") })
	must(t, payAcrossGroups(ctx, c.node("a1")))
	wantLatency(t, "get with two far replicas", 2500*time.Microsecond, 1, func(int) error {
		_, err := c.node("a1").Get(ctx, keyIn(0))
		return err
	})

	// Gossip still lists b1, which would be the preferred successor.
	must(t, c.node("a1").Admin().DrainLeaders(ctx, "a2"))
	c.unplug("b1")
	began := time.Now()
	must(t, c.node("a1").Admin().DrainLeaders(ctx, "a1"))
	if took := time.Since(began); took > 500*time.Millisecond {
		t.Errorf("handing over took %v, as if it had waited for the dead site", took)
	}
	c.awaitLeaders("a", "undrain", func() { must(t, c.node("a1").Admin().Undrain(ctx, "a1")) })
	wantLatency(t, "eight writers with b down", 36*time.Millisecond, 8, func(caller int) error {
		_, err := c.node("a1").Put(ctx, cache.K(fmt.Sprint("writer", caller), ""), nil)
		return err
	})
}

func TestTwoZonesSurviveLosingTheSecond(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestTwoZonesSurviveLosingTheSecond) {
		return
	}
	c := newCities(t, 3, "a1", "a2", "a3", "b1", "b2", "b3")
	c.awaitLeaders("b", "start", func() { c.prefer("b") })
	time.Sleep(20 * time.Second)
	c.each("a", c.unplug)
	for number := range cityShards {
		_, err := c.node("b1").Put(testkit.Context(t), keyIn(number), nil)
		must(t, err)
	}
	must(t, c.node("b1").Admin().SetLeaderZones(testkit.Context(t), nil)) // the catalog has its quorum too
}

func TestLeaderZonesInterface(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeaderZonesInterface) {
		return
	}
	c := newCities(t, 3, "a1", "b1", "c1")
	ctx, admin := t.Context(), c.node("a1").Admin()
	for _, zones := range [][]string{{"d"}, {"a", ""}, {"a", "b", "a"}, {"A"}, make([]string, 1000)} {
		if err := admin.SetLeaderZones(ctx, zones); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("zones %q: %v", zones, err)
		}
	}
	c.awaitLeaders("b", "start", func() { c.prefer("b", "a") })
	if zones, err := c.node("c1").Admin().LeaderZones(ctx); err != nil || !slices.Equal(zones, []string{"b", "a"}) {
		t.Errorf("zones %q, %v", zones, err)
	}
	for i, m := range c.node("c1").Members() {
		if m.Zone != m.ID[:1] || m.ZoneRank != []int{1, 0, 2}[i] {
			t.Errorf("member %+v", m)
		}
	}
	if err := admin.TransferLeader(ctx, 0, "c1"); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("transfer against the preference: %v", err)
	}
	c.prefer()
	must(t, admin.TransferLeader(ctx, 0, "c1"))
}

// A zone behind a narrow link is named by the diagnosis, and does not get leaders that would block the writes.
func TestNarrowLink(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNarrowLink) {
		return
	}
	c := newCities(t, 3, "a1", "b1", "c1")
	c.awaitLeaders("a", "start", func() { c.prefer("a") })
	time.Sleep(time.Minute)
	c.net.Memory.SetLimp(c.addr("c1"), faultnet.Limp{ReceiveBytesPerSec: 200 << 10})
	value := make([]byte, 4<<10)
	random := testkit.Rand(t)
	stop := keepCalling(t, 2*time.Millisecond, func(ctx context.Context) error {
		for i := range value {
			value[i] = byte(random.Uint32())
		}
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		_, err := c.node("a1").Put(ctx, keyIn(0), value)
		return err
	})
	defer stop()
	time.Sleep(2 * time.Second)
	c.prefer("c", "a")
	time.Sleep(6 * time.Second)
	diagnosis, err := c.node("a1").Admin().Diagnose(t.Context())
	named := func(p cache.Problem) bool { return strings.Contains(p.Message, `link from zone "a" to zone "c"`) }
	if err != nil || !slices.ContainsFunc(diagnosis.Problems, named) {
		t.Errorf("%+v, %v", diagnosis, err)
	}
}

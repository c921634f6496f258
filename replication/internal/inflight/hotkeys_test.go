package inflight

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// addsTo returns a transaction that adds to each key. The first key is on shard 0, the next on shard 1, and so on.
func addsTo(keys ...string) *logentry.Txn {
	txn := new(logentry.Txn)
	for i, key := range keys {
		txn.Parts = append(txn.Parts, logentry.Part{Shard: base.ShardID(i), Command: logentry.Command{Writes: []base.Write{testkit.Add(key, 1)}}})
	}
	return txn
}

func TestHotKeysAtAnyRate(t *testing.T) {
	rng := testkit.Rand(t)
	for _, between := range []time.Duration{500 * time.Microsecond, 10 * time.Millisecond, 300 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			var h HotKeys
			planned := func(n int, keys func() []string) (plans int, last *plan) {
				for range n {
					time.Sleep(between)
					if last = h.plan(addsTo(keys()...), 1); last != nil {
						plans++
					}
				}
				return plans, last
			}
			someone := func() string { return strconv.Itoa(rng.IntN(10_000)) }
			if plans, _ := planned(2000, func() []string { return []string{someone(), someone()} }); plans > 0 {
				t.Errorf("every %v: %d payments between random accounts had a hot key", between, plans)
			}
			plans, last := planned(200, func() []string { return []string{someone(), "merchant", "fees"} })
			if plans < 180 || last == nil || last.anchor != 1 || len(last.hot) != 2 {
				t.Errorf("every %v: %d of 200 payments to hot accounts had a plan, the last one %+v", between, plans, last)
			}
			time.Sleep(time.Minute)
			if p := h.plan(addsTo("merchant"), 1); p != nil {
				t.Errorf("every %v: still hot after a minute: %+v", between, p)
			}
		})
	}
}

func TestAdoptionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h HotKeys
		txn := addsTo("fees")
		if h.adopt(&txn.Parts[0], 7); !h.Adopts(txn) || h.plan(txn, 0).anchor != 7 || h.Adopts(addsTo("other")) {
			t.Errorf("after the adoption: %+v", h.plan(txn, 0))
		}
		if time.Sleep(adoptionPeriod); h.Adopts(txn) {
			t.Error("the adoption has outlasted its period")
		}
	})
}

func TestConnectedHotKeysGetOneAnchor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h HotKeys
		anchorOf := func(from, to int) base.ShardID {
			txn := addsTo(strconv.Itoa(from), strconv.Itoa(to))
			txn.Parts[0].Shard, txn.Parts[1].Shard = base.ShardID(from), base.ShardID(to)
			time.Sleep(time.Millisecond)
			if p := h.plan(txn, 1); p != nil {
				return p.anchor
			}
			return 0
		}
		for i := range 500 { // two rings of five accounts
			first := 1 + i%2*10
			if got := anchorOf(first+i%5, first+(i+1)%5); i > 200 && int(got) != first {
				t.Fatalf("payment %d has the anchor %d, want %d", i, got, first)
			}
		}
		for range linkDuration.Milliseconds() {
			anchorOf(1, 2)
			anchorOf(3, 4)
		}
		if got := anchorOf(3, 4); got != 3 {
			t.Errorf("accounts that are no longer connected to others have the anchor %d", got)
		}
	})
}

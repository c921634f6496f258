package api_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// makeGeneratedCalls is makeRetriedCalls with the IDs that a client generates.
func makeGeneratedCalls(t *testing.T, c *cache.Cache, first, count int) (calls []retriedCall) {
	for i := range count {
		call := retriedCall{number: first + i, id: base.GenerateRequestID()}
		call.first = call.run(t.Context(), c)
		calls = append(calls, call)
	}
	return calls
}

func wantRequests(t *testing.T, c *cache.Cache, want int) {
	t.Helper()
	if stats := must(c.Admin().Stats(t.Context())); stats.Requests != int64(want) {
		t.Errorf("%d request IDs are retained, want %d", stats.Requests, want)
	}
}

// With default options, a retry after 23 hours is applied once, across a restart, a promotion and a restore.
func TestLateRetryPaysOnce(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLateRetryPaysOnce) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, func(*cache.Options) {})
	calls, generated := makeRetriedCalls(ctx, a.Cache, 0, 20), makeGeneratedCalls(t, a.Cache, 20, 10)
	wantRetriesIgnored(t, a.Cache, generated)
	time.Sleep(12 * time.Minute)
	wantForgotten(t, a.Cache, generated)
	b.wantCopyOf(a)
	wantRequests(t, b.Cache, len(calls))

	check(b.Close()) // an idle node takes long to simulate
	check(a.Close())
	time.Sleep(22*time.Hour + 48*time.Minute)
	a.restart()
	b.restart()
	time.Sleep(time.Minute)
	wantRetriesIgnored(t, a.Cache, calls)
	a.switchTo(b)
	time.Sleep(time.Minute)
	wantRetriesIgnored(t, b.Cache, calls)

	awaitArchived(t, b.Cache)
	check(a.Close())
	check(b.Close())
	into := restoreOptions(t, nil)
	into.Standby.Source = a.archive
	must(cache.RestoreArchive(ctx, b.archive, into, cache.ArchiveRestoreOptions{}))
	into.Standby.Source = nil
	restored := cachetest.Open(t, into)
	time.Sleep(12 * time.Minute)
	wantRetriesIgnored(t, restored, calls)
}

// A restore restarts the retention once. Frequent restarts afterward must not keep all IDs forever.
func TestRestartsDoNotExtendTheRetention(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestartsDoNotExtendTheRetention) {
		return
	}
	ctx, backup := t.Context(), filepath.Join(t.TempDir(), "backup")
	c := cachetest.Open(t, cache.Options{Dir: t.TempDir(), Shards: 1})
	calls := makeRetriedCalls(ctx, c, 0, 5)
	runToEnd(c.Admin().Backup(ctx, backup))
	check(c.Close())
	time.Sleep(48 * time.Hour)
	into := cache.Options{Dir: filepath.Join(t.TempDir(), "restored")}
	check(cache.Restore(ctx, backup, into))
	for round := range 4 {
		c = cachetest.Open(t, into)
		makeRetriedCalls(ctx, c, 10+round, 1)
		time.Sleep(3 * time.Minute)
		if round < 3 {
			wantRetriesIgnored(t, c, calls)
		} else {
			wantForgotten(t, c, calls)
		}
		check(c.Close())
		time.Sleep(9 * time.Hour)
	}
}

func TestRetentionChangesWithTheFinalization(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRetentionChangesWithTheFinalization) {
		return
	}
	ctx, network := t.Context(), cachetest.NewNetwork(t)
	member := network.ClusterWithFormat(base.Format060, 3)[0]
	peer := network.WithoutReplicas(member, cache.Options{})
	early := makeRetriedCalls(ctx, peer, 0, 10)
	time.Sleep(11 * time.Minute)
	wantForgotten(t, peer, early)

	calls := makeRetriedCalls(ctx, peer, 10, 10)
	check(member.Admin().FinalizeUpgrade(ctx))
	check(member.Admin().Regroup(ctx, 3))
	calls = append(calls, makeRetriedCalls(ctx, peer, 20, 10)...)
	generated := makeGeneratedCalls(t, peer, 30, 10)
	wantRetriesIgnored(t, member, generated)
	time.Sleep(11 * time.Minute)
	wantForgotten(t, peer, generated)
	wantRetriesIgnored(t, peer, calls)
	if comparison := must(member.Admin().CompareReplicas(ctx)); !comparison.OK {
		t.Errorf("the replicas differ: %+v", comparison)
	}
}

func TestReshardingMovesEachRequestToOneShard(t *testing.T) {
	ctx, backup := t.Context(), filepath.Join(t.TempDir(), "backup")
	c := cachetest.Open(t, cache.Options{Dir: t.TempDir(), Shards: 5})
	calls := append(makeRetriedCalls(ctx, c, 0, 100), makeGeneratedCalls(t, c, 100, 50)...)
	runToEnd(c.Admin().Backup(ctx, backup))
	into := cache.Options{Dir: filepath.Join(t.TempDir(), "restored"), Shards: 7}
	check(cache.Restore(ctx, backup, into))
	restored := cachetest.Open(t, into)
	wantRequests(t, restored, len(calls))
	wantRetriesIgnored(t, restored, calls)
}

func TestReshardingDropsOldRequestsOnlyOnRequest(t *testing.T) {
	testkit.CITier(t)
	const shards, copied = 1000, 3_000_000 / 1000
	ctx, backup := t.Context(), filepath.Join(t.TempDir(), "backup")
	opts := cache.Options{Dir: t.TempDir(), Shards: shards / 2}
	opts.Storage.Durability = cache.Relaxed
	c := cachetest.Open(t, cachetest.WithFormat(t, base.Format060, opts))
	for range copied + 2 {
		must(c.Put(ctx, cache.K("hot", ""), nil, cache.WithRequestID(cache.NewRequestID())))
	}
	runToEnd(c.Admin().Backup(ctx, backup))
	into := cache.Options{Dir: filepath.Join(t.TempDir(), "restored"), Shards: shards}
	if err := cache.Restore(ctx, backup, into); !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), "oldest 2 request IDs") {
		t.Fatalf("the restore returns %v", err)
	}
	into.Requests.DropOnReshard = true
	check(cache.Restore(ctx, backup, into))
	wantRequests(t, cachetest.Open(t, into), 2*copied)
}

func TestFingerprintTellsUpdatesApart(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		ctx, account := t.Context(), cache.K("account", "")
		pay := func(id cache.RequestID, amount int64, described bool) error {
			opts := []cache.TxOption{cache.WithRequestID(id)}
			if described {
				opts = append(opts, cache.Fingerprint(fmt.Append(nil, amount)))
			}
			return second(c.Update(ctx, func(tx *cache.Tx) error { return tx.Add(account, amount) }, opts...))
		}
		id, older := cache.NewRequestID(), cache.NewRequestID()
		check(pay(id, 30, true))
		check(pay(id, 30, true))
		wantError(t, "another amount", pay(id, 40, true), cache.ErrRequestReused)
		wantError(t, "no fingerprint", pay(id, 30, false), cache.ErrRequestReused)
		check(pay(older, 5, false))
		check(pay(older, 5, true))
		if balance := string(must(c.Get(ctx, account)).Value); balance != "35" {
			t.Errorf("the balance is %s", balance)
		}
	})
}

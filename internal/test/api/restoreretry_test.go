package api_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// retriedCall is a request of one of several shapes, with what its first attempt returned.
type retriedCall struct {
	number int
	id     cache.RequestID
	first  string
}

func (r retriedCall) run(ctx context.Context, c *cache.Cache) string {
	id := cache.WithRequestID(r.id)
	from, to := cache.K(fmt.Sprint("from/", r.number), ""), cache.K("shop", "")
	switch r.number % 5 {
	case 0:
		return fmt.Sprint(c.Add(ctx, from, -30, id))
	case 1:
		return fmt.Sprint(c.MultiPut(ctx, []cache.Op{cache.AddOp(from, -30), cache.AddOp(to, 30)}, id))
	case 2:
		return fmt.Sprint(c.Update(ctx, func(tx *cache.Tx) error { return tx.Add(to, 30) }, id))
	case 3: // declined at first, although a later attempt would pass
		sum, _, err := c.Add(ctx, from, -30, cache.Min(0), id)
		_, _ = c.Put(ctx, from, []byte("100"), cache.IfAbsent())
		return fmt.Sprint(sum, errors.Is(err, cache.ErrBounds))
	default:
		err := c.DeleteRange(ctx, cache.Primary(from.Primary), id)
		_, _ = c.Put(ctx, from, []byte("100"), cache.IfAbsent())
		return fmt.Sprint(err)
	}
}

func makeRetriedCalls(ctx context.Context, c *cache.Cache, first, count int) (calls []retriedCall) {
	for i := range count {
		call := retriedCall{number: first + i, id: cache.NewRequestID()}
		call.first = call.run(ctx, c)
		calls = append(calls, call)
	}
	return calls
}

// wantRetriesIgnored retries calls, which must return their first results and change nothing.
func wantRetriesIgnored(t *testing.T, c *cache.Cache, calls []retriedCall) {
	t.Helper()
	before := everyItem(t, c)
	for _, call := range calls {
		if got := call.run(testkit.Context(t), c); got != call.first {
			t.Errorf("call %d returned %s, and its retry %s", call.number, call.first, got)
		}
	}
	if diff := testkit.DiffItems(everyItem(t, c), before); diff != "" {
		t.Errorf("the retries were applied: %s", diff)
	}
}

func wantForgotten(t *testing.T, c *cache.Cache, calls []retriedCall) {
	t.Helper()
	for _, call := range calls {
		if outcome, _, err := c.Outcome(testkit.Context(t), call.id); err != nil || outcome != cache.OutcomeUnknown {
			t.Errorf("call %d: outcome %v, %v", call.number, outcome, err)
		}
	}
}

// TestRestoreHasTheRequestIDsOfItsPoint restores an hour after the loss, long past the retention, and to other shard counts.
func TestRestoreHasTheRequestIDsOfItsPoint(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreHasTheRequestIDsOfItsPoint) {
		return
	}
	ctx := t.Context()
	o, store := archiveOptions(t, nil)
	o.Requests.Retention = time.Minute
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	expired := makeRetriedCalls(ctx, c, 0, 10)
	time.Sleep(3 * time.Minute)
	kept := makeRetriedCalls(ctx, c, 10, 20)
	point := awaitArchived(t, c)
	later := makeRetriedCalls(ctx, c, 30, 10)
	check(c.Close())
	for _, shards := range []int{4, 6, 3} {
		into := restoreOptions(t, nil)
		into.Shards = shards
		into.Requests.Retention = 4 * time.Minute
		if result := must(cache.RestoreArchive(ctx, store, into, cache.ArchiveRestoreOptions{ToVersion: point})); result.Warning != "" {
			t.Errorf("the restore warns: %s", result.Warning)
		}
		time.Sleep(time.Hour)
		restored := cachetest.Open(t, into)
		time.Sleep(3 * time.Minute)
		wantRetriesIgnored(t, restored, kept)
		wantForgotten(t, restored, slices.Concat(expired, later))
		time.Sleep(2 * time.Minute)
		wantForgotten(t, restored, kept)
		check(restored.Close())
	}
}

// TestFinalizingAddsRequestIDsToTheArchive also covers the IDs from before, and leaves no gap.
func TestFinalizingAddsRequestIDsToTheArchive(t *testing.T) {
	if testkit.Simulate(t, TestFinalizingAddsRequestIDsToTheArchive) {
		return
	}
	ctx := testkit.Context(t)
	o, store := archiveOptions(t, nil)
	c := cachetest.Open(t, cachetest.WithFormat(t, 4, o))
	awaitArchived(t, c)
	calls := makeRetriedCalls(ctx, c, 0, 10)
	unfinalized := awaitArchived(t, c)
	check(c.Close())
	c = cachetest.Open(t, o)
	awaitArchived(t, c)
	check(c.Admin().FinalizeUpgrade(ctx))
	calls = append(calls, makeRetriedCalls(ctx, c, 10, 10)...)
	time.Sleep(10 * time.Second)
	calls = append(calls, makeRetriedCalls(ctx, c, 20, 10)...)
	wantArchiveAlerts(t, c)
	check(c.Close())
	if intervals := intervalsOf(t, store); len(intervals) != 1 {
		t.Errorf("the archive has a gap: %+v", intervals)
	}
	into := restoreOptions(t, nil)
	if result := must(cache.RestoreArchive(ctx, store, into, cache.ArchiveRestoreOptions{})); result.Warning != "" {
		t.Errorf("the restore warns: %s", result.Warning)
	}
	wantRetriesIgnored(t, cachetest.Open(t, into), calls)
	if must(cache.RestoreArchive(ctx, store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{ToVersion: unfinalized})).Warning == "" {
		t.Error("a restore that lacks request IDs does not say so")
	}
}

func wantEvictionRules(t *testing.T, c *cache.Cache, want ...cache.EvictionRule) {
	t.Helper()
	var got []cache.EvictionRule
	for _, status := range must(c.Admin().Eviction(testkit.Context(t))) {
		got = append(got, status.EvictionRule)
	}
	if !slices.Equal(got, want) {
		t.Errorf("eviction rules %v, want %v", got, want)
	}
}

// TestRestoreHasThePolicyOfItsPoint changes roles and rules through each node in quick succession, while the store is down.
func TestRestoreHasThePolicyOfItsPoint(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreHasThePolicyOfItsPoint) {
		return
	}
	ctx, c := testkit.Context(t), openArchivingCluster(t)
	type point struct {
		version cache.Version
		roles   []cache.Role
		rule    cache.EvictionRule
	}
	var points []point
	c.bucket.down.Store(true)
	for i, n := range c.nodes {
		prefix := fmt.Sprint("branch", i, "/")
		rule := cache.EvictionRule{Prefix: prefix, MaxBytes: 64 << 20}
		check(n.Admin().SetEviction(ctx, []cache.EvictionRule{rule}))
		check(n.Admin().PutRole(ctx, cache.Role{Name: "teller", Rules: []cache.Rule{{Range: cache.PrimaryPrefix(prefix), Allow: cache.MayRead}}}))
		points = append(points, point{must(n.Put(ctx, cache.K("marker", ""), nil)), must(n.Admin().Roles(ctx)), rule})
	}
	c.bucket.down.Store(false)
	awaitArchived(t, c.nodes[0])
	for i, p := range points {
		into := restoreOptions(t, c.keys[c.archiver()])
		must(cache.RestoreArchive(ctx, c.bucket, into, cache.ArchiveRestoreOptions{ToVersion: p.version, Roles: true}))
		if i > 0 {
			into.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}
		}
		restored := must(c.net.OpenWith(ctx, into))
		if got := must(restored.Admin().Roles(ctx)); !reflect.DeepEqual(got, p.roles) {
			t.Errorf("point %d: roles %v, want %v", i, got, p.roles)
		}
		wantEvictionRules(t, restored, p.rule)
		check(restored.Close())
	}
}

func TestFullBackupKeepsEvictionRules(t *testing.T) {
	ctx, o := testkit.Context(t), restoreOptions(t, nil)
	rule := func(prefix string) []cache.EvictionRule {
		return []cache.EvictionRule{{Prefix: prefix, MaxBytes: 64 << 20}}
	}
	o.Eviction = rule("saved/")
	backup := filepath.Join(t.TempDir(), "backup")
	for _, err := range cachetest.Open(t, o).Admin().Backup(ctx, backup) {
		check(err)
	}
	into := restoreOptions(t, nil)
	check(cache.Restore(ctx, backup, into))
	for _, start := range []struct{ options, want, set []cache.EvictionRule }{
		{want: rule("saved/"), set: rule("changed/")},
		{want: rule("changed/")},
		{options: rule("own/"), want: rule("own/")},
		{},
	} {
		into.Eviction = start.options
		c := cachetest.Open(t, into)
		wantEvictionRules(t, c, start.want...)
		if start.set != nil {
			check(c.Admin().SetEviction(ctx, start.set))
		}
		check(c.Close())
	}
}

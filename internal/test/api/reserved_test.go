package api_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The model of reserved keys, which shares no code with the product.
var (
	serverRanges = []cache.Range{cache.Primary("\x00publish"), cache.PrimaryPrefix("\x00table/"), cache.PrimaryPrefix("_redisdb/server/")}
	leaseRanges  = []cache.Range{cache.PrimaryPrefix("_loader/"), cache.PrimaryPrefix("_lock/")}

	// mixedPrimaries are reserved primaries and their closest neighbors, in order.
	mixedPrimaries = []string{
		"\x00a", "\x00publish", "\x00publish\x00", "\x00table", "\x00table/e1", "\x00table/e2", "\x00table0",
		"A", "_loader", "_loader/b", "_loader/vip/x", "_loader0", "_lock", "_lock/a", "_lock/b", "_lock0",
		"_redisdb/1/k", "_redisdb/server", "_redisdb/server/cursors", "_redisdb/server/scripts", "_redisdb/server0", "b", "c", "vip/x",
	}
	mixedBounds = append([]string{"", "\x00table/", "_", "_loader/", "_lock/", "_redisdb/", "_redisdb/server/", "m"}, mixedPrimaries...)
)

func fillMixed(t *testing.T, c *cache.Cache) {
	var ops []cache.Op
	for _, primary := range mixedPrimaries {
		ops = append(ops, cache.PutOp(cache.K(primary, "x"), []byte("1")))
	}
	must(c.MultiPut(t.Context(), ops))
}

// mixedIn returns the primaries of r, without those in the skipped ranges that r does not name.
func mixedIn(r cache.Range, skipped ...[]cache.Range) []string {
	return slices.DeleteFunc(slices.Clone(mixedPrimaries), func(primary string) bool {
		key := cache.K(primary, "x")
		return !r.Contains(key) || slices.ContainsFunc(slices.Concat(skipped...), func(s cache.Range) bool { return s.Contains(key) && !s.Covers(r) })
	})
}

// storedMixed finds the primaries that exist, without a range.
func storedMixed(t *testing.T, c *cache.Cache) []string {
	return slices.DeleteFunc(slices.Clone(mixedPrimaries), func(primary string) bool {
		return errors.Is(second(c.Get(t.Context(), cache.K(primary, "x"))), cache.ErrNotFound)
	})
}

func randomMixedRange(rng *rand.Rand) cache.Range {
	from, to := mixedBounds[rng.IntN(len(mixedBounds))], mixedBounds[rng.IntN(len(mixedBounds))]
	switch rng.IntN(5) {
	case 0:
		return cache.All()
	case 1:
		return cache.PrimaryPrefix(from)
	}
	return cache.Range{Start: cache.K(min(from, to), ""), End: cache.K(max(from, to), "")}
}

// primariesBy collects the primaries of a sequence. An empty one stands for an element without a key.
func primariesBy[T any](all iter.Seq2[T, error], primary func(T) string) (got []string) {
	for element, err := range all {
		if err != nil {
			return append(got, err.Error())
		}
		got = append(got, primary(element))
	}
	return got
}

func itemPrimary(item cache.Item) string         { return item.Key.Primary }
func entryPrimary(entry cache.Entry[int]) string { return entry.Key.Primary }

// snapshotOf collects the primaries of a watch until it is current.
func snapshotOf[T any](events iter.Seq2[T, error], event func(T) cache.Event) (got []string) {
	for element, err := range events {
		switch e := event(element); {
		case err != nil:
			return append(got, err.Error())
		case e.Kind == cache.EventCurrent:
			return got
		case e.Kind == cache.EventPut:
			got = append(got, e.Item.Key.Primary)
		}
	}
	return got
}

// rangeCaller is a Cache or a Session.
type rangeCaller interface {
	cache.Store
	cache.Watcher
	Count(context.Context, cache.Range, ...cache.ReadOption) (int64, error)
	Primaries(context.Context, cache.Range, ...cache.ReadOption) iter.Seq2[string, error]
	View(context.Context, func(*cache.Tx) error, ...cache.TxOption) error
	Update(context.Context, func(*cache.Tx) error, ...cache.TxOption) (cache.Version, error)
	DeleteRange(context.Context, cache.Range, ...cache.WriteOption) error
}

// checkReads reads a range in every way. denied tests for the primaries that the caller's role hides.
func checkReads(t *testing.T, c rangeCaller, r cache.Range, limit int, denied func(string) bool) {
	ctx, table := t.Context(), cache.NewTable(c, cache.JSON[int]())
	items, entries := slices.DeleteFunc(mixedIn(r, serverRanges), denied), slices.DeleteFunc(mixedIn(r, serverRanges, leaseRanges), denied)
	want := func(call string, got, all []string) {
		t.Helper()
		if limit > 0 {
			all = all[:min(limit, len(all))]
		}
		if !slices.Equal(got, all) {
			t.Errorf("%s of %v with limit %d:\n got %q\nwant %q", call, r, limit, got, all)
		}
	}
	most := cache.Limit(limit)
	reversed := slices.Clone(items)
	slices.Reverse(reversed)
	want("RangeScan", primariesBy(c.RangeScan(ctx, r, most), itemPrimary), items)
	want("reverse RangeScan", primariesBy(c.RangeScan(ctx, r, most, cache.Reverse()), itemPrimary), reversed)
	want("Primaries", primariesBy(c.Primaries(ctx, r, most), strings.Clone), items)
	want("Count", items[:must(c.Count(ctx, r, most))], items)
	if len(items) > 0 {
		after := cache.After(cache.K(items[0], "x"))
		want("next page", primariesBy(c.RangeScan(ctx, r, most, after), itemPrimary), items[1:])
		want("Count of the rest", items[1:][:must(c.Count(ctx, r, most, after))], items[1:])
	}
	want("Table.RangeScan", primariesBy(table.RangeScan(ctx, r, most), entryPrimary), entries)
	want("Watch", snapshotOf(c.Watch(ctx, r, most, cache.Snapshot()), func(e cache.Event) cache.Event { return e }), items)
	want("Table.Watch", snapshotOf(table.Watch(ctx, r, most, cache.Snapshot()), func(e cache.EntryEvent[int]) cache.Event { return e.Event }), entries)
	var inTx, inTable []string
	scan := func(tx *cache.Tx) error {
		inTx = primariesBy(tx.RangeScan(r, most), itemPrimary)
		inTable = primariesBy(table.In(tx).RangeScan(ctx, r, most), entryPrimary)
		return nil
	}
	for call, run := range map[string]func() error{
		"View":        func() error { return c.View(ctx, scan) },
		"pinned View": func() error { return c.View(ctx, scan, cache.Pinned()) },
		"Update":      func() error { return second(c.Update(ctx, scan)) },
	} {
		check(run())
		want(call, inTx, items)
		want("a table in "+call, inTable, entries)
	}
}

// checkRanges reads and deletes random ranges, as the process and with a role that is denied only "vip/".
func checkRanges(t *testing.T, rounds int, nodes ...*cache.Cache) {
	ctx, rng, vip := t.Context(), testkit.Rand(t), cache.PrimaryPrefix("vip/")
	const readWrite = cache.MayRead | cache.MayWrite
	check(nodes[0].Admin().PutRole(ctx, cache.Role{Name: "novip", Rules: []cache.Rule{{Allow: readWrite}, {Range: vip, Deny: readWrite}}}))
	for range rounds {
		node, r := nodes[rng.IntN(len(nodes))], randomMixedRange(rng)
		fillMixed(t, node)
		var c rangeCaller = node
		denied := func(string) bool { return false }
		named := slices.ContainsFunc(slices.Concat(serverRanges, leaseRanges[:1]), func(s cache.Range) bool { return s.Covers(r) })
		if !r.Overlaps(vip) && !r.Empty() && !named && rng.IntN(2) == 0 {
			c = must(node.AsPrincipal(ctx, cache.Principal{Name: "ann", Roles: []string{"novip"}}))
			denied = func(primary string) bool { return primary == "_loader/vip/x" }
		}
		checkReads(t, c, r, rng.IntN(3)*rng.IntN(7), denied)
		if rng.IntN(2) == 0 {
			check(c.DeleteRange(ctx, r))
		} else {
			must(c.Update(ctx, func(tx *cache.Tx) error { return tx.DeleteRange(r) }))
		}
		deleted := mixedIn(r, serverRanges, leaseRanges)
		want := slices.DeleteFunc(slices.Clone(mixedPrimaries), func(primary string) bool { return slices.Contains(deleted, primary) })
		if got := storedMixed(t, node); !slices.Equal(got, want) {
			t.Errorf("deleting %v:\nleft %q\nwant %q", r, got, want)
		}
	}
}

func TestRangesSkipReservedKeys(t *testing.T) {
	testkit.CITier(t)
	checkRanges(t, 100, cachetest.Open(t, cache.Options{Shards: 4}))
}

func TestRangesSkipReservedKeysOnSixNodes(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRangesSkipReservedKeysOnSixNodes) {
		return
	}
	u := newUpgradeTest(t)
	var nodes []*cache.Cache
	for n := range 6 {
		opts := u.member(n+1, false)
		opts.Shards = 6
		nodes = append(nodes, u.open(opts))
	}
	time.Sleep(2 * time.Minute)
	if shards := must(nodes[0].Admin().Shards(t.Context())); !slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return slices.Contains(s.Replicas, "n6") }) {
		t.Fatalf("the shards have not spread: %+v", shards)
	}
	checkRanges(t, testkit.Sized(40, 5), nodes...)
}

// Nobody takes a held lock while all keys are deleted, and a table sees only its own values.
func TestLocksSurviveDeletingAllKeys(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 4})
	table := cache.NewTable(c, cache.JSON[int]())
	var callers sync.WaitGroup
	for i := range 24 {
		callers.Go(func() {
			name := fmt.Sprint("job", i)
			lock := must(cache.TryLock(ctx, c, name, cache.LockOptions{TTL: time.Hour}))
			must(table.Put(ctx, cache.K(name, ""), i))
			check(c.DeleteRange(ctx, cache.All()))
			for _, err := range table.RangeScan(ctx, cache.All()) {
				if err != nil {
					t.Error(err)
				}
			}
			if _, err := cache.TryLock(ctx, c, name, cache.LockOptions{}); !errors.Is(err, cache.ErrLocked) {
				t.Errorf("a second holder of %s: %v", name, err)
			}
			check(lock.Release(ctx))
		})
	}
	callers.Wait()
}

// A page that was read ahead to look for reserved keys still ends with its context.
func TestLimitedScansEndWithTheirContext(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	putTogether(t, c, "a", "b", "c")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	next, stop := iter.Pull2(c.RangeScan(ctx, cache.All(), cache.Limit(3)))
	defer stop()
	nextEntry, stopEntries := iter.Pull2(cache.NewTable(c, cache.JSON[int]()).RangeScan(ctx, cache.All(), cache.Limit(3), cache.KeysOnly()))
	defer stopEntries()
	next()
	nextEntry()
	cancel()
	_, err, _ := next()
	_, tableErr, _ := nextEntry()
	for _, err := range []error{err, tableErr} {
		if _, typed := errors.AsType[*cache.Error](err); !typed || !errors.Is(err, context.Canceled) {
			t.Errorf("after the cancellation: %v", err)
		}
	}
}

func TestCopiesKeepReservedKeys(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCopiesKeepReservedKeys) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, nil)
	fillMixed(t, a.Cache)
	for range 2 { // the second time after a deletion
		awaitArchived(t, a.Cache)
		b.wantCopyOf(a)
		backup, fromBackup, fromArchive := filepath.Join(t.TempDir(), "backup"), restoreOptions(t, nil), restoreOptions(t, nil)
		runToEnd(a.Admin().Backup(ctx, backup))
		check(cache.Restore(ctx, backup, fromBackup))
		must(cache.RestoreArchive(ctx, a.archive, fromArchive, cache.ArchiveRestoreOptions{}))
		want := storedMixed(t, a.Cache)
		for name, c := range map[string]*cache.Cache{"standby": b.Cache, "backup": cachetest.Open(t, fromBackup), "archive": cachetest.Open(t, fromArchive)} {
			if got := storedMixed(t, c); !slices.Equal(got, want) || len(got) < 7 {
				t.Errorf("the %s has %q, want %q", name, got, want)
			}
		}
		check(a.DeleteRange(ctx, cache.All()))
	}
}

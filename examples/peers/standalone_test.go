package main

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
)

// The adapters do the same work as the cache: concurrent puts all arrive, and scans return the same items.
func TestStandaloneStoresAgree(t *testing.T) {
	for _, system := range []string{cacheSystem, badgerSystem, boltSystem} {
		t.Run(system, func(t *testing.T) {
			ctx := t.Context()
			fill := func(store cache.Store) error {
				if _, err := store.MultiPut(ctx, []cache.Op{cache.PutOp(cache.K("a", ""), []byte("a")), cache.PutOp(cache.K("bb", "0"), []byte("bb"))}); err != nil {
					return err
				}
				if batcher, ok := store.(interface{ expectWriters(int) }); ok {
					batcher.expectWriters(3)
				}
				var puts errgroup.Group
				for i := range 7 { // the last group is incomplete
					puts.Go(func() error {
						_, err := store.Put(ctx, cache.K("b", fmt.Sprint(i)), fmt.Append(nil, i))
						return err
					})
				}
				return puts.Wait()
			}
			err := withStandalone(ctx, settings{}, system, t.TempDir(), fill, func(store cache.Store) error {
				wantScan(t, store, cache.All(), 100, "a", "0", "1", "2", "3", "4", "5", "6", "bb")
				wantScan(t, store, cache.Primary("b").Between("5", ""), 100, "5", "6")
				wantScan(t, store, cache.PrimaryPrefix("b"), 2, "0", "1")
				if _, err := store.Get(ctx, cache.K("b", "")); !errors.Is(err, cache.ErrNotFound) {
					t.Errorf("get of a missing key: %v", err)
				}
				item, err := store.Get(ctx, cache.K("b", "3"))
				if string(item.Value) != "3" {
					t.Errorf("got %q, want 3", item.Value)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

func wantScan(t *testing.T, store cache.Store, r cache.Range, limit int, want ...string) {
	t.Helper()
	var got []string
	for item, err := range store.RangeScan(t.Context(), r, cache.Limit(limit)) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, string(item.Value))
	}
	if !slices.Equal(got, want) {
		t.Errorf("scan of %v: %q, want %q", r, got, want)
	}
}

package transfer

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// storedList returns the items of a list with n elements, in key order.
func storedList(g collection.Generation, n int) (items []client.Item) {
	list := collection.New(collection.List, g, collection.Options{PageBytes: collection.MinPageBytes})
	for i := range n {
		list.Insert(i, []byte("job"))
	}
	for _, change := range list.Changes() {
		items = append(items, client.Item{Key: client.K("q", change.Secondary), Value: change.Value, Version: client.Version(n)})
	}
	slices.SortFunc(items, func(a, b client.Item) int { return a.Key.Compare(b.Key) })
	return items
}

func sequence[T any](list []T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		slices.Values(list)(func(v T) bool { return yield(v, nil) })
	}
}

func TestExportRereadsACollectionThatChanged(t *testing.T) {
	before, after, leftovers := storedList(2, 20), storedList(2, 30), storedList(3, 20)[1:]
	again := &Rereader{
		Get:      func(client.Key) (client.Item, error) { return after[0], nil },
		Snapshot: func(string) Items { return sequence(slices.Concat(after, leftovers)) },
	}
	var got []client.Item
	for item, err := range WholeCollections(sequence(slices.Concat(before[:1], after[1:], leftovers)), again) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, item)
	}
	if fmt.Sprint(got) != fmt.Sprint(after) {
		t.Errorf("got %v, want %v", got, after)
	}
}

// evictingStore removes the key q before its third batch, which has the header.
type evictingStore struct {
	*cache.Cache
	batches int
}

func (s *evictingStore) MultiPut(ctx context.Context, ops []client.Op, opts ...client.TxOption) ([]client.Result, error) {
	s.batches++
	if s.batches == 3 {
		if err := s.DeleteRange(ctx, client.Primary("q")); err != nil {
			return nil, err
		}
	}
	return s.Cache.MultiPut(ctx, ops, opts...)
}

func exportedList() (rows []Row) {
	for _, item := range storedList(1, 20) {
		rows = append(rows, Row{Key: item.Key, Value: item.Value})
	}
	return rows
}

func TestImportWritesNoHeaderWithoutItsPages(t *testing.T) {
	rows := exportedList()
	store := &evictingStore{Cache: cachetest.Open(t, cache.Options{})}
	for want, input := range map[string][]Row{"evicted": rows, "is missing": rows[:len(rows)-1]} {
		_, err := Import(t.Context(), store, JoinCollections(sequence(input), func(collection.Kind) error { return nil }))
		if header, _ := store.Get(t.Context(), rows[0].Key); header.Exists() || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("header stored: %v, error %v, want %q", header.Exists(), err, want)
		}
	}
}

// slowStore accepts every batch, and needs more than leaseTime for two.
type slowStore struct{ batches int }

func (s *slowStore) MultiPut(context.Context, []client.Op, ...client.TxOption) ([]client.Result, error) {
	s.batches++
	time.Sleep(leaseTime/2 + time.Second)
	return nil, nil
}

func TestImportWritesNoHeaderNearTheEndOfItsLease(t *testing.T) {
	if testkit.Simulate(t, TestImportWritesNoHeaderNearTheEndOfItsLease) {
		return
	}
	store := new(slowStore)
	_, err := Import(t.Context(), store, JoinCollections(sequence(exportedList()), func(collection.Kind) error { return nil }))
	if store.batches != 2 || !strings.Contains(fmt.Sprint(err), "took longer") {
		t.Errorf("%d batches, error %v; want only the lease and the pages", store.batches, err)
	}
}

package archivequery

import (
	"errors"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

func TestArchiveHistoryLimitsItemsAndNotChanges(t *testing.T) {
	r := rangeReplay{keys: base.Primary("p"), free: 1500, items: map[string]storage.Record{}}
	r.yield = func(base.Event, base.Item) error { return nil }
	put := func(secondary string, v base.Version) error {
		record := storage.Record{Version: v, Value: make([]byte, 1000)}
		return r.apply(&storage.Change{Kind: base.EventPut, Version: v, Key: r.key(secondary), Record: record})
	}
	for v := range base.Version(100) {
		if err := put("first", v+1); err != nil {
			t.Fatal(err)
		}
	}
	if err := put("second", 101); !errors.Is(err, base.ErrTooLarge) {
		t.Errorf("an item beyond the limit: %v", err)
	}
}

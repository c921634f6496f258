package api_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The writes fill the history in 20 seconds, which is sooner than the lag raises the alert.
func TestArchiveAlertPrecedesTheHistorySizeLimit(t *testing.T) {
	if testkit.Simulate(t, TestArchiveAlertPrecedesTheHistorySizeLimit) {
		return
	}
	o, store := archiveOptions(t, nil)
	o.Storage.MemTableBytes, o.History.MaxBytes = 1<<20, 8<<20
	c, rng := cachetest.Open(t, o), testkit.Rand(t)
	awaitArchived(t, c)
	store.fail("put", errStoreAway)
	alerted := func() bool {
		return slices.ContainsFunc(must(c.Admin().Alerts(t.Context())), func(a cache.Alert) bool { return a.Active && a.Name == "archive_behind" })
	}
	for written := int64(0); !alerted(); written += 40 << 10 {
		if written > o.History.MaxBytes*3/4 {
			t.Fatalf("no alert after %d bytes: %+v", written, archiveStatus(t, c))
		}
		must(c.Put(t.Context(), cache.K(fmt.Sprint("ledger ", rng.IntN(20)), ""), testkit.Bytes(rng, 40<<10)))
		time.Sleep(100 * time.Millisecond)
	}
	store.inject(nil)
	if lineage := wantArchived(t, c, store, nil); len(lineage.Gaps) > 0 {
		t.Errorf("the alert came after a gap: %+v", lineage)
	}
	time.Sleep(2 * time.Second)
	wantArchiveAlerts(t, c)
}

func TestArchiveListsTheNewestLineageLast(t *testing.T) {
	if testkit.Simulate(t, TestArchiveListsTheNewestLineageLast) {
		return
	}
	var want, got []string
	store := newBucket()
	for range 5 { // IDs are random
		o := restoreOptions(t, nil)
		o.Shards, o.Archive.Store, o.Archive.StartBeside = 1, store, want
		c := cachetest.Open(t, o)
		awaitArchived(t, c)
		want = append(want, archiveStatus(t, c).Lineage)
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for _, l := range must(cache.InspectArchive(t.Context(), store)) {
		got = append(got, l.ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

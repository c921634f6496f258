package kvfsm

import (
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

func TestReshardingCountsTheRequestsThatItDrops(t *testing.T) {
	const shards, excess = 1000, 7
	const limit = maxReshardedRequests / shards
	b := newBench(t)
	records := make([]FeedRecord, limit+excess)
	for i := range records {
		records[i] = FeedRecord{Kind: FeedRequest, Request: base.NewRequestID(), Result: &logentry.Remembered{At: base.Version(i + 1)}}
	}
	for range 2 { // a base may already have them
		if err := ReplayRequests(b.store, 1, records); err != nil {
			t.Fatal(err)
		}
	}
	if left, err := UncopiedRequests(b.store, shards); err != nil || left != excess {
		t.Errorf("%d requests are left out, want %d: %v", left, excess, err)
	}
	if kept, _, err := newestHomeless(b.store, 1, 2, limit); err != nil || len(kept) != limit || kept[0].Request != records[excess].Request {
		t.Errorf("%d requests are kept, want the newest %d: %v", len(kept), limit, err)
	}
}

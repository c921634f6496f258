package alerting

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

func TestArchiveBacklog(t *testing.T) {
	for _, c := range []struct {
		name  string
		lag   time.Duration
		sizes []int64
		want  string
	}{
		{"a small backlog", 20 * time.Second, []int64{100, 50, 50, 40}, ""},
		{"a large backlog", 6 * time.Second, []int64{100, 100, 50, 50}, "is 6s behind, and the waiting changes fill 30% of the history"},
		{"a burst during a failover", 5 * time.Second, []int64{100, 100, 50, 50}, ""},
		{"a hot shard that may use the space of the others", 6 * time.Second, []int64{200, 0, 0, 0}, ""},
		{"a hot shard on a node that lacks some shards", 6 * time.Second, []int64{0, 200}, "fill 80% of the history"},
		{"no replicas", 6 * time.Second, nil, ""},
	} {
		backlog := Backlog{Interval: time.Second, Shards: 4, MaxBytes: 1000, Bytes: func() []int64 { return c.sizes }}
		got := backlog.Message(base.ArchiveStatus{Node: "a", Version: 1, Lag: c.lag})
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

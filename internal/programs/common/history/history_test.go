package history

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
)

func TestHistory(t *testing.T) {
	h := New(3 * time.Minute)
	now := time.Date(2031, 1, 2, 3, 4, 5, 0, time.UTC)
	stats := cache.Stats{Ops: []cache.OpStats{{Op: "get"}, {Op: "put", Errors: 0}}, InFlight: 3}
	for i := range 5 {
		h.Add(now.Add(time.Duration(i)*Every), &stats, i)
		stats.Ops[0].Count += 120
		stats.Ops[1].Count += 60
		stats.Ops[1].Errors += 6
	}
	all := h.Last(100)
	if len(all) != 3 || all[0].Alerts != 2 || all[2].Alerts != 4 || all[2].Reads != 2 || all[2].Writes != 1 || all[2].Errors != 0.1 {
		t.Errorf("%+v", all)
	}
	if got := h.Last(1); len(got) != 1 || got[0] != all[2] {
		t.Errorf("the last one: %+v", got)
	}
	if line := all[2].Line(); !strings.HasPrefix(line, "time=2031-01-02T03:08:05Z reads_per_second=2.0 writes_per_second=1.0 ") || strings.Contains(line, "\n") {
		t.Error(line)
	}
	stats.Ops[0].Count = 0 // the cache was opened again
	if s := h.Add(now.Add(time.Hour), &stats, 0); s.Reads != 0 {
		t.Errorf("after a restart: %+v", s)
	}
}

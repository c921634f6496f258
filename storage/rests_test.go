package storage

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// TestRestsDoNotSlowWritesDown follows L0 during one long compaction, in which nothing leaves it.
func TestRestsDoNotSlowWritesDown(t *testing.T) {
	const memTable = DefaultMemTableBytes
	var p pace
	now := time.Now()
	for _, step := range []struct {
		name         string
		sublevels    int32
		memTables    int64
		restedLately bool
		rests, slows bool
	}{
		{"a compaction is due", 4, 3, true, true, false},
		{"small flushes pile up", 15, 4, true, true, false},
		{"the rests end", 16, 5, true, false, false},
		{"compactions lag although they do not rest", 21, 10, true, false, true},
		{"full flushes pile up", 7, 6, true, true, false},
		{"the rests end sooner", 12, 11, true, false, false},
		{"long after the last rest", 12, 11, false, false, true},
	} {
		l0 := pebble.LevelMetrics{Sublevels: step.sublevels, TablesSize: step.memTables * memTable}
		l0.TableBytesFlushed = uint64(l0.TablesSize)
		slack := compactionSlack(&l0, memTable)
		due := float64(l0.Sublevels - p.sublevelsFromPauses(l0.Sublevels, slack, step.restedLately))
		var delay int64
		for range 3 {
			now = now.Add(paceKnown)
			delay = p.delayAt(now, &l0, due, memTable)
		}
		if rests, slows := slack > 0, delay > 0; rests != step.rests || slows != step.slows {
			t.Errorf("%s: compactions rest: %v, writes are slowed down: %v", step.name, rests, slows)
		}
	}
}

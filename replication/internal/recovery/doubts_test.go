package recovery

import (
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/replication/internal/logstore"
)

// A substitute must not cost a write.
func TestReaches(t *testing.T) {
	logged := func(applied, compacted, last, term uint64) *replica {
		log := &logstore.ReplicaLog{First: compacted + 1, Last: last, Snapshot: raftpb.Snapshot{Index: compacted, OnDiskIndex: compacted}}
		return &replica{log: log, appliedIndex: applied, last: last, term: term}
	}
	bare := func(applied uint64) *replica { return &replica{appliedIndex: applied, last: applied} }
	best := logged(90, 50, 100, 3)
	for name, c := range map[string]struct {
		r, best *replica
		want    bool
	}{
		"with the best log":             {logged(50, 0, 60, 2), best, true},
		"without a log of its own":      {bare(50), best, true},
		"with its own log":              {logged(49, 0, 100, 3), best, true},
		"its own log is shorter":        {logged(49, 0, 99, 3), best, false},
		"its own log is of a past term": {logged(49, 0, 101, 2), best, false},
		"behind, without a log":         {bare(49), best, false},
		"no logs, equal data":           {bare(90), bare(90), true},
		"no logs, older data":           {bare(89), bare(90), false},
	} {
		if got := c.r.reaches(c.best); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

package recovery

import (
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

// The replica of one group is behind that of another: the report says which transactions may be torn without being listed.
func TestReportNamesTheVersionsInDoubt(t *testing.T) {
	for _, c := range []struct {
		several  bool
		replicas int // of the shard that is behind
		noted    bool
	}{{true, 1, true}, {true, 2, false}, {false, 1, false}} {
		r := recovery{multipleGroups: c.several}
		r.report.Shards = []base.RecoveredShard{
			{Shard: 0, Source: "old", Clock: 100, Replicas: c.replicas, Voters: 3}, {Shard: 1, Source: "new", Clock: 900, Replicas: 2, Voters: 3},
		}
		r.finishReport()
		if slices.ContainsFunc(r.report.Notes, func(note string) bool { return strings.Contains(note, "from 100 to 900") }) != c.noted {
			t.Errorf("%+v: %q", c, r.report.Notes)
		}
	}
}

package recovery

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/consistency"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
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

// outvote gives the last shard of a directory a wrong value, and the verdict on it. The directory loses the data of some groups.
func outvote(t *testing.T, fs vfs.FS, dir string, dropped ...base.GroupID) {
	t.Helper()
	const shard, version, outvoted = 2, 1, 2
	s := openStore(t, fs, dir)
	rec, b := must(s.Space(shard).Get(pairKey(shard))), s.NewBatch()
	rec.Value = []byte("wrong")
	b.Put(shard, pairKey(shard), rec)
	err := b.Apply()
	b.Release()
	for _, id := range dropped {
		err = errors.Join(err, kvfsm.Drop(s, id))
	}
	checker := must(consistency.Open(consistency.Config{Store: s, Outvoted: new(atomic.Bool)}))
	if err := errors.Join(err, checker.HandleVerdict([]byte{version, 1, shard, outvoted}), s.Close()); err != nil {
		t.Fatal(err)
	}
}

func warns(report base.RecoverReport) bool {
	return slices.ContainsFunc(report.Notes, func(note string) bool { return strings.Contains(note, "wrong values") })
}

// The sound copy counts, however far each node has got with a regrouping.
func TestOutvotedCopyInARegrouping(t *testing.T) {
	stages := []map[base.GroupID]int{
		{0: 1, 1: 1, 2: 1}, {0: 2, 1: 2, 2: 2}, {0: 2, 1: 2, 2: 2, base.FirstGroup: 1}, {0: 2, 1: 2, 2: 2, base.FirstGroup: 3},
	}
	for _, ofBad := range stages {
		for _, ofSound := range stages {
			fs := vfs.NewMem()
			regrouped().leave(t, fs, "/sound", ofSound)
			regrouped().leave(t, fs, "/bad", ofBad)
			outvote(t, fs, "/bad")
			for _, from := range [][]string{{"/sound", "/bad"}, {"/bad", "/sound"}} {
				if report, values := recoverPairs(t, fs, from...); values != [bankShards]string{"after", "after", "before"} || warns(report) {
					t.Errorf("from %v, with %v applied on the bad node and %v on the sound one: %q, %q", from, ofBad, ofSound, values, report.Notes)
				}
			}
		}
	}
}

// The sound copy is from before the regrouping, and no log leads from there to the newest writes. These are kept.
func TestOutvotedCopyAfterARegrouping(t *testing.T) {
	fs, logs := vfs.NewMem(), regrouped()
	groupEntries{0: logs[0][:1], 1: logs[1][:1], 2: logs[2][:1], base.FirstGroup: logs[base.FirstGroup]}.leave(t, fs, "/sound", map[base.GroupID]int{0: 1, 1: 1, 2: 1})
	logs.leave(t, fs, "/bad", map[base.GroupID]int{0: 2, 1: 2, 2: 2, base.FirstGroup: 3})
	outvote(t, fs, "/bad", 0, 1, 2)
	if err := fs.RemoveAll("/bad/raft"); err != nil {
		t.Fatal(err)
	}
	if report, values := recoverPairs(t, fs, "/sound", "/bad"); values != [bankShards]string{"after", "after", "wrong"} || !warns(report) {
		t.Errorf("%q, %q", values, report.Notes)
	}
}

// The log of a node that has no data must not take those of a copy that is two regroupings old: the writes between would be lost.
func TestOutvotedCopyAfterTwoRegroupings(t *testing.T) {
	fs, logs, second := vfs.NewMem(), regrouped(), base.FirstGroup+1
	groupEntries{0: logs[0], 1: logs[1], 2: logs[2]}.leave(t, fs, "/old", map[base.GroupID]int{0: 2, 1: 2, 2: 2})
	logs[base.FirstGroup] = append(logs[base.FirstGroup], logentry.Command{Step: logentry.Step{Kind: logentry.StepSeal, At: 2}})
	logs[second] = []logentry.Command{{Step: logentry.Step{Kind: logentry.StepTake, At: 2000, Shards: []base.ShardID{0, 1, 2}}}}
	groupEntries{second: logs[second]}.leave(t, fs, "/joined", nil)
	logs.leave(t, fs, "/bad", map[base.GroupID]int{0: 2, 1: 2, 2: 2, base.FirstGroup: 4, second: 1})
	outvote(t, fs, "/bad", 0, 1, 2, base.FirstGroup)
	if err := fs.RemoveAll("/bad/raft"); err != nil {
		t.Fatal(err)
	}
	if report, values := recoverPairs(t, fs, "/old", "/joined", "/bad"); values != [bankShards]string{"after", "after", "wrong"} || !warns(report) {
		t.Errorf("%q, %q", values, report.Notes)
	}
}

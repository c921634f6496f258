package recovery

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// TestAnyDirectories is TestAnyEndsOfTheLogs with several nodes, two regroupings, others that are given up, and truncated logs.
func TestAnyDirectories(t *testing.T) {
	testkit.CITier(t)
	rng := testkit.Rand(t)
	for range *rounds {
		seed := rng.Uint64()
		t.Run(fmt.Sprint(seed), func(t *testing.T) { anyDirectories(t, seed) })
	}
}

// Here the data are two regroupings behind the logs, and the newest group could take a shard before the group between has.
func TestDataTwoRegroupingsBehind(t *testing.T) { anyDirectories(t, 12206155659084976632) }

func anyDirectories(t *testing.T, seed uint64) {
	w := newWorld(t, rand.New(rand.NewPCG(seed, 0)))
	for _, w.meanwhile = range []func(func()){nil, w.giveUp, w.regroupAround, w.giveUp, w.regroupAround, w.giveUp} {
		w.play(35)
	}
	w.truncated = w.rng.IntN(4) == 0
	fs, dirs, all, ahead := vfs.NewMem(), []string{"/a", "/b", "/c"}[:1+w.rng.IntN(3)], map[base.GroupID]int{}, w.rng.IntN(2) == 0
	for _, dir := range dirs {
		data, last := w.cutNode(ahead)
		w.leave(fs, dir, data, last)
		for id := range last {
			all[id] = max(all[id], last[id])
		}
		t.Logf("%s: data %v, logs %v; eras %v of %d, truncated %t", dir, data, last, w.eras, len(w.log), w.truncated)
	}
	w.checkDirs(fs, dirs, all, ahead)
}

// giveUp seals some groups, and unseals all.
func (w *world) giveUp(refused func()) {
	w.seals++
	for _, kind := range []logentry.StepKind{logentry.StepSeal, logentry.StepUnseal} {
		for id, g := range w.of {
			if id == 0 || g != w.of[id-1] {
				w.entry(base.ShardID(id), logentry.Command{Step: logentry.Step{Kind: kind, At: w.seals}})
			}
		}
		if kind == logentry.StepSeal {
			refused()
		}
	}
}

// cutNode is cut for a node that has stopped before, between or after the regroupings.
func (w *world) cutNode(ahead bool) (data, last map[base.GroupID]int) {
	data, last = map[base.GroupID]int{}, map[base.GroupID]int{}
	eras := slices.Concat([]int{bankShards}, w.eras, []int{len(w.log)})
	era := w.rng.IntN(len(eras) - 1)
	from, to := eras[era], eras[era+1]
	moment := from + w.rng.IntN(to-from) // the seals are in the data before a regrouping is decided
	old := w.rng.IntN(3) == 0            // unless the data are those of an older copy
	for i, l := range w.log[:to] {
		if _, known := last[l.group]; known {
			continue
		}
		if data[l.group], last[l.group] = moment, to; w.rng.IntN(2) == 0 && (era == 0 || i >= from) {
			last[l.group] -= w.rng.IntN(to - moment + 1)
		}
		if old {
			data[l.group] = bankShards
		} else if ahead {
			data[l.group] += w.rng.IntN(last[l.group] - moment + 1)
		}
	}
	return data, last
}

var purse = base.K("purse", "")

// vary gives the parts of a transaction other kinds of reads and writes, and reports whether it rests on nothing.
func (w *world) vary(n int, parts []logentry.Command) (blind bool) {
	kind := w.rng.IntN(4)
	if w.rng.IntN(2) == 0 {
		parts[0].Request = base.NewRequestID()
	}
	for i := range parts {
		part := &parts[i]
		part.Writes = append(part.Writes, base.Write{Key: base.K("own", fmt.Sprint(n)), Value: money(n), TTL: time.Hour})
		switch read := part.Reads[0]; {
		case kind == 0:
			part.Reads = nil
		case kind == 1:
			add := base.Addition{Delta: int64(w.rng.IntN(7) - 3), Min: -4, Max: 4}
			part.Reads, part.Writes[0], w.deltas[n] = nil, base.Write{Key: purse, Kind: base.WriteAdd, Add: &add}, append(w.deltas[n], int(add.Delta))
		case w.rng.IntN(3) == 0:
			part.Writes[0] = base.Write{Key: read.Key, Kind: base.WriteDelete}
		case w.rng.IntN(2) == 0:
			var digest logentry.RangeDigest
			if read.Version != 0 {
				digest.Add(read.Key, read.Version)
			}
			part.Reads, part.Ranges = nil, []logentry.RangeRead{{Range: base.OneKey(read.Key), Digest: digest.Sum()}}
		}
	}
	return kind == 0
}

// checkExact checks that the purses have what the transactions that are there have added, that those which rest on nothing are
// there unless a part is lost, and that nothing is taken back if the logs are whole.
func (w *world) checkExact(s *storage.Store, last map[base.GroupID]int, report *base.RecoverReport) {
	lost := func(i int) bool { return i >= last[w.log[i].group] }
	whole, decided, sums := true, map[int]bool{}, [bankShards]int64{}
	for i, l := range w.log {
		whole = whole && !lost(i)
		for _, n := range l.txns {
			decided[n] = true
		}
	}
	for n, shards := range w.marks {
		for i, id := range shards {
			got, was := must(s.Space(id).Get(markKey(n))), must(w.store.Space(id).Get(markKey(n)))
			if got.Exists() && w.deltas[n] != nil {
				sums[id] += int64(w.deltas[n][i])
			}
			due := decided[n] && (whole || w.blind[n] != nil && !slices.ContainsFunc(w.blind[n], lost))
			if !whole && len(w.ended[n]) > i && lost(w.ended[n][i]) { // the version of a lost commit is guessed
				was, due = got, due && !w.truncated
			}
			if due && !got.Exists() || got.Exists() && (!decided[n] || was.Exists() && !reflect.DeepEqual(got, was)) {
				w.t.Errorf("transaction differs: %d on %d of %v, at %v: got %v, was %v; torn %v", n, id, shards, w.blind[n], got, was, report.Torn)
			}
		}
	}
	for id, want := range sums {
		rec, add := must(s.Space(base.ShardID(id)).Get(purse)), base.Unbounded(0)
		if _, got, _ := (&base.Write{Kind: base.WriteAdd, Add: &add}).Settle(&base.Write{Value: rec.Value}); rec.Exists() && got != want {
			w.t.Errorf("purse differs: shard %d has %d, not %d", id, got, want)
		}
	}
	if whole && report.Undone+len(report.Torn) > 0 {
		w.t.Errorf("whole logs: undone %d, torn %v", report.Undone, report.Torn)
	}
}

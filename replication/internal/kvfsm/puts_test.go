package kvfsm

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

func keepKeysCmd(stamp base.Version, r base.Range) *logentry.Command {
	return &logentry.Command{Stamp: stamp, Step: logentry.Step{Kind: logentry.StepKeepKeys, At: 1 << 40}, Range: r}
}

// putSinceEach is PutSince with a pass for each read and without the filter. Replicas of 0.5.0 decide this way.
func (b *bench) putSinceEach(reads []logentry.RangeRead) bool {
	for _, read := range reads {
		found, _, err := b.store.Changes(nil, storage.ChangeRequest{
			Shard: 1, After: base.Position{Version: read.Since}, To: math.MaxInt64, Range: read.Range, PutKeys: true, MaxItems: 1,
		})
		if err != nil {
			b.t.Fatal(err)
		}
		if len(found) > 0 {
			return true
		}
	}
	return false
}

func TestOnePassDecidesLikeAPassForEachRead(t *testing.T) {
	testkit.CITier(t)
	const primaries, first, last = 3000, 101, 112
	b, r := newBench(t), testkit.Rand(t)
	b.do(logentry.StatusApplied, keepKeysCmd(first-1, base.All()))
	primary := func(r *rand.Rand) string { return fmt.Sprint("k", r.IntN(primaries)) }
	for version := base.Version(first); version <= last; version++ {
		var writes []base.Write
		for _, n := range r.Perm(primaries)[:putsPage/3] { // so pages end within a version
			w := put(fmt.Sprint("k", n), "")
			w.Key.Secondary = []string{"a", "m", "z"}[r.IntN(3)]
			writes = append(writes, w)
		}
		b.do(logentry.StatusApplied, cmd(version, writes...))
	}
	results := map[bool]int{}
	for i := range 200 {
		if i == 100 {
			b.reopen() // the filter then knows none of the puts
		}
		var reads []logentry.RangeRead
		for range 1 + r.IntN(4) {
			mark := base.WriteMark{Primary: primary(r)}
			mark.Ignored = base.Primary(mark.Primary).Prefix("m")
			since := base.Version(first - 1 + r.IntN(last-first+2))
			for _, part := range mark.Ranges() {
				reads = append(reads, logentry.RangeRead{Range: part, Since: since})
			}
		}
		want := b.putSinceEach(reads)
		if got, err := b.m.PutSince(t.Context(), reads); err != nil || got != want {
			t.Fatalf("%v: %t and %v, want %t", reads, got, err, want)
		}
		results[want]++
	}
	if results[true] == 0 || results[false] == 0 {
		t.Errorf("the results are %v", results)
	}
}

// The history of a range that was replaced by a wider one is still needed, and counts toward the size.
func TestWideningKeepsTheStartOfTheHistory(t *testing.T) {
	b := newBench(t)
	b.do(logentry.StatusApplied, keepKeysCmd(100, base.Primary("job:a")))
	b.do(logentry.StatusApplied, cmd(110, put("job:a", "")))
	b.do(logentry.StatusApplied, keepKeysCmd(120, base.PrimaryPrefix("job:")))
	if since, unneeded, start := b.m.TrimmedTo(), b.m.UnneededTo(), b.m.HistoryStart(); since != 120 || unneeded != 0 || start != 109 {
		t.Errorf("the range begins at %d, the history is unneeded to %d, and starts after %d", since, unneeded, start)
	}
}

package logentry

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// sampleEntry has every sample command, in the order of their names.
func sampleEntry() *Entry {
	all := samples()
	e := &Entry{Origin: 0x0102030405060708, Sequence: 300, Floor: 298}
	for _, name := range []string{"empty", "everything", "put"} {
		e.Commands = append(e.Commands, *all[name])
	}
	e.Commands = append(e.Commands, *decideCommand())
	return e
}

func appendEntry(buf []byte, e *Entry) []byte {
	buf = AppendEntryHead(buf, e.Origin, e.Sequence, e.Floor, len(e.Commands))
	var scratch []byte
	for i := range e.Commands {
		buf, scratch = AppendEntryCommand(buf, scratch, &e.Commands[i])
	}
	return buf
}

func sampleResults() []Result {
	return []Result{
		{Version: 1700000000000000, Versions: []base.Version{1700000000000000}},
		{Status: StatusMismatch, Versions: []base.Version{0, 5, 6}, Failed: []int{0, 2}},
		{Replayed: true, Version: 9, Versions: []base.Version{9, 3}},
		{Status: StatusReused},
		{Status: StatusLocked, Owner: Owner{Txn: base.RequestID{1}, Anchor: 5, Deadline: 77}},
	}
}

func appendResults(buf []byte, results []Result) []byte {
	buf = AppendResultsHead(buf, len(results))
	for i := range results {
		buf = AppendResult(buf, &results[i])
	}
	return buf
}

// placedEntry has a transaction on two shards, and one on a single shard.
func placedEntry() *Entry {
	put := func(key string) Command {
		return Command{Stamp: 7, Writes: []base.Write{{Key: base.K(key, ""), Value: []byte(key)}}}
	}
	e := &Entry{Origin: 9, Sequence: 2, Floor: 1, Commands: []Command{put("a"), put("b"), put("c")}, Places: []Place{
		{Shard: 3, More: true, Positions: []int{1}}, {Shard: 700, Anchor: true, Positions: []int{0}}, {Shard: 4},
	}}
	e.Commands[1].Request, e.Commands[1].Digest = base.RequestID{1}, 5
	return e
}

func TestEntryOfSeveralShards(t *testing.T) {
	want := placedEntry()
	buf := want.Append(nil)
	got, err := DecodeEntry(buf)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, %v; want %+v", got, err, want)
	}
	var parts [][2]int
	for from, to := range got.Split() {
		parts = append(parts, [2]int{from, to})
	}
	var txn Txn
	if got.Txn(&txn, 0, 2); got.Transactions() != 2 || !slices.Equal(parts, [][2]int{{0, 2}, {2, 3}}) || txn.Anchor != 1 || txn.Request != want.Commands[1].Request {
		t.Errorf("%d transactions %v, the first is %+v", got.Transactions(), parts, &txn)
	}
	renewed, err := DecodeEntry(Restamp(buf, 8, func(i int) bool { return i == 1 }))
	if err != nil || len(renewed.Commands) != 1 || renewed.Commands[0].Stamp != 8 || renewed.Places[0].Shard != 4 {
		t.Errorf("without the first transaction: %+v, %v", renewed, err)
	}
	for what, spoil := range map[string]func(*Entry){
		"no end":              func(e *Entry) { e.Places[2].More = true },
		"no anchor":           func(e *Entry) { e.Places[1].Anchor = false },
		"one position twice":  func(e *Entry) { e.Places[1].Positions = []int{1} },
		"a position too high": func(e *Entry) { e.Places[1].Positions = []int{2} },
		"no positions":        func(e *Entry) { e.Places[0].Positions = nil },
	} {
		e := placedEntry()
		spoil(e)
		if _, err := DecodeEntry(e.Append(nil)); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func entryWithSince() *Entry {
	e := placedEntry()
	e.Since = 1 << 40
	return e
}

func TestEntryWithSince(t *testing.T) {
	want := entryWithSince()
	got, err := DecodeEntry(want.Append(nil))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, %v; want %+v", got, err, want)
	}
	renewed, err := DecodeEntry(Restamp(want.Append(nil), 8, func(int) bool { return true }))
	if err != nil || renewed.Since != want.Since {
		t.Errorf("renewed: %+v, %v", renewed, err)
	}
}

func TestEntryGolden(t *testing.T) {
	testkit.Golden(t, "entry_v1", appendEntry(nil, sampleEntry()))
	testkit.Golden(t, "entry_v2", placedEntry().Append(nil))
	testkit.Golden(t, "entry_v3", entryWithSince().Append(nil))
	testkit.Golden(t, "results_v1", appendResults(nil, sampleResults()))
}

func TestEntryRoundTrip(t *testing.T) {
	want := sampleEntry()
	buf := appendEntry(nil, want)
	got, err := DecodeEntry(buf)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(appendEntry(nil, got), buf) || got.Floor != want.Floor {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for cut := range buf {
		if _, err := DecodeEntry(buf[:cut]); !errors.Is(err, base.ErrCorrupt) {
			t.Fatalf("cut at %d: %v", cut, err)
		}
	}
}

func TestEntryOfAWiderWindowIsRefused(t *testing.T) {
	for _, e := range []Entry{
		{Sequence: Window + 1, Floor: 1},
		{Sequence: 5, Floor: 0},
		{Sequence: 5, Floor: 6},
	} {
		if _, err := DecodeEntry(appendEntry(nil, &e)); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("sequence %d, floor %d: %v", e.Sequence, e.Floor, err)
		}
	}
}

func TestResultsRoundTrip(t *testing.T) {
	want := sampleResults()
	buf := appendResults(nil, want)
	got := make([]Result, len(want))
	got[0].Failed = []int{7} // memory of an earlier use
	if err := DecodeResults(buf, pointers(got)); err != nil {
		t.Fatal(err)
	}
	for i := range want {
		same := got[i].Status == want[i].Status && got[i].Replayed == want[i].Replayed && got[i].Version == want[i].Version &&
			got[i].Owner == want[i].Owner
		if !same || !slices.Equal(got[i].Versions, want[i].Versions) || !slices.Equal(got[i].Failed, want[i].Failed) {
			t.Errorf("result %d: got %+v, want %+v", i, got[i], want[i])
		}
	}
	for cut := range buf {
		if err := DecodeResults(buf[:cut], pointers(got)); !errors.Is(err, base.ErrCorrupt) {
			t.Fatalf("cut at %d: %v", cut, err)
		}
	}
	if err := DecodeResults(buf, pointers(got[1:])); !errors.Is(err, base.ErrCorrupt) {
		t.Errorf("another count: %v", err)
	}
}

func pointers(results []Result) []*Result {
	all := make([]*Result, len(results))
	for i := range results {
		all[i] = &results[i]
	}
	return all
}

func FuzzDecodeEntry(f *testing.F) {
	f.Add(appendEntry(nil, sampleEntry()))
	f.Add(entryWithSince().Append(nil))
	f.Fuzz(func(t *testing.T, buf []byte) {
		e, err := DecodeEntry(buf)
		if err != nil {
			return
		}
		again, err := DecodeEntry(e.Append(nil))
		if err != nil || !reflect.DeepEqual(e, again) {
			t.Errorf("%+v became %+v, %v", e, again, err)
		}
	})
}

func FuzzDecodeResults(f *testing.F) {
	f.Add(appendResults(nil, sampleResults()))
	f.Fuzz(func(t *testing.T, buf []byte) {
		got := make([]Result, len(sampleResults()))
		if DecodeResults(buf, pointers(got)) != nil {
			return
		}
		if err := DecodeResults(appendResults(nil, got), pointers(make([]Result, len(got)))); err != nil {
			t.Error(err)
		}
	})
}

package kvfsm

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

func guardOf(table, primaryPrefix, secondaryPrefix string) base.TableGuard {
	return base.TableGuard{Table: table, TableRows: base.TableRows{PrimaryPrefix: primaryPrefix, SecondaryPrefix: secondaryPrefix}}
}

func sampleGuardCommand() *logentry.Command {
	return &logentry.Command{
		Stamp: 100, Concurrent: true,
		Writes: []base.Write{
			{Key: base.K("payment/1", "row"), Value: []byte("v"), Indexed: true, Cond: base.Cond{Kind: base.CondPresent}},
			{Key: base.K("payment/2", "row"), Value: []byte("w"), Indexed: true, ExpiresAt: 200},
		},
		Guards: &logentry.Guards{Replace: true, Changes: []base.TableGuard{guardOf("payments", "payment/", "row"), guardOf("", "old/", "")}},
	}
}

func TestGoldenGuards(t *testing.T) {
	cmd, guard := sampleGuardCommand(), guardOf("payments", "payment/", "row")
	var refusal, decoded logentry.Result
	refusal.RefuseByGuard("payments", 1, 2)
	results := logentry.AppendResult(logentry.AppendResultsHead(nil, 1), &refusal)
	testkit.Golden(t, "guard_v1", append(guardKey(guard.TableRows), encodeGuard(guard)...))
	testkit.Golden(t, "guard_command_v7", cmd.Append(nil))
	testkit.Golden(t, "guard_results_v1", results)
	if got, err := logentry.DecodeCommand(cmd.Append(nil)); err != nil || !reflect.DeepEqual(got, cmd) {
		t.Errorf("got %+v, %v", got, err)
	}
	if err := logentry.DecodeResults(results, []*logentry.Result{&decoded}); err != nil || !reflect.DeepEqual(decoded, refusal) {
		t.Errorf("got %+v, %v", decoded, err)
	}
	plain := slices.Clone(cmd.Writes)
	plain[0].Indexed, plain[1].Indexed = false, false
	if logentry.Digest(plain) != logentry.Digest(cmd.Writes) {
		t.Error("the digest of a request depends on whether its table is guarded")
	}
}

func FuzzDecodeGuard(f *testing.F) {
	f.Add(encodeGuard(guardOf("payments", "payment/", "row")))
	f.Add(sampleGuardCommand().Append(nil))
	f.Fuzz(func(t *testing.T, buf []byte) {
		if guard, err := decodeGuard(buf); err == nil {
			if again, err := decodeGuard(encodeGuard(guard)); err != nil || again != guard {
				t.Errorf("%+v became %+v, %v", guard, again, err)
			}
		}
		if cmd, err := logentry.DecodeCommand(buf); err == nil {
			if again, err := logentry.DecodeCommand(cmd.Append(nil)); err != nil || !reflect.DeepEqual(again.Guards, cmd.Guards) {
				t.Errorf("%+v became %+v, %v", cmd.Guards, again.Guards, err)
			}
		}
	})
}

// TestGuardSetMatchesAList compares the searches with a look at every guard, for prefixes that often nest.
func TestGuardSetMatchesAList(t *testing.T) {
	rng := testkit.Rand(t)
	text := func(longest int) string {
		buf := make([]byte, rng.IntN(longest+1))
		for i := range buf {
			buf[i] = "\x00ab\xff"[rng.IntN(4)]
		}
		return string(buf)
	}
	var set *guardSet
	for range 2000 {
		change := guardOf([]string{"", "", "table"}[rng.IntN(3)], "a"+text(3), text(1))
		set = set.with([]base.TableGuard{change})
		key := base.K("a"+text(4), text(2))
		found := set.find(key)
		want := slices.ContainsFunc(set.list(), func(g base.TableGuard) bool { return g.Has(key) })
		wrongGuard := found != nil && !found.Has(key)
		if (found != nil) != want || wrongGuard {
			t.Fatalf("%q has the guard %q among %q", key, found, set.list())
		}
		r := base.PrimaryPrefix("a" + text(3))
		got := set.overlapping(r)
		slices.SortFunc(got, compareGuards)
		all := slices.DeleteFunc(slices.Clone(set.list()), func(g base.TableGuard) bool { return !g.Range().Overlaps(r) })
		if !slices.Equal(got, all) {
			t.Fatalf("%v overlaps %q, want %q", r, got, all)
		}
	}
}

// TestGuardsOrderWrites delivers the steps of raw writes and of changes of a guard at the wrong times.
func TestGuardsOrderWrites(t *testing.T) {
	store, err := storage.Open(storage.Config{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	step := func(kind logentry.StepKind, txn byte, guards *logentry.Guards, writes ...base.Write) *logentry.Command {
		cmd := &logentry.Command{Stamp: 100, Concurrent: true, Guards: guards, Writes: writes}
		if kind != logentry.StepNone {
			cmd.Step = logentry.Step{Kind: kind, Owner: logentry.Owner{Txn: base.RequestID{txn}, Deadline: 1000}}
		}
		return cmd
	}
	site := func(op logentry.SiteOp, guards *logentry.Guards, writes ...base.Write) *logentry.Command {
		return &logentry.Command{Stamp: 100, Concurrent: true, Site: &logentry.Site{Op: op, Sequence: 1}, Guards: guards, Writes: writes}
	}
	set := &logentry.Guards{Changes: []base.TableGuard{guardOf("people", "p/", "")}}
	lift := &logentry.Guards{Changes: []base.TableGuard{guardOf("", "p/", "")}}
	other := &logentry.Guards{Replace: true, Changes: []base.TableGuard{guardOf("others", "o/", "")}}
	raw, otherRaw := base.Write{Key: base.K("p/1", "")}, base.Write{Key: base.K("o/1", "")}
	for i, test := range []struct {
		cmd  *logentry.Command
		want logentry.Status
	}{
		{step(logentry.StepPrepare, 1, nil, raw), logentry.StatusApplied},
		{step(logentry.StepPrepare, 2, set), logentry.StatusLocked},
		{step(logentry.StepCommit, 1, nil), logentry.StatusApplied},
		{step(logentry.StepPrepare, 2, set), logentry.StatusApplied},
		{step(logentry.StepNone, 0, nil, raw), logentry.StatusLocked},
		{step(logentry.StepPrepare, 3, lift), logentry.StatusLocked},
		{step(logentry.StepCommit, 2, nil), logentry.StatusApplied},
		{step(logentry.StepNone, 0, nil, raw), logentry.StatusGuarded},
		{step(logentry.StepPrepare, 4, nil, base.Write{Key: raw.Key, Kind: base.WriteAdd, Add: new(base.Unbounded(1))}), logentry.StatusGuarded},
		{step(logentry.StepDecide, 4, nil, base.Write{Key: raw.Key, Kind: base.WriteTouch}), logentry.StatusGuarded},
		{step(logentry.StepNone, 0, nil, base.Write{Key: raw.Key, Indexed: true}), logentry.StatusApplied},
		{step(logentry.StepPrepare, 5, lift), logentry.StatusApplied},
		{step(logentry.StepAbort, 5, nil), logentry.StatusApplied},
		{step(logentry.StepNone, 0, nil, raw), logentry.StatusGuarded},
		{site(logentry.SiteFence, nil), logentry.StatusApplied},
		{site(logentry.SiteReplay, nil, raw), logentry.StatusApplied},
		{site(logentry.SiteOpen, other), logentry.StatusApplied},
		{step(logentry.StepNone, 0, nil, raw), logentry.StatusApplied},
		{site(logentry.SiteOpen, &logentry.Guards{Replace: true}), logentry.StatusApplied},
		{step(logentry.StepNone, 0, nil, otherRaw), logentry.StatusGuarded},
	} {
		m, err := Open(store, 0, base.Version(600+10*i)) // each step finds only what the last has stored
		if err != nil {
			t.Fatal(err)
		}
		if test.cmd.Step.Kind == logentry.StepCommit {
			test.cmd.Step.At = m.Clock() + 1
		}
		var res logentry.Result
		b := store.NewBatch()
		err = errors.Join(m.Apply(b, test.cmd, &res), Save(b))
		b.Release()
		if err != nil || res.Status != test.want {
			t.Fatalf("step %d: status %d, want %d: %v", i, res.Status, test.want, err)
		}
	}
}

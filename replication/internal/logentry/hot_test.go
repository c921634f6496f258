package logentry

import (
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// hotSamples has the commands of version 4 of one payment: from a customer, to a merchant on the anchor, with a fee that is shared.
func hotSamples() map[string]*Command {
	by := Owner{Txn: base.RequestID{7}, Anchor: 2, Deadline: 1700000005000000}
	fee := SharedAdd{Key: base.K("fees", ""), Add: base.Addition{Delta: 1, Min: -5, Max: 1000}, Position: 2, Number: 40, Version: 1700000000000003}
	decide := &Command{
		Stamp: 1700000000000005, Hot: true, Writes: []base.Write{testkit.Add("merchant", 9)}, Positions: []int{1}, Shared: []SharedAdd{fee},
		Step: Step{Kind: StepDecide, Owner: by, At: 1700000000000004, Shards: []base.ShardID{0, 2, 5}, Outcome: Result{
			Versions: []base.Version{base.PendingVersion, 0, base.PendingVersion}, Sums: []Sum{{SumKnown, 90}, {}, {Number: 40}},
		}},
	}
	const at = 1700000000000006
	commit := Commit(by, at, decide.Verdict(&Result{Version: at, Versions: []base.Version{at, at - 1}, Sums: []Sum{{SumKnown, 509}, {SumKnown, 43}}}))
	return map[string]*Command{
		"prepare": {
			Stamp: 1700000000000000, Hot: true, Request: base.RequestID{1}, Digest: 3, Writes: []base.Write{testkit.Add("fees", 1)},
			Shared: []SharedAdd{{Key: fee.Key}}, Step: Step{Kind: StepPrepare, Owner: by, At: 1699999999999999, Outcome: Result{Versions: make([]base.Version, 3)}},
		},
		"decide": decide,
		"commit": &commit,
	}
}

func TestHotGolden(t *testing.T) {
	for name, cmd := range hotSamples() {
		buf := cmd.Append(nil)
		testkit.Golden(t, "command_v4_"+name, buf)
		if got, err := DecodeCommand(buf); err != nil || !reflect.DeepEqual(got, cmd) || buf[0] != hotVersion {
			t.Errorf("%s: %v\n got %+v\nwant %+v", name, err, got, cmd)
		}
	}
}

func TestVerdictHasTheWholeResult(t *testing.T) {
	const at = 1700000000000006
	v := hotSamples()["commit"].CommitVerdict()
	want := Result{Version: at, Versions: []base.Version{at, at, at}, Sums: []Sum{{SumKnown, 90}, {SumKnown, 509}, {SumKnown, 43}}}
	if !reflect.DeepEqual(v.Outcome, want) || v.Shared[0].Number != 43 || v.Shared[0].Version != at-1 {
		t.Errorf("got %+v", v)
	}
}

func TestHotCommandsThatCannotBeApplied(t *testing.T) {
	for name, change := range map[string]func(*Command){
		"another step":                func(c *Command) { c.Step.Kind, c.Positions = StepAbort, nil },
		"a position past the results": func(c *Command) { c.Shared[0].Position = 3 },
		"no positions":                func(c *Command) { c.Positions = nil },
	} {
		cmd := hotSamples()["decide"]
		change(cmd)
		if _, err := DecodeCommand(cmd.Append(nil)); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDecodeHot(f *testing.F) {
	for _, cmd := range hotSamples() {
		f.Add(cmd.Append(nil))
	}
	for _, cmd := range markSamples() {
		f.Add(cmd.Append(nil))
	}
	for _, cmd := range concurrentSamples() {
		f.Add(cmd.Append(nil))
	}
	f.Fuzz(func(t *testing.T, buf []byte) { mustRefuseOrMatch(t, "fuzz", buf) })
}

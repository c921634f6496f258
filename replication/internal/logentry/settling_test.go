package logentry

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func put(key, value string) base.Write {
	return base.Write{Key: base.K(key, ""), Value: []byte(value)}
}

// settlingSamples has one command for each thing that version 2 has bytes for.
func settlingSamples() map[string]*Command {
	decided := decideCommand()
	decided.Step.Outcome.Sums = []Sum{{SumKnown, -4}, {SumOutOfBounds, 9}}
	keeps := put("keeps", "v")
	keeps.KeepTTL, keeps.TTL = true, time.Second
	until := put("until", "")
	until.ExpiresAt = 1700000001000000
	bounded := testkit.Within(testkit.Add("bounded", -3), -10, math.MaxInt64-1)
	bounded.Cond, bounded.TTL = base.Cond{Kind: base.CondVersion, Version: 42}, time.Minute
	return map[string]*Command{
		"add": {Stamp: 1700000000000000, Request: base.RequestID{1}, Digest: 7, Writes: []base.Write{testkit.Add("n", 1)}},
		"all": {Stamp: 1700000000000001, Writes: []base.Write{
			put("plain", "v"), keeps, until, bounded, testkit.Within(testkit.Add("most", 1), math.MinInt64, 0), testkit.Touch("stays", 0), testkit.Touch("ends", time.Hour),
		}},
		"sweep":        {Stamp: 5, Sweep: Sweep{Expired: []Expired{{Key: base.K("old", ""), At: 4, Version: 3}}, HistoryTo: 2, SparesWriters: true}},
		"delete_range": {Stamp: 7, Step: Step{Kind: StepDeleteRange}, Range: base.Primary("sessions")},
		"keep":         {Stamp: 6, Step: Step{Kind: StepKeep, At: 1700000000000002}, Range: base.Primary("config").Prefix("limits/")},
		"decide":       decided,
	}
}

func rememberedSums() *Remembered {
	m := remembered()
	m.Result.Sums = []Sum{{SumKnown, math.MinInt64}, {}, {SumNotInteger, 0}}
	return m
}

func TestSettlingGolden(t *testing.T) {
	for name, cmd := range settlingSamples() {
		buf := cmd.Append(nil)
		testkit.Golden(t, "command_v2_"+name, buf)
		got, err := DecodeCommand(buf)
		if err != nil || !reflect.DeepEqual(got, cmd) {
			t.Errorf("%s: %v\n got %+v\nwant %+v", name, err, got, cmd)
		}
	}
	testkit.Golden(t, "remembered_v2", rememberedSums().Append(nil))
	got, err := DecodeRemembered(rememberedSums().Append(nil))
	if err != nil || !reflect.DeepEqual(got, rememberedSums()) {
		t.Errorf("got %+v, %v", got, err)
	}
}

// claimingSample is a command of version 3.
func claimingSample() *Command {
	cmd := settlingSamples()["decide"]
	cmd.Claim = base.RequestID{4, 2}
	return cmd
}

func TestClaimGolden(t *testing.T) {
	buf := claimingSample().Append(nil)
	testkit.Golden(t, "command_v3_decide", buf)
	if got, err := DecodeCommand(buf); err != nil || !reflect.DeepEqual(got, claimingSample()) || !got.ExceedsVersion1() {
		t.Errorf("got %+v, %v", got, err)
	}
}

func resultsWithSums() []Result {
	return []Result{
		{Version: 9, Versions: []base.Version{9}},
		{Version: 10, Versions: []base.Version{10, 0}, Sums: []Sum{{SumKnown, 5}, {}}},
		{Status: StatusLocked, Owner: Owner{Txn: base.RequestID{1}, Deadline: 3}, Part: 2},
		{Version: 11, Versions: []base.Version{1}, Until: 99},
	}
}

func encodeResults(results []Result) []byte {
	buf := AppendResultsHead(nil, len(results))
	for i := range results {
		buf = AppendResult(buf, &results[i])
		if results[i].HasSums() {
			MarkSums(buf)
		}
	}
	return buf
}

func TestResultsWithSums(t *testing.T) {
	want := resultsWithSums()
	buf := encodeResults(want)
	testkit.Golden(t, "results_v2", buf)
	got := make([]Result, len(want))
	got[0].Sums, got[0].Until = []Sum{{SumKnown, 1}}, 7 // memory of an earlier use
	if err := DecodeResults(buf, pointers(got)); err != nil {
		t.Fatal(err)
	}
	for i := range want {
		if g, w := fmt.Sprintf("%+v", got[i]), fmt.Sprintf("%+v", want[i]); g != w {
			t.Errorf("result %d:\n got %s\nwant %s", i, g, w)
		}
	}
	buf[0] = resultsVersion
	if err := DecodeResults(buf, pointers(got)); !errors.Is(err, base.ErrCorrupt) {
		t.Errorf("sums in version 1: %v", err)
	}
}

func FuzzDecodeSettling(f *testing.F) {
	f.Add(claimingSample().Append(nil))
	for _, cmd := range settlingSamples() {
		f.Add(cmd.Append(nil))
	}
	f.Add(rememberedSums().Append(nil))
	f.Add(encodeResults(resultsWithSums()))
	f.Fuzz(func(t *testing.T, buf []byte) {
		mustRefuseOrMatch(t, "fuzz", buf)
		if m, err := DecodeRemembered(buf); err == nil && !bytes.Equal(m.Append(nil), buf) {
			t.Errorf("%x decodes, but not to itself", buf)
		}
		if err := DecodeResults(buf, pointers(make([]Result, 4))); err != nil && !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("error without a type: %v", err)
		}
	})
}

// Commands without anything new have the bytes that the release 2142add reads.
func TestOldCommandsStay(t *testing.T) {
	rng := testkit.Rand(t)
	for range 1000 {
		w := base.Write{Kind: base.WriteKind(rng.IntN(3)), Key: testkit.Key(rng)}
		if w.Kind == base.WritePut {
			w.Value, w.TTL = testkit.Bytes(rng, 10), time.Duration(rng.IntN(2))*time.Second
		}
		if buf := (&Command{Stamp: 1, Writes: []base.Write{w}}).Append(nil); buf[0] != commandVersion {
			t.Fatalf("%+v has version %d", w, buf[0])
		}
	}
}

package logentry

import (
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func concurrentSamples() map[string]*Command {
	shared := hotSamples()["prepare"]
	shared.Concurrent = true
	shared.Writes[0].Cond.Kind = base.CondPresent
	shared.Reads = []Read{{Key: shared.Writes[0].Key, Version: base.AnyVersion}}
	check := []base.Write{{Kind: base.WriteCheck, Key: base.K("shop", "closed"), Cond: base.Cond{Kind: base.CondVersion}}}
	guessed := []Read{
		{Key: base.K("a", ""), Version: base.PendingVersion, Content: new(ContentOf([]byte("100"), 77))},
		{Key: base.K("b", ""), Version: 3},
	}
	return map[string]*Command{
		"guess":  {Stamp: 5, Concurrent: true, Reads: guessed},
		"shared": shared,
		"check":  {Stamp: 5, Concurrent: true, Writes: check},
		"probe":  {Stamp: 5, Concurrent: true, Probe: true, Claim: base.RequestID{9}, Writes: check, Step: Step{Kind: StepPrepare}},
	}
}

func TestConcurrentGolden(t *testing.T) {
	const flagsAt = 10
	for name, want := range concurrentSamples() {
		buf := want.Append(nil)
		testkit.Golden(t, "command_v5_"+name, buf)
		got, err := DecodeCommand(buf)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
		buf[flagsAt] |= flagProbe << 1
		if _, err := DecodeCommand(buf); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s with an unknown flag: %v", name, err)
		}
	}
}

package logentry

import (
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func markSamples() map[string]*Command {
	ranges := []RangeRead{{Range: base.Primary("a"), Digest: 99}, {Range: base.Primary("a").Between("", "p"), Since: 7}}
	return map[string]*Command{
		"keep_keys": {Stamp: 5, Step: Step{Kind: StepKeepKeys, At: 9}, Range: base.Primary("a")},
		"unwritten": {Stamp: 5, Concurrent: true, Claim: base.RequestID{9}, Ranges: ranges},
		"transient": {Stamp: 5, Transient: true, Writes: []base.Write{{Kind: base.WriteDelete, Key: base.K("a", "")}}},
	}
}

func TestMarksGolden(t *testing.T) {
	const flagsAt = 10
	for name, want := range markSamples() {
		buf := want.Append(nil)
		testkit.Golden(t, "command_v6_"+name, buf)
		got, err := DecodeCommand(buf)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
		buf[flagsAt] |= flagTransient << 1
		if _, err := DecodeCommand(buf); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s with an unknown flag: %v", name, err)
		}
	}
}

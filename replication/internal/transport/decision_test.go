package transport

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

func sampleDecision() kvfsm.Decision {
	return kvfsm.Decision{At: 9, Verdict: &logentry.Verdict{
		Outcome: logentry.Result{Version: 9, Versions: []base.Version{9}, Sums: []logentry.Sum{{Outcome: logentry.SumKnown, Number: 4}}},
		Shared:  []logentry.SharedAdd{{Key: base.K("fees", ""), Add: base.Unbounded(1), Number: 4, Version: 8}},
	}}
}

func TestDecision(t *testing.T) {
	buf := AppendDecision(nil, sampleDecision())
	testkit.Golden(t, "decision_v1_hot", buf)
	if got, err := DecodeDecision(buf); err != nil || !reflect.DeepEqual(got, sampleDecision()) {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, old := range []Answer{{}, {OK: true, Version: 9}} { // what older releases send and read
		if got := AppendDecision(nil, kvfsm.Decision{At: old.Version}); !bytes.Equal(got, old.Append(nil)) {
			t.Errorf("%+v: %x", old, got)
		}
	}
}

func FuzzDecodeDecision(f *testing.F) {
	f.Add(AppendDecision(nil, sampleDecision()))
	f.Fuzz(func(t *testing.T, buf []byte) {
		d, err := DecodeDecision(buf)
		if err == nil && !bytes.Equal(AppendDecision(nil, d), buf) || err != nil && !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("%x: %+v, %v", buf, d, err)
		}
	})
}

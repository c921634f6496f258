package standby

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func sampleState() state {
	claim := archiver.Marker{Kind: archiver.MarkSuccessor, Lineage: 1, Version: 2, Next: 3, At: 4}
	return state{
		Format: stateFormat, Phase: promoting, Lineage: 1, Position: 5, Changed: 6, Own: true, Ended: true,
		Claim: claim, Forced: true, Offline: true, Refusal: "r", Unsent: []archiver.Marker{claim}, Lost: 7,
		Local: []string{"role/a"}, Applied: 8, Backlog: slowApply, Error: "e", PolicyError: "p",
	}
}

func TestGoldenState(t *testing.T) {
	want := sampleState()
	testkit.Golden(t, "state_v1", want.encode())
	if got, err := decodeState(want.encode()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, text := range []string{`{"format":2,"phase":"primary"}`, `{"format":1,"phase":"other"}`, `{`} {
		if _, err := decodeState([]byte(text)); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestGoldenStateOfAPair has the fields that version 0.3.0 ignores, and the phase that it rejects.
func TestGoldenStateOfAPair(t *testing.T) {
	want := state{
		Format: stateFormat, Phase: drilling, Split: 1, Sealed: true, Discarded: true, Newcomer: restoredSite, Delay: 2,
		Requests: base.RequestLimits{Retention: 3, PerShard: 4}, Takeover: true, Drill: true,
	}
	testkit.Golden(t, "state_v1_pair", want.encode())
	if got, err := decodeState(want.encode()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

// TestGoldenStateWithABound has the fields that version 0.4.0 ignores.
func TestGoldenStateWithABound(t *testing.T) {
	want := state{
		Format: stateFormat, Phase: primary, Established: true, Targeted: true, Fence: "waited",
		Bound:    bound{MaxLag: 1, Longest: 2, Published: true},
		Confined: &confinement{LogMissing: true},
		Origin:   &state{Format: stateFormat, Phase: following, Lineage: 3, Position: 4, Newcomer: restoredSite},
	}
	testkit.Golden(t, "state_v1_bound", want.encode())
	if got, err := decodeState(want.encode()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

// TestGoldenStateWithARemovedBound has a bound that is being withdrawn, and the field that version 0.5.0 ignores.
func TestGoldenStateWithARemovedBound(t *testing.T) {
	want := state{Format: stateFormat, Phase: primary, Bound: bound{Longest: 1}, Wait: fenceWait{Bound: 2, Until: 3}}
	testkit.Golden(t, "state_v1_removed_bound", want.encode())
	if got, err := decodeState(want.encode()); err != nil || !reflect.DeepEqual(got, want) || !got.Bound.withdrawing() {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzDecodeState(f *testing.F) {
	f.Add(sampleState().encode())
	f.Fuzz(func(t *testing.T, buf []byte) {
		st, err := decodeState(buf)
		if err != nil {
			return
		}
		if again, err := decodeState(st.encode()); err != nil || !bytes.Equal(again.encode(), st.encode()) {
			t.Errorf("%+v became %+v, %v", st, again, err)
		}
	})
}

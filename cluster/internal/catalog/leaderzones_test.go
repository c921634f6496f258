package catalog

import (
	"errors"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

const goldenLeaderZones = "\x01\x02\x04east\x01b"

func TestLeaderZonesGoldenBytes(t *testing.T) {
	want := []string{"east", "b"}
	got, err := decodeLeaderZones([]byte(goldenLeaderZones))
	if err != nil || !slices.Equal(got, want) || string(encodeLeaderZones(want)) != goldenLeaderZones {
		t.Errorf("decoded %q, %v, encoded %q", got, err, encodeLeaderZones(want))
	}
}

func FuzzLeaderZones(f *testing.F) {
	f.Add([]byte(goldenLeaderZones))
	f.Add(encodeLeaderZones(nil))
	f.Fuzz(func(t *testing.T, record []byte) {
		zones, err := decodeLeaderZones(record)
		if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) {
			return
		}
		again, err := decodeLeaderZones(encodeLeaderZones(zones))
		if err != nil || !slices.Equal(again, zones) {
			t.Fatalf("%q became %q, %v", zones, again, err)
		}
	})
}

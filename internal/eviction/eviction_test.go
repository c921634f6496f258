package eviction

import (
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

func sampleMessage() []byte {
	return encodeMessage([]uint64{hashKey(base.K("a", "")), 2}, []report{{"p:", 3, 300, []sample{{5, 6}}}})
}

func TestMessageGoldenBytes(t *testing.T) {
	const want = "01" + "02d24ec4f1a98c6e5b0000000000000002" + "0102703a03ac02" + "01000000000000000506"
	if got := hex.EncodeToString(sampleMessage()); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzMessage(f *testing.F) {
	f.Add(sampleMessage())
	f.Add([]byte{messageVersion + 1, 0, 0})
	f.Fuzz(func(t *testing.T, message []byte) {
		reads, reports, err := decodeMessage(message)
		if err != nil {
			if !errors.Is(err, base.ErrInvalid) {
				t.Fatal(err)
			}
			return
		}
		readsAgain, reportsAgain, err := decodeMessage(encodeMessage(reads, reports))
		if message[0] != messageVersion || err != nil || !reflect.DeepEqual(reads, readsAgain) || !reflect.DeepEqual(reports, reportsAgain) {
			t.Fatalf("%x does not survive a round trip: %v", message, err)
		}
	})
}

func TestCutoffOfFarMoreDataThanTheBound(t *testing.T) {
	const bound, items = 100_000, 1_000_000
	s := sampler{step: bound/samplesPerBound + 1}
	for i := range uint64(items) {
		s.add(i*7919%items+1, 10)
	}
	samples := s.finish()
	kept := (items - int64(planOf(samples, bound*targetPercent/100, bound, false).cutoff)) * 10
	if len(samples) > maxSamples || s.total != 10*items || kept > bound || kept < bound*8/10 {
		t.Errorf("%d samples of %d bytes keep %d bytes", len(samples), s.total, kept)
	}
}

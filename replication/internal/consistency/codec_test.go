package consistency

import (
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

const (
	goldenPiece    = "01016b028020"
	goldenAnswer   = "01030901110461000162" + "8071297cf0273dfcc741f3a7482a1c821cdb90b54ac70e54772767b1533c2659"
	goldenVerdicts = "01020102800801"
)

// The answer has the digest of a real store: if another version computed another digest, it would be outvoted.
func TestGoldenBytes(t *testing.T) {
	store := openStore(t, 1)
	b := store.NewBatch()
	defer b.Release()
	b.Put(0, base.K("a", "b"), storage.Record{Version: 7, Value: []byte("100")})
	must(0, b.Apply())
	snap := must(store.NewSnapshot())
	defer snap.Close()
	checkGolden(t, goldenAnswer, answer{position{3, 9}, must(snap.Digest(0, "", 2, 4096))}, decodeAnswer)
	checkGolden(t, goldenPiece, piece{"k", 2, 4096}, decodePiece)
	checkGolden(t, goldenVerdicts, verdicts{1: outvoted, base.CatalogShard: disputed}, decodeVerdicts)
}

type encoder interface{ encode() []byte }

func checkGolden[T encoder](t *testing.T, golden string, v T, decode func([]byte) (T, error)) {
	t.Helper()
	buf := v.encode()
	if got, err := decode(buf); hex.EncodeToString(buf) != golden || !reflect.DeepEqual(got, v) {
		t.Errorf("%x is decoded as %+v, %v; want the bytes %s", buf, got, err, golden)
	}
	buf[0]++
	if _, err := decode(buf); !errors.Is(err, base.ErrCorrupt) {
		t.Errorf("a later version of %T: %v", v, err)
	}
}

func FuzzComparison(f *testing.F) {
	for _, golden := range []string{goldenPiece, goldenAnswer, goldenVerdicts} {
		f.Add(must(hex.DecodeString(golden)))
	}
	f.Fuzz(func(t *testing.T, buf []byte) {
		checkRoundTrip(t, buf, decodePiece)
		checkRoundTrip(t, buf, decodeAnswer)
		checkRoundTrip(t, buf, decodeVerdicts)
	})
}

func checkRoundTrip[T encoder](t *testing.T, buf []byte, decode func([]byte) (T, error)) {
	if v, err := decode(buf); err == nil && !reflect.DeepEqual(must(decode(v.encode())), v) {
		t.Errorf("%+v changes when it is encoded", v)
	}
}

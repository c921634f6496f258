package testkit

import (
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// PrintedPart returns a short, non-empty part of a key that is hard to print and paste back: text that means something to
// a shell or a flag parser, any bytes, a tuple, or a damaged tuple.
func PrintedPart(r *rand.Rand) string {
	switch r.IntN(5) {
	case 0:
		return string(Bytes(r, 1+r.IntN(6)))
	case 1:
		return randomTuple(r)
	case 2:
		tuple := randomTuple(r)
		return tuple[:1+r.IntN(len(tuple))] + hostileText(r)[:r.IntN(2)]
	}
	return hostileText(r)
}

func hostileText(r *rand.Rand) string {
	pieces := []string{
		"order", "a1", "0", "42", "007", "-", "--", "--range", "-5", "=", "@", ",", ":", "/", ".", " ", "'", `"`, `\`, `\x41`, "%", "%41",
		"%tuple:", "%bytes:", "$HOME", "`id`", "~", "*", "#", "!", "{a,b}", ";", "\x00", "\x01", "\t", "\n", "\r", "\x1b[2J", "\xff",
		"Zürich", "账户", "e\u0301", "\u00a0", "\u202e", "\ufeff", "\ufffd", "😀",
	}
	var b strings.Builder
	for range 1 + r.IntN(3) {
		b.WriteString(pieces[r.IntN(len(pieces))])
	}
	return b.String()
}

func randomTuple(r *rand.Rand) string {
	choices := []any{
		"", "order", hostileText(r), hostileText(r), 0, 1, r.Int64() >> r.IntN(64), -r.Int64() >> r.IntN(64),
		int64(math.MinInt64), uint64(math.MaxUint64),
		time.Time{}, time.Unix(r.Int64N(1<<32), 0), time.Unix(r.Int64N(1<<36)-1<<35, r.Int64N(1e9)), time.Unix(r.Int64N(1<<42)-1<<41, 0),
	}
	elements := make([]any, 1+r.IntN(3))
	for i := range elements {
		elements[i] = choices[r.IntN(len(choices))]
	}
	return base.Tuple(elements...)
}

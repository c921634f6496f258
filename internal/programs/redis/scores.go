package redis

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// parseScore parses a number like C's strtod. inRange is false if it was rounded to zero or infinity.
func parseScore(arg []byte) (score float64, inRange, ok bool) {
	if len(arg) >= maxFloatBytes || bytes.ContainsRune(arg, '_') {
		return 0, false, false
	}
	text := strings.ToLower(string(arg))
	mantissa, _, _ := strings.Cut(text, "e")
	if strings.Contains(text, "x") {
		mantissa, _, _ = strings.Cut(text, "p")
		if mantissa == text {
			text += "p0" // Go requires the exponent
		}
	}
	score, err := strconv.ParseFloat(text, 64)
	ok = !errors.Is(err, strconv.ErrSyntax) && !math.IsNaN(score)
	underflow := score == 0 && strings.Trim(mantissa, "+-0.x") != ""
	return score, ok && err == nil && !underflow, ok
}

func scoreReply(score float64) proto.Value {
	return proto.Value{Kind: proto.KindDouble, Text: formatScore(score)}
}

// formatScore returns the shortest text that parses to score, with an exponent where Redis 7.2 has one.
func formatScore(score float64) string {
	switch {
	case math.IsInf(score, 1):
		return "inf"
	case math.IsInf(score, -1):
		return "-inf"
	case score == math.Trunc(score) && math.Abs(score) <= 1<<62:
		return strconv.FormatInt(int64(score), 10)
	}
	mantissa, power, _ := strings.Cut(strconv.FormatFloat(score, 'e', -1, 64), "e")
	exponent, _ := strconv.Atoi(power)
	_, fraction, _ := strings.Cut(mantissa, ".")
	decimals := len(fraction) - exponent // negative for trailing zeros
	if decimals > -8 && decimals < 7 || exponent > -4 && exponent < 4 {
		return strconv.FormatFloat(score, 'f', -1, 64)
	}
	return fmt.Sprintf("%se%+d", mantissa, exponent)
}

// scoreBound is one end of a range of scores, such as 5, (5 or -inf.
type scoreBound struct {
	score     float64
	exclusive bool
}

func parseScoreBound(arg []byte) (b scoreBound, ok bool) {
	arg, b.exclusive = bytes.CutPrefix(arg, []byte("("))
	b.score, _, ok = parseScore(bytes.TrimLeft(arg, " \t\r\n"))
	return b, ok || len(arg) == 0
}

package script

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

const whitespace = " \t\n\r\v\f"

// beforeNUL returns the part of s that a C function would see.
func beforeNUL(s string) string {
	s, _, _ = strings.Cut(s, "\x00")
	return s
}

func isFinite(n float64) bool { return !math.IsInf(n, 0) && !math.IsNaN(n) }

// invalid returns the NaN that x86 gives for an operation such as 0/0. Scripts see it as "-nan".
func invalid() float64 { return math.Copysign(math.NaN(), -1) }

// signNaN returns the result of an operation on a and b. A NaN gets the sign that it has on x86.
func signNaN(result, a, b float64) float64 {
	switch {
	case !math.IsNaN(result):
		return result
	case math.IsNaN(a):
		return a
	case math.IsNaN(b):
		return b
	}
	return invalid()
}

// toInteger truncates n. Out of range, it returns what Redis gets on x86.
func toInteger(n float64) int64 {
	if math.Abs(n) < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}

// toUnsigned truncates n. Out of range, it returns what Redis gets on x86.
func toUnsigned(n float64) uint64 {
	if n >= 1<<63 {
		return uint64(toInteger(n-(1<<63))) ^ 1<<63
	}
	return uint64(toInteger(n))
}

// formatNumber converts like Lua 5.1, with C's format %.14g.
func formatNumber(n float64) string {
	switch {
	case isFinite(n):
		return strconv.FormatFloat(n, 'g', 14, 64)
	case math.Signbit(n):
		return "-" + formatNumber(math.Abs(n))
	case math.IsNaN(n):
		return "nan"
	}
	return "inf"
}

// formatExact converts like Redis 7.2 does for commands and replies.
func formatExact(n float64) string {
	if !isFinite(n) {
		return formatNumber(n)
	}
	if n == math.Trunc(n) && math.Abs(n) <= 1<<62 {
		return strconv.FormatInt(int64(n), 10)
	}
	if n < 0 {
		return "-" + formatExact(-n)
	}
	significand, tens := decimalDigits(n)
	digits := strconv.FormatUint(significand, 10)
	point := len(digits) + tens
	switch {
	case tens > 7 || tens < -6 && (point < -2 || point > 4):
		return fmt.Sprintf("%se%+d", strings.TrimSuffix(digits[:1]+"."+digits[1:], "."), point-1)
	case tens >= 0:
		return digits + strings.Repeat("0", tens)
	case point > 0:
		return digits[:point] + "." + digits[point:]
	}
	return "0." + strings.Repeat("0", -point) + digits
}

// splitSign removes the whitespace and the sign of a numeral.
func splitSign(s string) (digits string, negative bool) {
	digits, negative = strings.CutPrefix(strings.Trim(beforeNUL(s), whitespace), "-")
	if !negative {
		digits = strings.TrimPrefix(digits, "+")
	}
	return digits, negative
}

var nanWithPayload = regexp.MustCompile(`^(?i:nan)\(\w*\)$`)

// parseNumber converts like Lua 5.1, with C's strtod.
func parseNumber(s string) (float64, bool) {
	s, negative := splitSign(s)
	if strings.HasSuffix(s, ")") && nanWithPayload.MatchString(s) {
		s = "nan"
	}
	if s == "" || s[0] == '+' || s[0] == '-' || strings.Contains(s, "_") {
		return 0, false
	}
	if len(s) > 2 && s[1]|0x20 == 'x' && !strings.ContainsAny(s, "pP") {
		s += "p0"
	}
	n, err := strconv.ParseFloat(s, 64)
	if negative {
		n = -n
	}
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

// parseInBase converts like C's strtoul: a large number saturates, and a negative one wraps around.
func parseInBase(s string, base int) (float64, bool) {
	s, negative := splitSign(s)
	if base == 16 && (strings.HasPrefix(s, "0x") || strings.HasPrefix(s, "0X")) {
		s = s[2:]
	}
	const lower, upper = "0123456789abcdefghijklmnopqrstuvwxyz", "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	if s == "" || strings.Trim(s, lower[:base]+upper[:base]) != "" {
		return 0, false
	}
	n, err := strconv.ParseUint(s, base, 64)
	if negative && err == nil {
		n = -n
	}
	return float64(n), true
}

package script

import (
	"math"
	"math/big"
	"math/bits"
	"strconv"
	"sync"
)

// Redis 7.2 chooses the digits of a number with Loitsch's Grisu2. They identify the number, but are
// not always the fewest or the nearest, which package strconv would give.

// scale approximates 10^tens as mantissa * 2^(twos-64).
type scale struct {
	mantissa uint64
	twos     int
	tens     int
}

const (
	smallestScale = -348
	scaleSpacing  = 8
)

var scales = sync.OnceValue(func() (all []scale) {
	for tens := smallestScale; tens < -smallestScale; tens += scaleSpacing {
		power, _ := new(big.Float).SetPrec(64).SetString("1e" + strconv.Itoa(tens))
		twos := power.MantExp(power)
		mantissa, _ := power.SetMantExp(power, 64).Uint64()
		all = append(all, scale{mantissa, twos, tens})
	}
	return all
})

// scaleFor returns a scale that leaves a multiple of 2^twos with 32 to 60 fractional bits. If two
// qualify, the first estimate decides, so that is the same as in Redis.
func scaleFor(twos int) scale {
	all := scales()
	i := (int(float64(-twos-len(all))*(math.Ln2/math.Ln10)) - smallestScale) / scaleSpacing
	for twos+all[i].twos < -60 {
		i++
	}
	for twos+all[i].twos > -32 {
		i--
	}
	return all[i]
}

func (s scale) apply(n uint64) uint64 {
	high, low := bits.Mul64(n, s.mantissa)
	return high + low>>63
}

// roundingInterval returns n and the midpoints to its neighbors, as 64-bit multiples of 2^twos.
func roundingInterval(n float64) (low, middle, high uint64, twos int) {
	fraction, exponent := math.Frexp(n)
	middle = uint64(fraction*(1<<53)) << 11
	above := uint64(1) << (10 + max(-1021-exponent, 0))
	below := above
	if fraction == 0.5 && exponent >= -1021 {
		below /= 2
	}
	return middle - below, middle, middle + above, exponent - 64
}

// decimalDigits returns a positive, finite n as digits * 10^tens.
func decimalDigits(n float64) (digits uint64, tens int) {
	low, middle, high, twos := roundingInterval(n)
	s := scaleFor(twos)
	top := s.apply(high) - 1
	width := top - s.apply(low) - 1
	distance := top - s.apply(middle)

	// Truncate the top of the interval to the largest decimal unit that stays inside.
	unit := uint64(1) << -(twos + s.twos)
	tens = -s.tens
	for unit <= top/10 && top%(10*unit) <= width {
		unit *= 10
		tens++
	}
	digits, cut := top/unit, top%unit
	for inside := cut <= width; !inside; inside = cut < width {
		digits = 10*digits + 10*cut/unit
		cut = 10 * cut % unit
		width *= 10
		distance *= 10
		tens--
	}

	// Step down while that gets closer to n.
	for cut < distance && distance-cut > unit/2 && width-cut >= unit {
		digits--
		cut += unit
	}
	return digits, tens
}

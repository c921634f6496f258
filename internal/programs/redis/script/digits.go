package script

import (
	"math"
	"math/bits"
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
	scaleCount    = 87
)

// scaleAt returns scale i, counting from the smallest. Its mantissa is rounded to the nearest integer.
func scaleAt(i int) scale {
	mantissas := [scaleCount]uint64{
		0xfa8fd5a0081c0288, 0xbaaee17fa23ebf76, 0x8b16fb203055ac76, 0xcf42894a5dce35ea, 0x9a6bb0aa55653b2d, 0xe61acf033d1a45df,
		0xab70fe17c79ac6ca, 0xff77b1fcbebcdc4f, 0xbe5691ef416bd60c, 0x8dd01fad907ffc3c, 0xd3515c2831559a83, 0x9d71ac8fada6c9b5,
		0xea9c227723ee8bcb, 0xaecc49914078536d, 0x823c12795db6ce57, 0xc21094364dfb5637, 0x9096ea6f3848984f, 0xd77485cb25823ac7,
		0xa086cfcd97bf97f4, 0xef340a98172aace5, 0xb23867fb2a35b28e, 0x84c8d4dfd2c63f3b, 0xc5dd44271ad3cdba, 0x936b9fcebb25c996,
		0xdbac6c247d62a584, 0xa3ab66580d5fdaf6, 0xf3e2f893dec3f126, 0xb5b5ada8aaff80b8, 0x87625f056c7c4a8b, 0xc9bcff6034c13053,
		0x964e858c91ba2655, 0xdff9772470297ebd, 0xa6dfbd9fb8e5b88f, 0xf8a95fcf88747d94, 0xb94470938fa89bcf, 0x8a08f0f8bf0f156b,
		0xcdb02555653131b6, 0x993fe2c6d07b7fac, 0xe45c10c42a2b3b06, 0xaa242499697392d3, 0xfd87b5f28300ca0e, 0xbce5086492111aeb,
		0x8cbccc096f5088cc, 0xd1b71758e219652c, 0x9c40000000000000, 0xe8d4a51000000000, 0xad78ebc5ac620000, 0x813f3978f8940984,
		0xc097ce7bc90715b3, 0x8f7e32ce7bea5c70, 0xd5d238a4abe98068, 0x9f4f2726179a2245, 0xed63a231d4c4fb27, 0xb0de65388cc8ada8,
		0x83c7088e1aab65db, 0xc45d1df942711d9a, 0x924d692ca61be758, 0xda01ee641a708dea, 0xa26da3999aef774a, 0xf209787bb47d6b85,
		0xb454e4a179dd1877, 0x865b86925b9bc5c2, 0xc83553c5c8965d3d, 0x952ab45cfa97a0b3, 0xde469fbd99a05fe3, 0xa59bc234db398c25,
		0xf6c69a72a3989f5c, 0xb7dcbf5354e9bece, 0x88fcf317f22241e2, 0xcc20ce9bd35c78a5, 0x98165af37b2153df, 0xe2a0b5dc971f303a,
		0xa8d9d1535ce3b396, 0xfb9b7cd9a4a7443c, 0xbb764c4ca7a44410, 0x8bab8eefb6409c1a, 0xd01fef10a657842c, 0x9b10a4e5e9913129,
		0xe7109bfba19c0c9d, 0xac2820d9623bf429, 0x80444b5e7aa7cf85, 0xbf21e44003acdd2d, 0x8e679c2f5e44ff8f, 0xd433179d9c8cb841,
		0x9e19db92b4e31ba9, 0xeb96bf6ebadf77d9, 0xaf87023b9bf0ee6b,
	}
	tens := smallestScale + i*scaleSpacing
	twos := int(math.Floor(float64(tens)*(math.Ln10/math.Ln2))) + 1
	return scale{mantissas[i], twos, tens}
}

// scaleFor returns a scale that leaves a multiple of 2^twos with 32 to 60 fractional bits. If two
// qualify, the first estimate decides, so that is the same as in Redis.
func scaleFor(twos int) scale {
	i := (int(float64(-twos-scaleCount)*(math.Ln2/math.Ln10)) - smallestScale) / scaleSpacing
	for twos+scaleAt(i).twos < -60 {
		i++
	}
	for twos+scaleAt(i).twos > -32 {
		i--
	}
	return scaleAt(i)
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

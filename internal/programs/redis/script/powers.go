package script

import "math"

// Go's powers and logarithms can be off by several units in the last place, while those of C are
// almost always the nearest number. Scripts notice: with math.Log10, floor(log10(1000)) is 2. So
// these functions work in higher precision and round once. Special cases are left to package math.

// wide is the sum of two floats, which has about 30 significant digits. high is its rounded value.
type wide struct{ high, low float64 }

func wideOne() wide { return wide{high: 1} }

func (a wide) negated() wide { return wide{-a.high, -a.low} }

// scaled returns a * 2^twos.
func (a wide) scaled(twos int) wide { return wide{math.Ldexp(a.high, twos), math.Ldexp(a.low, twos)} }

func exactSum(a, b float64) wide {
	sum := a + b
	fromB := sum - a
	return wide{sum, (a - (sum - fromB)) + (b - fromB)}
}

func (a wide) plus(b wide) wide {
	sum := exactSum(a.high, b.high)
	return exactSum(sum.high, sum.low+a.low+b.low)
}

func (a wide) times(b wide) wide {
	product := float64(a.high * b.high) // the conversion prevents a fused multiply-add
	return exactSum(product, math.FMA(a.high, b.high, -product)+a.high*b.low+a.low*b.high)
}

func (a wide) over(b wide) wide {
	quotient := a.high / b.high
	remainder := a.plus(b.times(wide{high: -quotient}))
	return exactSum(quotient, remainder.high/b.high)
}

// timesLn2 returns the logarithm of 2^n.
func timesLn2(n float64) wide {
	const rounded = 0x1.62e42fefa39efp-1
	return wide{rounded, math.Ln2 - rounded}.times(wide{high: n})
}

const (
	// seriesTerms makes both series below accurate to the precision of wide.
	seriesTerms = 21
	// seriesSteps is the number of instructions that a function with a series counts as.
	seriesSteps = 20
	// maxExponent is a magnitude beyond which exp is certain to be infinite or zero.
	maxExponent = 1000
)

// wideExp sums the Taylor series, after taking out a power of two.
func wideExp(x wide) float64 {
	twos := int(math.Round(x.high / math.Ln2))
	x = x.plus(timesLn2(float64(-twos)))
	sum := wideOne()
	for n := seriesTerms; n > 0; n-- {
		sum = wideOne().plus(sum.times(x).over(wide{high: float64(n)}))
	}
	// A subnormal result has fewer bits. Adding the smallest normal number rounds at the right one.
	if normal := math.Ldexp(0x1p-1022, -twos); sum.high < normal {
		return math.Ldexp(sum.plus(wide{high: normal}).high-normal, twos)
	}
	return math.Ldexp(sum.high, twos)
}

// wideLog sums the series of 2 artanh((x-1)/(x+1)), after taking out a power of two.
func wideLog(x float64) wide {
	x, twos := math.Frexp(x)
	if x < math.Sqrt2/2 {
		x, twos = 2*x, twos-1
	}
	ratio := exactSum(x, -1).over(exactSum(x, 1))
	square := ratio.times(ratio)
	var sum wide
	for n := 2*seriesTerms - 1; n > 0; n -= 2 {
		sum = sum.times(square).plus(wide{high: 2}.over(wide{high: float64(n)}))
	}
	return sum.times(ratio).plus(timesLn2(float64(twos)))
}

func isOrdinary(x float64) bool { return x != 0 && isFinite(x) }

func exp(x float64) float64 {
	if math.Abs(x) < maxExponent {
		return wideExp(wide{high: x})
	}
	return math.Exp(x)
}

func log(x float64) float64 {
	if x > 0 && isFinite(x) {
		return wideLog(x).high
	}
	return math.Log(x)
}

// log10 takes out a power of two and rounds after each operation, as glibc does. It is exact for
// powers of ten. The conversions prevent fused multiply-adds.
func log10(x float64) float64 {
	if x <= 0 || !isFinite(x) {
		return math.Log10(x)
	}
	const (
		perTwo  = math.Ln2 / math.Ln10
		leading = 0x1.34413509f6p-2 // the bits of perTwo whose multiples are exact
	)
	fraction, twos := math.Frexp(x)
	if x >= 1 {
		fraction, twos = 2*fraction, twos-1
	}
	n := float64(twos)
	return float64(n*(perTwo-leading)) + float64(math.Log10E*log(fraction)) + n*leading
}

func pow(x, y float64) float64 {
	estimate := math.Pow(x, y)
	if math.IsNaN(x) && math.Abs(math.Mod(y, 2)) == 1 {
		return math.Abs(x) // as in glibc
	}
	if y == 2 || !isOrdinary(x) || !isOrdinary(y) || math.IsNaN(estimate) {
		return signNaN(estimate, x, y)
	}
	if y == math.Trunc(y) && y > 0 && x == math.Trunc(x) && math.Abs(estimate) < 1<<53 {
		return estimate // exact
	}
	logarithm := wideLog(math.Abs(x))
	if math.Abs(logarithm.high*y) > maxExponent {
		return estimate
	}
	return math.Copysign(wideExp(logarithm.times(wide{high: y})), estimate)
}

package script

import "math"

// Go's powers and logarithms can be off by several units in the last place, while those of C are
// almost always the nearest number. Scripts notice: with math.Log10, floor(log10(1000)) is 2. So
// these functions work in higher precision and round once. Special cases are left to package math.

// wide is the sum of two floats, which has about 30 significant digits. high is its rounded value.
type wide struct{ high, low float64 }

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

// seriesTerms makes both series below accurate to the precision of wide.
const seriesTerms = 21

// wideExp sums the Taylor series, after taking out a power of two.
func wideExp(x wide) float64 {
	twos := math.Round(x.high / math.Ln2)
	x = x.plus(timesLn2(-twos))
	one := wide{high: 1}
	sum := one
	for n := seriesTerms; n > 0; n-- {
		sum = one.plus(sum.times(x).over(wide{high: float64(n)}))
	}
	return math.Ldexp(sum.high, int(twos))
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
	if math.Abs(x) < 1000 {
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

func log10(x float64) float64 {
	if x > 0 && isFinite(x) {
		return wideLog(x).over(wideLog(10)).high
	}
	return math.Log10(x)
}

func pow(x, y float64) float64 {
	estimate := math.Pow(x, y)
	smallInteger := x == math.Trunc(x) && y == math.Trunc(y) && y > 0 && math.Abs(estimate) < 1<<53
	if smallInteger || y == 2 || !isOrdinary(x) || !isOrdinary(y) || !isOrdinary(estimate) {
		return estimate
	}
	return math.Copysign(wideExp(wideLog(math.Abs(x)).times(wide{high: y})), estimate)
}

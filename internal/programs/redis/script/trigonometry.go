package script

import (
	"math"
	"math/big"
)

const (
	// reductionBits is enough to take all quarter turns out of the largest number.
	reductionBits = 1280
	// negligible is a magnitude whose square vanishes next to 1.
	negligible = 0x1p-60
)

// halfPi has reductionBits fractional bits.
const halfPi = "0x1." +
	"921fb54442d18469898cc51701b839a252049c1114cf98e804177d4c76273644a29410f31c6809bb" +
	"df2a33679a748636605614dbe4be286e9fc26adadaa3848bc90b6aecc4bcfd8de89885d34c6fdad6" +
	"17feb96de80d6fdbdc70d7f6b5133f4b5d3e4822f8963fcc9250cca3d9c8b67b8400f97142c77e0b" +
	"31b4906c38aba734d22c7f51fa499ebf06caba47b9475b2c38c5e6ac410aa5773daa520ee12d2cda"

// reduceAngle splits x into quarter turns, modulo 4, and a rest of at most pi/4.
func reduceAngle(x float64) (quarters uint, rest wide) {
	if math.Abs(x) <= math.Pi/4 {
		return 0, wide{high: x}
	}
	quarterTurn, _ := new(big.Float).SetPrec(reductionBits).SetString(halfPi)
	angle := big.NewFloat(x)
	work := new(big.Float).Quo(angle, quarterTurn)
	turns, _ := work.Add(work, big.NewFloat(math.Copysign(0.5, x))).Int(nil)
	work.Mul(work.SetInt(turns), quarterTurn)
	rest.high, _ = work.Sub(angle, work).Float64()
	rest.low, _ = work.Sub(work, big.NewFloat(rest.high)).Float64()
	return 2*turns.Bit(1) + turns.Bit(0), rest
}

// sineSeries returns the sine of a reduced angle.
func sineSeries(x wide) wide {
	square := x.times(x).negated()
	sum := wideOne()
	for n := 28.0; n > 0; n -= 2 {
		sum = wideOne().plus(sum.times(square).over(wide{high: n * (n + 1)}))
	}
	return sum.times(x)
}

// otherLeg returns the square root of 1 - x*x.
func otherLeg(x wide) wide {
	square := wideOne().plus(x).times(wideOne().plus(x.negated()))
	root := wide{high: math.Sqrt(square.high)}
	return root.plus(square.over(root)).scaled(-1)
}

func sinCos(x float64) (sine, cosine wide) {
	quarters, rest := reduceAngle(x)
	sine = sineSeries(rest)
	cosine = otherLeg(sine)
	for range quarters {
		sine, cosine = cosine, sine.negated()
	}
	return sine, cosine
}

func sin(x float64) float64 {
	if !isOrdinary(x) {
		return math.Sin(x)
	}
	sine, _ := sinCos(x)
	return sine.high
}

func cos(x float64) float64 {
	if !isOrdinary(x) {
		return math.Cos(x)
	}
	_, cosine := sinCos(x)
	return cosine.high
}

func tan(x float64) float64 {
	if !isOrdinary(x) {
		return math.Tan(x)
	}
	sine, cosine := sinCos(x)
	return sine.over(cosine).high
}

// angleOf returns the angle of a point. It turns the point back by an estimate, and adds the angle that remains.
func angleOf(y, x wide) float64 {
	if x.high > 0 && math.Abs(y.high/x.high) < negligible {
		return y.high / x.high
	}
	estimate := math.Copysign(math.Atan2(y.high, x.high), y.high)
	_, twos := math.Frexp(max(math.Abs(x.high), math.Abs(y.high)))
	x, y = x.scaled(-twos), y.scaled(-twos)
	sine, cosine := sinCos(estimate)
	across := y.times(cosine).plus(x.times(sine).negated())
	along := x.times(cosine).plus(y.times(sine))
	return estimate + across.high/along.high
}

func atan2(y, x float64) float64 {
	if isOrdinary(y) && isOrdinary(x) {
		return angleOf(wide{high: y}, wide{high: x})
	}
	return math.Atan2(y, x)
}

func atan(x float64) float64 { return atan2(x, 1) }

func asin(x float64) float64 {
	if math.Abs(x) < 1 {
		return angleOf(wide{high: x}, otherLeg(wide{high: x}))
	}
	return math.Asin(x)
}

func acos(x float64) float64 {
	if math.Abs(x) < 1 {
		return angleOf(otherLeg(wide{high: x}), wide{high: x})
	}
	return math.Acos(x)
}

// C libraries compute the hyperbolic functions from exp and expm1, and round after each operation.
// The same identities give the same digits, where the nearest number often would not.

// oneSided is the magnitude from which e^-x vanishes next to e^x.
const oneSided = 22

// halfExp returns e^x / 2, even if e^x overflows.
func halfExp(x float64) float64 {
	if whole := exp(x); isFinite(whole) {
		return whole / 2
	}
	root := exp(x / 2)
	return root / 2 * root
}

func sinh(x float64) float64 {
	magnitude := math.Abs(x)
	growth := math.Expm1(magnitude)
	switch {
	case magnitude < 1:
		return math.Copysign(2*growth-growth*growth/(growth+1), x) / 2
	case magnitude < oneSided:
		return math.Copysign(growth+growth/(growth+1), x) / 2
	}
	return math.Copysign(halfExp(magnitude), x)
}

func cosh(x float64) float64 {
	magnitude := math.Abs(x)
	if magnitude < math.Ln2/2 {
		growth := math.Expm1(magnitude)
		return 1 + growth*growth/(2*(growth+1))
	}
	half := halfExp(magnitude)
	return half + 0.25/half
}

func tanh(x float64) float64 {
	magnitude := math.Abs(x)
	if magnitude < 1 {
		decay := math.Expm1(-2 * magnitude)
		return math.Copysign(decay/(decay+2), x)
	}
	return math.Copysign(1-2/(math.Expm1(2*magnitude)+2), x)
}

package script

import (
	"math"
	"math/rand/v2"
)

func mathFunctions() map[string]native {
	const radiansPerDegree = math.Pi / 180
	functions := map[string]native{
		"abs":        func(m *machine, args arguments) { m.push(math.Abs(args.number(1))) },
		"atan2":      binaryFunction(func(y, x float64) float64 { return signNaN(atan2(y, x), x, y) }, seriesSteps),
		"fmod":       binaryFunction(fmod, 0),
		"mod":        binaryFunction(fmod, 0),
		"pow":        binaryFunction(pow, seriesSteps),
		"frexp":      frexp,
		"ldexp":      ldexp,
		"max":        extreme(func(n, best float64) bool { return n > best }),
		"min":        extreme(func(n, best float64) bool { return n < best }),
		"modf":       modf,
		"random":     random,
		"randomseed": func(m *machine, args arguments) { m.random.seed(uint32(args.integer(1))) },
	}
	for name, f := range map[string]func(float64) float64{
		"ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt,
		"deg": func(x float64) float64 { return x / radiansPerDegree },
		"rad": func(x float64) float64 { return x * radiansPerDegree },
	} {
		functions[name] = unaryFunction(f, 0, invalid())
	}
	for name, f := range map[string]func(float64) float64{
		"exp": exp, "log": log, "sin": sin, "cos": cos, "tan": tan, "atan": atan, "sinh": sinh, "cosh": cosh, "tanh": tanh,
	} {
		functions[name] = unaryFunction(f, seriesSteps, invalid())
	}
	for name, f := range map[string]func(float64) float64{"log10": log10, "asin": asin, "acos": acos} {
		functions[name] = unaryFunction(f, seriesSteps, math.NaN())
	}
	return functions
}

// unaryFunction wraps f, whose result outside its domain is the NaN undefined.
func unaryFunction(f func(float64) float64, steps int, undefined float64) native {
	return func(m *machine, args arguments) {
		m.step(steps)
		x := args.number(1)
		m.push(signNaN(f(x), x, undefined))
	}
}

func binaryFunction(f func(x, y float64) float64, steps int) native {
	return func(m *machine, args arguments) {
		m.step(steps)
		m.push(f(args.number(1), args.number(2)))
	}
}

func fmod(x, y float64) float64 { return signNaN(math.Mod(x, y), x, y) }

func frexp(m *machine, args arguments) {
	fraction, exponent := math.Frexp(args.number(1))
	m.push(fraction, float64(exponent))
}

func ldexp(m *machine, args arguments) { m.push(math.Ldexp(args.number(1), args.integer(2))) }

func modf(m *machine, args arguments) {
	whole, fraction := math.Modf(args.number(1))
	if math.IsInf(whole, 0) {
		fraction = 0
	}
	m.push(whole, math.Copysign(fraction, whole))
}

func extreme(better func(n, best float64) bool) native {
	return func(m *machine, args arguments) {
		best := args.number(1)
		for i := 2; i <= args.count(); i++ {
			if n := args.number(i); better(n, best) {
				best = n
			}
		}
		m.push(best)
	}
}

// rand48 is the generator of POSIX's lrand48. Redis uses it too, so a seed gives the same sequence.
type rand48 struct {
	state  uint64
	seeded bool
}

func (r *rand48) seed(n uint32) { *r = rand48{state: uint64(n)<<16 | 0x330e, seeded: true} }

// fraction returns a number from 0 up to but excluding 1.
func (r *rand48) fraction() float64 {
	if !r.seeded {
		*r = rand48{state: rand.Uint64(), seeded: true}
	}
	r.state = (r.state*0x5deece66d + 11) % (1 << 48)
	return float64((r.state>>17)%math.MaxInt32) / math.MaxInt32
}

func random(m *machine, args arguments) {
	fraction := m.random.fraction()
	low := 1
	switch args.count() {
	case 0:
		m.push(fraction)
		return
	case 1:
	case 2:
		low = args.integer(1)
	default:
		m.failCaller("wrong number of arguments")
	}
	high := args.integer(args.count())
	if low > high {
		args.fail(args.count(), "interval is empty")
	}
	size := int32(high - low + 1) // wraps around in Redis too
	m.push(math.Floor(fraction*float64(size)) + float64(low))
}

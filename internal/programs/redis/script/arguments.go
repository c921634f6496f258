package script

import "math"

// native is a library function. It pushes its results.
type native func(m *machine, args arguments)

// arguments are those of a library function. They count from 1, and a method that needs a type
// raises Lua's error for any other.
type arguments struct {
	m      *machine
	values []value // part of the stack: valid until the function returns
	callee *origin
}

func (a arguments) count() int { return len(a.values) }

// hasRoom reports whether a library function may return n values. Redis allows 8,000, but scripts for 0.2.0 may rely on more.
func (a arguments) hasRoom(n int) bool {
	const maxValues = 64 << 10
	return n <= 0 || a.count()+n <= maxValues
}

// get returns argument n, or nil if it is missing.
func (a arguments) get(n int) value {
	if n > len(a.values) {
		return nil
	}
	return a.values[n-1]
}

func (a arguments) fail(n int, reason string) {
	callee := origin{name: "?"}
	if a.callee != nil {
		callee = *a.callee
	}
	if callee.kind == "method" {
		n--
	}
	if callee.kind == "method" && n == 0 {
		a.m.failCaller("calling '%s' on bad self (%s)", callee.name, reason)
	}
	a.m.failCaller("bad argument #%d to '%s' (%s)", n, callee.name, reason)
}

func (a arguments) failType(n int, want string) {
	got := "no value"
	if n <= a.count() {
		got = typeName(a.get(n))
	}
	a.fail(n, want+" expected, got "+got)
}

// required returns an argument that may be nil, but not missing.
func (a arguments) required(n int) value {
	if n > a.count() {
		a.fail(n, "value expected")
	}
	return a.get(n)
}

func (a arguments) table(n int) *table {
	t, ok := a.get(n).(*table)
	if !ok {
		a.failType(n, "table")
	}
	return t
}

func (a arguments) function(n int) *function {
	fn, ok := a.get(n).(*function)
	if !ok {
		a.failType(n, "function")
	}
	return fn
}

func (a arguments) text(n int) string {
	s, ok := asString(a.get(n))
	if !ok {
		a.failType(n, "string")
	}
	return s
}

func (a arguments) textOr(n int, otherwise string) string {
	if a.get(n) == nil {
		return otherwise
	}
	return a.text(n)
}

func (a arguments) number(n int) float64 {
	if f, ok := a.get(n).(float64); ok {
		return f
	}
	a.m.step(1)
	f, ok := asNumber(a.get(n))
	if !ok {
		a.failType(n, "number")
	}
	return f
}

// integer returns an argument for which Lua uses a C int, so it wraps around.
func (a arguments) integer(n int) int { return int(int32(toInteger(a.number(n)))) }

func (a arguments) integerOr(n, otherwise int) int {
	if a.get(n) == nil {
		return otherwise
	}
	return a.integer(n)
}

// position returns an index into s, which counts from the end if it is negative. The result is not negative.
func (a arguments) position(n int, s string) int {
	i := toInteger(a.number(n))
	if i < 0 {
		i += int64(len(s)) + 1
	}
	return int(min(max(i, 0), math.MaxInt32))
}

func (a arguments) positionOr(n int, s string, otherwise int) int {
	if a.get(n) == nil {
		return otherwise
	}
	return a.position(n, s)
}

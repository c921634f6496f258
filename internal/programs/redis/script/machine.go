package script

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// callLevels is the stack that a call takes beyond its function's syntax tree, in units of levelBytes.
const callLevels = 4

// machine runs one script at a time. It is reused, so all that a script can reach in it is read-only.
type machine struct {
	run

	engine     *Engine
	globals    *table
	stringMeta *table
	stack      []value // arguments, local variables and results; it moves when it grows
	callers    []frame
	timer      *time.Timer
	expired    atomic.Bool
}

// run is the state of one execution.
type run struct {
	host   Host
	frame  frame
	tail   *function // of flowTailCall
	label  *label    // of flowGoto
	raised *raised   // while a Lua error unwinds the Go stack
	fatal  error
	random rand48

	// refused is set before an error that Redis would not raise. If pcall caught that, the script
	// would continue to another result.
	refused bool

	began  time.Time
	waited time.Duration // for commands, which does not count against maxTime

	callbacks int // in progress
	steps     int
	bytes     int64
	allowed   int64
	peakStack int
}

// frame is a function call in progress.
type frame struct {
	fn        *function
	base      int // stack index of the first local variable
	varargs   int // number of values of "...", which lie just below base
	line      int // being executed; 0 in a library function
	tailCalls int // frames that this one has replaced
	levels    int // of this frame and its callers
}

// raised is a Lua error.
type raised struct {
	value value
	line  int
}

func newMachine(e *Engine) *machine {
	m := &machine{engine: e}
	m.timer = time.AfterFunc(maxTime, func() { m.expired.Store(true) })
	m.timer.Stop()
	m.install()
	return m
}

func (m *machine) push(values ...value) { m.stack = append(m.stack, values...) }

// setTop truncates the stack to n values, or fills it up with nil.
func (m *machine) setTop(n int) {
	for len(m.stack) < n {
		m.stack = append(m.stack, nil)
	}
	m.stack = m.stack[:n]
}

// moveDown removes the values from index to up to index from.
func (m *machine) moveDown(to, from int) { m.stack = append(m.stack[:to], m.stack[from:]...) }

// popFirst removes the values from base on, and returns the first of them or nil.
func (m *machine) popFirst(base int) (first value) {
	if len(m.stack) > base {
		first = m.stack[base]
	}
	m.stack = m.stack[:base]
	return first
}

// callable returns the function to run for callee, whose arguments start at base.
func (m *machine) callable(callee value, base int, name *origin) *function {
	if fn, ok := callee.(*function); ok {
		return fn
	}
	fn, ok := m.metamethod(callee, "__call").(*function)
	if !ok {
		m.failType("call", callee, name)
	}
	m.stack = slices.Insert(m.stack, base, callee)
	return fn
}

// call calls callee with the values from base on, and replaces them with its results.
func (m *machine) call(callee value, base int, name *origin) {
	m.step(1)
	fn := m.callable(callee, base, name)
	m.reserveStack(0)
	m.callers = append(m.callers, m.frame)
	m.frame = frame{levels: m.frame.levels + callLevels}
	if fn.native != nil {
		top := len(m.stack)
		fn.native(m, arguments{m: m, values: m.stack[base:top:top], callee: name})
		m.moveDown(base, top)
	} else {
		m.interpret(fn, base)
	}
	last := len(m.callers) - 1
	m.frame = m.callers[last]
	m.callers = m.callers[:last]
}

// callBack is a call from a library function, an operator or a for loop. Lua limits their nesting.
func (m *machine) callBack(callee value, base int, name *origin) {
	const maxCallbacks = 200
	m.callbacks++
	if m.callbacks >= maxCallbacks {
		m.fail("C stack overflow")
	}
	m.call(callee, base, name)
	m.callbacks--
}

// interpret runs a Lua function, and those that replace it by tail calls.
func (m *machine) interpret(fn *function, base int) {
	levels := m.frame.levels
	for tailCalls := 0; ; tailCalls++ {
		m.frame = frame{fn: fn, base: base, line: fn.code.line, tailCalls: tailCalls, levels: levels + fn.code.levels}
		m.bindArguments(fn.code)
		outcome := fn.code.body(m)
		m.moveDown(base, m.frame.base+fn.code.slots)
		if outcome != flowTailCall {
			return
		}
		fn = m.tail
	}
}

// bindArguments turns the arguments on the stack into the local variables of the new frame.
func (m *machine) bindArguments(c *code) {
	m.reserveStack(c.slots)
	first := m.frame.base
	if extra := len(m.stack) - first - len(c.parameters); c.variadic && extra > 0 {
		m.frame.base = len(m.stack)
		m.frame.varargs = extra
	}
	m.setTop(m.frame.base + c.slots)
	for i, parameter := range c.parameters {
		parameter.initialize(m, m.stack[first+i])
	}
}

func (m *machine) varargs() []value { return m.stack[m.frame.base-m.frame.varargs : m.frame.base] }

// invoke calls callee and returns its first result.
func (m *machine) invoke(callee value, args ...value) value {
	base := len(m.stack)
	m.push(args...)
	m.callBack(callee, base, nil)
	return m.popFirst(base)
}

// try calls callee and pushes its results. If it raises an error, try returns that and pushes nothing.
func (m *machine) try(callee value, args ...value) (failure *raised) {
	base, current, depth := len(m.stack), m.frame, len(m.callers)
	callbacks := m.callbacks
	defer func() {
		if m.raised == nil || m.refused && depth > 0 { // success, or a panic that scripts must not catch
			return
		}
		_ = recover()
		failure, m.raised = m.raised, nil
		m.callbacks = callbacks
		m.frame = current
		m.callers = m.callers[:depth]
		m.stack = m.stack[:base]
	}()
	m.push(args...)
	m.callBack(callee, base, nil)
	return nil
}

// raise throws a Lua error.
func (m *machine) raise(v value) {
	line := m.frame.line
	for i := len(m.callers) - 1; line == 0 && i >= 0; i-- {
		line = m.callers[i].line
	}
	m.raised = &raised{value: v, line: line}
	panic(m.raised)
}

// position returns the prefix of an error message for the function that is level calls up.
func (m *machine) position(level int) string {
	f := m.frame
	for i := len(m.callers) - 1; level > 0 && i >= 0; i-- {
		level -= 1 + f.tailCalls
		f = m.callers[i]
	}
	if level != 0 || f.line == 0 {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", chunkName, f.line)
}

// fail raises an error of the running function.
func (m *machine) fail(format string, args ...any) {
	m.raise(m.join(m.position(0), fmt.Sprintf(format, args...)))
}

// failCaller raises an error of a library function, with the position of its call.
func (m *machine) failCaller(format string, args ...any) {
	m.raise(m.join(m.position(1), fmt.Sprintf(format, args...)))
}

// origin says where a value came from, for error messages. It is nil for a computed value.
type origin struct {
	kind string // local, upvalue, global, field or method
	name string
}

func (m *machine) failType(action string, v value, from *origin) {
	if from != nil {
		m.fail("attempt to %s %s '%s' (a %s value)", action, from.kind, from.name, typeName(v))
	}
	m.fail("attempt to %s a %s value", action, typeName(v))
}

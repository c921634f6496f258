package script

import (
	"github.com/yuin/gopher-lua/ast"
)

// expression computes one value, and leaves the stack as it was.
type expression func(m *machine) value

// pusher pushes any number of values.
type pusher func(m *machine)

func constant(v value) expression { return func(*machine) value { return v } }

func (c *compiler) expression(e ast.Expr) expression {
	if c.isNumeral(e) {
		return constantAfter(c.effects(e), c.intern(e))
	}
	c.enter(e)
	defer c.leave()
	switch e := e.(type) {
	case *ast.NilExpr:
		return constant(nil)
	case *ast.TrueExpr:
		return constant(true)
	case *ast.FalseExpr:
		return constant(false)
	case *ast.StringExpr:
		return constant(e.Value)
	case *ast.IdentExpr:
		return c.identifier(e)
	case *ast.AttrGetExpr:
		from := c.origin(e.Object)
		return c.binary(e.Object, e.Key, func(m *machine, object, key value) value { return m.index(object, key, from) })
	case *ast.TableExpr:
		return c.constructor(e)
	case *ast.FunctionExpr:
		return c.function(e)
	case *ast.FuncCallExpr:
		return firstOf(c.call(e).push)
	case *ast.Comma3Expr:
		return firstOf(c.varargs())
	case *ast.LogicalOpExpr:
		return c.logical(e, c.expression)
	case *ast.RelationalOpExpr:
		return c.binary(e.Lhs, e.Rhs, comparisonOperator(e.Operator))
	case *ast.ArithmeticOpExpr:
		return c.arithmetic(e)
	case *ast.StringConcatOpExpr:
		return c.concat(e)
	case *ast.UnaryMinusOpExpr:
		op := &arithmetic{event: "__unm", compute: func(a, _ float64) float64 { return -a }, steps: 1, left: c.origin(e.Expr)}
		return c.unary(c.expression(e.Expr), func(m *machine, v value) value { return op.apply(m, v, v) })
	case *ast.UnaryNotOpExpr:
		return c.unary(c.condition(e.Expr), func(_ *machine, v value) value { return !truthy(v) })
	case *ast.UnaryLenOpExpr:
		from := c.origin(e.Expr)
		return c.unary(c.expression(e.Expr), func(m *machine, v value) value { return m.length(v, from) })
	}
	c.fail("unsupported expression %T", e)
	return nil
}

func (c *compiler) origin(e ast.Expr) *origin {
	switch e := e.(type) {
	case *ast.IdentExpr:
		if v := c.local(e); v != nil {
			return &v.origin
		}
		if _, ok := c.upvalue(e); ok {
			return &origin{"upvalue", e.Value}
		}
		return &origin{"global", e.Value}
	case *ast.AttrGetExpr:
		if key, ok := e.Key.(*ast.StringExpr); ok {
			return &origin{"field", beforeNUL(key.Value)}
		}
		return &origin{"field", "?"}
	}
	return nil
}

func (c *compiler) identifier(e *ast.IdentExpr) expression {
	if v := c.local(e); v != nil {
		return v.load
	}
	if i, ok := c.upvalue(e); ok {
		return func(m *machine) value { return m.frame.fn.upvalues[i].value }
	}
	name, line := value(e.Value), c.line
	return func(m *machine) value {
		m.frame.line = line
		return m.index(m.globals, name, nil)
	}
}

func (c *compiler) unary(operand expression, apply func(*machine, value) value) expression {
	line := c.line
	return func(m *machine) value {
		v := operand(m)
		m.frame.line = line
		return apply(m, v)
	}
}

// binary compiles an operator. Lua reads a local operand only when it applies the operator, so in
// n + f(), a change that f makes to n counts.
func (c *compiler) binary(lhs, rhs ast.Expr, apply func(m *machine, a, b value) value) expression {
	left := c.expression(lhs)
	right := c.expression(rhs)
	line := c.line
	if v := c.local(lhs); v != nil {
		return func(m *machine) value {
			b := right(m)
			m.frame.line = line
			return apply(m, v.load(m), b)
		}
	}
	return c.combine(left, right, apply)
}

func (c *compiler) combine(left, right expression, apply func(m *machine, a, b value) value) expression {
	line := c.line
	return func(m *machine) value {
		a := left(m)
		b := right(m)
		m.frame.line = line
		return apply(m, a, b)
	}
}

func (c *compiler) logical(e *ast.LogicalOpExpr, compileRight func(ast.Expr) expression) expression {
	decisive := e.Operator == "or"
	compileLeft := c.condition
	if decisive {
		compileLeft = c.expression
	}
	left := compileLeft(e.Lhs)
	right := compileRight(e.Rhs)
	return func(m *machine) value {
		if v := left(m); truthy(v) == decisive {
			return v
		}
		return right(m)
	}
}

// concat compiles a chain of ".." as one operation, which creates no intermediate strings.
func (c *compiler) concat(rest ast.Expr) expression {
	var operands []expression
	var from []*origin
	for rest != nil {
		operand := rest
		rest = nil
		if pair, ok := operand.(*ast.StringConcatOpExpr); ok {
			operand, rest = pair.Lhs, pair.Rhs
		}
		operands = append(operands, c.expression(operand))
		from = append(from, c.origin(operand))
	}
	line := c.line
	return func(m *machine) value {
		base := len(m.stack)
		for _, operand := range operands {
			m.push(operand(m))
		}
		m.frame.line = line
		return m.concat(base, from)
	}
}

func firstOf(values pusher) expression {
	return func(m *machine) value {
		base := len(m.stack)
		values(m)
		return m.popFirst(base)
	}
}

func (c *compiler) varargs() pusher {
	if !c.code.variadic {
		c.fail("cannot use '...' outside a vararg function near '...'")
	}
	c.usesVarargs = true
	return func(m *machine) {
		m.step(1)
		m.reserveStack(m.frame.varargs)
		m.push(m.varargs()...)
	}
}

// expansion compiles e if it yields all its values at the end of a list. Otherwise it returns nil.
func (c *compiler) expansion(e ast.Expr) pusher {
	c.enter(e)
	defer c.leave()
	if call, ok := e.(*ast.FuncCallExpr); ok && !call.AdjustRet {
		return c.call(call).push
	}
	if dots, ok := e.(*ast.Comma3Expr); ok && !dots.AdjustRet {
		return c.varargs()
	}
	return nil
}

func (c *compiler) list(list []ast.Expr) pusher {
	if len(c.locals)+len(list) >= maxRegisters {
		c.fail("function or expression too complex")
	}
	var single []expression
	var rest pusher
	for i, e := range list {
		if i == len(list)-1 {
			rest = c.expansion(e)
		}
		if rest == nil {
			single = append(single, c.expression(e))
		}
	}
	return func(m *machine) {
		for _, e := range single {
			m.push(e(m))
		}
		if rest != nil {
			rest(m)
		}
	}
}

// callSite is a compiled function call.
type callSite struct {
	target   expression // the function, or the receiver of a method
	method   value
	receiver *origin
	name     *origin
	args     pusher
	line     int
}

func (c *compiler) call(e *ast.FuncCallExpr) *callSite {
	var site callSite
	if e.Receiver != nil {
		site = callSite{target: c.expression(e.Receiver), method: e.Method, receiver: c.origin(e.Receiver), name: &origin{"method", e.Method}}
	} else {
		site = callSite{target: c.expression(e.Func), name: c.origin(e.Func)}
	}
	site.line = c.line
	site.args = c.list(e.Args)
	return &site
}

// prepare pushes the arguments from index base on.
func (s *callSite) prepare(m *machine) (callee value, base int) {
	base = len(m.stack)
	callee = s.target(m)
	if s.method != nil {
		m.push(callee)
		m.frame.line = s.line
		callee = m.index(callee, s.method, s.receiver)
	}
	s.args(m)
	m.frame.line = s.line
	return callee, base
}

// push makes the call and pushes its results.
func (s *callSite) push(m *machine) {
	callee, base := s.prepare(m)
	m.call(callee, base, s.name)
}

// tailCall implements "return f()". A Lua function takes over the current frame.
func (s *callSite) tailCall(m *machine) flow {
	callee, base := s.prepare(m)
	fn := m.callable(callee, base, s.name)
	if fn.native != nil {
		m.call(fn, base, s.name)
		return flowReturn
	}
	m.tail = fn
	return flowTailCall
}

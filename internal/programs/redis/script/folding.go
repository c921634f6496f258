package script

import (
	"math"

	"github.com/yuin/gopher-lua/ast"
)

// Lua folds arithmetic on numerals, and keeps one copy of equal constants per function. Since 0
// equals -0, the first constant zero of a function gives its sign to all the others. This file
// finds the same constants in the same order.

// prediction is what Lua's compiler knows about an expression.
type prediction struct {
	value      value // unless "and" or "or" ends the evaluation early
	known      bool
	exitsTrue  bool // an "or" can end it early
	exitsFalse bool // an "and" can end it early
}

func (p prediction) numeral() (float64, bool) {
	n, ok := p.value.(float64)
	return n, ok && !p.exitsTrue && !p.exitsFalse
}

func (c *compiler) isNumeral(e ast.Expr) bool {
	_, ok := c.predict(e).numeral()
	return ok
}

func (c *compiler) predict(e ast.Expr) prediction {
	p, found := c.predictions[e]
	if !found {
		line := c.line
		c.enter(e)
		p = c.analyze(e)
		c.leave()
		c.line = line
		c.predictions[e] = p
	}
	return p
}

func (c *compiler) analyze(e ast.Expr) prediction {
	switch e := e.(type) {
	case *ast.NilExpr, *ast.FalseExpr:
		return prediction{value: false, known: true}
	case *ast.TrueExpr, *ast.StringExpr:
		return prediction{value: true, known: true}
	case *ast.NumberExpr:
		n, _ := parseNumber(e.Value) // checkTokens has accepted it
		return prediction{value: n, known: true}
	case *ast.UnaryNotOpExpr:
		p := c.predict(e.Expr)
		return prediction{value: !truthy(p.value), known: p.known, exitsTrue: p.exitsFalse, exitsFalse: p.exitsTrue}
	case *ast.UnaryMinusOpExpr:
		if n, ok := c.predict(e.Expr).numeral(); ok {
			return prediction{value: -n, known: true}
		}
	case *ast.ArithmeticOpExpr:
		return c.analyzeArithmetic(e)
	case *ast.LogicalOpExpr:
		left, p := c.predict(e.Lhs), c.predict(e.Rhs)
		if e.Operator == "and" {
			p.exitsFalse = p.exitsFalse || left.exitsFalse || !left.known || !truthy(left.value)
		} else {
			p.exitsTrue = p.exitsTrue || left.exitsTrue || !left.known || truthy(left.value)
		}
		return p
	}
	return prediction{}
}

func (c *compiler) analyzeArithmetic(e *ast.ArithmeticOpExpr) prediction {
	a, leftOK := c.predict(e.Lhs).numeral()
	b, rightOK := c.predict(e.Rhs).numeral()
	if !leftOK || !rightOK || e.Operator == "/" && b == 0 {
		return prediction{}
	}
	_, compute := arithmeticOperator(e.Operator)
	if n := compute(a, b); !math.IsNaN(n) {
		return prediction{value: n, known: true}
	}
	return prediction{}
}

// intern returns the function's constant for a numeral.
func (c *compiler) intern(e ast.Expr) value {
	n := c.predict(e).value
	if n != 0.0 {
		return n
	}
	if c.zero == nil {
		c.zero = n
	}
	return c.zero
}

// effects compiles the parts of a numeral that still run, such as the call in (f() or 1) and 2.
func (c *compiler) effects(e ast.Expr) []expression {
	c.enter(e)
	defer c.leave()
	switch e := e.(type) {
	case *ast.UnaryMinusOpExpr:
		return c.effects(e.Expr)
	case *ast.ArithmeticOpExpr:
		return append(c.effects(e.Lhs), c.effects(e.Rhs)...)
	case *ast.LogicalOpExpr:
		return []expression{c.logical(e, c.condition)}
	}
	return nil
}

func constantAfter(effects []expression, v value) expression {
	if len(effects) == 0 {
		return constant(v)
	}
	return func(m *machine) value {
		for _, effect := range effects {
			effect(m)
		}
		return v
	}
}

// condition compiles an expression that is only tested. A numeral at its end does not become a constant.
func (c *compiler) condition(e ast.Expr) expression {
	if c.isNumeral(e) {
		return constantAfter(c.effects(e), true)
	}
	if e, ok := e.(*ast.LogicalOpExpr); ok {
		c.enter(e)
		defer c.leave()
		return c.logical(e, c.condition)
	}
	return c.expression(e)
}

// arithmetic compiles an operation that is not folded. A numeral on its left becomes a constant last.
func (c *compiler) arithmetic(e *ast.ArithmeticOpExpr) expression {
	event, compute := arithmeticOperator(e.Operator)
	op := &arithmetic{event: event, compute: compute, steps: 1, left: c.origin(e.Lhs), right: c.origin(e.Rhs)}
	if e.Operator == "^" {
		op.steps = seriesSteps
	}
	if !c.isNumeral(e.Lhs) {
		return c.binary(e.Lhs, e.Rhs, op.apply)
	}
	effects := c.effects(e.Lhs)
	right := c.expression(e.Rhs)
	return c.combine(constantAfter(effects, c.intern(e.Lhs)), right, op.apply)
}

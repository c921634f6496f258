package script

import (
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// statement executes, and says how to continue. It starts with nothing on the stack above the frame's local variables.
type statement func(m *machine) flow

type flow uint8

const (
	flowNext     flow = iota
	flowBreak         // out of the innermost loop
	flowGoto          // to machine.label
	flowReturn        // the results are on the stack
	flowTailCall      // of machine.tail, whose arguments are on the stack
)

// afterLoop returns the flow of a loop whose body ended it with f.
func (f flow) afterLoop() flow {
	if f == flowBreak {
		return flowNext
	}
	return f
}

func (c *compiler) statement(s ast.Stmt) statement {
	c.enter(s)
	defer c.leave()
	switch s := s.(type) {
	case *ast.AssignStmt:
		return c.assignment(s.Lhs, s.Rhs)
	case *ast.LocalAssignStmt:
		return c.declaration(s)
	case *ast.FuncDefStmt:
		return c.functionDefinition(s)
	case *ast.FuncCallStmt:
		if s.Expr.(*ast.FuncCallExpr).AdjustRet {
			c.fail("syntax error: a statement cannot be in parentheses")
		}
		call := c.expression(s.Expr)
		return func(m *machine) flow {
			call(m)
			return flowNext
		}
	case *ast.DoBlockStmt:
		return c.block(s.Stmts)
	case *ast.IfStmt:
		return c.conditional(s)
	case *ast.WhileStmt:
		return c.whileLoop(s)
	case *ast.RepeatStmt: // its condition sees the variables of its body
		until := &ast.IfStmt{Condition: s.Condition, Then: []ast.Stmt{&ast.BreakStmt{}}}
		return c.whileLoop(&ast.WhileStmt{Condition: &ast.TrueExpr{}, Stmts: append(s.Stmts, until)})
	case *ast.NumberForStmt:
		return c.numericLoop(s)
	case *ast.GenericForStmt:
		return c.iteratorLoop(s)
	case *ast.ReturnStmt:
		return c.returnStatement(s.Exprs)
	case *ast.BreakStmt:
		if c.loops == 0 {
			c.fail("no loop to break")
		}
		return func(*machine) flow { return flowBreak }
	case *ast.GotoStmt:
		return c.jump(s.Label)
	case *ast.LabelStmt:
		return func(*machine) flow { return flowNext }
	}
	c.fail("unsupported statement %T", s)
	return nil
}

// blockScope has the labels of a block. Redis has no goto, but scripts written for this server may use it.
type blockScope struct {
	labels  map[string]*label
	current int // index of the statement being compiled
}

type label struct {
	block *blockScope
	index int
	// reachableFrom is the first statement that can jump here without skipping a declaration.
	reachableFrom int
}

func (c *compiler) findLabels(stmts []ast.Stmt) *blockScope {
	scope := &blockScope{labels: map[string]*label{}}
	lastDeclaration := 0
	for i, s := range stmts {
		switch s := s.(type) {
		case *ast.LocalAssignStmt:
			lastDeclaration = i
		case *ast.LabelStmt:
			if scope.labels[s.Name] != nil {
				c.fail("label '%s' already defined", s.Name)
			}
			scope.labels[s.Name] = &label{block: scope, index: i, reachableFrom: lastDeclaration}
		}
	}
	for _, s := range slices.Backward(stmts) { // no variable is used after the final labels
		final, ok := s.(*ast.LabelStmt)
		if !ok {
			break
		}
		scope.labels[final.Name].reachableFrom = 0
	}
	return scope
}

func (c *compiler) jump(name string) statement {
	for _, scope := range slices.Backward(c.blocks) {
		if to := scope.labels[name]; to != nil {
			if scope.current < to.reachableFrom {
				c.fail("<goto %s> jumps into the scope of a local variable", name)
			}
			return func(m *machine) flow {
				m.step(1)
				m.label = to
				return flowGoto
			}
		}
	}
	c.fail("no visible label '%s' for <goto>", name)
	return nil
}

func (c *compiler) block(stmts []ast.Stmt) statement {
	defer c.endScope(len(c.locals))
	scope := c.findLabels(stmts)
	c.blocks = append(c.blocks, scope)
	compiled := make([]statement, len(stmts))
	for i, s := range stmts {
		scope.current = i
		compiled[i] = c.statement(s)
	}
	c.blocks = c.blocks[:len(c.blocks)-1]
	return func(m *machine) flow {
		m.step(1)
		for i := 0; i < len(compiled); i++ {
			outcome := compiled[i](m)
			if outcome == flowGoto && m.label.block == scope {
				i = m.label.index
			} else if outcome != flowNext {
				return outcome
			}
		}
		return flowNext
	}
}

func (c *compiler) conditional(s *ast.IfStmt) statement {
	condition := c.condition(s.Condition)
	then := c.block(s.Then)
	var otherwise statement
	if len(s.Else) > 0 {
		otherwise = c.block(s.Else)
	}
	return func(m *machine) flow {
		switch {
		case truthy(condition(m)):
			return then(m)
		case otherwise != nil:
			return otherwise(m)
		}
		return flowNext
	}
}

// loopBody compiles the body of a loop with its variables.
func (c *compiler) loopBody(stmts []ast.Stmt, names ...string) (statement, []*variable) {
	defer c.endScope(len(c.locals))
	if len(names) > 0 {
		c.loopLocals += 3
		defer func() { c.loopLocals -= 3 }()
	}
	variables := c.declare(names...)
	c.loops++
	body := c.block(stmts)
	c.loops--
	return body, variables
}

func (c *compiler) whileLoop(s *ast.WhileStmt) statement {
	condition := c.condition(s.Condition)
	body, _ := c.loopBody(s.Stmts)
	return func(m *machine) flow {
		outcome := flowNext
		for outcome == flowNext && truthy(condition(m)) {
			outcome = body(m)
		}
		return outcome.afterLoop()
	}
}

func (c *compiler) numericLoop(s *ast.NumberForStmt) statement {
	header := [3]expression{c.expression(s.Init), c.expression(s.Limit), constant(1.0)}
	if s.Step != nil {
		header[2] = c.expression(s.Step)
	}
	line := c.line
	body, variables := c.loopBody(s.Stmts, s.Name)
	return func(m *machine) flow {
		values := [3]value{header[0](m), header[1](m), header[2](m)}
		m.frame.line = line
		first := m.loopNumber(values[0], "initial value")
		limit := m.loopNumber(values[1], "limit")
		step := m.loopNumber(values[2], "step")
		// Lua starts one step early, which can round a fractional first value.
		for i := first - step + step; step > 0 && i <= limit || step <= 0 && i >= limit; i += step {
			variables[0].initialize(m, i)
			if outcome := body(m); outcome != flowNext {
				return outcome.afterLoop()
			}
		}
		return flowNext
	}
}

func (m *machine) loopNumber(v value, role string) float64 {
	m.step(1)
	n, ok := asNumber(v)
	if !ok {
		m.fail("'for' %s must be a number", role)
	}
	return n
}

func (c *compiler) iteratorLoop(s *ast.GenericForStmt) statement {
	line := c.line
	header := c.list(s.Exprs)
	body, variables := c.loopBody(s.Stmts, s.Names...)
	name := &origin{"local", "(for generator)"}
	return func(m *machine) flow {
		base := len(m.stack)
		header(m)
		m.setTop(base + 3)
		iterator, state, control := m.stack[base], m.stack[base+1], m.stack[base+2]
		m.setTop(base)
		for {
			m.frame.line = line
			m.push(state, control)
			m.callBack(m.callable(iterator, base, nil), base, name)
			m.popInto(variables, base)
			control = variables[0].load(m)
			if control == nil {
				return flowNext
			}
			if outcome := body(m); outcome != flowNext {
				return outcome.afterLoop()
			}
		}
	}
}

func (c *compiler) returnStatement(results []ast.Expr) statement {
	if len(results) == 1 {
		if call, ok := results[0].(*ast.FuncCallExpr); ok && !call.AdjustRet {
			return c.call(call).tailCall
		}
	}
	values := c.list(results)
	return func(m *machine) flow {
		values(m)
		return flowReturn
	}
}

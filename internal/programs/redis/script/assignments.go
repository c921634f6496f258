package script

import (
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// target is one place on the left side of an assignment: a local variable, an upvalue or a table's field.
type target struct {
	local   *variable
	upvalue int

	object expression // nil unless it is a field
	key    expression
	from   *origin
	// An object or key that is a local variable is read after the right side, like an operand.
	localObject *variable
	localKey    *variable
}

func (c *compiler) target(e ast.Expr) *target {
	if field, ok := e.(*ast.AttrGetExpr); ok {
		return &target{
			object: c.expression(field.Object), key: c.expression(field.Key), from: c.origin(field.Object),
			localObject: c.local(field.Object), localKey: c.local(field.Key),
		}
	}
	name := e.(*ast.IdentExpr)
	if v := c.local(name); v != nil {
		return &target{local: v}
	}
	if i, ok := c.upvalue(name); ok {
		return &target{upvalue: i}
	}
	return &target{object: func(m *machine) value { return m.globals }, key: constant(name.Value)}
}

// locate evaluates the object and key of a field.
func (t *target) locate(m *machine) (object, key value) {
	if t.object == nil {
		return nil, nil
	}
	return t.object(m), t.key(m)
}

func (t *target) store(m *machine, object, key, v value) {
	if t.localObject != nil {
		object = t.localObject.load(m)
	}
	if t.localKey != nil {
		key = t.localKey.load(m)
	}
	switch {
	case t.object != nil:
		m.setIndex(object, key, v, t.from)
	case t.local != nil:
		t.local.store(m, v)
	default:
		m.frame.fn.upvalues[t.upvalue].value = v
	}
}

// assignment evaluates the targets, then the whole right side, and then stores from right to left.
func (c *compiler) assignment(lhs, rhs []ast.Expr) statement {
	targets := make([]*target, len(lhs))
	for i, e := range lhs {
		targets[i] = c.target(e)
	}
	assigned := map[*variable]bool{}
	for _, t := range slices.Backward(targets) { // in t[i], i = 1, 2, the key is the old i
		if assigned[t.localObject] {
			t.localObject = nil
		}
		if assigned[t.localKey] {
			t.localKey = nil
		}
		assigned[t.local] = true
	}
	values := c.list(rhs)
	line := c.line
	return func(m *machine) flow {
		base := len(m.stack)
		for _, t := range targets {
			m.push(t.locate(m))
		}
		first := len(m.stack)
		values(m)
		m.setTop(first + len(targets))
		m.frame.line = line
		for i, target := range slices.Backward(targets) {
			target.store(m, m.stack[base+2*i], m.stack[base+2*i+1], m.stack[first+i])
		}
		m.setTop(base)
		return flowNext
	}
}

func (c *compiler) functionDefinition(s *ast.FuncDefStmt) statement {
	name := s.Name.Func
	if name == nil {
		name = &ast.AttrGetExpr{Object: s.Name.Receiver, Key: &ast.StringExpr{Value: s.Name.Method}}
		s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
	}
	return c.assignment([]ast.Expr{name}, []ast.Expr{s.Func})
}

func (c *compiler) declaration(s *ast.LocalAssignStmt) statement {
	// "local function f" can refer to itself, and "local f = function" cannot. The parser
	// distinguishes them only by giving the former a last line.
	if s.LastLine() != 0 {
		v := c.declare(s.Names...)[0]
		create := c.expression(s.Exprs[0])
		return func(m *machine) flow {
			v.initialize(m, nil)
			v.store(m, create(m))
			return flowNext
		}
	}
	values := c.list(s.Exprs)
	variables := c.declare(s.Names...)
	return func(m *machine) flow {
		base := len(m.stack)
		values(m)
		m.popInto(variables, base)
		return flowNext
	}
}

// popInto initializes variables with the values from base on, and removes those.
func (m *machine) popInto(variables []*variable, base int) {
	m.setTop(base + len(variables))
	for i, v := range variables {
		v.initialize(m, m.stack[base+i])
	}
	m.setTop(base)
}

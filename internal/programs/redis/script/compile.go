package script

import (
	"fmt"
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

const (
	// maxNesting bounds the depth of the syntax tree, and with it the recursion of the compiler.
	maxNesting = 500
	// maxLocals bounds the local variables that are in scope together, including those of enclosing
	// functions, and with them the time to resolve a name.
	maxLocals = 1000

	// Lua's limits for one function.
	maxOwnLocals = 200
	maxUpvalues  = 60
	maxRegisters = 250
)

// code is a compiled function.
type code struct {
	body       statement
	parameters []*variable
	variadic   bool
	captures   []upvalueSource
	slots      int // for local variables
	levels     int // depth of the syntax tree
	line       int
}

// upvalueSource says where the enclosing function has a captured variable.
type upvalueSource struct {
	local bool // in a slot, and not among its own upvalues
	index int
}

// variable is a local variable. Its flags are final once its scope is compiled.
type variable struct {
	origin
	slot     int
	used     bool
	captured bool // its slot holds a *cell
}

// initialize starts a new instance of the variable. Functions that captured an earlier one keep that.
func (v *variable) initialize(m *machine, x value) {
	if v.captured {
		x = &cell{x}
	}
	m.stack[m.frame.base+v.slot] = x
}

func (v *variable) load(m *machine) value {
	x := m.stack[m.frame.base+v.slot]
	if v.captured {
		return x.(*cell).value
	}
	return x
}

func (v *variable) store(m *machine, x value) {
	if v.captured {
		m.stack[m.frame.base+v.slot].(*cell).value = x
	} else {
		m.stack[m.frame.base+v.slot] = x
	}
}

// compiler turns the syntax tree of one function into Go closures. It reports errors by panicking.
type compiler struct {
	code        *code
	outer       *compiler
	locals      []*variable    // in scope
	upvalues    map[string]int // indexes in code.captures
	blocks      []*blockScope
	predictions map[ast.Expr]prediction
	zero        value // the first constant 0 or -0
	loops       int
	loopLocals  int // hidden variables that Lua has for the enclosing loops
	usesVarargs bool
	outerDepth  int
	outerLocals int
	depth       int
	line        int // the last that was compiled, to which Lua attributes an operation
}

func (c *compiler) fail(format string, args ...any) { failSyntax(c.line, format, args...) }

func failSyntax(line int, format string, args ...any) {
	panic(fmt.Errorf("%s:%d: %s", chunkName, line, fmt.Sprintf(format, args...)))
}

func (c *compiler) enter(node ast.PositionHolder) {
	c.line = max(c.line, node.Line())
	c.depth++
	c.code.levels = max(c.code.levels, c.depth)
	if c.outerDepth+c.depth > maxNesting {
		c.fail("chunk has too many syntax levels")
	}
}

func (c *compiler) leave() { c.depth-- }

// declare brings local variables into scope.
func (c *compiler) declare(names ...string) []*variable {
	first := len(c.locals)
	for _, name := range names {
		c.locals = append(c.locals, &variable{origin: origin{"local", name}, slot: len(c.locals)})
	}
	if len(c.locals)+c.loopLocals > maxOwnLocals {
		c.fail("function has more than %d local variables", maxOwnLocals)
	}
	if c.outerLocals+len(c.locals) > maxLocals {
		c.fail("more than %d local variables are in scope", maxLocals)
	}
	c.code.slots = max(c.code.slots, len(c.locals))
	return slices.Clone(c.locals[first:])
}

// endScope takes all but the first n local variables out of scope.
func (c *compiler) endScope(n int) { c.locals = c.locals[:n] }

// local returns the local variable of this function that e names, or nil.
func (c *compiler) local(e ast.Expr) *variable {
	name, ok := e.(*ast.IdentExpr)
	if !ok {
		return nil
	}
	for _, v := range slices.Backward(c.locals) {
		if v.name == name.Value {
			v.used = true
			return v
		}
	}
	return nil
}

// upvalue captures a variable of an enclosing function, and returns its index in function.upvalues.
func (c *compiler) upvalue(name *ast.IdentExpr) (index int, found bool) {
	index, found = c.upvalues[name.Value]
	if found || c.outer == nil {
		return index, found
	}
	var source upvalueSource
	if v := c.outer.local(name); v != nil {
		v.captured = true
		source = upvalueSource{local: true, index: v.slot}
	} else if outer, ok := c.outer.upvalue(name); ok {
		source = upvalueSource{index: outer}
	} else {
		return 0, false
	}
	index = len(c.code.captures)
	if index == maxUpvalues {
		c.fail("function has more than %d upvalues", maxUpvalues)
	}
	c.upvalues[name.Value] = index
	c.code.captures = append(c.code.captures, source)
	return index, true
}

func compileChunk(chunk []ast.Stmt) *code {
	c := compiler{code: &code{variadic: true, line: 1}, predictions: map[ast.Expr]prediction{}}
	c.code.body = c.block(chunk)
	return c.code
}

// function compiles an expression that creates a function.
func (c *compiler) function(e *ast.FunctionExpr) expression {
	compiled := &code{variadic: e.ParList.HasVargs, line: c.line}
	inner := compiler{
		code: compiled, upvalues: map[string]int{}, predictions: c.predictions, line: c.line,
		outer: c, outerDepth: c.outerDepth + c.depth, outerLocals: c.outerLocals + len(c.locals),
	}
	compiled.parameters = inner.declare(e.ParList.Names...)
	if compiled.variadic {
		compiled.body = inner.variadicBody(e.Stmts)
	} else {
		compiled.body = inner.block(e.Stmts)
	}
	c.line = max(inner.line, e.LastLine())
	return func(m *machine) value {
		m.charge(objectBytes + len(compiled.captures)*upvalueBytes)
		fn := &function{code: compiled, upvalues: make([]*cell, len(compiled.captures))}
		for i, source := range compiled.captures {
			if source.local {
				fn.upvalues[i] = m.stack[m.frame.base+source.index].(*cell)
			} else {
				fn.upvalues[i] = m.frame.fn.upvalues[source.index]
			}
		}
		return fn
	}
}

// variadicBody adds the implicit variable arg. It lists the extra arguments, unless the function uses "...".
func (c *compiler) variadicBody(stmts []ast.Stmt) statement {
	arg := c.declare("arg")[0]
	body := c.block(stmts)
	wanted := arg.used && !c.usesVarargs
	return func(m *machine) flow {
		arg.initialize(m, nil)
		if wanted {
			list := m.newTable(m.frame.varargs, 1)
			copy(list.array, m.varargs())
			list.set(m, "n", float64(m.frame.varargs))
			arg.store(m, list)
		}
		return body(m)
	}
}

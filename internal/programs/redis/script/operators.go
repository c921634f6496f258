package script

import (
	"math"
	"strings"
)

const (
	// maxMetaChain bounds a chain of __index or __newindex tables, which may be cyclic.
	maxMetaChain = 100

	readOnlyMessage = "Attempt to modify a readonly table"
)

func (m *machine) checkWritable(t *table) {
	if t.readOnly {
		m.fail(readOnlyMessage)
	}
}

func (m *machine) metatable(v value) *table {
	switch v := v.(type) {
	case *table:
		return v.meta
	case string:
		return m.stringMeta
	}
	return nil
}

func (m *machine) metamethod(v, event value) value {
	if meta := m.metatable(v); meta != nil {
		return meta.get(event)
	}
	return nil
}

// eitherMetamethod returns the metamethod of a, or else that of b.
func (m *machine) eitherMetamethod(a, b, event value) value {
	if method := m.metamethod(a, event); method != nil {
		return method
	}
	return m.metamethod(b, event)
}

// commonMetamethod returns the metamethod that a and b share, or nil.
func (m *machine) commonMetamethod(a, b, event value) value {
	if method := m.metamethod(a, event); method == m.metamethod(b, event) {
		return method
	}
	return nil
}

// index implements object[key].
func (m *machine) index(object, key value, from *origin) value {
	for range maxMetaChain {
		m.step(1)
		t, isTable := object.(*table)
		if isTable {
			if v := t.get(key); v != nil {
				return v
			}
		}
		switch handler := m.metamethod(object, "__index").(type) {
		case nil:
			if !isTable {
				m.failType("index", object, from)
			}
			return nil
		case *function:
			return m.invoke(handler, object, key)
		default:
			object, from = handler, nil
		}
	}
	m.fail("loop in gettable")
	return nil
}

// setIndex implements object[key] = v.
func (m *machine) setIndex(object, key, v value, from *origin) {
	for range maxMetaChain {
		m.step(1)
		t, isTable := object.(*table)
		if !isTable {
			m.failType("index", object, from)
		}
		stored := t.place(m, key)
		handler := m.metamethod(t, "__newindex")
		if *stored != nil || handler == nil {
			*stored = v
			return
		}
		if _, ok := handler.(*function); ok {
			m.invoke(handler, t, key, v)
			return
		}
		object, from = handler, nil
	}
	m.fail("loop in settable")
}

// arithmetic is one use of an arithmetic operator.
type arithmetic struct {
	event   value
	compute func(a, b float64) float64
	steps   int
	left    *origin
	right   *origin
}

func arithmeticOperator(symbol string) (event value, compute func(a, b float64) float64) {
	switch symbol {
	case "+":
		return "__add", func(a, b float64) float64 { return signNaN(a+b, a, b) }
	case "-":
		return "__sub", func(a, b float64) float64 { return signNaN(a-b, a, b) }
	case "*":
		return "__mul", func(a, b float64) float64 { return signNaN(a*b, a, b) }
	case "/":
		return "__div", func(a, b float64) float64 { return signNaN(a/b, a, b) }
	case "%": // the conversion prevents a fused multiply-add, which rounds differently
		return "__mod", func(a, b float64) float64 { return signNaN(a-float64(math.Floor(a/b)*b), a, b) }
	}
	return "__pow", pow
}

func (op *arithmetic) apply(m *machine, a, b value) value {
	m.step(op.steps)
	x, leftOK := asNumber(a)
	y, rightOK := asNumber(b)
	if leftOK && rightOK {
		return op.compute(x, y)
	}
	method := m.eitherMetamethod(a, b, op.event)
	if method == nil && leftOK {
		m.failType("perform arithmetic on", b, op.right)
	} else if method == nil {
		m.failType("perform arithmetic on", a, op.left)
	}
	return m.invoke(method, a, b)
}

func comparisonOperator(symbol string) func(m *machine, a, b value) value {
	switch symbol {
	case "==":
		return func(m *machine, a, b value) value { return m.equal(a, b) }
	case "~=":
		return func(m *machine, a, b value) value { return !m.equal(a, b) }
	case "<":
		return func(m *machine, a, b value) value { return m.less(a, b, false) }
	case "<=":
		return func(m *machine, a, b value) value { return m.less(a, b, true) }
	case ">":
		return func(m *machine, a, b value) value { return m.less(b, a, false) }
	}
	return func(m *machine, a, b value) value { return m.less(b, a, true) }
}

func (m *machine) equal(a, b value) bool {
	m.step(1)
	if _, isTable := a.(*table); !isTable || a == b {
		return a == b
	}
	method := m.commonMetamethod(a, b, "__eq")
	return method != nil && truthy(m.invoke(method, a, b))
}

func (m *machine) less(a, b value, orEqual bool) bool {
	m.step(1)
	switch x := a.(type) {
	case float64:
		if y, ok := b.(float64); ok {
			return x < y || orEqual && x == y
		}
	case string:
		if y, ok := b.(string); ok {
			return x < y || orEqual && x == y
		}
	}
	if typeName(a) != typeName(b) {
		m.fail("attempt to compare %s with %s", typeName(a), typeName(b))
	}
	if method := m.commonMetamethod(a, b, "__le"); orEqual && method != nil {
		return truthy(m.invoke(method, a, b))
	}
	method := m.commonMetamethod(a, b, "__lt")
	if method == nil {
		m.fail("attempt to compare two %s values", typeName(a))
	}
	if orEqual {
		return !truthy(m.invoke(method, b, a))
	}
	return truthy(m.invoke(method, a, b))
}

func (m *machine) length(v value, from *origin) value {
	m.step(1)
	switch v := v.(type) {
	case string:
		return float64(len(v))
	case *table:
		return float64(v.length())
	}
	m.failType("get length of", v, from)
	return nil
}

// concat implements a chain of "..", whose operands are the values from base on. It pops them.
func (m *machine) concat(base int, from []*origin) value {
	m.step(1)
	parts := make([]string, 0, 8)
	for _, operand := range m.stack[base:] {
		if s, ok := asString(operand); ok {
			parts = append(parts, s)
		}
	}
	if len(parts) == len(from) {
		m.setTop(base)
		return m.join(parts...)
	}
	result := m.stack[len(m.stack)-1]
	for i := len(from) - 2; i >= 0; i-- {
		result = m.concatPair(m.stack[base+i], result, from[i:])
	}
	m.setTop(base)
	return result
}

func (m *machine) concatPair(a, b value, from []*origin) value {
	x, leftOK := asString(a)
	y, rightOK := asString(b)
	if leftOK && rightOK {
		return m.join(x, y)
	}
	method := m.eitherMetamethod(a, b, "__concat")
	if method == nil && leftOK {
		m.failType("concatenate", b, from[1])
	} else if method == nil {
		m.failType("concatenate", a, from[0])
	}
	return m.invoke(method, a, b)
}

// join concatenates strings at the run's expense.
func (m *machine) join(parts ...string) string {
	for _, part := range parts {
		m.charge(len(part))
	}
	return strings.Join(parts, "")
}

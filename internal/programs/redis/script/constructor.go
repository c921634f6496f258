package script

import (
	"math/bits"

	"github.com/yuin/gopher-lua/ast"
)

// itemsPerStore is how many list items Lua evaluates before it stores them. It decides which value
// wins in {"a", [1] = "b"}.
const itemsPerStore = 50

// constructor is a compiled table constructor.
type constructor struct {
	fields []field
	rest   pusher // a final call or "...", or nil
	items  int    // fields without a key
}

type field struct {
	key      expression // nil for a list item
	localKey *variable  // is read after the value, like an operand
	value    expression
	line     int
}

func (c *compiler) constructor(e *ast.TableExpr) expression {
	k := new(constructor)
	for i, source := range e.Fields {
		if i == len(e.Fields)-1 && source.Key == nil {
			k.rest = c.expansion(source.Value)
		}
		if k.rest != nil {
			break
		}
		f := field{localKey: c.local(source.Key)}
		if source.Key != nil {
			f.key = c.expression(source.Key)
		} else {
			k.items++
		}
		f.value = c.expression(source.Value)
		f.line = c.line
		k.fields = append(k.fields, f)
	}
	return k.build
}

// sizeHint rounds n up to four significant bits, as Lua does with the sizes of a constructor.
func sizeHint(n int) int {
	unit := 1 << max(bits.Len(uint(n))-4, 0)
	return (n + unit - 1) / unit * unit
}

func (k *constructor) build(m *machine) value {
	t := m.newTable(sizeHint(k.items), sizeHint(len(k.fields)-k.items))
	base, stored := len(m.stack), 0
	storeItems := func() {
		items := m.stack[base:]
		if size := stored + len(items); size > len(t.array) {
			t.resize(m, size, len(t.entries))
		}
		stored += copy(t.array[stored:], items)
		m.setTop(base)
	}
	for _, f := range k.fields {
		if f.key == nil {
			m.push(f.value(m))
		} else {
			f.store(m, t)
		}
		if len(m.stack)-base == itemsPerStore {
			storeItems()
		}
	}
	if k.rest != nil {
		k.rest(m)
	}
	storeItems()
	return t
}

func (f field) store(m *machine, t *table) {
	key := f.key(m)
	v := f.value(m)
	if f.localKey != nil {
		key = f.localKey.load(m)
	}
	m.frame.line = f.line
	m.setIndex(t, key, v, nil)
}

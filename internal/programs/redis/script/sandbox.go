package script

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// missingGlobals exist only in Redis.
const missingGlobals = "collectgarbage coroutine gcinfo load loadstring"

// withMissing adds the functions of a library that only Redis implements. Calling one ends the script.
func withMissing(functions map[string]native, names ...string) map[string]native {
	for _, name := range names {
		functions[name] = func(m *machine, _ arguments) {
			m.refused = true
			m.failCaller("function '%s' is not supported", name)
		}
	}
	return functions
}

// install builds the globals. They are all that a script can reach.
func (m *machine) install() {
	stringLibrary := m.library(withMissing(stringFunctions(), "dump", "gfind"), nil)
	m.stringMeta = m.library(nil, map[string]value{"__index": stringLibrary})
	m.globals = m.library(baseFunctions(), map[string]value{
		"string":   stringLibrary,
		"table":    m.library(withMissing(tableFunctions(), "foreach", "foreachi", "setn"), nil),
		"math":     m.library(mathFunctions(), map[string]value{"pi": math.Pi, "huge": math.Inf(1)}),
		"redis":    m.library(withMissing(redisFunctions(), "acl_check_cmd", "breakpoint", "debug", "set_repl", "setresp"), redisConstants()),
		"cjson":    m.jsonLibrary(),
		"cmsgpack": m.library(msgpackFunctions(), nil),
		"bit":      m.library(bitFunctions(), nil),
		"struct":   m.library(structFunctions(), nil),
		"_VERSION": "Lua 5.1",
		"_G":       false,
		"KEYS":     false,
		"ARGV":     false,
	})
	m.setGlobal("_G", m.globals)
	m.globals.meta = m.library(map[string]native{"__index": func(m *machine, args arguments) {
		m.refused = slices.Contains(strings.Fields(missingGlobals), args.text(2))
		m.failCaller("Script attempted to access nonexistent global variable '%.128s'", args.text(2))
	}}, nil)
}

// setGlobal replaces the value of an existing global.
func (m *machine) setGlobal(name, v value) { *m.globals.find(name) = v }

// library returns a read-only table. Its order is the same in every machine.
func (m *machine) library(functions map[string]native, constants map[string]value) *table {
	t := m.newTable(0, len(functions)+len(constants))
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		t.set(m, name, &function{native: functions[name]})
	}
	for _, name := range slices.Sorted(maps.Keys(constants)) {
		t.set(m, name, constants[name])
	}
	t.readOnly = true
	return t
}

func baseFunctions() map[string]native {
	pairIterator, itemIterator := &function{native: nextPair}, &function{native: nextItem}
	return map[string]native{
		"assert":       assert,
		"error":        raiseError,
		"getmetatable": getMetatable,
		"ipairs":       func(m *machine, args arguments) { m.push(itemIterator, args.table(1), 0.0) },
		"next":         nextPair,
		"pairs":        func(m *machine, args arguments) { m.push(pairIterator, args.table(1), nil) },
		"pcall":        pcall,
		"rawequal":     func(m *machine, args arguments) { m.push(args.required(1) == args.required(2)) },
		"rawget":       func(m *machine, args arguments) { m.push(args.table(1).get(args.required(2))) },
		"rawset":       rawSet,
		"select":       selectArguments,
		"setmetatable": setMetatable,
		"tonumber":     toNumber,
		"tostring":     func(m *machine, args arguments) { m.push(m.toString(args.required(1))) },
		"type":         func(m *machine, args arguments) { m.push(typeName(args.required(1))) },
		"unpack":       unpack,
		"xpcall":       xpcall,
	}
}

func assert(m *machine, args arguments) {
	if !truthy(args.required(1)) {
		m.failCaller("%s", beforeNUL(args.textOr(2, "assertion failed!")))
	}
	m.push(args.values...)
}

func raiseError(m *machine, args arguments) {
	level := args.integerOr(2, 1)
	if message, ok := asString(args.get(1)); ok && level > 0 {
		m.raise(m.join(m.position(level), message))
	}
	m.raise(args.get(1))
}

func pcall(m *machine, args arguments) {
	if args.count() == 0 {
		m.push(false, "attempt to call a boolean value") // what Redis returns
		return
	}
	status := len(m.stack)
	m.push(true)
	failure := m.try(args.get(1), args.values[1:]...)
	if failure == nil {
		return
	}
	m.stack[status] = false
	t, isTable := failure.value.(*table)
	if !isTable {
		m.push(failure.value)
		return
	}
	// As in Redis, the error of redis.call is caught as a string, and another table is followed by its field.
	switch text := m.index(t, "err", nil); text.(type) {
	case string, float64:
		m.push(text)
	default:
		m.push(t, text)
	}
}

func xpcall(m *machine, args arguments) {
	const maxAttempts = 200 // the handler also handles its own errors
	handler, isFunction := args.required(2).(*function)
	status := len(m.stack)
	m.push(true)
	failure := m.try(args.get(1))
	if failure == nil {
		return
	}
	m.stack[status] = false
	for attempt := 0; isFunction && failure != nil && attempt < maxAttempts; attempt++ {
		failure = m.try(handler, failure.value)
	}
	if failure != nil {
		m.push("error in error handling")
	}
	m.setTop(status + 2)
}

func getMetatable(m *machine, args arguments) {
	meta := m.metatable(args.required(1))
	if meta == nil {
		m.push(nil)
	} else if substitute := meta.get("__metatable"); substitute != nil {
		m.push(substitute)
	} else {
		m.push(meta)
	}
}

func setMetatable(m *machine, args arguments) {
	t := args.table(1)
	meta, isTable := args.get(2).(*table)
	if args.count() < 2 || !isTable && args.get(2) != nil {
		args.fail(2, "nil or table expected")
	}
	if m.metamethod(t, "__metatable") != nil {
		m.failCaller("cannot change a protected metatable")
	}
	m.checkWritable(t)
	t.meta = meta
	m.push(t)
}

func nextPair(m *machine, args arguments) {
	key, v := args.table(1).next(m, args.get(2))
	m.push(key)
	if key != nil {
		m.push(v)
	}
}

func nextItem(m *machine, args arguments) {
	i := args.integer(2) + 1
	if v := args.table(1).at(i); v != nil {
		m.push(float64(i), v)
	}
}

func rawSet(m *machine, args arguments) {
	t := args.table(1)
	t.set(m, args.required(2), args.required(3))
	m.push(t)
}

func selectArguments(m *machine, args arguments) {
	if s, ok := args.get(1).(string); ok && strings.HasPrefix(s, "#") {
		m.push(float64(args.count() - 1))
		return
	}
	first := min(args.integer(1), args.count())
	if first < 0 {
		first += args.count()
	}
	if first < 1 {
		args.fail(1, "index out of range")
	}
	m.push(args.values[first:]...)
}

func unpack(m *machine, args arguments) {
	t := args.table(1)
	first, last := args.integerOr(2, 1), args.integerOr(3, t.length())
	if !args.hasRoom(last - first + 1) {
		m.failCaller("too many results to unpack")
	}
	m.reserveStack(max(last-first+1, 0))
	for i := first; i <= last; i++ {
		m.step(1)
		m.push(t.at(i))
	}
}

func toNumber(m *machine, args arguments) {
	var n float64
	var ok bool
	if base := args.integerOr(2, 10); base == 10 {
		n, ok = asNumber(args.required(1))
	} else {
		digits := args.text(1)
		if base < 2 || base > 36 {
			args.fail(2, "base out of range")
		}
		n, ok = parseInBase(digits, base)
	}
	if ok {
		m.push(n)
	} else {
		m.push(nil)
	}
}

func (m *machine) toString(v value) value {
	if method := m.metamethod(v, "__tostring"); method != nil {
		return m.invoke(method, v)
	}
	return describe(v)
}

// describe is tostring without metamethods.
func describe(v value) string {
	if s, ok := asString(v); ok {
		return s
	}
	switch v.(type) {
	case nil:
		return "nil"
	case jsonNull:
		return "userdata: (nil)"
	case bool:
		return fmt.Sprint(v)
	}
	return fmt.Sprintf("%s: %p", typeName(v), v)
}

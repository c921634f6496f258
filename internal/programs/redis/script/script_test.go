package script

import (
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func newEngine() *Engine { return &Engine{Logger: slog.New(slog.DiscardHandler)} }

func evaluate(t *testing.T, e *Engine, source string) (proto.Value, error) {
	t.Helper()
	p, err := Compile([]byte(source))
	if err != nil {
		t.Fatalf("%s: %v", source, err)
	}
	return e.Run(p, nil, nil, Host{Call: func([][]byte) (proto.Value, error) { return proto.Bulk(make([]byte, 1<<20)), nil }})
}

func expectStopped(t *testing.T, sources ...string) {
	e := newEngine()
	for _, source := range sources {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := evaluate(t, e, source)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, ErrLimit) || allocated > 8*maxBytes {
			t.Errorf("%s: %v after allocating %d MiB", source, err, allocated>>20)
		}
		if reply, err := evaluate(t, e, "return 1"); err != nil || reply.Int != 1 {
			t.Errorf("after %s: %+v, %v", source, reply, err)
		}
	}
}

func TestMemoryBudget(t *testing.T) {
	testkit.CITier(t)
	expectStopped(t,
		"local s = 'x'; while true do s = s .. s end",
		"local s = 'x'; while true do pcall(function() s = s .. s end) end",
		"return string.rep('x', 1e12)",
		"local t = {}; while true do t = {t} end",
		"local f; while true do local g = f; f = function() return g end end",
		"local t = {}; while true do t[#t+1] = redis.call('get', 'k') end",
		"local s = ('x'):rep(1e6); local t = {}; for i = 1, 1000 do t[i] = s end; return table.concat(t)",
		"local s = ('x'):rep(1e6); local t = {}; for i = 1, 1000 do t[i] = s end; return t",
	)
}

func TestEndlessScripts(t *testing.T) {
	testkit.CITier(t)
	expectStopped(t,
		"while true do end",
		"local t = {}; for i = 1, 60 do t = {t, t} end; pcall(cjson.encode, t)",
		"pcall(cjson.decode, '[' .. ('{},'):rep(1e6) .. '1]')",
		"local s, t = ('x'):rep(1e6), {}; for i = 1, 100 do t[i] = s end; pcall(struct.pack, ('s'):rep(100), unpack(t))",
		"local t = {}; for i = 1, 10 do t[i] = t end; pcall(cmsgpack.pack, t)",
		"local s, t = ('x'):rep(1e6), {}; for i = 1, 100 do t[i] = s end; pcall(cmsgpack.pack, t)",
		`pcall(cmsgpack.unpack, '\221\255\255\255\255' .. ('\144'):rep(1e7))`,
		"::again:: goto again",
		"table.insert({}, -2e9, 1)",
		"local s = 'ab' .. ('c'):rep(30); return s:rep(8e5):find(s:rep(4e5) .. 'x', 1, true)",
		"xpcall(error, function() repeat until false end)",
		"while true do pcall(function() while true do end end) end",
		"local function f() return f() end; f()",
		"local t = {}; while true do t[#t+1] = true end",
		"local t = {}; for i = 1, 1e9 do t[-i] = true end",
		"local t = {}; t[1], t[2] = t, t; return t",
		"local s = ('x'):rep(1e5); return (s:gsub('.', s))",
		"return string.find(('a'):rep(100), ('a*'):rep(20) .. 'b')",
		"local s = ('x'):rep(1e6); local t = {}; while true do t[#t+1] = select(2, pcall(error, s)) end",
		"local p = {}; p[1e6] = 1; local t = {}; while true do local u = {}; t[#t+1] = u; setmetatable(p, {__newindex = u}); p[999999] = 1 end",
	)
}

func TestLibrariesCanBeListed(t *testing.T) {
	const source = "for name, f in pairs(redis) do if name == 'call' and f == redis.call then return next(_G) and 1 end end"
	if reply, err := evaluate(t, newEngine(), source); err != nil || reply.Int != 1 {
		t.Errorf("%+v, %v", reply, err)
	}
}

func TestSandbox(t *testing.T) {
	e := newEngine()
	for want, sources := range map[string][]string{
		"nonexistent global variable": strings.Fields("return(os) return(io) return(print) return(load) return(loadstring) return(dofile) " +
			"return(require) return(setfenv) return(getfenv) return(debug) return(coroutine) return(collectgarbage)"),
		readOnlyMessage: {
			"leak = 1", "_G.leak = 1", "function leak() end", "math.pi = 3", "redis.call = nil", "rawset(_G, 'leak', 1)",
			"table.insert(string, 1)", "setmetatable(_G, nil)", "KEYS = {}", "getmetatable('').__index.len = nil",
			"getmetatable('').__index = nil", "getmetatable(_G).__index = nil", "setmetatable({}, {__newindex = math}).pi = 3",
		},
		"too many results": {"return unpack({}, 1, 1e8)"},
		"variable 'load'":  {"pcall(function() return load('') end)", "xpcall(function() return load end, type)"},
		"nested tables":    {`pcall(cmsgpack.unpack, ('\145'):rep(1e6))`, `pcall(cmsgpack.unpack, ('\129\1'):rep(1001) .. '\1')`},
		"Missing bytes":    {`cmsgpack.unpack('\221\255\255\255\255')`, `cmsgpack.unpack('\219\255\255\255\255')`},
		"return values":    {`cmsgpack.unpack(('\1'):rep(1e5))`},
		"not supported":    {"pcall(redis.setresp, 3)", "pcall(cjson.encode_number_precision, 3)", "pcall(pcall, table.foreach, {}, type)"},
		"too complex":      {"pcall(string.find, '', ('a?'):rep(300))"},
		"attempt to index": {"getmetatable(_G).__index.leak = 1"},
		"table expected":   {"setmetatable('', {})", "setmetatable(1, {})"},
		"overflow": {
			"local function f() return 1 + f() end; f()", "local function f() return 1 + f() end; pcall(f)",
			"local t = setmetatable({}, {__index = function(t, k) return t[k] end}); return t.x", "return ('x'):rep(1e6):byte(1, -1)",
			"local function f() return " + strings.Repeat("{", 200) + "f()" + strings.Repeat("}", 200) + " end; f()",
		},
	} {
		for _, source := range sources {
			if reply, err := evaluate(t, e, source); err != nil || !reply.IsError() || !strings.Contains(reply.Text, want) {
				t.Errorf("%s: %q, %v; want an error with %q", source, reply.Text, err, want)
			}
		}
	}
}

func TestCompileRejects(t *testing.T) {
	for _, source := range []string{
		"break", "return 1e+ ", "return function() return ... end", "goto nowhere", "::a:: ::a::", "goto a; local x; ::a:: return x",
		"return (", "return " + strings.Repeat("-(", 10_000) + "x" + strings.Repeat(")", 10_000), strings.Repeat(" ", MaxSource+1),
	} {
		if _, err := Compile([]byte(source)); err == nil {
			t.Errorf("compiled %.40s", source)
		}
	}
}

// Redis has no goto, but release 0.2.0 accepts it.
func TestGoto(t *testing.T) {
	const source = `local sum = 0
		::again::
		for i = 1, 5 do
			if i % 2 == 0 then goto continue end
			local odd = i
			sum = sum + odd
			if sum == 4 then goto again end
			::continue::
		end
		return sum`
	if reply, err := evaluate(t, newEngine(), source); err != nil || reply.Int != 13 {
		t.Errorf("%+v, %v; want 13", reply, err)
	}
}

// These are the results of Redis 7.2. The other tests compare with 7.0, which writes 17 digits.
func TestFormatExact(t *testing.T) {
	for text := range strings.FieldsSeq("0.1 -1234567.5 0.000001 1e-7 1.2345e-4 0.0012345678 1.23451234567e+4 1700000000.123456 1e+19 -inf " +
		"99999999999999990000000 5e-324 1.7976931348623157e+308") {
		if n, _ := parseNumber(text); formatExact(n) != text {
			t.Errorf("got %s, want %s", formatExact(n), text)
		}
	}
}

func expectNoPanic(t *testing.T, err error) {
	if _, panicked := errors.AsType[runtime.Error](err); panicked {
		t.Error(err)
	}
}

func FuzzScripts(f *testing.F) {
	for line := range strings.Lines(readFile(f, scriptsFile)) {
		source, _, _ := strings.Cut(line, " => ")
		f.Add(source)
	}
	e := newEngine()
	f.Fuzz(func(t *testing.T, source string) {
		p, err := Compile([]byte(source))
		if err == nil {
			_, err = e.Run(p, nil, nil, Host{Call: func([][]byte) (proto.Value, error) { return proto.OK(), nil }})
		}
		expectNoPanic(t, err)
	})
}

// Patterns and format strings come from scripts, so no input may cause a Go panic.
func FuzzStringFunctions(f *testing.F) {
	f.Add("key=(a(b))", "^(%w+)=()%b()%f[%z]%1?[^]a-z%d]-$", "%1%5.2s%q")
	p, err := Compile([]byte(`local s, p, r = ARGV[1], ARGV[2], ARGV[3]
		return {{pcall(string.find, s, p)}, {pcall(string.gsub, s, p, r)}, {pcall(string.format, r, s, 1)}, {pcall(string.gmatch(s, p))}}`))
	if err != nil {
		f.Fatal(err)
	}
	e := newEngine()
	f.Fuzz(func(t *testing.T, subject, pattern, replacement string) {
		_, err := e.Run(p, nil, [][]byte{[]byte(subject), []byte(pattern), []byte(replacement)}, Host{})
		expectNoPanic(t, err)
	})
}

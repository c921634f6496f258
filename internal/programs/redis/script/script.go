// Package script runs Redis Lua scripts in a sandbox, with the same results as Redis.
//
// gopher-lua parses a script, and this package compiles the syntax tree into Go closures. DESIGN.md
// explains why it does not use gopher-lua's virtual machine.
//
// A script must not take down a storage node, so every run has a budget of time, instructions and
// bytes. Bytes are charged before they are allocated. Charges are never refunded, so the budget
// bounds the total size of a run's strings, tables and functions, and not only their peak.
package script

import (
	"bytes"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/yuin/gopher-lua/parse"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// MaxSource bounds a script's source. The largest scripts of common libraries have about 30 KiB.
	MaxSource = 256 << 10

	// maxIdleStack bounds the capacity of the value and call stacks that a machine (an interpreter instance) keeps between runs. It
	// thereby also bounds the work of clearing them after each run.
	maxIdleStack = 256

	chunkName = "user_script"
)

// Program is a compiled script. It is immutable and may run concurrently.
type Program struct {
	// SHA is the script's SHA-1 digest in lowercase hexadecimal.
	SHA string
	// Size is the length of the source.
	Size int
	main *function
}

// Digest returns the SHA-1 digest in hexadecimal, by which Redis identifies a script.
func Digest(source []byte) string {
	sum := sha1.Sum(source)
	return hex.EncodeToString(sum[:])
}

// Compile parses a script and prepares it for execution.
func Compile(source []byte) (p *Program, err error) {
	if len(source) > MaxSource {
		return nil, fmt.Errorf("script has %d bytes, the limit is %d", len(source), MaxSource)
	}
	defer func() { // the compiler reports errors by panicking
		if cause := recover(); cause != nil {
			p, err = nil, panicError(cause)
		}
	}()
	chunk, err := parse.Parse(bytes.NewReader(source), chunkName)
	if err != nil {
		return nil, errors.New(strings.Join(strings.Fields(err.Error()), " "))
	}
	checkTokens(string(source))
	return &Program{SHA: Digest(source), Size: len(source), main: &function{code: compileChunk(chunk)}}, nil
}

func panicError(cause any) error {
	if err, ok := cause.(error); ok {
		return err
	}
	return fmt.Errorf("%v", cause)
}

// Caller executes a command for a script. A command's own failure is an error reply. A non-nil
// error ends the script, which cannot catch it.
type Caller func(args [][]byte) (proto.Value, error)

// Host connects a run to its server.
type Host struct {
	Call Caller
	// Reserve, if not nil, is called before the run allocates more bytes. An error aborts the script.
	Reserve func(bytes int) error
	// Unsupported, if not nil, is called with the error text when a script fails on something that Redis supports and this package
	// does not.
	Unsupported func(reason string)
	// Bulk raises the limits of time and memory, for a script that is known to use thousands of keys.
	Bulk bool
}

// Engine runs programs. It is safe for concurrent use.
type Engine struct {
	// Logger receives the output of redis.log at debug level. It must be set.
	Logger *slog.Logger

	idle sync.Pool // of *machine
}

// Run executes p. An error raised by the script is returned as an error reply, with a nil error. A non-nil error either was
// returned by host.Call or host.Reserve, or wraps ErrLimit.
func (e *Engine) Run(p *Program, keys, args [][]byte, host Host) (proto.Value, error) {
	m, _ := e.idle.Get().(*machine)
	if m == nil {
		m = newMachine(e)
	}
	m.run = run{host: host, began: time.Now()}
	m.timer.Reset(maxTime)
	reply, err := m.execute(p, keys, args)
	if m.timer.Stop() { // a machine whose timer has fired is not reused, because the timer may still set m.expired
		m.reset()
		e.idle.Put(m)
	}
	return reply, err
}

// reset drops all references to the data of the last run.
func (m *machine) reset() {
	m.run = run{}
	m.stack = emptied(m.stack)
	m.callers = emptied(m.callers)
	m.setGlobal("KEYS", false)
	m.setGlobal("ARGV", false)
}

func emptied[T any](stack []T) []T {
	if cap(stack) > maxIdleStack {
		return nil
	}
	clear(stack[:cap(stack)])
	return stack[:0]
}

func (m *machine) execute(p *Program, keys, args [][]byte) (reply proto.Value, err error) {
	defer func() {
		err = m.fatal
		if cause := recover(); cause != nil && err == nil {
			err = fmt.Errorf("%w: internal error: %w", ErrLimit, panicError(cause))
		}
	}()
	m.setGlobal("KEYS", m.list(keys))
	m.setGlobal("ARGV", m.list(args))
	if failure := m.try(p.main); failure != nil {
		if m.refused && m.host.Unsupported != nil {
			m.host.Unsupported(failure.text())
		}
		return proto.Errorf("%.4096s script: %s, on @%s:%d.", failure.text(), p.SHA, chunkName, failure.line), nil
	}
	return m.toReply(m.popFirst(0), 0), nil
}

// text returns the error reply for an error that the script did not catch.
func (r *raised) text() string {
	t, isTable := r.value.(*table)
	if !isTable {
		return "ERR " + beforeNUL(describe(r.value))
	}
	if text, ok := asString(t.get("err")); ok {
		return beforeNUL(text)
	}
	return "ERR unknown error"
}

func (m *machine) list(values [][]byte) *table {
	t := m.newList(len(values))
	for i, v := range values {
		m.charge(len(v))
		t.array[i] = string(v)
	}
	return t
}

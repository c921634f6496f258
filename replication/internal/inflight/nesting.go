package inflight

import (
	"bytes"
	"runtime"
	"slices"
	"sync/atomic"
)

// An Update that is called from the function of another Update must not queue behind the outer one. Only the goroutine's name
// (its ID in a stack trace) identifies the outer call, and reading the name is expensive, because it formats the whole stack. So
// a call first looks for a marker among its return addresses, which is cheap. Only calls that run concurrently with a nested
// call read their names.

// nesting detects nested Updates.
type nesting struct {
	marker  uintptr       // the return address in runMarked
	running atomic.Int64  // number of Update functions that are running
	found   atomic.Uint64 // number of nested calls detected so far
}

//go:noinline
func runMarked(fn func()) { fn() }

func findMarker() uintptr {
	var pc [1]uintptr
	runMarked(func() { runtime.Callers(2, pc[:]) })
	return pc[0]
}

// inFunction reports whether the calling goroutine is running the function of an Update.
func (n *nesting) inFunction() bool {
	if n.running.Load() == 0 {
		return false
	}
	var pcs [64]uintptr
	for skip := 0; ; skip += len(pcs) {
		count := runtime.Callers(skip, pcs[:])
		if slices.Contains(pcs[:count], n.marker) {
			return true
		}
		if count < len(pcs) {
			return false
		}
	}
}

// Call is one call of Update. Its methods must be called on the goroutine of that call.
type Call struct {
	nesting *nesting
	nested  bool
	found   uint64 // nesting.found before the call
}

// Begin starts a Call.
func (q *Queue) Begin() Call {
	c := Call{nesting: &q.nesting, nested: q.nesting.inFunction(), found: q.nesting.found.Load()}
	if c.nested {
		q.nesting.found.Add(1)
	}
	return c
}

// Nested reports whether the function of another Update has made the call.
func (c Call) Nested() bool { return c.nested }

// Run runs the function of the call. w is its place in the queue, or nil.
func (c Call) Run(w *Waiter, fn func()) {
	if w != nil && c.nesting.found.Load() != c.found {
		w.identify()
	} else if w != nil {
		w.runsUnnamed.Store(true)
		defer w.runsUnnamed.Store(false)
	}
	c.nesting.running.Add(1)
	defer c.nesting.running.Add(-1)
	runMarked(fn)
}

// Enclosing reports whether w may wait for its turn. It must not wait if this call may be nested in an Update that shares a key
// with it. outer is that Update, or nil if it has not identified its goroutine yet. It does so in its next run at the latest.
func (c Call) Enclosing(w *Waiter) (outer *Waiter, mayWait bool) {
	if !c.nested {
		return nil, true
	}
	w.identify()
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, other := range q.byGoroutine[w.goroutine] {
		if other != w && slices.ContainsFunc(w.uses, other.has) {
			return other, false
		}
	}
	for _, u := range w.uses {
		if line := q.lines[u.key]; line != nil && line[0].waiter.runsUnnamed.Load() {
			return nil, false
		}
	}
	return nil, true
}

// goroutineName is the beginning of a goroutine's stack trace, such as "goroutine 18 ".
type goroutineName [32]byte

// identify records that the calling goroutine runs the transaction of w.
func (w *Waiter) identify() {
	if w.goroutine != (goroutineName{}) {
		return
	}
	n := runtime.Stack(w.goroutine[:], false)
	if end := bytes.IndexByte(w.goroutine[:n], '['); end > 0 {
		clear(w.goroutine[end:])
	}
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	q.byGoroutine[w.goroutine] = append(q.byGoroutine[w.goroutine], w)
}

// forgetGoroutine undoes identify. REQUIRES: the queue's mu is held.
func (w *Waiter) forgetGoroutine() {
	byGoroutine := w.queue.byGoroutine
	if rest := slices.DeleteFunc(byGoroutine[w.goroutine], func(other *Waiter) bool { return other == w }); len(rest) > 0 {
		byGoroutine[w.goroutine] = rest
	} else {
		delete(byGoroutine, w.goroutine)
	}
}

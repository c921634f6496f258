package script

import (
	"errors"
	"fmt"
	"time"
)

const (
	maxTime  = time.Second
	maxSteps = 20_000_000
	maxBytes = 64 << 20
	// These are for Host.Bulk. Removing a job of BullMQ allocates about 2 KiB.
	maxBulkTime  = 10 * time.Second
	maxBulkBytes = 256 << 20
	// grantBytes is the least that a run reserves at a time.
	grantBytes = 2 << 10
	// maxStackBytes bounds the value stack and the goroutine's stack together. It allows several
	// thousand nested calls.
	maxStackBytes = 16 << 20
)

// Estimated sizes in bytes. That of a value includes its number or string header.
const (
	slotBytes    = 32  // a value in an array or on the stack
	entryBytes   = 72  // an entry of a table's hash part
	upvalueBytes = 40  // a captured variable
	objectBytes  = 96  // an empty table or a function
	levelBytes   = 256 // the Go frames that evaluate one level of the syntax tree
)

// ErrLimit is wrapped by the error of a run that exceeded a budget.
var ErrLimit = errors.New("script stopped, nothing was applied")

// step counts n instructions and checks the time. Every loop and every operation whose cost depends
// on its operands calls it.
func (m *machine) step(n int) {
	m.steps += n
	if m.steps > maxSteps {
		m.abort(fmt.Errorf("%w: it exceeded the limit of %d instructions", ErrLimit, maxSteps))
	}
	if m.expired.Load() {
		m.checkTime()
	}
}

// checkTime ends the run after the timer has fired, unless the run has spent a part of that time waiting.
func (m *machine) checkTime() {
	limit := maxTime
	if m.host.Bulk {
		limit = maxBulkTime
	}
	left := limit + m.waited - time.Since(m.began)
	if left <= 0 {
		m.abort(fmt.Errorf("%w: it exceeded the time limit of %v", ErrLimit, limit))
	}
	m.expired.Store(false)
	m.timer.Reset(left)
}

// charge accounts for n bytes that are about to be allocated.
func (m *machine) charge(n int) {
	m.bytes += int64(n)
	if m.bytes <= m.allowed {
		return
	}
	limit := int64(maxBytes)
	if m.host.Bulk {
		limit = maxBulkBytes
	}
	if m.bytes > limit {
		m.abort(fmt.Errorf("%w: it exceeded the memory limit of %d MiB", ErrLimit, limit>>20))
	}
	more := min(m.bytes+m.bytes/8+grantBytes, limit) - m.allowed
	m.allowed += more
	if m.host.Reserve == nil {
		return
	}
	if err := m.host.Reserve(int(more)); err != nil {
		m.abort(err)
	}
}

// reserveStack accounts for the current frame and n more values. Only a new peak is charged.
func (m *machine) reserveStack(n int) {
	size := (len(m.stack)+min(n, maxStackBytes))*slotBytes + m.frame.levels*levelBytes
	if size > maxStackBytes {
		m.refused = true
		m.fail("stack overflow")
	}
	if size > m.peakStack {
		m.charge(size - m.peakStack)
		m.peakStack = size
	}
}

// abort ends the run. pcall does not catch it.
func (m *machine) abort(err error) {
	m.fatal = err
	panic(err)
}

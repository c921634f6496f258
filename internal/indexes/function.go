package indexes

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// apply calls the function of the index, and returns the values of a unique index or the keys of an ordered one. If the function
// panics, the error wraps base.ErrDecode, so that the row is treated like one that cannot be decoded.
func (index *Index[T]) apply(row T) (values []string, keys []base.Key, err error) {
	defer func() {
		if value := recover(); value != nil {
			err = base.OfKind(base.ErrDecode, newPanicError(index.Name, value))
		}
	}()
	if index.Unique {
		return index.Values(row), nil, nil
	}
	return nil, index.Keys(row), nil
}

// panicError describes the panic of an index function.
type panicError struct {
	index  string
	place  string // file and line
	reason string
}

// newPanicError describes a recovered panic value. It must be called from the deferred function that recovered it. It includes the
// text only of runtime errors, because other values may contain fields of the row.
func newPanicError(index string, value any) *panicError {
	reason := fmt.Sprintf("a value of type %T", value)
	if err, ok := value.(runtime.Error); ok {
		reason = err.Error()
	}
	return &panicError{index: index, place: panicPlace(), reason: reason}
}

// Error names the index and the line that has panicked.
func (e *panicError) Error() string {
	return fmt.Sprintf("the function of index %q panicked at %s: %s", e.index, e.place, e.reason)
}

// panicPlace returns the file and line that panicked: the first frame after those of the runtime's panic handling.
func panicPlace() string {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(1, callers[:])])
	passedRuntime := false
	for {
		frame, more := frames.Next()
		inRuntime := strings.HasPrefix(frame.Function, "runtime.")
		found := passedRuntime && !inRuntime
		if found || !more {
			return fmt.Sprintf("%s:%d", frame.File, frame.Line)
		}
		passedRuntime = inRuntime
	}
}

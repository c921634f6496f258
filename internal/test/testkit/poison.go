package testkit

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base/poison"
)

// Every test binary that uses this package overwrites released buffers, unless it runs benchmarks. So do the child
// processes that it starts from itself.
func init() {
	if testing.Testing() && !benchmarking() {
		poison.Enable()
	}
}

// benchmarking works before the flags are parsed.
func benchmarking() bool {
	return slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.bench") })
}

// BuildFlags returns the flags of "go build" for a program under test. They make it overwrite released buffers.
func BuildFlags() []string {
	if benchmarking() {
		return nil
	}
	return []string{"-ldflags=" + poison.LinkerFlag}
}

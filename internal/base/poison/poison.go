// Package poison makes the use of a released buffer visible in tests.
//
// A buffer that is pooled or reused has one owner at a time, who passes it to [Reset] before the next use. In tests, Reset
// overwrites the contents, so code that has kept a reference reads garbage every time and not only under load.
package poison

// LinkerFlag is the value of -ldflags that builds a program in which buffers are overwritten.
const LinkerFlag = "-X github.com/distributedcache/cache/internal/base/poison.enabled=true"

// pattern is the byte that overwrites a buffer. It is invalid in UTF-8, is no format's version, and does not end a varint, so decoders
// reject it.
const pattern = 0xFD

// enabled is empty except in tests. It is a string so that the linker can set it.
var enabled string

// Enable turns overwriting on for the process. Call it before any goroutine starts.
func Enable() { enabled = "true" }

// Enabled reports whether overwriting is on. Other checks that only tests can afford use the same switch.
func Enabled() bool { return enabled != "" }

// Reset returns b with length 0, for reuse. If overwriting is on, it first overwrites the contents.
func Reset(b []byte) []byte {
	if enabled != "" {
		overwrite(b)
	}
	return b[:0]
}

func overwrite(b []byte) {
	if len(b) == 0 {
		return
	}
	b[0] = pattern
	for done := 1; done < len(b); done *= 2 {
		copy(b[done:], b[:done])
	}
}

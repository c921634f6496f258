//go:build unix

// Package endtoend tests server processes from outside: over plain HTTP, with the C++ interface, and
// with a client that is generated from the OpenAPI description.
package endtoend

import (
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

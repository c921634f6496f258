package replication

import (
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) {
	testkit.VerifyNoLeaksOfMany(m)
}

package replication

import (
	"testing"

	"github.com/distributedcache/cache/internal/programs/common/childprocess"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) {
	childprocess.Main(benchCommand, runBenchNode)
	testkit.VerifyNoLeaksOfMany(m)
}

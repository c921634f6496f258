//go:build linux

package clients

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// runFlushingClient gives a client that flushes database 1 clusters of its own.
func runFlushingClient(t *testing.T, client ...string) {
	server := buildServer(t)
	t.Run("killed", func(t *testing.T) {
		runThroughFailure(t, startCluster(t, server, 3, false, "--redis-allow-flush"), syscall.SIGKILL, [][]string{client})
	})
	t.Run("killed, with AUTH and TLS", func(t *testing.T) {
		runThroughFailure(t, startCluster(t, server, 3, true, "--redis-allow-flush", "--auth"), syscall.SIGKILL, [][]string{client})
	})
}

func TestPHPRedis(t *testing.T) {
	testkit.RowOnly(t)
	if _, err := output("php", "--ri", "redis"); err != nil {
		need(t, fmt.Errorf("phpredis is one of the tools for the argument \"long\": %w", err))
	}
	runFlushingClient(t, "php", "-d", "display_errors=stderr", "testdata/phpredis.php")
}

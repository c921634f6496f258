//go:build linux

package clients

import (
	"fmt"
	"os"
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

// Debian has no Redis client for Java, so this test is skipped on machines that cannot reach a Maven repository.
func TestJedis(t *testing.T) {
	testkit.RowOnly(t)
	classPath := root + "/bin/redis-clients/java/*:" + os.Getenv("CLASSPATH")
	if _, err := output("javap", "-cp", classPath, "redis.clients.jedis.JedisSentinelPool"); err != nil {
		t.Skipf("%v; run .ci/redis-tools long, or add Jedis to CLASSPATH", err)
	}
	runFlushingClient(t, "java", "-XX:TieredStopAtLevel=1", "-cp", classPath, "testdata/java/JedisClient.java")
}

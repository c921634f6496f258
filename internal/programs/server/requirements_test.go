package server

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A gateway without an audit log is refused until an operator lowers the requirement. Its Redis port keeps its large limits.
func TestSettingsLowerARequirement(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := newServers(t, 2)
	s.Flags = []string{"--log-dir=", "--metrics-port=0", "--insecure", "--seeds=127.0.0.1:" + s.Port(0)}
	s.Start(0, "--expect=1", "--shards=6", "--audit-strict", "--audit-dir", filepath.Join(s.Dir, "audit"))
	s.await(0, "/api/cluster/requirements", "the requirement", func(body string) bool { return strings.Contains(body, `"audit_writes":true`) })
	if refused := s.Start(1, "--no-replicas"); refused.Wait() == 0 || !strings.Contains(refused.Log(), "--audit-strict") {
		t.Errorf("the gateway has logged:\n%s", refused.Log())
	}
	settings := func(want string, args ...string) {
		t.Helper()
		out, _ := exec.Command(servertest.Binary(t, "cachectl"), append([]string{"settings", "--server", s.URL(0)}, args...)...).CombinedOutput()
		if !regexp.MustCompile("(?s)" + want).Match(out) {
			t.Errorf("settings %v prints:\n%s", args, out)
		}
	}
	settings(`strict audit log +writes.*retention +24h0m0s.*per shard +unlimited`)
	settings(`lacks encryption at rest`, "--require-encryption=on")
	settings(`expected off, admin, writes or all`, "--require-audit=no")
	settings(`audit log +writes.*retention +48h0m0s.*per shard +unlimited`, "--request-id-retention=2d", "--request-ids-per-shard=unlimited")
	settings(`audit log +off.*retention +48h0m0s.*operations of a batch +1000\n`, "--require-audit=off")

	gateway := s.Start(1, "--no-replicas", "--redis-port=0")
	s.await(1, "/readyz", "the gateway to be ready", always)
	if got := servertest.DialRedis(t, gateway.Redis()).Do("SET", "large", strings.Repeat("v", 2*maxValueBytes)); got != "+OK" {
		t.Errorf("the Redis port replied %.200s", got)
	}
}

// The new cluster has another cluster address, so only the seed tells the gateway of it.
func TestGatewayJoinsAReplacedCluster(t *testing.T) {
	testkit.RowOnly(t)
	s := newServers(t, 4)
	s.Flags = []string{"--log-dir=", "--metrics-port=0", "--insecure", "--seeds=127.0.0.1:" + s.Port(0)}
	data := s.Start(0, "--expect=1", "--shards=6", "--cluster-port", s.Port(2))
	gateway := s.Start(1, "--no-replicas")
	s.await(1, "/readyz", "the gateway to be ready", always)
	data.Stop(syscall.SIGTERM)
	if err := os.RemoveAll(filepath.Join(s.Dir, "0")); err != nil {
		t.Fatal(err)
	}
	s.Start(0, "--expect=1", "--shards=6", "--cluster-port", s.Port(3))
	s.await(0, "/readyz", "the new cluster", always)
	if status, body := fetch(t, s.client, http.MethodPut, s.URL(0)+"/api/kv/account/ann", "70"); status != http.StatusOK {
		t.Fatalf("a write: %d %s", status, body)
	}
	s.await(1, "/api/kv/account/ann", "the gateway to serve again", func(body string) bool { return body == "70" })
	if strings.Contains(gateway.Log(), alertSeedOutside) {
		t.Errorf("the gateway has blamed the new cluster:\n%s", gateway.Log())
	}
}

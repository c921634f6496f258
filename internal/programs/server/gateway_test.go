package server

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

func TestGatewaySettings(t *testing.T) {
	file := configIn(t, "cluster: {no_replicas: true, seed_nodes: [a:8080, b:8080]}")
	cfg, err := parseConfig([]string{"--config", file, "--auth", "--key-file", filepath.Join(t.TempDir(), "missing.key")}, environment())
	if err != nil {
		t.Fatal(err)
	}
	opts := cfg.staticOptions()
	if !opts.Cluster.NoReplicas || opts.Cluster.Expect != 0 || opts.Dir != "" || cfg.tokenFile() != "" {
		t.Errorf("directory %q, token file %q, %+v", opts.Dir, cfg.tokenFile(), opts.Cluster)
	}
	if key, err := cfg.keyToCreate(); key != "" || err != nil {
		t.Errorf("a gateway would create the master key %q, %v", key, err)
	}
	for want, args := range map[string][]string{
		"requires --seeds":    {"--no-replicas"},
		"--restore cannot be": {"--no-replicas", "--seeds=a:8080", "--restore=backup"},
		"--recover cannot be": {"--no-replicas", "--seeds=a:8080", "--recover=d1"},
	} {
		if _, err := parseConfig(args, environment()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v", args, err)
		}
	}
}

func TestCheckRefusesAGatewayOnADirectoryWithData(t *testing.T) {
	dir := t.TempDir()
	c, err := cache.Open(cache.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	var stderr strings.Builder
	code := run([]string{"--check", "--no-replicas", "--seeds=a:8080", "--data-dir", dir}, environment(), &stderr)
	if code != exitUsage || !strings.Contains(stderr.String(), "contains the data of a node") {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
}

// withToken is a transport that sends the token in a file, once that exists.
type withToken struct {
	file string
	next http.RoundTripper
}

func (w withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	token, _ := os.ReadFile(w.file)
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	return w.next.RoundTrip(r)
}

// The gateway starts before its cluster exists. All nodes share a certificate that does not list their address.
func TestGatewayServesAndLeaves(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	s := newServers(t, 2)
	ca, err := security.NewDevCA(filepath.Join(s.Dir, "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	shared, err := ca.IssueShared("peers", "peers")
	if err != nil {
		t.Fatal(err)
	}
	s.Flags = []string{
		"--log-dir=", "--metrics-port=0", "--request-timeout=20s", "--auth", "--seeds=127.0.0.1:" + s.Port(0),
		"--tls-cert", shared.CertFile, "--tls-key", shared.KeyFile, "--tls-ca", shared.CAFile, "--tls-server-name=peers",
	}
	tokenFile := filepath.Join(s.Dir, "0", "data", "admin.token")
	s.client.Transport = withToken{tokenFile, &http.Transport{DisableKeepAlives: true}}
	gateway := s.spawn(append([]string{"--no-replicas", "--port", s.Port(1), "--redis-port=0"}, s.Flags...))
	s.Start(0, "--expect=1", "--shards=6")
	s.await(1, "/readyz", "the gateway to be ready", always)
	s.await(1, "/api/auth/tokens", "only the token of the data node", func(body string) bool { return strings.Count(body, "admin@") == 1 })

	if status, body := fetch(t, s.client, http.MethodPut, s.URL(1)+"/api/kv/account/ann", "70"); status != http.StatusOK {
		t.Fatalf("a write through the gateway: %d %s", status, body)
	}
	s.await(0, "/api/kv/account/ann", "the value on the data node", func(body string) bool { return body == "70" })
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		t.Fatal(err)
	}
	redis := servertest.DialRedis(t, gateway.Redis())
	if got := redis.Do("AUTH", strings.TrimSpace(string(token))) + redis.Do("INCR", "visits"); got != "+OK1" {
		t.Errorf("the Redis port replied %s", got)
	}
	if own, other := s.clusterID(1), s.clusterID(0); own == "" || own != other {
		t.Errorf("the gateway is in cluster %q, and its seed in %q", own, other)
	}
	if s.peersWithoutReplicas(0) != 1 {
		t.Error("the data node does not list the gateway")
	}

	if code := gateway.Stop(syscall.SIGTERM); code != exitStopped || s.peersWithoutReplicas(0) != 0 {
		t.Errorf("the gateway exited with %d, or has not left:\n%s", code, gateway.Log())
	}
	for _, name := range []string{"data", "admin.token", seeds.File, authMarker} {
		if _, err := os.Stat(filepath.Join(s.Dir, name)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the gateway has created %s: %v", name, err)
		}
	}
}

// The gateway has to ask its seed again, because the only other node comes back at another cluster address.
func TestGatewayFindsAClusterThatHasMoved(t *testing.T) {
	testkit.RowOnly(t)
	s := newServers(t, 4)
	s.Flags = []string{"--log-dir=", "--metrics-port=0", "--insecure", "--seeds=127.0.0.1:" + s.Port(0)}
	data := s.Start(0, "--expect=1", "--shards=6", "--cluster-port", s.Port(2))
	s.Start(1, "--no-replicas", "--redis-port=0")
	s.await(1, "/readyz", "the gateway to be ready", always)
	if status, body := fetch(t, s.client, http.MethodPut, s.URL(1)+"/api/kv/account/ann", "70"); status != http.StatusOK {
		t.Fatalf("a write through the gateway: %d %s", status, body)
	}
	data.Stop(syscall.SIGTERM)
	s.Start(0, "--expect=1", "--cluster-port", s.Port(3))
	s.await(1, "/api/kv/account/ann", "the gateway to serve again", func(body string) bool { return body == "70" })
}

// decode reads the response of a server to a GET.
func (s *servers) decode(i int, path string, into any) {
	s.t.Helper()
	if _, body := s.read(i, path); json.Unmarshal([]byte(body), into) != nil {
		s.t.Fatalf("%s: %s", path, body)
	}
}

func (s *servers) clusterID(i int) string {
	var address seeds.Address
	s.decode(i, seeds.Route, &address)
	return address.ClusterID
}

func (s *servers) peersWithoutReplicas(i int) int {
	var listed struct{ Nodes []cache.NodeInfo }
	s.decode(i, "/api/cluster/nodes", &listed)
	return len(slices.DeleteFunc(listed.Nodes, func(n cache.NodeInfo) bool { return !n.NoReplicas }))
}

package cachectl

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache/internal/programs/server/configfile"
)

func TestInit(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "my cluster")
	config := filepath.Join(dir, "node3.yaml")
	keyFile := filepath.Join(dir, "master.key")
	cachectl(t, "init", dir, "--port", "7000", "--redis-port", "6000").want(t, exitOK, "cache_server --config '"+config+"' &")
	values, err := configfile.Read(config)
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"port": "7002", "cluster-port": "8002", "metrics-port": "8012", "redis-port": "6002", "auth": "true", "metrics-tls": "true",
		"key-file": keyFile, "seeds": "127.0.0.1:7000,127.0.0.1:7001,127.0.0.1:7002",
	} {
		if got := values[flag].Text; got != want {
			t.Errorf("--%s is %q, want %q", flag, got, want)
		}
	}

	key, err := os.ReadFile(keyFile)
	if err != nil {
		t.Fatal(err)
	}
	cachectl(t, "init", dir).want(t, exitUsage, "is not empty")
	cachectl(t, "init", dir, "--if-absent").want(t, exitOK, "already initialized")
	if err := os.Remove(config); err != nil {
		t.Fatal(err)
	}
	cachectl(t, "init", dir, "--if-absent").want(t, exitUsage, "is not empty")
	if after, err := os.ReadFile(keyFile); err != nil || !bytes.Equal(key, after) {
		t.Errorf("the master key changed: %v", err)
	}
}

func TestInitRefusesBadArguments(t *testing.T) {
	cachectl(t, "init", "").want(t, exitUsage, "unset shell variable")
	cachectl(t, "init", t.TempDir(), "--port", "65000").want(t, exitUsage, "expected 1 to 64523")
	cachectl(t, "init", t.TempDir(), "--redis-port", "9088").want(t, exitUsage, "overlaps the ports 9090 to 9092")
}

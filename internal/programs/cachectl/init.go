package cachectl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/keytext"
	"github.com/distributedcache/cache/security"
)

const (
	localNodes = 3
	// These offsets from the API port give the first node the server's default ports.
	clusterPortOffset = 1000
	metricsPortOffset = 1010
)

// localCluster holds the flags of cachectl init.
type localCluster struct {
	port      int
	redisPort int // 0 = off
	ifAbsent  bool
}

func initCommand() command {
	var l localCluster
	return command{
		name: "init", args: "DIRECTORY", minArgs: 1, maxArgs: 1, fileArgs: true, run: l.run,
		short: "Configure a secure three-node cluster on this machine",
		details: "Runs locally. Writes a CA, certificates, a master key and a configuration file for each node to an empty directory.\n" +
			"The nodes use TLS on every port, authentication, encryption at rest and an audit log.",
		example: "init demo\ninit demo --port 8180 --redis-port 6379",
		flags: func(fs *pflag.FlagSet) {
			fs.IntVar(&l.port, "port", 8080, "API `port` of the first node; the others take the next ports")
			fs.IntVar(&l.redisPort, "redis-port", 0, "Redis `port` of the first node (default off)")
			fs.BoolVar(&l.ifAbsent, "if-absent", false, "succeed without changes if the directory is already initialized")
		},
	}
}

func (l *localCluster) run(_ context.Context, c *call, args []string) error {
	dir := args[0]
	if dir == "" {
		return usagef("the directory is empty (unset shell variable?)")
	}
	if err := l.checkPorts(); err != nil {
		return err
	}
	var configs []string
	for i := range localNodes {
		configs = append(configs, filepath.Join(dir, localNode(i)+".yaml"))
	}
	_, err := os.Stat(configs[localNodes-1]) // it is written last
	if err == nil && l.ifAbsent {
		return c.say(map[string]any{"created": false, "configs": configs}, "%s is already initialized\n", dir)
	}
	if err := l.create(dir, configs); err != nil {
		return err
	}
	var start strings.Builder
	for _, file := range configs {
		fmt.Fprintf(&start, "  cache_server --config %s &\n", keytext.Quote(file))
	}
	return c.say(map[string]any{"created": true, "configs": configs},
		"Start the nodes:\n%sAfter a few seconds, check the cluster:\n  cachectl status --server localhost:%d --ca %s --token-file %s\n"+
			"Keep a copy of %s. The data cannot be read without it.\n",
		&start, l.port, keytext.Quote(filepath.Join(dir, "certs", "ca.pem")),
		keytext.Quote(filepath.Join(dir, localNode(0), "data", "admin.token")), filepath.Join(dir, "master.key"))
}

func localNode(i int) string { return fmt.Sprint("node", i+1) }

func (l *localCluster) checkPorts() error {
	const highest = 1<<16 - localNodes
	if l.port < 1 || l.port > highest-metricsPortOffset {
		return usagef("--port is %d; expected 1 to %d", l.port, highest-metricsPortOffset)
	}
	if l.redisPort < 0 || l.redisPort > highest {
		return usagef("--redis-port is %d; expected 1 to %d", l.redisPort, highest)
	}
	for _, first := range []int{l.port, l.port + clusterPortOffset, l.port + metricsPortOffset} {
		if l.redisPort != 0 && max(l.redisPort-first, first-l.redisPort) < localNodes {
			return usagef("--redis-port %d overlaps the ports %d to %d, which the nodes also use", l.redisPort, first, first+localNodes-1)
		}
	}
	return nil
}

// create fills an empty directory. It never replaces a file, which might be the only copy of a key.
func (l *localCluster) create(dir string, configs []string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(entries) > 0 {
		return usagef("%s is not empty; choose a new directory", dir)
	}
	ca, err := security.NewDevCA(filepath.Join(dir, "certs"), "default")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("*\n"), 0o600); err != nil {
		return err
	}
	if err := cache.NewKeyFile(filepath.Join(dir, "master.key")); err != nil {
		return err
	}
	for i, file := range configs {
		if _, err := ca.Issue(localNode(i), localNode(i), "localhost", "127.0.0.1", "::1"); err != nil {
			return err
		}
		if err := os.WriteFile(file, []byte(l.config(i)), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// config returns the configuration file of a node.
func (l *localCluster) config(i int) string {
	var seeds []string
	for n := range localNodes {
		seeds = append(seeds, fmt.Sprintf(`"127.0.0.1:%d"`, l.port+n))
	}
	values := map[string]any{
		"node":    localNode(i),
		"nodes":   localNodes,
		"seeds":   strings.Join(seeds, ", "),
		"api":     l.port + i,
		"cluster": l.port + i + clusterPortOffset,
		"metrics": l.port + i + metricsPortOffset,
	}
	text := os.Expand(localConfig, func(name string) string { return fmt.Sprint(values[name]) })
	if l.redisPort != 0 {
		text += fmt.Sprintf("redis:\n  port: %d\n", l.redisPort+i)
	}
	return text
}

const localConfig = `# Written by cachectl init. Relative paths are resolved from the directory of this file.
server:
  listen_address: 127.0.0.1
  listen_port: $api
  data_directory: $node/data
  tls_cert: certs/$node.pem
  tls_key: certs/$node.key
  tls_aead_only: true
cluster:
  node_id: $node
  port: $cluster
  seed_nodes: [$seeds]
  expect: $nodes
  tls_cert: certs/$node.pem
  tls_key: certs/$node.key
  tls_ca: certs/ca.pem
security:
  enable_authentication: true
  key_file: master.key
  audit_directory: $node/audit
requests:
  retention_hours: 24
  max_per_shard: 1000000
monitoring:
  metrics_port: $metrics
  metrics_tls: true
backup:
  root: backups
logging:
  directory: $node/logs
`

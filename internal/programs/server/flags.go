package server

import (
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/keycommand"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
	"github.com/distributedcache/cache/internal/programs/server/webhook"
)

// A flagGroup is a section of the help and of docs/reference/configuration.md. A usage text
// that ends with "(default: ...)" states a default that the flag's initial value does not show.
type flagGroup struct {
	title   string
	declare func(c *config, fs *flag.FlagSet)
}

func flagGroups() []flagGroup {
	return []flagGroup{
		{"General", generalFlags},
		{"HTTP API", apiFlags},
		{"Redis protocol", redisFlags},
		{"Cluster", clusterFlags},
		{"Security", securityFlags},
		{"Audit log", func(c *config, fs *flag.FlagSet) { c.audit.Declare(fs) }},
		{"Storage", storageFlags},
		{"Backup and recovery", backupFlags},
		{"Continuous backup", archiveFlags},
		{"Standby", standbyFlags},
		{"Logging", logFlags},
		{"Monitoring", monitoringFlags},
		{"Alerts", alertFlags},
	}
}

// flags sets cfg to the defaults and returns the flag set that fills it.
func flags(cfg *config) *flag.FlagSet {
	*cfg = config{}
	fs := flag.NewFlagSet("cache_server", flag.ContinueOnError)
	fs.SetOutput(io.Discard) // config.parse reports errors in one line
	for _, g := range flagGroups() {
		g.declare(cfg, fs)
	}
	return fs
}

func generalFlags(c *config, fs *flag.FlagSet) {
	fs.Var(flagvalue.Path(&c.file, ""), "config", "YAML configuration `file`")
	fs.BoolVar(&c.check, "check", false, "validate the settings and the files that they name, print each with its effective value and origin, and exit")
	fs.Var(flagvalue.Of(&c.defaults, c.addDefault), "default", "`setting` such as data-dir=/data/cache that applies only if no flag, variable or file sets it; repeatable; for units and images")
	fs.Var(flagvalue.Path(&c.dataDir, "./data"), "data-dir", "data `directory`, created if it does not exist")
	fs.StringVar(&c.nodeID, "node-id", "", "`name` of this node, stored in the data directory (default: generated)")
}

func apiFlags(c *config, fs *flag.FlagSet) {
	c.port, c.listenAddress = 8080, "127.0.0.1"
	fs.Var(flagvalue.Of(&c.port, parsePort), "port", "API `port`; 0 picks a free one")
	fs.Var(flagvalue.Address(&c.listenAddress, "--port (server.listen_port)"), "listen-address", "`address` to listen on; 0.0.0.0 or :: for all interfaces")
	fs.IntVar(&c.maxConnections, "max-connections", 1000, "maximum `number` of open API connections; further clients wait")
	fs.IntVar(&c.requestMemoryMB, "request-memory-mb", memory.DefaultBytes>>20, "`size` in MiB of all requests and replies in progress, on the API and Redis ports together; further large ones wait")
	fs.Var(flagvalue.Duration(&c.requestTimeout, defaultRequestTimeout), "request-timeout", "maximum `duration` of a request, including the upload of a batch; reports on the cluster get at least 5s")
	fs.Var(flagvalue.Duration(&c.drainDelay, 0), "drain-delay", "`duration` to keep serving after a stop signal while /readyz returns 503")
}

func clusterFlags(c *config, fs *flag.FlagSet) {
	c.tuning.clusterFlags(fs)
	cc := &c.cluster
	fs.Var(flagvalue.Text(&cc.seeds, parseSeeds), "seeds", "API `addresses` of other servers, such as node1:8080,node2:8080; may include this server")
	fs.IntVar(&cc.expect, "expect", 0, "`number` of new servers that bootstrap a cluster together; list all of them in --seeds")
	fs.Var(flagvalue.Address(&c.advertise, "--cluster-port (cluster.port)"), "advertise", "`host` name or IP address at which other nodes reach this one (default: --listen-address)")
	fs.Var(flagvalue.Text(&cc.port, parsePort), "cluster-port", "`port` for traffic between nodes; 0 picks a free one, as does the default if it is in use (default: --port + 1000)")
	fs.BoolVar(&cc.noReplicas, "no-replicas", false, "run as a stateless gateway that serves all requests, stores nothing and needs no data directory; requires --seeds")
	fs.StringVar(&cc.zone, "zone", "", "`name` of this node's failure domain, such as a rack; replicas are spread across zones")
	fs.BoolVar(&cc.readLeases, "read-leases", false, "serve frequent linearizable reads without asking other nodes; unsafe on virtual machines that are paused with their clocks")
	fs.Var(flagvalue.Text(&cc.leaderZones, parseDefaultZones), "default-leader-zones", "`zones` that should lead, such as a,b; applied at each start if the cluster has no leader zones, even if they were cleared")
	fs.IntVar(&cc.replication, "replication-factor", 0, "`number` of replicas per shard (default: 3)")
	fs.IntVar(&c.shards, "shards", 0, "`number` of shards, fixed once it is chosen (default: 30, or 1 until a standalone server becomes a cluster)")
	fs.BoolVar(&cc.insecure, "insecure", false, "disable TLS between nodes; allowed only on loopback addresses, where it is implied without certificates")
	fs.Var(flagvalue.Path(&cc.tls.cert, ""), "tls-cert", "PEM `file` with this node's certificate for traffic between nodes")
	fs.Var(flagvalue.Path(&cc.tls.key, ""), "tls-key", "PEM `file` with the private key of --tls-cert")
	fs.Var(flagvalue.Path(&cc.tls.ca, ""), "tls-ca", "PEM `file` with the CAs that sign node certificates")
}

func securityFlags(c *config, fs *flag.FlagSet) {
	fs.BoolVar(&c.auth, "auth", false, "require a bearer token; on a non-loopback address you must pass --auth or --auth=false")
	fs.Var(flagvalue.Path(&c.adminTokenFile, ""), "admin-token-file", "`file` to which --auth writes the administrator token (default: admin.token in --data-dir, or none with --no-replicas)")
	fs.Var(flagvalue.Path(&c.identitiesFile, ""), "identities", "YAML `file` that maps client certificates and OIDC tokens to roles; reloaded within 10 seconds")
	fs.Var(flagvalue.Duration(&c.tokenExpiry, defaultTokenExpiry), "token-expiry", "`duration` for which a new token is valid if its request has no ttl")
	fs.Var(flagvalue.Path(&c.apiCert, ""), "api-tls-cert", "PEM `file` with the API certificate; without it the API is plain HTTP")
	fs.Var(flagvalue.Path(&c.apiKey, ""), "api-tls-key", "PEM `file` with the private key of --api-tls-cert")
	c.tlsPolicy.declare(fs)
	fs.Var(flagvalue.Text(&c.trustedProxies, parseProxies), "trusted-proxies", "`addresses` or networks of proxies whose X-Forwarded-For header is trusted, such as 10.0.0.7,10.1.0.0/16")
	fs.Var(flagvalue.Of(&c.keyCommand, keycommand.Parse), "key-command", "`command` that prints the master key in base64, followed by older keys; runs without a shell; --key-file then lists only older keys")
	fs.Var(flagvalue.Paths(&c.keyFile), "key-file", "master key `file` for encryption at rest, followed by older keys after commas; created if it is missing and the data is not encrypted yet")
}

func storageFlags(c *config, fs *flag.FlagSet) {
	c.tuning.storageFlags(fs)
	fs.Var(flagvalue.Of(&c.evict, c.addEviction), "evict", "eviction `rule` PREFIX=SIZE, such as page:=2GiB, or *=SIZE for all keys; repeatable; use the same rules on all nodes")
	fs.IntVar(&c.memtableMB, "memtable-mb", 64, "memtable `size` in MiB")
	fs.IntVar(&c.maxBatchOps, "max-batch-ops", 0, "maximum `number` of operations in a batch or transaction; use the same value on all nodes (default: 1000, or 100000 with --redis-port)")
	fs.IntVar(&c.maxValueMB, "max-value-mb", 0, "maximum `size` of a value in MiB, at most 4; use the same value on all nodes (default: 1, or 4 with --redis-port)")
	fs.IntVar(&c.blockCacheMB, "block-cache-mb", 0, "block cache `size` in MiB (default: a sixteenth of the memory, from 128 to 512)")
	fs.IntVar(&c.readCacheMB, "read-cache-mb", cache.DefaultReadCacheBytes>>20, "`size` in MiB of the cache for hot values; 0 disables it")
	fs.Var(flagvalue.Duration(&c.historyKept, cache.DefaultHistoryRetention), "history-retention", "`duration` for which changes are retained for watches; use the same value on all nodes")
	fs.IntVar(&c.historyMB, "history-mb", cache.DefaultHistoryMaxBytes>>20, "maximum `size` in MiB of the retained changes; 0 disables watches; use the same value on all nodes")
	fs.Var(flagvalue.Of(&c.compression, parseCompression), "compression", "compression `algorithm` for data files: fast, none or zstd")
	fs.BoolVar(&c.holdFormat, "hold-format", false, "veto every change of format, and create data that the previous release can open")
}

func backupFlags(c *config, fs *flag.FlagSet) {
	fs.Var(flagvalue.Path(&c.backupRoot, "./backups"), "backup-root", "`directory` under which all backups are written")
	fs.Var(flagvalue.Duration(&c.backupEvery, 0), "backup-every", "`interval` between scheduled backups, which are also verified; 0 disables them")
	fs.IntVar(&c.backupKeep, "backup-keep", 7, "`number` of scheduled backups to keep")
	fs.BoolVar(&c.backupRoles, "backup-roles", false, "include the roles in scheduled backups")
	restoreFlags(c, fs)
	fs.Var(flagvalue.Paths(&c.recover), "recover", "surviving data `directories` after quorum loss, such as d1,d3; rebuilds --data-dir from them, prints a report and exits")
	fs.Var(flagvalue.Text(&c.acceptLost, parseShards), "accept-lost", "`shards` that --recover may leave empty if no directory has them, such as 3,17")
}

func logFlags(c *config, fs *flag.FlagSet) {
	c.logFormat = "text"
	fs.Var(flagvalue.Of(&c.logLevel, logbook.ParseLevel), "log-level", "log `level`: debug, info, warn or error")
	fs.Var(flagvalue.Path(&c.logDir, "logs"), "log-dir", "`directory` for cache_server.log and metrics.log (one line per minute); if empty, log to stderr only")
	fs.Var(flagvalue.Text(&c.logFormat, logbook.ParseFormat), "log-format", "log `format`: text or json")
	fs.IntVar(&c.logMaxMB, "log-max-mb", 100, "`size` in MiB at which a log file is rotated")
	fs.IntVar(&c.logFiles, "log-files", 5, "`number` of files to keep per log")
}

func monitoringFlags(c *config, fs *flag.FlagSet) {
	c.metricsPort = 9090
	fs.BoolVar(&c.monitoring, "monitoring", true, "open the metrics port")
	fs.Var(flagvalue.Of(&c.metricsPort, parsePort), "metrics-port", "`port` for /metrics, /healthz and /readyz; 0 picks a free one, as does the default if it is in use")
	fs.Var(flagvalue.Address(&c.metricsAddress, "--metrics-port (monitoring.metrics_port)"), "metrics-address", "`address` of the metrics port, which requires no token (default: --listen-address)")
	fs.BoolVar(&c.metricsTLS, "metrics-tls", false, "serve the metrics port over TLS, with the API certificate")
	fs.Var(flagvalue.Duration(&c.slowOp, defaultSlowOp), "slow-op", "`latency` above which an operation is logged and listed as slow; 0 disables this")
	fs.Var(flagvalue.Duration(&c.retention, 24*time.Hour), "retention", "`duration` for which /api/monitoring/history keeps its per-minute samples in memory")
}

func alertFlags(c *config, fs *flag.FlagSet) {
	o := &c.alerts
	fs.Var(flagvalue.Of(&c.alertWebhook, webhook.ParseURL), "alert-webhook", "`URL` to post alerts to")
	fs.StringVar(&c.alertCluster, "alert-cluster", "", "`name` of this cluster in alerts and in the console, such as production")
	fs.Var(flagvalue.Of(&c.alertFormat, webhook.ParseFormat), "alert-format", "message `format` for --alert-webhook: webhook, alertmanager, slack or dingtalk")
	fs.Var(flagvalue.Path(&c.alertSecret, ""), "alert-secret-file", "`file` with the signing secret of a DingTalk robot")
	fs.Var(flagvalue.Duration(&o.For, 0), "alert-after", "`duration` for which a threshold must be exceeded before its alert fires (default: 5m)")
	fs.Float64Var(&o.ErrorShare, "alert-errors", 0, "threshold for the `fraction` of operations that fail because shards are unavailable, overloaded, full or corrupt (default: 0.01)")
	fs.Var(flagvalue.Duration(&o.SlowReads, 0), "alert-slow-reads", "threshold for the p99 read `latency` (default: 100ms)")
	fs.Var(flagvalue.Duration(&o.SlowWrites, 0), "alert-slow-writes", "threshold for the p99 write `latency` (default: 100ms)")
	fs.Var(flagvalue.Duration(&o.SlowSyncs, 0), "alert-slow-syncs", "threshold for the p99 fsync `latency` (default: 100ms)")
	fs.Int64Var(&o.ReplicaLag, "alert-replica-lag", 0, "threshold for the `number` of log entries by which a replica lags (default: 10000)")
	fs.Float64Var(&o.HotKeyShare, "alert-hot-key", 0, "threshold for the `fraction` of operations that go to one key (default: 0.3)")
	fs.Float64Var(&o.UnusualLatency, "alert-unusual-latency", 0, "threshold for the `ratio` of current latency to that of recent hours (default: 10)")
	fs.Float64Var(&o.UnusualRate, "alert-unusual-rate", 0, "threshold for the `ratio`, up or down, of the operation rate to that of recent hours (default: off)")
	fs.Var(flagvalue.Duration(&o.CertificateExpiry, 0), "alert-certificate-expiry", "`duration` before the node's or the API's certificate expires at which its alert fires (default: 14d, less for short lifetimes)")
}

// flagHelp describes a flag for people.
type flagHelp struct {
	name, argument, meaning string
	standard                string // the default; "" if it is empty, zero or false
}

// help describes the flags of a group, in alphabetical order.
func (g flagGroup) help() (all []flagHelp) {
	fs := flag.NewFlagSet(g.title, flag.ContinueOnError)
	g.declare(new(config), fs)
	fs.VisitAll(func(f *flag.Flag) {
		argument, text := flag.UnquoteUsage(f)
		meaning, standard, stated := strings.Cut(text, " (default: ")
		if standard = strings.TrimSuffix(standard, ")"); !stated && !slices.Contains([]string{"0", "0s", "false"}, f.DefValue) {
			standard = strings.Replace(f.DefValue, "h0m0s", "h", 1)
		}
		all = append(all, flagHelp{f.Name, strings.ToUpper(argument), meaning, standard})
	})
	return all
}

// usage returns the help text.
func usage() string {
	var b strings.Builder
	b.WriteString(`Run a DistributedCache node and serve its HTTP API.

Usage:
  cache_server [flags]
  cache_server --version

Examples:
  cache_server --data-dir ./data                                       start a standalone node
  cache_server --data-dir ./data2 --port 8081 --seeds 127.0.0.1:8080   join it with a second one
  cache_server --config server.yaml --check                            validate a configuration
`)
	for _, g := range flagGroups() {
		fmt.Fprintf(&b, "\n%s:\n", g.title)
		for _, f := range g.help() {
			if f.standard != "" {
				f.meaning += " (default: " + f.standard + ")"
			}
			fmt.Fprintf(&b, "  %-33s %s\n", strings.TrimSpace("--"+f.name+" "+f.argument), wrap(f.meaning, 36, 100))
		}
	}
	b.WriteString(`
Set an alert threshold to -1 to disable it. --alert-after cannot be negative.

Each flag has an environment variable, such as CACHE_DATA_DIR for --data-dir.
Flags override variables, and variables override the --config file.
`)
	return b.String()
}

// wrap breaks a text that starts in column indent into lines that end by column width.
func wrap(text string, indent, width int) string {
	var lines []string
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && indent+len(lines[last])+1+len(word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n"+strings.Repeat(" ", indent))
}

// singleDash finds where an error of package flag names a flag, which it spells with one dash.
var singleDash = regexp.MustCompile(`^(flag provided but not defined: |flag needs an argument: |invalid (?:boolean )?value "(?:\\.|[^"\\])*" for (?:flag )?)-`)

// flagError rewords an error of package flag.
func flagError(err error) error {
	message := singleDash.ReplaceAllString(err.Error(), "${1}--")
	message = strings.Replace(message, "flag provided but not defined: ", "unknown flag ", 1)
	for _, name := range []string{"--alert-webhook", "--key-command"} {
		if _, why, secret := strings.Cut(message, " for flag "+name+": "); secret {
			message = name + `="...": ` + why
		}
	}
	return fmt.Errorf("%s; see --help", message)
}

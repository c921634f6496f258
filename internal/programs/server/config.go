package server

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/evictflag"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/history"
	"github.com/distributedcache/cache/internal/programs/common/keycommand"
	"github.com/distributedcache/cache/internal/programs/server/webhook"
)

// config is what the flags and the environment said, checked.
type config struct {
	listenAddress   string
	advertise       string // where others reach this server; "" = listenAddress
	port            port
	metricsTLS      bool
	metricsPort     port
	dataDir         string
	nodeID          string
	backupRoot      string
	logLevel        slog.Level
	maxConnections  int
	requestMemoryMB int
	requestTimeout  time.Duration
	drainDelay      time.Duration
	shards          int
	holdFormat      bool
	restore         string
	restoreRoles    bool
	recover         string // the directories, separated by commas
	acceptLost      string // shards, separated by commas
	cluster         clusterConfig
	metricsAddress  string // "" = listenAddress
	auth            bool
	adminTokenFile  string
	identitiesFile  string
	apiCert         string
	apiKey          string
	tlsPolicy       tlsPolicy
	audit           auditFlags
	trustedProxies  string // addresses or networks, separated by commas
	keyFile         string // the current one, then older ones, separated by commas
	keyCommand      keycommand.Command
	tokenExpiry     time.Duration
	monitoring      bool
	slowOp          time.Duration
	memtableMB      int
	blockCacheMB    int
	readCacheMB     int
	historyKept     time.Duration
	historyMB       int
	compression     cache.Compression
	evict           string // rules, separated by commas
	file            string // of the configuration
	emptyFile       bool   // it has no settings
	defaults        string // of a package, as NAME=VALUE, one per line
	formerDataDir   string // the package's data directory, if a variable or the file names another one
	certifiedName   string // see findCertifiedName
	check           bool
	logDir          string // "" = no files
	logFormat       string // "text" or "json"
	logMaxMB        int
	logFiles        int
	retention       time.Duration
	backupEvery     time.Duration // 0 = never
	backupKeep      int
	backupRoles     bool
	alertWebhook    webhook.URL
	alertCluster    string
	alertFormat     webhook.Format
	alertSecret     string // file
	alerts          cache.AlertOptions
	redis           redisConfig
	tuning          tuningConfig
	archive         archiveConfig
	standby         standbyConfig
	maxBatchOps     int // 0 = default, see batchOps
	maxValueMB      int // 0 = default, see valueBytes
	// given has the flags that were set, which no default may replace.
	given struct{ auth, metricsPort, logDir, backupRoot, restoreTo, dataDir bool }
	// origins is what --check prints, for bundles.
	origins string
	// invocation is nil in tests.
	invocation *invocation
	// sockets is nil except in tests.
	sockets sockets
}

// addEviction reads one more --evict, and returns all rules so far.
func (c *config) addEviction(s string) (string, error) {
	rules := c.evictionRules()
	err := rules.Set(s)
	return rules.String(), err
}

func (c *config) evictionRules() (rules evictflag.Rules) {
	_ = rules.Set(c.evict) // addEviction has written it
	return rules
}

// parseCompression reads --compression.
func parseCompression(s string) (cache.Compression, error) {
	for _, known := range []cache.Compression{cache.CompressionFast, cache.CompressionNone, cache.CompressionZstd} {
		if s == known.String() {
			return known, nil
		}
	}
	return 0, errors.New("expected fast, none or zstd")
}

const (
	defaultRequestTimeout = 5 * time.Second
	maxRequestTimeout     = 10 * time.Minute
	defaultSlowOp         = 100 * time.Millisecond // from when on an operation is listed as slow
	defaultTokenExpiry    = 24 * time.Hour
)

// port is a TCP port; 0 lets the system choose one.
type port uint16

func (p port) String() string { return strconv.Itoa(int(p)) }

func parsePort(s string) (port, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil {
		return 0, errors.New("expected a port from 0 to 65535 (0 picks a free one)")
	}
	return port(n), nil
}

// envName returns the environment variable that stands in for a flag.
func envName(flagName string) string {
	return "CACHE_" + strings.ToUpper(strings.ReplaceAll(flagName, "-", "_"))
}

// ofService begins the values that Kubernetes gives to variables such as CACHE_PORT if there is a
// service named cache.
const ofService = "tcp://"

// lookupSetting returns a variable, but for what Kubernetes has set.
func lookupSetting(name string) (string, bool) {
	value, found := os.LookupEnv(name)
	return value, found && !strings.HasPrefix(value, ofService)
}

// unknownVariables returns the variables that look like settings and are none. Those that Kubernetes sets for a
// service named cache do not count.
func unknownVariables(environ []string) (names []string) {
	fs := flags(new(config))
	known := map[string]bool{}
	fs.VisitAll(func(f *flag.Flag) { known[envName(f.Name)] = true })
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		if strings.HasPrefix(name, "CACHE_") && !known[name] && !strings.HasPrefix(value, ofService) &&
			!strings.HasPrefix(name, "CACHE_SERVICE_") && !strings.HasPrefix(name, "CACHE_PORT_") {
			names = append(names, name)
		}
	}
	return names
}

// validate reports all faults at once, or else all that the library finds, each naming its flag, behind where that was set.
func (c *config) validate(where func(message string) string) error {
	var errs []error
	fault := func(bad bool, format string, args ...any) {
		if bad {
			message := fmt.Sprintf(format, args...)
			errs = append(errs, errors.New(where(message)+message))
		}
	}
	fault(c.listenAddress == "", "--listen-address is empty; use 0.0.0.0 or :: to listen on all interfaces")
	fault(c.port == c.metricsPort && c.port != 0, "--port and --metrics-port are both %d", c.port)
	fault(c.dataDir == "", "--data-dir is empty")
	fault(c.backupRoot == "", "--backup-root is empty")
	bounds(fault, "max-connections", c.maxConnections, 1, 100_000)   // one costs some 20 KiB
	bounds(fault, "request-memory-mb", c.requestMemoryMB, 64, 1<<20) // the least is enough for the largest batch
	bounds(fault, "request-timeout", c.requestTimeout, 1, maxRequestTimeout)
	bounds(fault, "drain-delay", c.drainDelay, 0, 10*time.Minute) // more than any load balancer needs to notice
	bounds(fault, "token-expiry", c.tokenExpiry, 1, 90*24*time.Hour)
	bounds(fault, "retention", c.retention, 1, history.MaxRetention)
	bounds(fault, "history-retention", c.historyKept, time.Minute, 7*24*time.Hour)
	bounds(fault, "history-mb", c.historyMB, 0, 1<<20)
	bounds(fault, "log-max-mb", c.logMaxMB, 1, 10_000)
	bounds(fault, "log-files", c.logFiles, 1, 1000)
	bounds(fault, "memtable-mb", c.memtableMB, 1, 2048)
	bounds(fault, "block-cache-mb", c.blockCacheMB, 0, 1<<20)
	bounds(fault, "read-cache-mb", c.readCacheMB, 0, 1<<20)
	bounds(fault, "max-value-mb", cmp.Or(c.maxValueMB, 1), 1, cache.HardMaxValueBytes>>20)
	bounds(fault, "max-batch-ops", c.batchOps(), 1, cache.HardMaxBatchOps)
	fault(c.slowOp < 0, "--slow-op is %v; it must not be negative", c.slowOp)
	fault(c.backupEvery != 0 && c.backupEvery < time.Minute, "--backup-every is %v; expected at least 1m, or 0 to disable scheduled backups", c.backupEvery)
	fault(c.backupKeep < 1, "--backup-keep is %d; expected at least 1", c.backupKeep)
	fault(c.restoreRoles && c.restore == "", "--restore-roles requires --restore")
	fault(c.alertSecret != "" && c.alertFormat != webhook.DingTalk, "--alert-secret-file requires --alert-format=dingtalk")
	c.audit.Validate(fault)
	c.validateCluster(fault)
	c.validateGateway(fault)
	c.validateAccess(fault)
	c.validateIdentities(fault)
	c.tuning.validate(fault)
	c.validateRedis(fault)
	c.validateArchive(fault)
	c.validateStandby(fault)
	if len(errs) == 0 { // or the library would tell the same faults again
		c.validateOptions(fault)
	}
	return errors.Join(errs...)
}

// bounds calls fault for the value of a flag that is too small or too large.
func bounds[T int | time.Duration](fault func(bool, string, ...any), flag string, value, least, most T) {
	fault(value < least || value > most, "--%s is %v; expected %v to %v", flag, value, least, most)
}

// validateAccess refuses an API that others can reach and that nothing protects, unless that
// was asked for by name.
func (c *config) validateAccess(fault func(bad bool, format string, args ...any)) {
	fault((c.apiCert == "") != (c.apiKey == ""), "--api-tls-cert and --api-tls-key must be set together")
	fault(c.metricsTLS && c.apiCert == "", "--metrics-tls requires --api-tls-cert and --api-tls-key")
	fault(c.keyCommand != "" && slices.Contains(flagvalue.List(c.keyFile), ""), "with --key-command, --key-file lists old keys and cannot turn encryption off")
	fault(c.adminTokenFile != "" && !c.auth, "--admin-token-file requires --auth")
	fault(!c.loopback() && !c.given.auth, "--listen-address %s is reachable from other machines, which could read and write all data: "+
		"add --auth with --api-tls-cert and --api-tls-key, or pass --auth=false if you trust the network", c.listenAddress)
	fault(!c.loopback() && c.auth && c.apiCert == "", "--auth on --listen-address %s requires --api-tls-cert and --api-tls-key so that tokens are not sent in plaintext. "+
		"If a local proxy terminates TLS, listen on 127.0.0.1. To create certificates: %s", c.listenAddress, c.certsCommand())
}

// validateCluster checks that the flags of a cluster fit one another.
func (c *config) validateCluster(fault func(bad bool, format string, args ...any)) {
	cc := &c.cluster
	fault(c.shards < 0 || c.shards > cache.MaxShards, "--shards is %d; expected 1 to %d", c.shards, cache.MaxShards)
	files := cc.tls != tlsFiles{}
	fault(files && (cc.tls.cert == "" || cc.tls.key == "" || cc.tls.ca == ""), "--tls-cert, --tls-key and --tls-ca must be set together")
	fault(files && cc.insecure, "--insecure cannot be combined with --tls-cert, --tls-key and --tls-ca")
	fault(c.clustered() && !files && !cc.insecure, "%s", c.noCertificates())
	fault(c.advertise != "" && !c.clustered(), "--advertise requires a cluster; add --seeds or --cluster-port")
	fault(cc.insecure && !c.loopback(), "--insecure requires a loopback address, but --listen-address is %s", c.listenAddress)
	fault(cc.expect > 1 && cc.seeds == "", "--expect requires --seeds with all servers that bootstrap the cluster")
	fault(c.restore != "" && (cc.seeds != "" || cc.expect != 0),
		"--restore creates the first node of a new cluster; omit --seeds and --expect, then start the other servers with this one as their seed")
	fault(c.restore != "" && c.recover != "", "--restore and --recover cannot be combined")
	fault(c.acceptLost != "" && c.recover == "", "--accept-lost requires --recover")
	fault(cc.leaderZones != "" && cc.zone == "", "--default-leader-zones requires --zone")
	fault(cc.expect < 0, "--expect is %d; it must not be negative", cc.expect)
	fault(cc.replication < 0, "--replication-factor is %d; it must not be negative", cc.replication)
	fault(cc.port != "" && cc.port != "0" && (cc.port == c.port.String() || cc.port == c.metricsPort.String()),
		"--cluster-port %s conflicts with --port or --metrics-port", cc.port)
}

// loopback reports whether only programs on this machine can connect.
func (c *config) loopback() bool {
	if c.listenAddress == "localhost" {
		return true
	}
	ip := net.ParseIP(c.listenAddress)
	return ip != nil && ip.IsLoopback()
}

// scheme returns that of the API.
func (c *config) scheme() string {
	if c.apiCert != "" {
		return "https"
	}
	return "http"
}

package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/flagvalue"
	"github.com/distributedcache/cache/examples/internal/evictflag"
	"github.com/distributedcache/cache/examples/internal/keycommand"
	"github.com/distributedcache/cache/examples/server/auditflags"
	"github.com/distributedcache/cache/examples/server/configfile"
	"github.com/distributedcache/cache/examples/server/history"
	"github.com/distributedcache/cache/examples/server/webhook"
)

// config is what the flags and the environment said, checked.
type config struct {
	listenAddress  string
	advertise      string // where others reach this server; "" = listenAddress
	port           port
	metricsTLS     bool
	metricsPort    port
	dataDir        string
	nodeID         string
	backupRoot     string
	logLevel       slog.Level
	maxConnections int
	requestTimeout time.Duration
	drainDelay     time.Duration
	shards         int
	holdFormat     bool
	restore        string
	restoreRoles   bool
	recover        string // the directories, separated by commas
	acceptLost     string // shards, separated by commas
	cluster        clusterConfig
	metricsAddress string // "" = listenAddress
	auth           bool
	adminTokenFile string
	identitiesFile string
	apiCert        string
	apiKey         string
	audit          auditflags.Config
	trustedProxies string // addresses or networks, separated by commas
	keyFile        string // the current one, then older ones, separated by commas
	keyCommand     keycommand.Command
	tokenExpiry    time.Duration
	monitoring     bool
	slowOp         time.Duration
	memtableMB     int
	blockCacheMB   int
	readCacheMB    int
	historyKept    time.Duration
	historyMB      int
	compression    cache.Compression
	evict          string // rules, separated by commas
	file           string // of the configuration
	check          bool
	logDir         string // "" = no files
	logFormat      string // "text" or "json"
	logMaxMB       int
	logFiles       int
	retention      time.Duration
	backupEvery    time.Duration // 0 = never
	backupKeep     int
	backupRoles    bool
	alertWebhook   webhook.URL
	alertCluster   string
	alertFormat    webhook.Format
	alertSecret    string // file
	alerts         cache.AlertOptions
	redis          redisConfig
	tuning         tuningConfig
	archive        archiveConfig
	standby        standbyConfig
	maxBatchOps    int // 0 = default, see batchOps
	maxValueMB     int // 0 = default, see valueBytes
	// given has the flags that were set, which no default may replace.
	given struct{ auth, metricsPort, logDir, backupRoot, restoreTo bool }
	// origins is what --check prints, for bundles.
	origins string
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
	maxRequestTimeout  = 10 * time.Minute
	defaultSlowOp      = 100 * time.Millisecond // from when on an operation is listed as slow
	defaultTokenExpiry = 24 * time.Hour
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

// sources says where each setting comes from that is not the default, by the name of its flag.
type sources struct {
	flags *flag.FlagSet
	from  map[string]string
}

// parse reads flags, environment and the configuration file. It returns flag.ErrHelp if
// help was asked for, and otherwise an error that names the flag, variable or line at fault.
func (c *config) parse(args []string, lookupEnv func(string) (string, bool)) (sources, error) {
	src := sources{flags(c), map[string]string{}}
	if err := src.flags.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return src, err
		}
		return src, flagError(err)
	}
	if err := flagvalue.Swallowed(src.flags, args); err != nil {
		return src, err
	}
	if src.flags.NArg() > 0 {
		return src, fmt.Errorf("unexpected argument %q; see --help", src.flags.Arg(0))
	}
	src.flags.Visit(func(f *flag.Flag) { src.from[f.Name] = "flag" })
	var err error
	src.flags.VisitAll(func(f *flag.Flag) {
		if value, found := lookupEnv(envName(f.Name)); found {
			err = errors.Join(err, src.set(f.Name, value, envName(f.Name)))
		}
	})
	if c.file != "" {
		values, fileErr := configfile.Read(c.file)
		err = errors.Join(err, fileErr)
		for _, name := range slices.Sorted(maps.Keys(values)) {
			err = errors.Join(err, src.checkKept(name, values[name].Text, values[name].At), src.set(name, values[name].Text, values[name].At))
		}
	}
	c.fillDefaults(src.from)
	return src, errors.Join(err, c.validate(src.where))
}

// set takes a value from a source, unless one of higher precedence has set the flag.
func (s *sources) set(name, value, from string) error {
	if s.from[name] != "" {
		return nil
	}
	s.from[name] = from
	if err := s.flags.Set(name, value); err != nil {
		if name == "alert-webhook" || name == "key-command" { // which may contain secrets
			value = "..."
		}
		return fmt.Errorf("%s: --%s=%q: %w", from, name, value, err)
	}
	return nil
}

// checkKept refuses an empty variable that would turn off a safeguard of the file: templates pass on a variable that is not set as an empty one.
func (s *sources) checkKept(name, value, at string) error {
	guards := slices.Contains([]string{
		"key-file", "audit-dir", "audit-key-secret", "api-tls-cert", "api-tls-key", "metrics-address", "seeds", "admin-token-file", "alert-webhook",
		"archive", "s3-endpoint", "standby-source", "standby-s3-endpoint", "key-command",
	}, name)
	if !guards || value == "" || s.from[name] != envName(name) || s.flags.Lookup(name).Value.String() != "" {
		return nil
	}
	return fmt.Errorf("%s is empty and would override %s; unset the variable, or pass --%s= to disable the setting", envName(name), at, name)
}

// flagName finds the flags that a message names.
var flagName = regexp.MustCompile(`--([a-z0-9-]+)`)

// where returns the line or the variable that has set the first such flag of a message, "" if the command line names them all.
func (s *sources) where(message string) string {
	for _, name := range flagName.FindAllStringSubmatch(message, -1) {
		if from := s.from[name[1]]; from != "" && from != "flag" {
			return from + ": "
		}
	}
	return ""
}

// String says what each setting is and where it comes from.
func (s *sources) String() string {
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	s.flags.VisitAll(func(f *flag.Flag) {
		_, _ = fmt.Fprintf(table, "--%s\t%s\t%s\n", f.Name, f.Value, cmp.Or(s.from[f.Name], "default"))
	})
	_ = table.Flush() // a Builder takes all
	return b.String()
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
	bounds(fault, "max-connections", c.maxConnections, 1, 100_000) // one costs some 20 KiB idle and up to one value while it is used
	bounds(fault, "request-timeout", c.requestTimeout, 1, maxRequestTimeout)
	bounds(fault, "drain-delay", c.drainDelay, 0, 10*time.Minute) // more than any load balancer needs to notice
	bounds(fault, "token-expiry", c.tokenExpiry, 1, 90*24*time.Hour)
	bounds(fault, "retention", c.retention, 1, history.MaxRetention)
	bounds(fault, "history-retention", c.historyKept, time.Minute, 7*24*time.Hour)
	bounds(fault, "history-mb", c.historyMB, 0, 1<<20)
	bounds(fault, "log-max-mb", c.logMaxMB, 1, 10_000)
	bounds(fault, "log-files", c.logFiles, 1, 1000)
	bounds(fault, "memtable-mb", c.memtableMB, 1, 2048)
	bounds(fault, "block-cache-mb", c.blockCacheMB, 1, 1<<20)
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
		"If a local proxy terminates TLS, listen on 127.0.0.1. To create certificates: cachectl certs --dir %s %s", c.listenAddress, c.certDir(), c.certName())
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

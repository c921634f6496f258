package loadgen

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
)

// config is what the flags of a run say.
type config struct {
	topology    string
	nodes       int
	allCall     bool // every node makes calls, not only the first
	replication int
	relaxed     bool
	readLeases  bool
	tls         bool
	leader      int  // number of the node that has to lead; 0 leaves that to the cluster
	apart       bool // the first node has its own process too
	background  string
	preset      string // name of the workload
	repeat      int

	dir, json, profile string

	work workload
}

// workload says what each generator does. Nodes in other processes get it as JSON.
type workload struct {
	Mix          mix
	Shards       int
	Keys         int
	KeyBytes     int // 0 leaves the keys short
	ValueBytes   int
	Distribution string
	Accounts     int
	// Warehouses and PlainIDs are those of tpcc.Database.
	Warehouses int
	PlainIDs   bool
	// Aged says that every key is overwritten agePasses times before the run.
	Aged bool
	// Clients are at work at once in each generator.
	Clients int
	// Rate is how many operations all generators together start in a second, whether or not earlier ones have
	// ended; 0 is a closed loop: each client starts one when its last has ended.
	Rate     float64
	Arrivals string

	WarmUp, Duration, Timeout time.Duration

	Seed uint64 // of the random numbers

	// These are only for a generator in this process.
	budget *slowBudget
	end    *atomic.Pointer[time.Time] // once it is set, no call of an open loop is due after it; may be nil
}

// The values of --topology, --dist and --arrivals.
const (
	topologySolo      = "solo"
	topologyProcesses = "processes"
	distUniform       = "uniform"
	distZipf          = "zipf"
	distLocal         = "local"
	arrivalsEven      = "even"
	arrivalsPoisson   = "poisson"
)

const (
	maxNodes = 15
	maxKeys  = 100_000_000
	maxItems = 100_000 // as in the specification of TPC-C
	maxRate  = 10_000_000

	defaultClients     = 64
	defaultOpenClients = 512
)

const dirUsage = "parent `directory` for the data, which is removed afterwards (default: the system's temporary directory)"

const readLeasesUsage = "turn on read leases in a cluster"

const tlsUsage = "connect the nodes of a cluster with mutual TLS"

// bind defines the flags of the commands that run a single workload.
func (c *config) bind(fs *flag.FlagSet) {
	w := &c.work
	_ = w.Mix.Set("get=80,put=20")
	fs.StringVar(&c.preset, "workload", "", "run the workload with this `name` instead of --mix: "+strings.Join(presetNames(), ", "))
	fs.Var(&w.Mix, "mix", "`operations` and their weights: "+strings.Join(operations(), ", "))
	fs.StringVar(&w.Distribution, "dist", distUniform, "key `distribution`: uniform, zipf, or local (uniform over the keys stored on the calling node)")
	fs.BoolVar(&w.Aged, "aged", false, "overwrite every key ten times before the run")
	c.bindCommon(fs)
}

// bindCommon defines the flags of all commands that generate load.
func (c *config) bindCommon(fs *flag.FlagSet) {
	w := &c.work
	fs.IntVar(&w.Shards, "shards", cache.DefaultShards, "`number` of shards")
	fs.IntVar(&c.replication, "rf", cache.DefaultReplicationFactor, "replication `factor`")
	fs.BoolVar(&c.readLeases, "read-leases", false, readLeasesUsage)
	fs.BoolVar(&c.tls, "tls", false, tlsUsage)
	fs.IntVar(&w.Keys, "keys", 10_000, "`number` of keys")
	fs.IntVar(&w.KeyBytes, "key-bytes", 0, "least `size` of those keys in bytes")
	fs.IntVar(&w.ValueBytes, "value-bytes", 256, "value `size` in bytes; values are incompressible")
	fs.IntVar(&w.Accounts, "accounts", 1000, "`number` of accounts for payments, transfers and sums")
	fs.IntVar(&w.Warehouses, "warehouses", 8, "`number` of TPC-C warehouses, each with --keys items")
	fs.BoolVar(&w.PlainIDs, "plain-ids", false, "run TPC-C without RequestID.For")
	fs.IntVar(&w.Clients, "clients", 0, fmt.Sprintf("`number` of concurrent clients per calling node (default %d, or %d with --rate)", defaultClients, defaultOpenClients))
	fs.Float64Var(&w.Rate, "rate", 0, "start this `number` of operations per second in total (open loop); with 0 each client waits for its previous call (closed loop)")
	fs.StringVar(&w.Arrivals, "arrivals", arrivalsPoisson, "arrival `distribution` for --rate: poisson or even")
	fs.DurationVar(&w.WarmUp, "warmup", time.Second, "`duration` of the warm-up")
	fs.DurationVar(&w.Duration, "for", 10*time.Second, "`duration` of the measurement")
	fs.DurationVar(&w.Timeout, "timeout", 5*time.Second, "call timeout; each call gets between half of this `duration` and all of it")
	fs.IntVar(&c.repeat, "repeat", 1, "`number` of runs, each on a new store")
	fs.StringVar(&c.json, "json", "", "write the result to this `file`")
}

// applyPreset replaces the mix with that of --workload. An explicit --dist overrides the workload's distribution.
func (c *config) applyPreset(fs *flag.FlagSet) error {
	if !flagGiven(fs, "workload") {
		return nil
	}
	p, err := presetNamed(c.preset)
	if err != nil {
		return usageError{err}
	}
	if flagGiven(fs, "mix") {
		return usageError{errors.New("use either --workload or --mix")}
	}
	if flagGiven(fs, "dist") {
		p.distribution = c.work.Distribution
	}
	c.work = p.applyTo(c.work)
	return nil
}

// parse parses the flags, which must be all that args has.
func (c *config) parse(fs *flag.FlagSet, args []string) error {
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return usageError{fmt.Errorf("unexpected arguments %q", fs.Args())}
	}
	if !flagGiven(fs, "clients") {
		if c.work.Clients = defaultClients; c.work.Rate > 0 {
			c.work.Clients = defaultOpenClients
		}
	}
	return c.applyPreset(fs)
}

func parseFlags(fs *flag.FlagSet, args []string) error {
	err := fs.Parse(args)
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		err = usageError{err}
	}
	return err
}

func flagGiven(fs *flag.FlagSet, name string) (given bool) {
	fs.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	return given
}

// checker collects the faults of flags.
type checker struct{ faults []error }

func (k *checker) want(ok bool, format string, args ...any) {
	if !ok {
		k.faults = append(k.faults, fmt.Errorf(format, args...))
	}
}

func (k *checker) oneOf(name, value string, values ...string) {
	k.want(slices.Contains(values, value), "--%s is %q; want one of %q", name, value, values)
}

func (k *checker) err() error {
	if err := errors.Join(k.faults...); err != nil {
		return usageError{err}
	}
	return nil
}

// check adds what is wrong with c.
func (c *config) check(k *checker) {
	w := &c.work
	for _, f := range []struct {
		name         string
		n, low, high int
	}{
		{"shards", w.Shards, 1, cache.MaxShards},
		{"rf", c.replication, 1, maxNodes},
		{"repeat", c.repeat, 1, 100},
		{"keys", w.Keys, 1, maxKeys},
		{"key-bytes", w.KeyBytes, 0, 1 << 10},
		{"value-bytes", w.ValueBytes, 0, 1 << 20},
		{"accounts", w.Accounts, 2, 1_000_000}, // all are read in one transaction
		{"warehouses", w.Warehouses, 1, 10_000},
		{"clients", w.Clients, 1, 10_000}, // goroutines
	} {
		k.want(f.n >= f.low && f.n <= f.high, "--%s is %d; want %d to %d", f.name, f.n, f.low, f.high)
	}
	for _, f := range []struct {
		name         string
		d, low, high time.Duration
	}{
		{"warmup", w.WarmUp, 0, time.Hour},
		{"for", w.Duration, 100 * time.Millisecond, 24 * time.Hour},
		{"timeout", w.Timeout, 10 * time.Millisecond, 10 * time.Minute},
	} {
		k.want(f.d >= f.low && f.d <= f.high, "--%s is %v; want %v to %v", f.name, f.d, f.low, f.high)
	}
	k.want(w.Keys >= scanSize || !w.Mix.has(opMultiGet, opMultiPut, opScan), "--keys is %d; batches and scans across primaries need at least %d", w.Keys, scanSize)
	k.want(w.Keys <= maxItems || w.tpccIn(nil) == nil, "--keys is %d; TPC-C has at most %d items", w.Keys, maxItems)
	k.want(w.Rate >= 0 && w.Rate <= maxRate, "--rate is %v; want 0 (closed loop) to %d", w.Rate, maxRate)
	k.oneOf("dist", w.Distribution, distUniform, distZipf, distLocal)
	k.oneOf("arrivals", w.Arrivals, arrivalsEven, arrivalsPoisson)
}

const usage = `loadgen measures throughput, latency and CPU cost of the cache.

Usage:
  loadgen [flags]             run one workload
  loadgen workloads [flags]   run all named workloads on several cluster sizes and print a table
  loadgen scale [flags]       measure how throughput grows with the number of nodes
  loadgen size [flags]        measure failures and maintenance on a large data set
  loadgen latency [flags]     measure latency at a fixed rate, also during maintenance, and the highest rate
  loadgen failover [flags]    measure the write pause when a node is killed
  loadgen compare A B         compare two result files

Flags for one workload:
`

// parseRun parses the flags of a plain run.
func parseRun(args []string, stderr io.Writer) (config, error) {
	var c config
	fs := flag.NewFlagSet("loadgen", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&c.topology, "topology", topologySolo, "`topology`: solo (a standalone node) or processes (a cluster with one process per node)")
	fs.IntVar(&c.nodes, "nodes", 0, "`number` of nodes (default 1, or 3 with --topology processes); more than 1 implies --topology processes")
	fs.BoolVar(&c.allCall, "all-call", false, "generate load on every node, not only on the first")
	fs.IntVar(&c.leader, "leader", 0, "keep the leader on the node with this `number`; 2 makes the calling node a follower (default: it moves to the callers)")
	fs.BoolVar(&c.relaxed, "relaxed", false, "acknowledge writes before fsync (solo only)")
	fs.StringVar(&c.dir, "dir", "", dirUsage)
	fs.StringVar(&c.profile, "cpuprofile", "", "write a CPU profile of the first node's process during the last measurement to this `file`")
	fs.StringVar(&c.background, "beside", "", "comma-separated background `tasks`: backup (repeated backups), rebalance (a node joins and is drained again), watch (a watch on all keys)")
	c.bind(fs)
	fs.Usage = func() {
		fmt.Fprint(stderr, usage)
		fs.PrintDefaults()
	}
	if err := c.parse(fs, args); err != nil {
		return c, err
	}
	if c.nodes > 1 && !flagGiven(fs, "topology") {
		c.topology = topologyProcesses
	}
	solo := c.topology == topologySolo
	if !flagGiven(fs, "nodes") {
		if c.nodes = 3; solo {
			c.nodes = 1
		}
	}
	var k checker
	k.oneOf("topology", c.topology, topologySolo, topologyProcesses)
	for name := range strings.SplitSeq(c.background, ",") {
		k.oneOf("beside", name, "", backgroundBackup, backgroundRebalance, backgroundWatch)
	}
	k.want(c.nodes >= 1 && c.nodes <= maxNodes, "--nodes is %d; want 1 to %d", c.nodes, maxNodes)
	k.want(!solo || c.nodes == 1, "--nodes is %d; --topology solo runs one node", c.nodes)
	k.want(!solo || !strings.Contains(c.background, backgroundRebalance), "--beside rebalance requires a cluster")
	k.want(c.leader >= 0 && c.leader <= c.nodes, "--leader is %d; want 1 to %d", c.leader, c.nodes)
	k.want(c.leader == 0 || !solo && c.nodes <= c.replication, "--leader requires a cluster in which every node holds all data")
	k.want(solo || !c.relaxed, "--relaxed requires --topology solo: a cluster acknowledges a write once a quorum has synced it")
	c.check(&k)
	return c, k.err()
}

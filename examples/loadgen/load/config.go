package load

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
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
	background  string
	repeat      int

	dir, json, profile string

	work workload
}

// workload says what each generator does. Nodes in other processes get it as JSON.
type workload struct {
	Mix          mix
	Shards       int
	Keys         int
	ValueBytes   int
	Distribution string
	Accounts     int
	// Clients are at work at once in each generator.
	Clients int
	// Rate is how many operations all generators together start in a second, whether or not earlier ones have
	// ended; 0 is a closed loop: each client starts one when its last has ended.
	Rate     float64
	Arrivals string

	WarmUp, Duration, Timeout time.Duration

	Seed uint64 // of the random numbers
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
	maxRate  = 10_000_000

	defaultClients     = 64
	defaultOpenClients = 512
)

// bind gives fs the flags that plain runs and scale have in common.
func (c *config) bind(fs *flag.FlagSet) {
	w := &c.work
	_ = w.Mix.Set("get=80,put=20")
	fs.Var(&w.Mix, "mix", "`operations` with their weights: "+strings.Join(operations(), ", "))
	fs.IntVar(&w.Shards, "shards", cache.DefaultShards, "`number` of shards")
	fs.IntVar(&c.replication, "rf", cache.DefaultReplicationFactor, "`number` of replicas of each shard")
	fs.IntVar(&w.Keys, "keys", 10_000, "`number` of keys")
	fs.IntVar(&w.ValueBytes, "value-bytes", 256, "`size` of a value, of random bytes")
	fs.StringVar(&w.Distribution, "dist", distUniform, "`distribution` of the keys: uniform, zipf, or local: uniform among the keys that the calling node has")
	fs.IntVar(&w.Accounts, "accounts", 1000, "`number` of accounts for transfers and sums")
	fs.IntVar(&w.Clients, "clients", 0, fmt.Sprintf("`number` of concurrent calls from each calling node; default: %d, with --rate %d", defaultClients, defaultOpenClients))
	fs.Float64Var(&w.Rate, "rate", 0, "open loop: `number` of operations that all nodes together start per second; 0 is a closed loop, in which each client starts one when its last has ended")
	fs.StringVar(&w.Arrivals, "arrivals", arrivalsPoisson, "`distribution` of the starts with --rate: poisson or even")
	fs.DurationVar(&w.WarmUp, "warmup", time.Second, "`duration` of the load before the measurement")
	fs.DurationVar(&w.Duration, "for", 10*time.Second, "`duration` of the measurement")
	fs.DurationVar(&w.Timeout, "timeout", 5*time.Second, "longest `duration` of a call; each call gets a random timeout between half of it and all of it")
	fs.IntVar(&c.repeat, "repeat", 1, "`number` of runs, each from empty directories")
	fs.StringVar(&c.json, "json", "", "`file` for the result")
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
	return nil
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
		{"value-bytes", w.ValueBytes, 0, 1 << 20},
		{"accounts", w.Accounts, 2, 1_000_000}, // all are read in one transaction
		{"clients", w.Clients, 1, 10_000},      // goroutines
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
	k.want(w.Keys >= scanSize || !w.Mix.has(opMultiGet, opMultiPut, opScan), "--keys is %d; batches and scans across primaries want at least %d", w.Keys, scanSize)
	k.want(w.Rate >= 0 && w.Rate <= maxRate, "--rate is %v; want 0 (closed loop) to %d", w.Rate, maxRate)
	k.oneOf("dist", w.Distribution, distUniform, distZipf, distLocal)
	k.oneOf("arrivals", w.Arrivals, arrivalsEven, arrivalsPoisson)
}

// parseRun parses the flags of a plain run.
func parseRun(args []string, stderr io.Writer) (config, error) {
	var c config
	fs := flag.NewFlagSet("loadgen", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&c.topology, "topology", topologySolo, "`placement` of the nodes: solo (one, no cluster), or processes")
	fs.IntVar(&c.nodes, "nodes", 0, "`number` of nodes; default: 1 with solo, else 3")
	fs.BoolVar(&c.allCall, "all-call", false, "all nodes make calls, not only the first")
	fs.BoolVar(&c.relaxed, "relaxed", false, "acknowledge writes before they are synced; for solo")
	fs.StringVar(&c.dir, "dir", "", "`directory` for the data directories, which are removed at the end; default: that of temporary files")
	fs.StringVar(&c.profile, "cpuprofile", "", "`file` for a CPU profile of the process with node-1 during the measurement of the last run")
	fs.StringVar(&c.background, "beside", "", "background `work` during the run: backup (backups on the first node), rebalance (one more node joins, receives its shards and leaves) or watch (the first node follows all changes), or several, separated by commas")
	c.bind(fs)
	if err := c.parse(fs, args); err != nil {
		return c, err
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
	k.want(!solo || c.nodes == 1, "--nodes is %d; solo is one node, processes may be more", c.nodes)
	k.want(!solo || !strings.Contains(c.background, backgroundRebalance), "--beside rebalance is for a cluster")
	k.want(solo || !c.relaxed, "--relaxed is for solo: a cluster answers a write when a majority has it on disk")
	c.check(&k)
	return c, k.err()
}

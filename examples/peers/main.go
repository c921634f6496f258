// Peers runs the same load on the cache and on the stores that an application might embed instead. It compares a cluster of three
// processes with etcd and NATS, and a standalone node with Badger and bbolt, and its indexed tables with SQLite. All writes are
// synced, and the systems take turns.
//
// It is a separate module, so that users of the cache do not depend on the other stores.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/childprocess"
)

// The systems.
const (
	cacheSystem  = "cache"
	etcdSystem   = "etcd"
	natsSystem   = "nats"
	badgerSystem = "badger"
	boltSystem   = "bbolt"
	sqliteSystem = "sqlite"
)

const maxReadCacheMiB = 1 << 20

// settings is what the flags say.
type settings struct {
	window, warmUp time.Duration // of a measurement
	repeats        int
	standalone     bool
	systems        []string
	dirs           []string // parents of the data
	keys           int      // 0 for the default of each setup
	shards         int      // of the cache; 0 = its default
	readCacheMiB   int64    // of a standalone cache; 0 = its default
	only           *regexp.Regexp
	details        bool
	readLeases     bool
	tls            bool
	// suite holds the flags for loadgen's named workloads. It is nil unless the workloads command was given.
	suite []string
	// script holds the arguments of the run command, or nil.
	script []string
	// tables and transfers say that the command of that name was given.
	tables, transfers bool
}

func main() {
	childprocess.Main(nodeCommand, serveNode)
	s, err := parse(os.Args[1:], os.Stderr)
	if err == flag.ErrHelp {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	exit(run(ctx, s, os.Stdout, os.Stderr))
}

func exit(err error) {
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func parse(args []string, out io.Writer) (settings, error) {
	var s settings
	flags := flag.NewFlagSet("peers", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.DurationVar(&s.window, "for", 5*time.Second, "duration of each measurement")
	flags.DurationVar(&s.warmUp, "warmup", time.Second, "duration of the warm-up before each measurement")
	flags.IntVar(&s.repeats, "repeat", 3, "number of runs; the systems alternate")
	flags.BoolVar(&s.standalone, "standalone", false, "compare a standalone node instead of a cluster")
	flags.BoolVar(&s.details, "details", false, "also print latency and CPU time")
	flags.BoolVar(&s.readLeases, "read-leases", false, "turn on read leases in the cache's cluster")
	flags.BoolVar(&s.tls, "tls", false, "connect the nodes of the cache and of etcd with mutual TLS")
	flags.IntVar(&s.keys, "keys", 0, "number of keys (default 100000; with -standalone, 250000 of 256 bytes and 75000 of 4 KiB)")
	flags.IntVar(&s.shards, "shards", 0, "number of shards of the cache (0 for its default)")
	flags.Int64Var(&s.readCacheMiB, "read-cache", 0, "with -standalone, the `MiB` of the cache's ReadCacheBytes (0 for its default)")
	flags.String("loadgen", "", "ignored: the load generator is built in")
	dirs := flags.String("dir", os.TempDir(), "comma-separated parent directories for the data, which is removed afterwards; each gets a table")
	only := flags.String("only", "", "run only the operations whose ID matches this regular expression, such as get, put-64 or scan-primary")
	systems := flags.String("systems", "", "comma-separated systems to measure (default cache,etcd,nats; with -standalone, cache,badger,bbolt)")
	flags.Usage = func() {
		fmt.Fprint(out, "Usage:\n  peers [flags]                                compare a cluster with etcd and NATS\n"+
			"  peers -standalone [flags]                    compare a standalone node with Badger and bbolt\n"+
			"  peers -systems NAME [flags] run FILL LOAD...  run loads, each a string of loadgen flags, and print JSON\n"+
			"  peers -systems NAME [flags] tables           measure indexed tables of cache or sqlite, and print JSON\n"+
			"  peers -systems NAME [flags] transfers        measure transfers of cache, etcd, sqlite or badger, and print JSON\n"+
			"  peers [-dir DIR] workloads [loadgen flags]   run loadgen's named workloads on etcd\n\nFlags:\n")
		flags.PrintDefaults()
	}
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	var err error
	if s.only, err = regexp.Compile(*only); err != nil {
		return s, fmt.Errorf("-only: %w", err)
	}
	if s.dirs, s.systems = strings.Split(*dirs, ","), s.knownSystems(); *systems != "" {
		s.systems = strings.Split(*systems, ",")
	}
	if flags.Arg(0) == "workloads" {
		s.suite = flags.Args()[1:]
	} else if flags.Arg(0) == "run" {
		s.script = flags.Args()[1:]
	} else if flags.Arg(0) == "tables" && flags.NArg() == 1 {
		s.tables = true
	} else if flags.Arg(0) == "transfers" && flags.NArg() == 1 {
		s.transfers = true
	} else if flags.NArg() > 0 {
		return s, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	return s, s.check()
}

func (s settings) knownSystems() []string {
	if s.standalone && s.transfers {
		return []string{cacheSystem, sqliteSystem, badgerSystem}
	}
	if s.transfers {
		return []string{cacheSystem, etcdSystem}
	}
	if s.standalone && s.tables {
		return []string{cacheSystem, sqliteSystem}
	}
	if s.tables {
		return []string{cacheSystem}
	}
	if s.standalone {
		return []string{cacheSystem, badgerSystem, boltSystem}
	}
	return []string{cacheSystem, etcdSystem, natsSystem}
}

func (s settings) check() error {
	oneRun := len(s.systems) == 1 && len(s.dirs) == 1
	if s.tables && !(oneRun && slices.Contains(s.knownSystems(), s.systems[0])) {
		return errors.New("tables needs one -dir, and -systems cache or -standalone -systems sqlite")
	}
	if s.transfers && !(oneRun && slices.Contains(s.knownSystems(), s.systems[0])) {
		return errors.New("transfers needs one -dir, and -systems cache or etcd, or -standalone with cache, sqlite or badger")
	}
	for i, name := range s.systems {
		if !slices.Contains(s.knownSystems(), name) || slices.Contains(s.systems[:i], name) {
			return fmt.Errorf("-systems: %q is unknown or repeated; use cache, etcd and nats, or -standalone with cache, badger and bbolt", name)
		}
	}
	for _, dir := range s.dirs {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return fmt.Errorf("-dir: %q is not a directory", dir)
		}
	}
	switch {
	case s.suite != nil && (s.standalone || len(s.dirs) > 1):
		return errors.New("workloads runs etcd in one directory; omit -standalone and give one -dir")
	case s.script != nil && (len(s.script) < 2 || len(s.systems) > 1 || len(s.dirs) > 1):
		return errors.New("run needs one of -systems, one -dir, the flags that fill the store and at least one load")
	case s.tls && s.suite == nil && slices.Contains(s.systems, natsSystem):
		return errors.New("-tls covers only the cache and etcd; add -systems cache,etcd")
	case s.window < 100*time.Millisecond || s.repeats < 1:
		return errors.New("-for must be at least 100ms, and -repeat at least 1")
	case s.shards < 0 || s.warmUp < 0 || s.keys < 0:
		return errors.New("-shards, -warmup and -keys must not be negative")
	case s.readCacheMiB < 0 || s.readCacheMiB > maxReadCacheMiB:
		return fmt.Errorf("-read-cache must be between 0 and %d", maxReadCacheMiB)
	case s.readCacheMiB > 0 && !s.standalone:
		return errors.New("-read-cache needs -standalone")
	case len(s.workloads()) == 0 && !s.tables && !s.transfers:
		return errors.New("-only matches no operation; the README lists their IDs")
	}
	return nil
}

// order returns the systems as a repeat has them: each begins in turn, so that none is
// always the one that comes after a certain other.
func (s settings) order(repeat int) []string {
	n := repeat % len(s.systems)
	return slices.Concat(s.systems[n:], s.systems[:n])
}

// run measures all systems in turn, as often as was asked for, and prints the table.
func run(ctx context.Context, s settings, out, progress io.Writer) error {
	if s.suite != nil {
		return measureWorkloads(ctx, s, out, progress)
	}
	if s.tables {
		return measureTables(ctx, s, out)
	}
	if s.transfers {
		return measureTransfers(ctx, s, out)
	}
	if s.script != nil {
		return runScript(ctx, s, out)
	}
	all := make(table)
	for repeat := range s.repeats {
		for _, at := range s.setups() {
			for _, system := range s.order(repeat) {
				fmt.Fprintf(progress, "repeat %d of %d: %s in %s, %d-byte values\n", repeat+1, s.repeats, system, at.dir, at.valueBytes)
				results, err := measureSystem(ctx, s, system, at)
				if err != nil {
					return fmt.Errorf("%s: %w", system, err)
				}
				for w, f := range results {
					c := cell{at, w, system}
					all[c] = append(all[c], f)
				}
			}
		}
	}
	all.print(out, s)
	return nil
}

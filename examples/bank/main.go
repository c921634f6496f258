// Command bank moves money between accounts while cluster nodes are killed, restarted and added, and checks that the total
// never changes.
//
//	go run ./examples/bank
//
// starts three nodes in this process, with temporary data directories. With --processes, each node is a separate process and is
// killed with SIGKILL. With --read-leases, the audits read under leases.
//
//	go run ./examples/bank --merchant
//
// sends every payment to one hot merchant account. The cluster grows from three to six nodes and then loses one. The summary has the
// payment rate of each phase. All nodes share this machine's CPUs and disk, so more nodes do not raise the rate.
//
//	go run ./examples/bank --report --archive bank-archive
//
// makes guarded payments with a daily limit on six nodes, while a 30-second report sums all accounts. It then checks the merchant's
// balance against the archive, and prints a cachectl history command that explains a customer's balance.
//
// The exit code is 0 if every audit was correct and every transfer was applied exactly once, 1 if not or if the run failed, and 2
// for an invalid flag.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// config is what the flags say.
type config struct {
	nodes, accounts, shards int
	duration                time.Duration
	processes, merchant     bool
	report                  bool
	archive                 string
	readLeases              bool
}

// hasMerchant reports whether customers pay a merchant instead of one another.
func (c config) hasMerchant() bool { return c.merchant || c.report }

const (
	exitFine   = 0
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	nodes().Main()
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// run is main without the process.
func run(args []string, stdout, stderr io.Writer) int {
	cfg, err := parse(args, stderr)
	if errors.Is(err, flag.ErrHelp) {
		return exitFine
	}
	if err != nil {
		fmt.Fprintln(stderr, "bank:", err)
		return exitUsage
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal ends the process at once.
	defer context.AfterFunc(ctx, stop)()
	if err := runBank(ctx, cfg, stdout); err != nil {
		fmt.Fprintln(stderr, "bank:", err)
		return exitFailed
	}
	return exitFine
}

func parse(args []string, stderr io.Writer) (cfg config, err error) {
	fs := flag.NewFlagSet("bank", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.IntVar(&cfg.nodes, "nodes", 3, "initial `number` of nodes; one more joins during the run, or three with --merchant")
	fs.IntVar(&cfg.accounts, "accounts", 1000, "`number` of customer accounts")
	fs.DurationVar(&cfg.duration, "for", 30*time.Second, "`duration` of the run, not counting cluster growth with --merchant")
	fs.IntVar(&cfg.shards, "shards", 12, "`number` of shards that the accounts are spread over")
	fs.BoolVar(&cfg.processes, "processes", false, "run each node as a separate process, and kill it with SIGKILL")
	fs.BoolVar(&cfg.merchant, "merchant", false, "send all payments to one hot account, grow the cluster, kill a node, and report the rate of each phase")
	fs.BoolVar(&cfg.report, "report", false, "make guarded payments during a report that takes --for, without faults; --nodes defaults to 6")
	fs.StringVar(&cfg.archive, "archive", "", "with --report, keep the continuous backup in this `directory`")
	fs.BoolVar(&cfg.readLeases, "read-leases", false, "turn on read leases, and audit often enough for the nodes to hold them")
	if err := fs.Parse(args); err != nil {
		return cfg, err
	}
	nodesGiven := false
	fs.Visit(func(f *flag.Flag) { nodesGiven = nodesGiven || f.Name == "nodes" })
	if cfg.report && !nodesGiven {
		cfg.nodes = reportNodes
	}
	if cfg.report && cfg.merchant {
		err = errors.New("specify --report or --merchant, not both")
	}
	if cfg.archive != "" && !cfg.report {
		err = errors.New("--archive needs --report")
	}
	for _, f := range []struct {
		name         string
		n, low, high int
	}{
		{"nodes", cfg.nodes, 3, 7}, // fewer cannot lose one
		{"accounts", cfg.accounts, 2, 100_000},
		{"shards", cfg.shards, 1, 120},
	} {
		if f.n < f.low || f.n > f.high {
			err = errors.Join(err, fmt.Errorf("--%s must be between %d and %d, got %d", f.name, f.low, f.high, f.n))
		}
	}
	if cfg.duration <= 0 {
		err = errors.Join(err, fmt.Errorf("--for must be positive, got %v", cfg.duration))
	}
	if cfg.merchant && cfg.shards < cfg.nodes {
		err = errors.Join(err, fmt.Errorf("--merchant needs at least as many --shards as --nodes (%d), so that the new nodes get replicas", cfg.nodes))
	}
	if fs.NArg() > 0 {
		err = errors.Join(err, fmt.Errorf("unexpected arguments %q", fs.Args()))
	}
	return cfg, err
}

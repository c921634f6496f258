// Package loadgen implements the loadgen command. [Measure] and [MeasureWorkloads] run the same workloads on other stores.
package loadgen

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

const (
	exitFine   = 0
	exitFailed = 1
	exitUsage  = 2
)

// Main is the main function of the command loadgen.
func Main() {
	nodes().Main()
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// usageError is an invalid command line.
type usageError struct{ error }

// run is main without the process.
func run(args []string, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal ends the process at once.
	defer context.AfterFunc(ctx, stop)()
	name := ""
	if len(args) > 0 && len(args[0]) > 0 && args[0][0] != '-' {
		name, args = args[0], args[1:]
	}
	var err error
	switch name {
	case "":
		err = commandRun(ctx, args, stdout, stderr)
	case "workloads":
		err = commandWorkloads(ctx, args, stdout, stderr)
	case "scale":
		err = commandScale(ctx, args, stdout, stderr)
	case "size":
		err = commandSize(ctx, args, stdout, stderr)
	case "latency":
		err = commandLatency(ctx, args, stdout, stderr)
	case "failover":
		err = commandFailover(ctx, args, stdout, stderr)
	case "compare":
		err = commandCompare(args, stdout, stderr)
	default:
		err = usageError{fmt.Errorf("unknown command %q; use workloads, scale, size, latency, failover or compare, or no command for a single run", name)}
	}
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return exitFine
	}
	fmt.Fprintln(stderr, "loadgen:", err)
	if errors.As(err, new(usageError)) {
		return exitUsage
	}
	return exitFailed
}

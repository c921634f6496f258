// Package server is the HTTP server that examples/server starts: its flags, routes, authentication and life cycle.
// Its subpackages hold the configuration file, the console, the logs and the webhooks.
package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/heapfloor"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
	"github.com/distributedcache/cache/internal/programs/server/mount"
)

const (
	exitStopped = 0
	exitFailed  = 1
	exitUsage   = 2
)

// Main runs the server with the arguments, environment and signals of the process, and exits the process.
func Main() {
	// Linux hands SIGTERM to the first thread, also while that waits for a file server which is down. So this thread stays idle.
	runtime.LockOSThread()
	for _, name := range unknownVariables(os.Environ()) {
		_, _ = fmt.Fprintf(os.Stderr, "cache_server: ignoring unknown variable %s; see --help for the settings\n", name)
	}
	signal.Ignore(syscall.SIGPIPE) // what reads stderr may end, or be started again as journald is
	if !isTerminal(os.Stderr) {
		signal.Ignore(syscall.SIGHUP) // scripts of logrotate send it; the logs notice by themselves that they were moved
	}
	heapfloor.Start(os.Getenv, os.DirFS("/"))
	code := make(chan int)
	go func() { code <- run(os.Args[1:], lookupSetting, os.Stderr) }()
	os.Exit(<-code)
}

// isTerminal reports whether w is a terminal, whose end is a reason to stop.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	stat, err := f.Stat()
	null, nullErr := os.Stat(os.DevNull)
	return err == nil && stat.Mode()&os.ModeCharDevice != 0 && (nullErr != nil || !os.SameFile(stat, null))
}

// run is main without the process: arguments and environment in, exit code
// out, errors and the log on stderr.
func run(args []string, lookupEnv func(string) (string, bool), stderr io.Writer) int {
	if len(args) == 1 && (args[0] == "--version" || args[0] == "-version") {
		// It is no setting: as one it could come from CACHE_VERSION, which deployments have for their own use.
		b := cache.ReadBuildInfo()
		return printResult(fmt.Sprintln("cache_server", b.Version, b.Go, b.Revision))
	}
	var cfg config
	from, err := cfg.parse(args, lookupEnv)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return printResult(usage())
	case err != nil:
		_, _ = fmt.Fprintf(stderr, "cache_server: %s\n", archiveurl.Redact(err.Error()))
		return exitUsage
	case cfg.check:
		return printCheck(&from, stderr)
	}
	cfg.origins, cfg.invocation = from.String(), newInvocation(os.Args[0], &from)
	book, err := cfg.openLogs(stderr)
	if err != nil {
		_ = book.Close() // the error is that of its files
		_, _ = fmt.Fprintf(stderr, "cache_server: --log-dir: %v\n", err)
		return exitFailed
	}
	defer func() { _ = book.Close() }()
	log := book.Logger()

	ends := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if isTerminal(stderr) {
		ends = append(ends, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), ends...)
	defer stop()
	// After the first signal the default action is back in place, so that a
	// second one ends a stop that hangs.
	defer context.AfterFunc(ctx, stop)()

	if cfg.recover != "" {
		if err := recoverData(ctx, cfg, log, os.Stdout); err != nil {
			log.Error("recovery failed", "error", err)
			return exitFailed
		}
		return exitStopped
	}
	from.logIneffective(log)
	if err := serve(ctx, cfg, book, func(ports) {}); err != nil {
		log.Error("stopped", "error", err)
		return exitFailed
	}
	log.Info("stopped")
	return exitStopped
}

// printResult writes what the user asked for to stdout, and returns the exit code.
func printResult(text string) int {
	if _, err := fmt.Print(text); err != nil {
		return exitFailed
	}
	return exitStopped
}

// openLogs opens the log. Without a place for its files it goes to stderr only, unless the place was
// asked for by name and is wrong.
func (c *config) openLogs(stderr io.Writer) (*logbook.Logs, error) {
	o := logbook.Options{
		Stderr: stderr, Level: c.logLevel, JSON: c.logFormat == "json",
		Dir: c.logDir, MaxBytes: int64(c.logMaxMB) << 20, MaxFiles: c.logFiles,
	}
	if c.recover != "" {
		o.Dir = "" // its report is all there is to say
	}
	book, err := logbook.Open(o)
	if err != nil && !c.given.logDir || errors.Is(err, mount.ErrHangs) {
		book.Logger().Warn("cannot open the log file, logging to stderr only; check --log-dir", "error", err)
		err = nil
	}
	return book, err
}

// recoverData fills the data directory with what is left of a cluster, and writes the report
// to out as JSON. There is one also if it fails. The options are those of a server that is started.
func recoverData(ctx context.Context, cfg config, log *slog.Logger, out io.Writer) error {
	lost, err := parseShards(cfg.acceptLost)
	if err = cmp.Or(err, cfg.checkFormerDataDir()); err != nil {
		return err
	}
	from := cache.Remains{Dirs: flagvalue.List(cfg.recover), AcceptLost: lost}
	if err := cfg.createKey(log, from.Dirs...); err != nil {
		return err
	}
	report, err := cache.Recover(ctx, from, cacheOptions(cfg, instruments.New(), log))
	enc := json.NewEncoder(out)
	enc.SetIndent("", "  ")
	if err = cmp.Or(err, enc.Encode(report)); err != nil {
		return fmt.Errorf("recover %s into %s: %w", cfg.recover, cfg.dataDir, err)
	}
	return nil
}

// parseShards reads a list of shards, separated by commas.
func parseShards(list string) (shards []int, err error) {
	for _, word := range flagvalue.List(list) {
		n, err := strconv.Atoi(word)
		if err != nil || n < 0 {
			return nil, fmt.Errorf("invalid shard %q; expected numbers such as 3,17", word)
		}
		shards = append(shards, n)
	}
	return shards, nil
}

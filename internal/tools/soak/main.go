// Command soak runs the tests that are too slow for CI. Each is in a row of one table (rows.go), and no row takes more than
// ten minutes. The directory .soak of the checkout records when each row last passed, so an interrupted run resumes.
//
//	soak [flags] oldest    runs the row that passed longest ago, again and again, until -hours have passed
//	soak [flags] pending   runs the rows that have not passed on this code
//	soak [flags] all       runs each row once
//	soak [flags] list      prints the rows and their last results
//	soak [flags] report    prints what the rows reported when they last passed, and which are waived
//
// A row that leaves tests out, for lack of a program or a permission, has not passed. The exit code is 1 if a row failed, if one
// left tests out and -waive does not name it, or if the run was interrupted.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := runCommand(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

func runCommand(ctx context.Context) error {
	only := flag.String("only", "", "run the rows whose name or package matches this regular `expression`")
	hours := flag.Float64("hours", 8, "`hours` after which oldest starts no further row")
	seed := flag.Uint64("seed", 0, "`seed` of the first row, which the next ones increment (default: random)")
	fuzzTime := flag.Duration("fuzztime", 10*time.Second, "`duration` for which each fuzz target runs")
	since := flag.String("since", "", "pending keeps the passes on this `commit` and later ones, unless code that the row uses has changed")
	waive := flag.String("waive", "", "`names` of the rows that may leave tests out, separated by spaces or commas")
	flag.Parse()

	rows, err := selectRows(allRows(), *only)
	if err != nil {
		return err
	}
	tree, err := openCheckout(ctx)
	if err != nil {
		return err
	}
	results, err := loadResults(tree.statePath("results.json"))
	if err != nil {
		return err
	}
	executor := &executor{checkout: tree, fuzzTime: *fuzzTime}
	s := &scheduler{rows: rows, results: results, seed: *seed, out: os.Stdout, revision: tree.revision, execute: executor.run}
	if s.waiver, err = parseWaiver(*waive, allRows()); err != nil {
		return err
	}
	if *since != "" {
		if s.fixes, err = tree.loadLateFixes(ctx, *since, rows); err != nil {
			return err
		}
	}
	switch {
	case flag.NArg() != 1:
	case flag.Arg(0) == "oldest":
		return s.runOldest(ctx, time.Now().Add(time.Duration(*hours*float64(time.Hour))))
	case flag.Arg(0) == "pending":
		return s.runPending(ctx)
	case flag.Arg(0) == "all":
		return s.runAll(ctx)
	case flag.Arg(0) == "list":
		return s.list(ctx)
	case flag.Arg(0) == "report":
		s.report()
		return nil
	}
	return errors.New("expected one of oldest, pending, all, list or report, after the flags")
}

// selectRows returns the rows whose name or package matches an expression.
func selectRows(rows []row, expression string) ([]row, error) {
	pattern, err := regexp.Compile(expression)
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	rows = slices.DeleteFunc(rows, func(r row) bool { return !pattern.MatchString(r.name) && !pattern.MatchString(r.pkg) })
	if len(rows) == 0 {
		return nil, fmt.Errorf("no row matches %q; \"go run ./internal/tools/soak list\" prints them", expression)
	}
	return rows, nil
}

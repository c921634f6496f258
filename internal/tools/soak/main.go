// Command soak runs the tests that need more than a plain "go test": fault campaigns with their sizes and seeds, upgrades from
// the previous release and comparisons with it, and the tests under an emulator. Each is a row of one table (rows.go).
//
//	soak [flags] all    runs each row once, or with -hours again and again with new seeds
//	soak [flags] list   prints the rows
//
// It keeps no state between runs. The output of a failed row stays in the directory .soak. A row fails if it skips a test for
// lack of a program or a permission. The exit code is 1 if a row failed or the run was interrupted.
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
	only := flag.String("only", "", "run the rows whose name, part or package matches this regular `expression`")
	hours := flag.Float64("hours", 0, "repeat the rows in random order, and start none after so many `hours`")
	seed := flag.Uint64("seed", 0, "`seed` of every row (default: a new one for each)")
	flag.Parse()

	rows, err := selectRows(allRows(), *only)
	if err != nil {
		return err
	}
	switch {
	case flag.NArg() == 1 && flag.Arg(0) == "list":
		for _, r := range rows {
			fmt.Printf("%-45s %-12s %s\n", r.name, r.part, r.pkg)
		}
		return nil
	case flag.NArg() != 1 || flag.Arg(0) != "all":
		return errors.New("expected all or list, after the flags")
	}
	e, err := newExecutor(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(e.scratch)
	r := runner{seed: *seed, out: os.Stdout, execute: e.run}
	if *hours > 0 {
		return r.runUntil(ctx, rows, time.Now().Add(time.Duration(*hours*float64(time.Hour))))
	}
	return r.runOnce(ctx, rows)
}

// selectRows returns the rows whose name, part or package matches an expression.
func selectRows(rows []row, expression string) ([]row, error) {
	pattern, err := regexp.Compile(expression)
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	rows = slices.DeleteFunc(rows, func(r row) bool { return !slices.ContainsFunc([]string{r.name, r.part, r.pkg}, pattern.MatchString) })
	if len(rows) == 0 {
		return nil, fmt.Errorf("no row matches %q; \"go run ./internal/tools/soak list\" prints them", expression)
	}
	return rows, nil
}

// Command perfreport measures the tables of docs/performance.md and writes them into that page. It runs the programs loadgen, peers,
// the server and Redis. "make performance" builds them and calls it.
//
//	perfreport -bin DIR [flags] [part...]
//
// The exit code is 1 if a run failed. The results of the other runs are still written.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// session holds the flags of one invocation.
type session struct {
	bin      string
	dir      string
	page     string
	machine  string
	duration time.Duration
	rounds   int
	keys     int
	out      io.Writer
}

func main() {
	s := &session{out: os.Stdout}
	flag.StringVar(&s.bin, "bin", "bin", "`directory` with loadgen, peers, server and redis-server")
	flag.StringVar(&s.dir, "dir", "/var/tmp", "parent `directory` for the data")
	flag.StringVar(&s.page, "page", "", "Markdown `file` whose tables are replaced")
	flag.StringVar(&s.machine, "machine", "", "`description` of the machine and the code, for the captions")
	flag.DurationVar(&s.duration, "for", 5*time.Second, "`duration` of a run; those for latency take twelve times as long")
	flag.IntVar(&s.rounds, "repeat", 3, "`number` of runs")
	flag.IntVar(&s.keys, "keys", 0, "`number` of keys, for a quick check (default: as the page says)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := s.run(ctx, s.parts(), flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "report:", err)
		os.Exit(1)
	}
}

// run measures the named parts, or all of them.
func (s *session) run(ctx context.Context, parts []part, names []string) error {
	if s.rounds < 1 || s.duration < 100*time.Millisecond {
		return errors.New("-for must be at least 100ms, and -repeat at least 1")
	}
	var known []string
	for _, p := range parts {
		known = append(known, p.name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("unknown part %q; choose from %v", name, known)
		}
	}
	var failures error
	for _, p := range parts {
		if ctx.Err() == nil && (len(names) == 0 || slices.Contains(names, p.name)) {
			failures = errors.Join(failures, s.measure(ctx, p))
		}
	}
	return failures
}

// measure runs the jobs of a part in turn, starting each round with a different one. It updates the page after every round.
func (s *session) measure(ctx context.Context, p part) (failures error) {
	var rounds []round
	var table string
	for n := range s.rounds {
		results := round{}
		for i := range p.jobs {
			j := p.jobs[(n+i)%len(p.jobs)]
			if err := s.runJob(ctx, p, j, results); err != nil {
				failure := fmt.Errorf("%s, round %d, %s: %w", p.name, n+1, j.name, err)
				fmt.Fprintln(s.out, "FAILED:", failure)
				failures = errors.Join(failures, failure)
			}
			if ctx.Err() != nil {
				return errors.Join(failures, ctx.Err())
			}
		}
		rounds = append(rounds, results)
		table = p.table(rounds) + fmt.Sprintf("\nRuns: %d of %.4g s each. %s\n", len(rounds), p.duration.Seconds(), s.machine)
		if s.page != "" && len(results) > 0 {
			failures = errors.Join(failures, updatePage(s.page, p.name, table))
		}
	}
	fmt.Fprintf(s.out, "\n%s\n", table)
	return failures
}

// runJob runs a job in a directory of its own, and with a timeout so that a job that hangs does not hold up the others.
func (s *session) runJob(ctx context.Context, p part, j job, results round) error {
	const setUpTimeout = 2 * time.Minute
	ctx, cancel := context.WithTimeout(ctx, setUpTimeout+p.fillTime+10*p.duration)
	defer cancel()
	dir, err := os.MkdirTemp(s.dir, "report-")
	if err != nil {
		return err
	}
	began := time.Now()
	err = j.run(ctx, dir, func(c cell, value float64) {
		results[c] = value
		fmt.Fprintf(s.out, "  %s | %s | %.2f\n", c.row, c.column, value)
	})
	fmt.Fprintf(s.out, "%s %s took %.0f s\n", time.Now().Format(time.TimeOnly), j.name, time.Since(began).Seconds())
	return errors.Join(err, os.RemoveAll(dir))
}

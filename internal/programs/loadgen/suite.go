package loadgen

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// suite is the configuration of loadgen workloads.
type suite struct {
	config
	presets []preset
	sizes   []int  // cluster sizes
	include string // result file of another system
}

// commandWorkloads is loadgen workloads. It starts one cluster for each column of the table and runs all workloads on it in
// sequence, as YCSB does.
func commandWorkloads(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	s, err := parseSuite(args, stderr)
	if err != nil {
		return err
	}
	included := &result{}
	if s.include != "" {
		if included, err = readResult(s.include); err != nil {
			return err
		}
	}
	r := newResult()
	for _, size := range s.sizes {
		if err == nil {
			err = s.collect(r, "", size, stderr, func(c *config, run func(measurer) error) error {
				return withCluster(ctx, c, nil, func(l *loaded) error {
					return run(func(c *config) (repeat, error) { return l.measureAndAudit(ctx, c) })
				})
			})
		}
	}
	if len(r.Runs) > 0 {
		r.Runs = append(r.Runs, included.Runs...)
		r.printWorkloads(stdout)
		err = errors.Join(err, r.write(s.json))
	}
	return err
}

func parseSuite(args []string, stderr io.Writer) (suite, error) {
	s := suite{presets: presets(), sizes: []int{1, 3, 6}}
	fs := flag.NewFlagSet("loadgen workloads", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.Var(flagvalue.Of(&s.sizes, parseSteps), "nodes", "comma-separated cluster `sizes`; 1 is a standalone node")
	fs.Func("only", "comma-separated `workloads` to run (default all but tpcc): "+strings.Join(presetNames(), ", "), func(list string) (err error) {
		s.presets, err = parsePresets(list)
		return err
	})
	fs.StringVar(&s.include, "include", "", "add the columns of this result `file`, for example one written by examples/peers")
	fs.StringVar(&s.dir, "dir", "", dirUsage)
	s.bindCommon(fs)
	if err := s.parse(fs, args); err != nil {
		return s, err
	}
	// The cluster is loaded once, with the data of all workloads.
	s.work.Distribution = distUniform
	for _, p := range s.presets {
		s.work.Mix = append(s.work.Mix, p.applyTo(s.work).Mix...)
	}
	var k checker
	s.check(&k)
	return s, k.err()
}

// measurer runs one workload on a store that is already loaded.
type measurer func(c *config) (repeat, error)

// collect adds two columns to r: a fresh and an aged store. withStore starts and loads a store, calls run, and removes the store.
func (s *suite) collect(r *result, system string, size int, progress io.Writer, withStore func(c *config, run func(measurer) error) error) error {
	for n := range 2 * s.repeat {
		base := s.config
		base.nodes, base.topology, base.work.Aged = size, topologyProcesses, n%2 == 1
		if size == 1 {
			base.topology = topologySolo
		}
		column := runs{System: system, Nodes: size, Aged: base.work.Aged}
		err := withStore(&base, func(measure measurer) error {
			for i, p := range s.presets {
				c := base
				c.work = p.applyTo(c.work)
				c.work.Seed = uint64(n/2*len(s.presets) + i)
				one, err := measure(&c)
				if err != nil {
					return fmt.Errorf("%s: %w", p.name, err)
				}
				fmt.Fprintf(progress, "%s: %s: %.0f per second, %s CPU seconds per 1,000\n", column.title(), p.name, one.All.PerSecond, figure(one.CPUPer1000))
				column.Workload = p.name
				r.add(column, one)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", column.title(), err)
		}
	}
	return nil
}

// find returns the runs of a workload in a column, or nil.
func (r *result) find(column, workload string) *runs {
	i := slices.IndexFunc(r.Runs, func(a runs) bool { return a.title() == column && a.Workload == workload })
	if i < 0 {
		return nil
	}
	return &r.Runs[i]
}

// add appends a repeat to the runs that like describes.
func (r *result) add(like runs, one repeat) {
	if r.find(like.title(), like.Workload) == nil {
		r.Runs = append(r.Runs, like)
	}
	a := r.find(like.title(), like.Workload)
	a.Repeats = append(a.Repeats, one)
}

// title returns the heading of the runs' column.
func (a *runs) title() string {
	title := plural(a.Nodes, "node", "nodes")
	if a.System != "" {
		title = a.System + ", " + title
	}
	if a.Aged {
		title += ", aged"
	}
	return title
}

// printWorkloads prints throughput and p99 latency as Markdown tables.
func (r *result) printWorkloads(out io.Writer) {
	var columns, rows []string
	for _, a := range r.Runs {
		if !slices.Contains(columns, a.title()) {
			columns = append(columns, a.title())
		}
		if !slices.Contains(rows, a.Workload) {
			rows = append(rows, a.Workload)
		}
	}
	fmt.Fprintln(out, r.Machine)
	for _, table := range []struct {
		caption string
		metric  metric
	}{{"Operations per second", metrics()[0]}, {"p99 latency in milliseconds", metrics()[2]}} {
		fmt.Fprintf(out, "\n%s:\n\n| Workload | %s |\n|---|%s\n", table.caption, strings.Join(columns, " | "), strings.Repeat("--:|", len(columns)))
		for _, row := range rows {
			fmt.Fprintf(out, "| `%s` |", row)
			for _, column := range columns {
				fmt.Fprintf(out, " %s |", r.find(column, row).cell(table.metric))
			}
			fmt.Fprintln(out)
		}
	}
	r.printWarnings(out)
}

// cell formats the geometric mean of a metric with three significant digits. a may be nil.
func (a *runs) cell(m metric) string {
	if a == nil {
		return "-"
	}
	mean := geometricMean(a.values("all", m))
	if !(mean >= 999.5) {
		return figure(mean)
	}
	unit := 10
	for mean/float64(unit) >= 1000 {
		unit *= 10
	}
	text := fmt.Sprint(int(mean/float64(unit)+0.5) * unit)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// printWarnings reports what makes the tables unreliable: failed calls and a busy machine.
func (r *result) printWarnings(out io.Writer) {
	busiest := &repeat{}
	fmt.Fprintln(out)
	for _, a := range r.Runs {
		for i := range a.Repeats {
			one := &a.Repeats[i]
			for _, kind := range slices.Sorted(maps.Keys(one.All.Errors)) {
				failed := one.All.Errors[kind]
				fmt.Fprintf(out, "%s on %s: %d calls failed as %s, such as: %s\n", a.Workload, a.title(), failed.Count, kind, failed.Sample)
			}
			if n := one.Stuck + one.Missed; n > 0 {
				fmt.Fprintf(out, "%s on %s: %d calls outlasted the measurement or never started\n", a.Workload, a.title(), n)
			}
			if one.OthersCPUs > busiest.OthersCPUs {
				busiest = one
			}
		}
	}
	busiest.printOthers(out)
}

package loadgen

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
)

// commandCompare is loadgen compare.
func commandCompare(args []string, stdout, stderr io.Writer) error {
	fs := flag.NewFlagSet("loadgen compare", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.Usage = func() { fmt.Fprintln(stderr, "usage: loadgen compare before.json after.json") }
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	if fs.NArg() != 2 {
		return usageError{fmt.Errorf("compare wants two files, before and after; got %d", fs.NArg())}
	}
	before, err := readResult(fs.Arg(0))
	if err != nil {
		return err
	}
	after, err := readResult(fs.Arg(1))
	if err != nil {
		return err
	}
	return compare(stdout, before, after)
}

// metric is a figure of one operation in one repeat. Of some more is better, of
// others less.
type metric struct {
	name string
	more bool
	of   func(r *repeat, o *outcome) float64
}

func metrics() []metric {
	return []metric{
		{"per second", true, func(_ *repeat, o *outcome) float64 { return o.PerSecond }},
		{"p50 ms", false, func(_ *repeat, o *outcome) float64 { return o.Latency.P50 }},
		{"p99 ms", false, func(_ *repeat, o *outcome) float64 { return o.Latency.P99 }},
		{"p99.9 ms", false, func(_ *repeat, o *outcome) float64 { return o.Latency.P999 }},
	}
}

// compare prints how runs of after relate to those of before.
func compare(out io.Writer, before, after *result) error {
	if len(before.Runs) != len(after.Runs) {
		return fmt.Errorf("one has %d runs and the other %d; compare two of a kind", len(before.Runs), len(after.Runs))
	}
	for _, r := range []*result{before, after} {
		fmt.Fprintf(out, "%s\n  commit %s, %s\n", strings.Join(r.Command, " "), cmp.Or(r.Revision, "unknown"), r.Machine)
	}
	if before.Machine != after.Machine {
		fmt.Fprintln(out, "THE MACHINES DIFFER")
	}
	fmt.Fprintf(out, "ratios after/before of geometric means, with %.0f %% confidence intervals (Welch's t-test on logarithms)\n", confidence*100)
	for i := range before.Runs {
		a, b := &before.Runs[i], &after.Runs[i]
		title := a.title()
		if a.Workload != "" {
			title += ", " + a.Workload
		}
		fmt.Fprintf(out, "\n%s; %d and %d repeats\n", title, len(a.Repeats), len(b.Repeats))
		if len(a.Repeats) < 2 || len(b.Repeats) < 2 {
			fmt.Fprintln(out, "no intervals: they need two repeats on each side (--repeat)")
		}
		compareRuns(out, a, b)
	}
	return nil
}

func compareRuns(out io.Writer, a, b *runs) {
	table := newTable(out)
	fmt.Fprintln(table, "operation\tfigure\tbefore\tafter\tratio\tinterval\tverdict\t")
	for _, name := range a.operations() {
		for _, m := range metrics() {
			compareRow(table, name, m, a.values(name, m), b.values(name, m))
		}
	}
	cpu := metric{"CPU s/1000", false, func(r *repeat, _ *outcome) float64 { return r.CPUPer1000 }}
	if x, y := a.values("all", cpu), b.values("all", cpu); geometricMean(x) > 0 && geometricMean(y) > 0 { // else the system does not tell
		compareRow(table, "all", cpu, x, y)
	}
	// Calls that did not do what they were to. There may be none, of which no ratio can be made.
	fmt.Fprintf(table, "all\tfailed, missed, stuck\t%d\t%d\t-\t-\t-\t\n", a.lost(), b.lost())
	_ = table.Flush()
}

// compareRow prints how a figure of both sides relates. Without a call that
// succeeded there is none, which says more than any ratio.
func compareRow(table io.Writer, op string, m metric, x, y []float64) {
	ratio, interval, verdict := "-", "-", "-"
	if r, ok := ratioOf(x, y); ok {
		ratio = fmt.Sprintf("%.3f", r.value)
		if r.known {
			interval, verdict = fmt.Sprintf("%.3f..%.3f", r.low, r.high), r.verdict(m.more)
		}
	}
	fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t\n", op, m.name, succeeded(x), succeeded(y), ratio, interval, verdict)
}

// succeeded returns the mean of a figure, or in how many repeats no call succeeded.
func succeeded(figures []float64) string {
	if mean := geometricMean(figures); mean > 0 {
		return figure(mean)
	}
	some := slices.DeleteFunc(slices.Clone(figures), func(v float64) bool { return !(v > 0) })
	return fmt.Sprintf("none succeeded in %d of %d", len(figures)-len(some), len(figures))
}

// lost returns how many calls of all repeats did not do what they were to.
func (a *runs) lost() (n int64) {
	for _, r := range a.Repeats {
		n += r.All.Failed + r.Missed + r.Stuck
	}
	return n
}

// verdict says what an interval shows.
func (r ratio) verdict(more bool) string {
	switch {
	case r.low <= 1 && r.high >= 1:
		return "no difference shown"
	case (r.value > 1) == more:
		return "better"
	default:
		return "worse"
	}
}

// operations returns the names of the operations of all repeats, and "all".
func (a *runs) operations() []string {
	done := map[string]bool{"all": true}
	for _, r := range a.Repeats {
		for _, o := range r.Ops {
			done[o.Name] = true
		}
	}
	return slices.DeleteFunc(append(operations(), "all"), func(name string) bool { return !done[name] })
}

// values returns a figure of every repeat, 0 where there was no such operation.
func (a *runs) values(name string, m metric) []float64 {
	all := make([]float64, len(a.Repeats))
	for i := range a.Repeats {
		r := &a.Repeats[i]
		for _, o := range append(slices.Clone(r.Ops), r.All) {
			if o.Name == name {
				all[i] = m.of(r, &o)
			}
		}
	}
	return all
}

package loadgen

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
)

// newTable aligns columns, which end with a tab each.
func newTable(out io.Writer) *tabwriter.Writer {
	return tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
}

// print prints all repeats of the only configuration.
func (r *result) print(out io.Writer) {
	all := &r.Runs[0]
	fmt.Fprintln(out, r.Machine)
	for i := range all.Repeats {
		fmt.Fprintln(out)
		if len(all.Repeats) > 1 {
			fmt.Fprintf(out, "repeat %d of %d\n", i+1, len(all.Repeats))
		}
		all.Repeats[i].print(out)
	}
	if len(all.Repeats) < 2 {
		return
	}
	fmt.Fprintf(out, "\nover %d repeats: geometric means (and the lowest and highest)\n", len(all.Repeats))
	table := newTable(out)
	fmt.Fprint(table, "operation\t")
	for _, m := range metrics() {
		fmt.Fprintf(table, "%s\t", m.name)
	}
	fmt.Fprintln(table)
	for _, name := range all.operations() {
		fmt.Fprintf(table, "%s\t", name)
		for _, m := range metrics() {
			v := all.values(name, m)
			fmt.Fprintf(table, "%s (%s..%s)\t", succeeded(v), figure(slices.Min(v)), figure(slices.Max(v)))
		}
		fmt.Fprintln(table)
	}
	_ = table.Flush()
}

func (r *repeat) print(out io.Writer) {
	table := newTable(out)
	fmt.Fprintln(table, "operation\tcount\tfailed\tper second\tp50 ms\tp90 ms\tp99 ms\tp99.9 ms\tmax ms\t")
	for _, o := range append(slices.Clone(r.Ops), r.All) {
		l := o.Latency
		fmt.Fprintf(table, "%s\t%d\t%d\t%.0f\t%s\t%s\t%s\t%s\t%s\t\n",
			o.Name, o.Count, o.Failed, o.PerSecond, figure(l.P50), figure(l.P90), figure(l.P99), figure(l.P999), figure(l.Max))
	}
	_ = table.Flush()
	fmt.Fprintf(out, "%.3f %% of all that were to start took less than %v and succeeded, and %.3f %% less than %v\n",
		100*r.All.Latency.Prompt, prompt, 100*r.All.Latency.InTime, goalLatency)
	for _, o := range r.Ops {
		for _, kind := range slices.Sorted(maps.Keys(o.Errors)) {
			fmt.Fprintf(out, "%s failed: %d %s, such as: %s\n", o.Name, o.Errors[kind].Count, kind, o.Errors[kind].Sample)
		}
	}
	if r.WritePause > 0 {
		fmt.Fprintf(out, "longest write pause: %s ms\n", figure(r.WritePause))
	}
	if r.Stuck > 0 {
		fmt.Fprintf(out, "STUCK: %d calls began before the measured time and ended behind it; nothing above has them\n", r.Stuck)
	}
	if r.Late > 0 {
		fmt.Fprintf(out, "%d calls started more than %v late; their latency counts from the intended start\n", r.Late, lateStart)
	}
	if r.Missed > 0 {
		fmt.Fprintf(out, "THE RATE WAS NOT KEPT: %d calls were missed, whose latencies would be longer than any here\n", r.Missed)
	}
	for _, line := range r.Background {
		fmt.Fprintln(out, "beside:", line)
	}
	var parts []string
	for _, p := range r.Processes {
		parts = append(parts, fmt.Sprintf("%s %.2f s, %d MiB", p.Node, p.CPUSeconds, p.RSSBytes>>20))
	}
	if len(parts) > 0 {
		fmt.Fprintf(out, "cost: %s CPU seconds per 1,000 operations, generators included (%s)\n", figure(r.CPUPer1000), strings.Join(parts, "; "))
	}
	r.printOthers(out)
	for _, node := range slices.Sorted(maps.Keys(r.Leaders)) {
		fmt.Fprintf(out, "%s leads %s\n", node, plural(r.Leaders[node], "shard", "shards"))
	}
	if a := r.Transfers; a != nil {
		verdict := "adds up"
		if !a.AddsUp {
			verdict = "WRONG"
		}
		fmt.Fprintf(out, "money: %d in %d accounts, %d transfers in the books, %d confirmed, %d unknown: %s\n",
			a.Books.Balance, a.Books.Accounts, a.Books.Sent, a.Confirmed, a.Unknown, verdict)
	}
}

// manyOthers is how many CPUs may be busy with other processes before that is worth a word.
const manyOthers = 0.1

func (r *repeat) printOthers(out io.Writer) {
	if r.OthersCPUs >= manyOthers {
		fmt.Fprintf(out, "THE MACHINE WAS BUSY: other processes, other virtual machines or the nodes of --beside had %.1f of its CPUs\n", r.OthersCPUs)
	}
}

func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// figure prints three significant digits, and none after the point that do not
// count.
func figure(x float64) string {
	if x >= 100 {
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%.3g", x)
}

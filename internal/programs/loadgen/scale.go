package loadgen

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// scaleConfig is what the flags of scale say.
type scaleConfig struct {
	config
	steps []int   // numbers of nodes, rising
	cpu   float64 // share of a CPU that each node is held to
	rows  []scaleRow
	// together loads all sizes at once instead of in turn.
	together bool
}

// scaleRow is one row of the table: a workload that is measured on every cluster size.
type scaleRow struct {
	name         string
	mix          mix
	distribution string
}

// scaleRows returns gets and puts, each routed and unrouted. --mix replaces the operations, and --dist the two kinds of caller.
// Reads come first, so that they do not pay for the compactions that writes leave behind.
func (c *scaleConfig) scaleRows(fs *flag.FlagSet) (rows []scaleRow) {
	if c.preset != "" {
		return []scaleRow{{c.preset, c.work.Mix, c.work.Distribution}}
	}
	mixes, distributions := []mix{{{opGet, 1}}, {{opPut, 1}}}, []string{distLocal, distUniform}
	if flagGiven(fs, "mix") {
		mixes = []mix{c.work.Mix}
	}
	if flagGiven(fs, "dist") {
		distributions = []string{c.work.Distribution}
	}
	callers := map[string]string{distLocal: "routed", distUniform: "unrouted", distZipf: "unrouted, zipf"}
	for _, m := range mixes {
		name := m.String()
		if len(m) == 1 {
			name = m[0].Operation
		}
		for _, d := range distributions {
			if d != distLocal || m.has(opGet, opStaleGet, opPut, opCAS, opGetPut) || len(distributions) == 1 { // only single keys are routed
				rows = append(rows, scaleRow{name + ", " + callers[d], m, d})
			}
		}
	}
	return rows
}

// parseSteps reads numbers of nodes, and returns them rising.
func parseSteps(text string) (steps []int, err error) {
	for part := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(part))
		if err != nil || n < 1 || n > maxNodes {
			return nil, fmt.Errorf("%q is not a node count; want 1 to %d", part, maxNodes)
		}
		steps = append(steps, n)
	}
	slices.Sort(steps)
	return slices.Compact(steps), nil
}

const (
	// spareCPU is left to the rest of the machine, and to this process.
	spareCPU = 0.1
	// memoryDir is where a Linux system has a file system in memory: a disk that all nodes share would be what is measured.
	memoryDir = "/dev/shm"
)

// commandScale is loadgen scale.
func commandScale(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	c, err := parseScale(args, stderr)
	if err != nil {
		return err
	}
	q, err := newQuotas(c.cpu)
	if err != nil {
		return fmt.Errorf("scale cannot hold nodes to the same share of CPU, and without that it would measure how many nodes fit on this machine.\n"+
			"It needs the right to make control groups with CPU quotas, as root has: %w", err)
	}
	defer func() { err = errors.Join(err, q.close()) }()
	r, err := c.measure(ctx, q, stderr)
	if len(r.Runs) > 0 {
		r.printScale(stdout, c.cpu)
		err = errors.Join(err, r.write(c.json))
	}
	return err
}

// measure starts one cluster for each size and repeat, and measures all rows on it. The sizes take turns, so that a change in the
// machine's speed does not look like a difference between them. Interrupted, it returns what was complete, with the error.
func (c *scaleConfig) measure(ctx context.Context, held *quotas, progress io.Writer) (*result, error) {
	if c.together {
		return c.measureTogether(ctx, held, progress)
	}
	r := newResult()
	for n := range c.repeat {
		for _, size := range c.steps {
			fmt.Fprintf(progress, "repeat %d of %d: %s\n", n+1, c.repeat, plural(size, "node", "nodes"))
			step := c.forNodes(size)
			err := withCluster(ctx, &step, held, func(l *loaded) error {
				for i, row := range c.rows {
					one := step
					one.work.Mix, one.work.Distribution, one.work.Seed = row.mix, row.distribution, uint64(n*len(c.rows)+i)
					if err := l.measureInto(ctx, r, &one, row.name); err != nil {
						return fmt.Errorf("%s: %w", row.name, err)
					}
				}
				return nil
			})
			if err != nil {
				return r, fmt.Errorf("%s: %w", plural(size, "node", "nodes"), err)
			}
		}
	}
	return r, nil
}

// forNodes returns the configuration of a step: as many clients, keys and
// accounts for each node, whatever their number.
func (c *scaleConfig) forNodes(n int) config {
	step := c.config
	step.nodes = n
	step.work.Keys *= n
	step.work.Accounts *= n
	step.work.Rate *= float64(n)
	return step
}

func parseScale(args []string, stderr io.Writer) (scaleConfig, error) {
	c := scaleConfig{steps: []int{1, 3, 5, 10}}
	c.topology, c.allCall = topologyProcesses, true
	fs := flag.NewFlagSet("loadgen scale", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.Var(flagvalue.Of(&c.steps, parseSteps), "nodes", "comma-separated cluster `sizes`")
	fs.Float64Var(&c.cpu, "cpu", 0, "CPU `quota` per node, in cores (default: the most that fits the machine)")
	fs.StringVar(&c.dir, "dir", memoryDir, "parent `directory` for the data, which is removed afterwards")
	fs.BoolVar(&c.together, "together", false, "load all sizes at the same time, so that changes in the machine's speed cancel out")
	only := regexp.MustCompile("")
	fs.Func("only", "measure only the rows whose name matches this `regexp`, such as ', routed'", func(text string) (err error) {
		only, err = regexp.Compile(text)
		return err
	})
	c.bind(fs)
	for _, name := range []string{"keys", "accounts", "rate"} {
		fs.Lookup(name).Usage += " (per node)"
	}
	fs.Lookup("mix").DefValue, fs.Lookup("dist").DefValue = "get, then put", "local (routed), then uniform (unrouted)"
	if err := c.parse(fs, args); err != nil {
		return c, err
	}
	c.rows = slices.DeleteFunc(c.scaleRows(fs), func(row scaleRow) bool { return !only.MatchString(row.name) })
	most := c.steps[len(c.steps)-1]
	running := most
	if c.together {
		for _, size := range c.steps[:len(c.steps)-1] {
			running += size
		}
	}
	least, room := float64(minQuota)/float64(quotaPeriod), float64(runtime.NumCPU())*(1-spareCPU)/float64(running)
	if !flagGiven(fs, "cpu") {
		c.cpu = min(room, 1)
	}
	var k checker
	k.want(c.cpu >= least && c.cpu <= room, "--cpu is %.3g; %d nodes on %d CPUs can be held to %.3g to %.3g each", c.cpu, running, runtime.NumCPU(), least, room)
	k.want(len(c.rows) > 0, "--only matches no row")
	c.check(&k)
	largest := c.forNodes(most)
	largest.check(&k)
	return c, k.err()
}

// printScale prints two Markdown tables: the rates with their fractions of linear growth, and the details of every measurement.
func (r *result) printScale(out io.Writer, share float64) {
	var rows, sizes []string
	for _, a := range r.Runs {
		if !slices.Contains(rows, a.Workload) {
			rows = append(rows, a.Workload)
		}
		if !slices.Contains(sizes, a.title()) {
			sizes = append(sizes, a.title())
		}
	}
	base, largest := r.Runs[0].Nodes, r.find(sizes[len(sizes)-1], rows[0]).Nodes
	if largest > replicated && slices.ContainsFunc(r.Runs, func(a runs) bool { return a.Nodes == replicated }) {
		base = replicated
	}
	fmt.Fprintf(out, "%s\nEach node is limited to %.3g of a CPU, including its load generator.\n\nOperations per second:\n\n", r.Machine, share)
	fmt.Fprintf(out, "| Operation | %s | %d to %d nodes, of linear |\n|---|%s\n", strings.Join(sizes, " | "), base, largest, strings.Repeat("--:|", len(sizes)+1))
	for _, row := range rows {
		fmt.Fprintf(out, "| %s |", row)
		for _, size := range sizes {
			fmt.Fprintf(out, " %s |", r.find(size, row).cell(metrics()[0]))
		}
		fmt.Fprintf(out, " %s |\n", r.linear(base, r.find(sizes[len(sizes)-1], row)))
	}
	fmt.Fprintf(out, "\nDetails:\n\n| Operation | Nodes | Of linear from %d | p50 ms | p99 ms | p99.9 ms | CPU s per 1,000 | Quota used | Failed |\n|---|%s\n",
		base, strings.Repeat("--:|", 8))
	for _, row := range rows {
		for _, size := range sizes {
			if a := r.find(size, row); a != nil {
				fmt.Fprintf(out, "| %s | %d | %s |", row, a.Nodes, r.linear(base, a))
				for _, m := range metrics()[1:] {
					fmt.Fprintf(out, " %s |", succeeded(a.values("all", m)))
				}
				cpu := geometricMean(a.values("all", metric{of: func(r *repeat, _ *outcome) float64 { return r.CPUPer1000 }}))
				used := geometricMean(a.values("all", metric{of: func(r *repeat, _ *outcome) float64 { return r.CPUs }}))
				fmt.Fprintf(out, " %s | %.0f%% | %d |\n", figure(cpu), 100*used/share/float64(a.Nodes), a.lost())
			}
		}
	}
	r.printWarnings(out)
}

// replicated is the smallest cluster in which every write is replicated as in a large one, and so the base for linear growth.
const replicated = 3

// linear returns which part of linear growth from a number of nodes came about,
// with a confidence interval if there are repeats.
func (r *result) linear(from int, to *runs) string {
	if to == nil { // the run was interrupted
		return "-"
	}
	perSecond := metrics()[0]
	for i := range r.Runs {
		base := &r.Runs[i]
		grown, ok := ratioOf(base.values("all", perSecond), to.values("all", perSecond))
		if base.Nodes != from || base.Workload != to.Workload || to.Nodes < from || !ok {
			continue
		}
		part := float64(from) / float64(to.Nodes)
		text := fmt.Sprintf("%.3f", grown.value*part)
		if grown.known && to.Nodes > from { // to itself it is 1 without a doubt
			text += fmt.Sprintf(" (%.3f..%.3f)", grown.low*part, grown.high*part)
		}
		return text
	}
	return "-"
}

package loadgen

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// drill is a run of loadgen size or latency: nodes with much data, which go through steps while the first one makes calls.
type drill struct {
	config
	steps []string
	out   io.Writer

	mu    sync.Mutex // protects the fields below
	peers []*peer    // the first is in this process
	named int        // nodes so far
}

// commandSize is loadgen size.
func commandSize(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	d := &drill{out: stdout}
	if err := d.parse(args, stderr); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if err := d.open(ctx); err != nil {
		return err
	}
	fmt.Fprintln(stdout, "step      seconds  calls/s  failed   p99 ms  p99.9 ms   max ms  no write ms  raft log MiB  disk MiB  memory MiB  written MiB  CPU s")
	for i, name := range d.steps {
		d.work.Seed = uint64(i)
		if err := d.step(ctx, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// open starts the nodes in a new directory, and fills them. close must follow, also after an error.
func (d *drill) open(ctx context.Context) (err error) {
	if d.dir, err = os.MkdirTemp(d.dir, "loadgen-"); err != nil {
		return err
	}
	if d.peers, err = openPeers(ctx, &d.config, d.dir, false); err != nil {
		return err
	}
	began := time.Now()
	if _, err := d.peers[0].Ask(ctx, request{Preload: &task{Work: d.work, OutOf: 1}}); err != nil {
		return err
	}
	fmt.Fprintf(d.out, "%s; filled in %.0f s\n", newResult().Machine, time.Since(began).Seconds())
	d.named = d.nodes
	return nil
}

func (d *drill) close() error { return errors.Join(closePeers(d.peers), os.RemoveAll(d.dir)) }

func (d *drill) parse(args []string, stderr io.Writer) error {
	fs := flag.NewFlagSet("loadgen size", flag.ContinueOnError)
	fs.SetOutput(stderr)
	names := slices.Sorted(maps.Keys(sizeSteps()))
	steps := fs.String("steps", "steady,away,replace,grow,grow,shrink,shrink,roll,backup,restore", "comma-separated `steps` to run in order: "+strings.Join(names, ", "))
	fs.IntVar(&d.nodes, "nodes", 3, "initial `number` of nodes; 1 is a standalone node")
	fs.StringVar(&d.dir, "dir", "", dirUsage)
	d.bind(fs)
	if err := d.config.parse(fs, args); err != nil {
		return err
	}
	var k checker
	if d.topology = topologyProcesses; d.nodes == 1 {
		d.topology = topologySolo
	}
	k.want(d.nodes == 1 || d.nodes >= 3 && d.nodes <= maxNodes, "--nodes is %d; want 1, or 3 to %d", d.nodes, maxNodes)
	k.want(d.repeat == 1 && d.json == "", "size has no --repeat and no --json")
	k.want(d.work.Distribution != distLocal, "size has no --dist local: its steps move the keys")
	d.steps = strings.Split(*steps, ",")
	nodes := d.nodes
	for i, name := range d.steps {
		k.oneOf("steps", name, names...)
		step := sizeSteps()[name]
		k.want(!step.cluster || min(nodes, nodes+step.adds) >= 3, "--steps has %s for %d nodes; it needs a cluster that keeps three", name, nodes)
		k.want(name != stepRestore || i == len(d.steps)-1 && slices.Contains(d.steps, backgroundBackup), "--steps has restore, which comes last and after backup")
		nodes += step.adds
	}
	d.check(&k)
	return k.err()
}

// step does a step under load, and prints what callers have noticed and the most that a node has used.
func (d *drill) step(ctx context.Context, name string) error {
	switch name {
	case stepCrash:
		return d.crash(ctx)
	case stepRestore:
		return d.restore(ctx)
	}
	began := time.Now()
	d.work.WarmUp = 0
	g := newGenerator(newTarget(d.peers[0].Cache, &d.work), &task{OutOf: 1})
	for i, c := range g.callers {
		g.callers[i] = drillCaller{c, d}
	}
	during, end := context.WithCancel(ctx)
	var beside sync.WaitGroup
	var sum *tally
	var used stepUsage
	beside.Go(func() { sum = g.run(during, window{began, began.Add(24 * time.Hour)}) })
	beside.Go(func() { used = d.watchUsage(during) })
	err := sizeSteps()[name].do(d, ctx)
	end()
	beside.Wait()
	took := time.Since(began)
	all := summarize(sum, &workload{Duration: took}, cost{}).All
	fmt.Fprintf(d.out, "%-8s %8.0f %8.0f %7d %8s %9s %8s %12d %13d %9d %11d %12d %6.0f\n", name, took.Seconds(), all.PerSecond, all.Failed,
		figure(all.Latency.P99), figure(all.Latency.P999), figure(all.Latency.Max), sum.WritePause.Milliseconds(),
		used.raftLog>>20, used.disk>>20, used.memory>>20, used.written>>20, used.cpu.Seconds())
	for _, kind := range slices.Sorted(maps.Keys(all.Errors)) {
		fmt.Fprintf(d.out, "  failed: %d %s, such as: %s\n", all.Errors[kind].Count, kind, all.Errors[kind].Sample)
	}
	return errors.Join(err, ctx.Err())
}

func (d *drill) running() []*peer {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.peers)
}

// drillCaller lets calls finish when their step ends, so that they do not fail for that.
type drillCaller struct {
	caller
	d *drill
}

func (c drillCaller) call(ctx context.Context, operation string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.d.work.Timeout)
	defer cancel()
	return c.caller.call(ctx, operation)
}

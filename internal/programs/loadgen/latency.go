package loadgen

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
)

// latencySteps returns the steps of loadgen latency. Each measures one run on the first node.
func latencySteps() map[string]func(*drill, context.Context) (repeat, error) {
	return map[string]func(*drill, context.Context) (repeat, error){
		"steady":         func(d *drill, ctx context.Context) (repeat, error) { return d.measure(ctx, &d.work) },
		"highest":        func(d *drill, ctx context.Context) (repeat, error) { return measureHighestRate(ctx, d.work, d.measure) },
		backgroundBackup: (*drill).measureDuringBackups,
		"replace":        (*drill).measureDuringReplacement,
	}
}

// commandLatency is loadgen latency.
func commandLatency(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	d := &drill{out: stdout}
	if err := d.parseLatency(args, stderr); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if err := d.open(ctx); err != nil {
		return err
	}
	if err := d.admin().TransferLeader(ctx, 0, d.peers[0].ID); err != nil {
		return err
	}
	fmt.Fprintln(stdout, "step     calls/s  failed   p50 ms   p99 ms  p99.9 ms   max ms  within 100 ms")
	r := newResult()
	for i, name := range d.steps {
		d.work.Seed = uint64(i)
		awaitQuiet(ctx, d.pids())
		one, err := latencySteps()[name](d, ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		l := one.All.Latency
		fmt.Fprintf(stdout, "%-8s %7.0f %7d %8s %8s %9s %8s %13.3f%%  %s\n", name, one.All.PerSecond, one.All.Failed,
			figure(l.P50), figure(l.P99), figure(l.P999), figure(l.Max), 100*l.InTime, strings.Join(one.Background, "; "))
		r.Runs = append(r.Runs, runs{Workload: name, Nodes: d.nodes, Repeats: []repeat{one}})
		if err := r.write(d.json); err != nil {
			return err
		}
	}
	return nil
}

func (d *drill) parseLatency(args []string, stderr io.Writer) error {
	fs := flag.NewFlagSet("loadgen latency", flag.ContinueOnError)
	fs.SetOutput(stderr)
	names := slices.Sorted(maps.Keys(latencySteps()))
	steps := fs.String("steps", "steady,highest,backup,replace", "comma-separated `steps` to run in order: "+strings.Join(names, ", "))
	fs.StringVar(&d.dir, "dir", "", dirUsage)
	d.bind(fs)
	if err := d.config.parse(fs, args); err != nil {
		return err
	}
	d.topology, d.nodes, d.steps = topologyProcesses, replicated, strings.Split(*steps, ",")
	var k checker
	k.want(d.work.Rate > 0, "latency needs --rate")
	k.want(d.repeat == 1, "latency has no --repeat")
	k.want(d.work.Distribution != distLocal, "latency has no --dist local")
	for _, name := range d.steps {
		k.oneOf("steps", name, names...)
	}
	d.check(&k)
	return k.err()
}

func (d *drill) measure(ctx context.Context, w *workload) (repeat, error) {
	return measureStore(ctx, d.running()[0].Cache, nil, w)
}

func (d *drill) pids() (pids []int) {
	for _, p := range d.running() {
		pids = append(pids, p.PID)
	}
	return pids
}

// awaitQuiet returns once the processes have finished the compactions that earlier writes have left, or after a while. The latency
// at a fixed rate would otherwise depend on how fast the store was filled.
func awaitQuiet(ctx context.Context, pids []int) {
	const quietCPUs, interval, maxWait = 0.2, 500 * time.Millisecond, 2 * time.Minute
	for began := time.Now(); time.Since(began) < maxWait; {
		now := time.Now()
		if used := costOf(ctx, pids, window{now, now.Add(interval)}); used.cpu() < quietCPUs*interval.Seconds() {
			return
		}
	}
}

// measureDuringBackups takes one backup after the other.
func (d *drill) measureDuringBackups(ctx context.Context) (repeat, error) {
	from := time.Now().Add(d.work.WarmUp)
	c := config{background: backgroundBackup}
	done := make(chan []string, 1)
	go func() { done <- runBackground(ctx, &c, d.dir, d.running()[0], window{from, from.Add(d.work.Duration)}) }()
	one, err := d.measure(ctx, &d.work)
	one.Background = <-done
	if i := slices.IndexFunc(one.Background, func(line string) bool { return strings.Contains(line, " failed: ") }); i >= 0 {
		err = errors.Join(err, errors.New(one.Background[i]))
	}
	return one, err
}

// maxReplacement bounds the measurement of a replacement.
const maxReplacement = 24 * time.Hour

// measureDuringReplacement kills a node when the measurement begins. It measures until another has taken its place, and at least
// for the usual duration. The dead node's files are deleted only afterward, because a failed machine shares no disk with the others.
func (d *drill) measureDuringReplacement(ctx context.Context) (repeat, error) {
	w := d.work
	w.end = new(atomic.Pointer[time.Time])
	generator := newGenerator(newTarget(d.running()[0].Cache, &w), &task{OutOf: 1})
	runtime.GC()
	from := time.Now().Add(w.WarmUp)
	var sum *tally
	var calling sync.WaitGroup
	calling.Go(func() { sum = generator.run(ctx, window{from, from.Add(maxReplacement)}) })

	backoff.Sleep(ctx, time.Until(from))
	dir, err := d.removeOldest(ctx)
	if err == nil {
		err = d.grow(ctx)
	}
	took := time.Since(from)
	backoff.Sleep(ctx, w.Duration-took)
	w.end.Store(new(time.Now()))
	calling.Wait()

	w.Duration = w.end.Load().Sub(from)
	one := summarize(sum, &w, cost{})
	one.Background = []string{fmt.Sprintf("the replacement took %.0f s", took.Seconds())}
	return one, errors.Join(err, ctx.Err(), os.RemoveAll(dir))
}

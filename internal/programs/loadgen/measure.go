package loadgen

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache"
)

// Measure loads data into any store, runs a workload on it and returns the contents of a result file. args are loadgen flags.
// The store only needs the methods that the workload calls. pids are the processes whose CPU time is counted.
func Measure(ctx context.Context, store cache.Store, pids []int, args ...string) ([]byte, error) {
	if err := Preload(ctx, store, args...); err != nil {
		return nil, err
	}
	return MeasureLoaded(ctx, store, pids, args...)
}

// Preload writes the data that the workload in args needs. It is the first half of [Measure].
func Preload(ctx context.Context, store cache.Store, args ...string) error {
	c, err := parseRun(args, io.Discard)
	if err != nil {
		return err
	}
	return newTarget(store, &c.work).preload(ctx, &task{OutOf: 1})
}

// MeasureLoaded is [Measure] for a store that [Preload] has filled, so that several workloads can share the data. With --rate and
// --highest-rate, it runs the step highest of "loadgen latency".
func MeasureLoaded(ctx context.Context, store cache.Store, pids []int, args ...string) ([]byte, error) {
	const highestRate = "--highest-rate"
	c, err := parseRun(slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == highestRate }), io.Discard)
	if err != nil {
		return nil, err
	}
	measure := func(ctx context.Context, w *workload) (repeat, error) { return measureStore(ctx, store, pids, w) }
	if c.work.Rate > 0 {
		awaitQuiet(ctx, pids)
	}
	var one repeat
	switch {
	case !slices.Contains(args, highestRate):
		one, err = measure(ctx, &c.work)
	case c.work.Rate == 0:
		err = errors.New(highestRate + " needs --rate")
	default:
		one, err = measureHighestRate(ctx, c.work, measure)
	}
	if err != nil {
		return nil, err
	}
	r := newResult()
	r.Runs = []runs{{Nodes: len(pids), Repeats: []repeat{one}}}
	return json.Marshal(r)
}

// System is another store that [MeasureWorkloads] can measure.
type System struct {
	Name  string
	Nodes int
	// With starts an empty store, calls use with it and with the processes whose CPU time is counted, and removes it.
	With func(use func(store cache.Store, pids []int) error) error
}

// MeasureWorkloads runs the named workloads on a fresh and on an aged instance of another system. args are flags of "loadgen
// workloads". It prints the tables to out and honors --json; "loadgen workloads --include" reads that file.
func MeasureWorkloads(ctx context.Context, system System, out, progress io.Writer, args ...string) error {
	s, err := parseSuite(args, progress)
	if err != nil {
		return err
	}
	r := newResult()
	err = s.collect(r, system.Name, system.Nodes, progress, func(c *config, run func(measurer) error) error {
		return system.With(func(store cache.Store, pids []int) error {
			if err := newTarget(store, &c.work).preload(ctx, &task{OutOf: 1}); err != nil {
				return err
			}
			return run(func(c *config) (repeat, error) { return measureStore(ctx, store, pids, &c.work) })
		})
	})
	if err != nil {
		return err
	}
	r.printWorkloads(out)
	return r.write(s.json)
}

// measureStore runs a workload from this process on a store that is already loaded.
func measureStore(ctx context.Context, store cache.Store, pids []int, w *workload) (repeat, error) {
	t := newTarget(store, w)
	runtime.GC() // collect the garbage of the preload
	from := time.Now().Add(w.WarmUp)
	during := window{from, from.Add(w.Duration)}
	var used cost
	var beside sync.WaitGroup
	beside.Go(func() { used = costOf(ctx, pids, during) })
	sum := newGenerator(t, &task{OutOf: 1}).run(ctx, during)
	beside.Wait()
	return summarize(sum, w, used), ctx.Err()
}

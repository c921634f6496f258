package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
)

const (
	tableClients = 64
	tableRows    = 100_000
	// turns is how often a call and its baseline alternate, so that changes in the machine's speed affect both.
	turns = 5
)

// tableResult is a line that the commands tables and transfers print.
type tableResult struct {
	ID       string    `json:"id"`
	Call     callCosts `json:"call"`
	Baseline callCosts `json:"baseline,omitzero"`
}

// callCosts describes the calls of one kind.
type callCosts struct {
	PerSecond float64 `json:"per_second"`
	CPU       float64 `json:"cpu_microseconds"` // of all processes, for each call
}

// usage sums up the turns of one kind of call.
type usage struct {
	calls      int64
	elapsed    time.Duration
	cpuSeconds float64
}

func (u usage) costs() callCosts {
	return callCosts{PerSecond: float64(u.calls) / u.elapsed.Seconds(), CPU: 1e6 * u.cpuSeconds / float64(u.calls)}
}

// tableCall is one call of a client.
type tableCall func(context.Context) error

// tableRun is the tables command on one system.
type tableRun struct {
	settings
	store    paymentStore
	pids     []int
	out      io.Writer
	clients  int // of the next measurement
	inserted atomic.Int64
}

// measureTables is the tables command. It compares calls that use indexes with those that do not.
func measureTables(ctx context.Context, s settings, out io.Writer) error {
	r := &tableRun{settings: s, pids: []int{os.Getpid()}, out: out}
	if s.systems[0] != sqliteSystem {
		return withSystem(ctx, s, cacheSystem, s.dirs[0], func(cache.Store) error { return nil }, func(store cache.Store, pids []int) (err error) {
			if r.store, err = newCachePayments(store); err != nil {
				return err
			}
			r.pids = pids
			return r.run(ctx)
		})
	}
	return withSQLite(s, func(sqlite *sqlitePayments) error {
		r.store = sqlite
		return r.run(ctx)
	})
}

func (r *tableRun) run(ctx context.Context) error {
	rows := max(int64(cmp.Or(r.keys, tableRows)), 2*pageRows)
	if err := errors.Join(r.store.fill(ctx, rows), r.warmCaches(ctx, rows)); err != nil {
		return fmt.Errorf("fill the table: %w", err)
	}
	r.inserted.Store(rows)
	reading := func(read func(context.Context, int64) error) tableCall {
		return func(ctx context.Context) error { return read(ctx, rand.Int64N(rows-pageRows)) }
	}
	for _, pair := range []struct {
		id       string
		clients  int
		call     tableCall
		baseline tableCall
	}{
		{"lookup", tableClients, reading(r.store.lookup), reading(r.store.get)},
		{"page", tableClients, reading(r.store.page), reading(r.store.getPage)},
		{"insert-1", 1, r.inserting(r.store.insert), r.inserting(r.store.insertPlain)},
		{"insert-64", tableClients, r.inserting(r.store.insert), r.inserting(r.store.insertPlain)},
	} {
		r.clients = pair.clients
		if err := r.compare(ctx, pair.id, pair.call, pair.baseline); err != nil {
			return fmt.Errorf("%s: %w", pair.id, err)
		}
	}
	if p, builds := r.store.(*cachePayments); builds && r.only.MatchString("build") {
		return r.compareBuild(ctx, p)
	}
	return nil
}

// warmCaches looks each row up once.
func (r *tableRun) warmCaches(ctx context.Context, rows int64) error {
	var clients errgroup.Group
	for first := range int64(tableClients) {
		clients.Go(func() (err error) {
			for n := first; n < rows && err == nil; n += tableClients {
				err = r.store.lookup(ctx, n)
			}
			return err
		})
	}
	return clients.Wait()
}

func (r *tableRun) inserting(insert func(context.Context, int64) error) tableCall {
	return func(ctx context.Context) error { return insert(ctx, r.inserted.Add(1)) }
}

// compare measures a call and its baseline in turn.
func (r *tableRun) compare(ctx context.Context, id string, call, baseline tableCall) error {
	if !r.only.MatchString(id) {
		return nil
	}
	var own, other, warmUp usage
	err := errors.Join(r.measure(ctx, call, r.warmUp, &warmUp), r.measure(ctx, baseline, r.warmUp, &warmUp))
	for turn := 0; turn < turns && err == nil; turn++ {
		err = errors.Join(r.measure(ctx, call, r.window/turns, &own), r.measure(ctx, baseline, r.window/turns, &other))
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(r.out).Encode(tableResult{ID: id, Call: own.costs(), Baseline: other.costs()})
}

// compareBuild measures inserts while a fourth index is being built, in turn with inserts while there is none.
func (r *tableRun) compareBuild(ctx context.Context, p *cachePayments) error {
	var during, without usage
	r.clients = tableClients
	insert := r.inserting(p.insert)
	err := p.declareFourthIndex()
	for turn := 0; turn < turns && err == nil; turn++ {
		if err := r.measure(ctx, insert, r.window/turns, &without); err != nil {
			return err
		}
		building, stop := context.WithCancel(ctx)
		var builder errgroup.Group
		builder.Go(func() error { return buildUntilStopped(building, p) })
		err = r.measure(ctx, insert, r.window/turns, &during)
		stop()
		err = errors.Join(err, builder.Wait(), dropFourthIndex(ctx, p))
	}
	if err != nil {
		return fmt.Errorf("build: %w", err)
	}
	return json.NewEncoder(r.out).Encode(tableResult{ID: "build", Call: during.costs(), Baseline: without.costs()})
}

// buildUntilStopped starts again if the table is so small that a build ends early.
func buildUntilStopped(ctx context.Context, p *cachePayments) (err error) {
	for err == nil {
		if err = p.indexed.Build(ctx); err == nil {
			err = dropFourthIndex(ctx, p)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func dropFourthIndex(ctx context.Context, p *cachePayments) error {
	if err := p.indexed.Drop(ctx, "amount"); !errors.Is(err, cache.ErrNotFound) {
		return err
	}
	return nil
}

// measure has each client make calls for a time, and at least one.
func (r *tableRun) measure(ctx context.Context, call tableCall, d time.Duration, total *usage) error {
	cpuBefore, began := r.cpuSeconds(), time.Now()
	var calls atomic.Int64
	var clients errgroup.Group
	for range r.clients {
		clients.Go(func() error {
			for made := int64(1); ; made++ {
				if err := call(ctx); err != nil || time.Since(began) >= d {
					calls.Add(made)
					return err
				}
			}
		})
	}
	err := clients.Wait()
	total.calls += calls.Load()
	total.elapsed += time.Since(began)
	total.cpuSeconds += r.cpuSeconds() - cpuBefore
	return err
}

// cpuSeconds returns the CPU time of the system's processes, or 0 where there is no /proc.
func (r *tableRun) cpuSeconds() (sum float64) {
	for _, pid := range r.pids {
		if process, err := procfs.NewProc(pid); err == nil {
			stat, _ := process.Stat() // zero if the process has just ended
			sum += stat.CPUTime()
		}
	}
	return sum
}

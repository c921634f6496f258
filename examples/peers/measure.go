package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/loadgen"
)

// figures are the results of a workload.
type figures struct {
	perSecond  float64
	p50, p99   float64 // milliseconds
	cpuPer1000 float64 // seconds of all processes
}

// measureSystem starts a system, fills it once, runs the selected workloads on it and removes it.
func measureSystem(ctx context.Context, s settings, system string, at setup) (map[workload]figures, error) {
	var tasks []task
	var ops []string
	for _, w := range s.workloads() {
		if t := s.task(w, system); t.can() {
			tasks, ops = append(tasks, t), append(ops, t.op)
		}
	}
	if len(tasks) == 0 {
		return nil, nil
	}
	defer debug.FreeOSMemory() // the next system runs in this process too
	common := []string{"--keys", strconv.Itoa(at.keys), "--value-bytes", strconv.Itoa(at.valueBytes),
		"--warmup", s.warmUp.String(), "--for", s.window.String(), "--timeout", "10s"}
	fill := func(store cache.Store) error {
		return loadgen.Preload(ctx, store, append(common, "--mix", strings.Join(ops, ","))...)
	}
	done := map[task]figures{}
	run := func(store cache.Store, pids []int) error {
		for _, t := range tasks {
			if _, ok := done[t]; ok {
				continue
			}
			if batcher, ok := store.(interface{ expectWriters(int) }); ok {
				batcher.expectWriters(t.clients)
			}
			text, err := loadgen.MeasureLoaded(ctx, store, pids, append(common, "--mix", t.op, "--clients", strconv.Itoa(t.clients))...)
			if err == nil {
				done[t], err = parseReport(text)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", t.op, err)
			}
		}
		return nil
	}
	err := withSystem(ctx, s, system, at.dir, fill, run)
	results := map[workload]figures{}
	for _, w := range s.workloads() {
		if f, ok := done[s.task(w, system)]; ok {
			results[w] = f
		}
	}
	return results, err
}

// withSystem starts a system in a directory, fills it, calls use and removes it.
func withSystem(ctx context.Context, s settings, system, dir string, fill func(cache.Store) error, use func(cache.Store, []int) error) error {
	if s.standalone {
		return withStandalone(ctx, s, system, dir, fill, func(store cache.Store) error { return use(store, []int{os.Getpid()}) })
	}
	return withCluster(ctx, s, system, dir, func(store cache.Store, pids []int) error {
		if err := fill(store); err != nil {
			return err
		}
		return use(store, pids)
	})
}

// report is what is needed of a result file of the load generator.
type report struct {
	Runs []struct {
		Repeats []struct {
			All struct {
				Count     int64   `json:"count"`
				Failed    int64   `json:"failed"`
				PerSecond float64 `json:"per_second"`
				Latency   struct {
					P50 float64 `json:"p50_ms"`
					P99 float64 `json:"p99_ms"`
				} `json:"latency"`
			} `json:"all"`
			CPUPer1000 float64 `json:"cpu_seconds_per_1000"`
		} `json:"repeats"`
	} `json:"runs"`
}

// parseReport takes the figures of the only run of a result file.
func parseReport(text []byte) (figures, error) {
	var r report
	if err := json.Unmarshal(text, &r); err != nil {
		return figures{}, err
	}
	if len(r.Runs) != 1 || len(r.Runs[0].Repeats) != 1 {
		return figures{}, fmt.Errorf("a result of %d runs", len(r.Runs))
	}
	one := r.Runs[0].Repeats[0]
	if one.All.Count == 0 || one.All.Failed > 0 {
		return figures{}, fmt.Errorf("%d calls succeeded and %d failed", one.All.Count, one.All.Failed)
	}
	return figures{one.All.PerSecond, one.All.Latency.P50, one.All.Latency.P99, one.CPUPer1000}, nil
}

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
)

// figures are the results of a workload.
type figures struct {
	perSecond  float64
	p50, p99   float64 // milliseconds
	cpuPer1000 float64 // seconds of all processes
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

// measureCache measures the cache by its own load generator, which is in the first of
// the three processes too and starts them anew.
func measureCache(ctx context.Context, s settings, t task) (figures, error) {
	dir, err := os.MkdirTemp(s.dir, "peers-")
	if err != nil {
		return figures{}, err
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "result.json")
	args := append(t.flags(s.window), "--topology", "processes", "--nodes", strconv.Itoa(nodes), "--dir", dir, "--json", file)
	if s.shards > 0 {
		args = append(args, "--shards", strconv.Itoa(s.shards))
	}
	cmd := exec.CommandContext(ctx, s.loadgen, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	if text, err := cmd.CombinedOutput(); err != nil {
		return figures{}, fmt.Errorf("%w\n%s", err, text)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return figures{}, err
	}
	return parseReport(text)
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

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// result is what the page needs of a loadgen result file.
type result struct {
	Runs []run `json:"runs"`
}

// run is one workload on one cluster.
type run struct {
	Workload string `json:"workload"`
	Nodes    int    `json:"nodes"`
	Repeats  [1]struct {
		WritePause float64 `json:"longest_write_pause_ms"`
		All        struct {
			PerSecond float64         `json:"per_second"`
			Failed    int64           `json:"failed"`
			Errors    json.RawMessage `json:"errors"`
			Latency   struct {
				P50    float64 `json:"p50_ms"`
				P99    float64 `json:"p99_ms"`
				P999   float64 `json:"p99_9_ms"`
				InTime float64 `json:"under_100_ms"`
			} `json:"latency"`
		} `json:"all"`
	} `json:"repeats"`
}

// eachRun calls use for the runs of a result.
func eachRun(text []byte, use func(run) error) error {
	var r result
	err := json.Unmarshal(text, &r)
	for _, one := range r.Runs {
		err = errors.Join(err, use(one))
	}
	return err
}

// ifClean calls use if all calls of a run succeeded, and otherwise returns an error.
func (r run) ifClean(use func()) error {
	if all := r.Repeats[0].All; all.Failed > 0 || all.PerSecond == 0 {
		return fmt.Errorf("%.0f calls per second succeeded, and %d failed: %s", all.PerSecond, all.Failed, all.Errors)
	}
	use()
	return nil
}

func (s *session) warmUp() time.Duration { return s.duration / 10 }

// command returns a program that is interrupted when ctx ends, so that it can stop its own children.
func (s *session) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(s.bin, name), args...)
	cmd.Stderr = os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 15 * time.Second
	return cmd
}

// peers returns a job that fills one system and runs loads on it in order.
func (s *session) peers(column, flags, fill string, loads ...load) job {
	return job{column, func(ctx context.Context, dir string, record recorder) error {
		return s.runPeers(ctx, dir, flags, fill, loads, func(l load, r run) error {
			return r.ifClean(func() { record(cell{l.row, column}, r.Repeats[0].All.PerSecond) })
		})
	}}
}

func (s *session) runPeers(ctx context.Context, dir, flags, fill string, loads []load, use func(load, run) error) error {
	args := append(strings.Fields(flags), "-dir", dir, "-for", s.duration.String(), "-warmup", s.warmUp().String(), "run", fill)
	for _, l := range loads {
		args = append(args, l.flags)
	}
	rest, failures := s.command(ctx, "peers", args...).Output()
	for _, l := range loads {
		var line []byte
		line, rest, _ = bytes.Cut(rest, []byte("\n"))
		if err := eachRun(line, func(r run) error { return use(l, r) }); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", l.row, err))
		}
	}
	return failures
}

// loadgen returns a job that runs a command of loadgen, and uses the runs without failed calls. A wrapper is a command that starts it.
func (s *session) loadgen(flags string, use func(run, recorder), wrapper ...string) job {
	return s.loadgenRuns(flags, func(r run, record recorder) error { return r.ifClean(func() { use(r, record) }) }, wrapper...)
}

// loadgenRuns is loadgen for all runs.
func (s *session) loadgenRuns(flags string, use func(run, recorder) error, wrapper ...string) job {
	return job{"loadgen " + flags, func(ctx context.Context, dir string, record recorder) error {
		file := filepath.Join(dir, "result.json")
		cmd := s.command(ctx, "loadgen", append(strings.Fields(flags), "--dir", dir, "--json", file)...)
		if len(wrapper) > 0 {
			cmd.Args = slices.Concat(wrapper, cmd.Args)
			cmd.Path, cmd.Err = exec.LookPath(wrapper[0])
		}
		cmd.Stdout = s.out
		failure := cmd.Run()
		text, err := os.ReadFile(file)
		if err == nil {
			err = eachRun(text, func(r run) error { return use(r, record) })
		}
		return errors.Join(failure, err)
	}}
}

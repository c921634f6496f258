package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// killDelay is how long after its own timeout a test program is killed. Until then it prints its goroutines.
const killDelay = 30 * time.Second

// executor builds and runs rows.
type executor struct {
	checkout
	fuzzTime time.Duration
}

// run runs a row. If it fails, the error names the file with its output.
func (e *executor) run(ctx context.Context, r row, seed uint64) (outcome, error) {
	if r.kind == emulated {
		if _, err := exec.LookPath(r.platform.emulator); err != nil {
			return outcome{skipped: []string{"all tests, as " + r.platform.emulator + " is not installed"}}, nil
		}
	}
	p, err := e.build(ctx, r)
	if err != nil {
		return outcome{}, err
	}
	var log bytes.Buffer
	began := time.Now()
	switch r.kind {
	case ciStage:
		err = e.runLimited(ctx, r.limit, e.root, r.env, &log, filepath.Join(e.root, ".ci", "run"), r.pattern)
	case fuzzing:
		err = e.fuzz(ctx, r, p, &log)
	default:
		err = e.test(ctx, r, p, seed, &log)
	}
	result := outcome{took: time.Since(began), skipped: skippedIn(r, log.String()), report: reportIn(log.String())}
	path := e.statePath("last.log")
	if err != nil && ctx.Err() == nil {
		path = e.statePath(fmt.Sprintf("failed-%s-%d.log", strings.ReplaceAll(r.name, "/", "-"), seed))
		err = fmt.Errorf("%w; see %s", err, path)
	}
	return result, errors.Join(err, os.WriteFile(path, log.Bytes(), 0o644))
}

// runLimited runs a program in a directory, and kills it after a time.
func (e *executor) runLimited(ctx context.Context, limit time.Duration, dir string, env []string, log *bytes.Buffer, name string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := e.command(ctx, append(slices.Clone(env), "PWD="+dir), name, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	err := cmd.Run()
	killOrphans(cmd)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("not finished after %v", limit)
	}
	return err
}

// test runs the tests of a row.
func (e *executor) test(ctx context.Context, r row, p program, seed uint64, log *bytes.Buffer) error {
	pattern := r.pattern
	if r.parts > 0 {
		names, err := r.selected(e.root)
		if err != nil {
			return err
		}
		pattern = "^(" + strings.Join(names, "|") + ")$"
	}
	args := []string{"-test.v", "-test.paniconexit0", "-test.timeout", r.limit.String(), "-test.run", pattern, "-test.skip", r.skip}
	if p.hasSeed {
		args = append(args, "-seed", strconv.FormatUint(seed, 10))
	}
	command := slices.Concat([]string{p.path}, args, p.args, strings.Fields(r.flags))
	if r.kind == emulated {
		command = slices.Insert(command, 0, r.platform.emulator)
	}
	err := e.runLimited(ctx, r.limit+killDelay, filepath.Join(e.root, r.pkg), slices.Concat(p.env, r.env), log, command[0], command[1:]...)
	if err == nil && !strings.Contains(log.String(), "=== RUN") {
		err = errors.New("the pattern selects no test")
	}
	if r.kind == racingServer {
		err = errors.Join(err, e.collectRaces(log))
	}
	return err
}

// collectRaces moves the reports of servers with the race detector into the log, and returns an error if there are any.
func (e *executor) collectRaces(log *bytes.Buffer) error {
	reports, err := filepath.Glob(e.statePath(raceReports + ".*"))
	if err != nil || len(reports) == 0 {
		return err
	}
	err = errors.New("the server has a data race")
	for _, path := range reports {
		report, readErr := os.ReadFile(path)
		log.Write(report)
		err = errors.Join(err, readErr, os.Remove(path))
	}
	return err
}

// fuzz runs each target of a package. A failing input stays under testdata/fuzz, to be committed with the fix.
func (e *executor) fuzz(ctx context.Context, r row, p program, log *bytes.Buffer) (failures error) {
	targets, err := r.selected(e.root)
	if err != nil {
		return err
	}
	for _, target := range targets {
		var own bytes.Buffer
		// Without a bound, minimizing an input that is merely interesting takes up to a minute.
		args := []string{"-test.run", "^$", "-test.fuzz", "^" + target + "$", "-test.fuzztime", e.fuzzTime.String(), "-test.fuzzminimizetime", "100x"}
		err := e.runLimited(ctx, e.fuzzTime+r.limit/time.Duration(len(targets)), filepath.Join(e.root, r.pkg), p.env, &own, p.path, append(args, p.args...)...)
		if err != nil && !onlyOutOfTime(own.String()) {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", target, err))
		}
		log.Write(own.Bytes())
	}
	return failures
}

// onlyOutOfTime reports whether the fuzzer has reported its own deadline as a failure. A real failure names the input.
func onlyOutOfTime(output string) bool {
	deadline := regexp.MustCompile(`(?m)^ +context deadline exceeded$`)
	failure := regexp.MustCompile(`Failing input|panic:|--- FAIL: .*/`)
	return deadline.MatchString(output) && !failure.MatchString(output)
}

// reportIn returns the lines that a row has marked as its report.
func reportIn(output string) (report []string) {
	for line := range strings.Lines(output) {
		if text, marked := strings.CutPrefix(line, "REPORT: "); marked {
			report = append(report, strings.TrimSpace(text))
		}
	}
	return report
}

// skippedIn returns what the output of a row reports as skipped. With -short, tests are skipped on purpose.
func skippedIn(r row, output string) (skipped []string) {
	short := r.kind == underRace || r.kind == emulated
	for _, match := range regexp.MustCompile(`(?m)^ *--- SKIP: (\S+)|^LEFT OUT: (.*)`).FindAllStringSubmatch(output, -1) {
		test, announced := match[1], match[2]
		if test == "" || !short {
			skipped = append(skipped, test+announced)
		}
	}
	return skipped
}

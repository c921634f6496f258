package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// killDelay is how long after its own timeout a test program is killed. Until then it prints its goroutines.
const killDelay = 30 * time.Second

// emulator runs the test programs of emulated rows.
const emulator = "qemu-aarch64"

// executor builds and runs rows.
type executor struct {
	checkout
	scratch string // a directory of this process, so that several runs can share a checkout
}

func newExecutor(ctx context.Context) (*executor, error) {
	tree, err := openCheckout(ctx)
	if err == nil {
		err = os.MkdirAll(tree.statePath(), 0o755)
	}
	if err != nil {
		return nil, err
	}
	scratch, err := os.MkdirTemp(tree.statePath(), "run-")
	return &executor{checkout: tree, scratch: scratch}, err
}

// run runs a row. If it fails, the error names the file with its output.
func (e *executor) run(ctx context.Context, r row, seed uint64) (outcome, error) {
	p, err := e.build(ctx, r)
	if err != nil {
		return outcome{}, err
	}
	var log bytes.Buffer
	began := time.Now()
	err = cmp.Or(e.test(ctx, r, p, seed, &log), checkComplete(r, log.String()))
	if r.kind == racingServer {
		err = errors.Join(err, e.collectRaces(&log))
	}
	if err != nil && ctx.Err() == nil {
		path := e.statePath(fmt.Sprintf("failed-%s-%d.log", strings.ReplaceAll(r.name, "/", "-"), seed))
		err = errors.Join(fmt.Errorf("%w; see %s", err, path), os.WriteFile(path, log.Bytes(), 0o644))
	}
	return outcome{took: time.Since(began), report: reportIn(log.String())}, err
}

// test runs the test program of a row in the directory of its package.
func (e *executor) test(ctx context.Context, r row, p program, seed uint64, log *bytes.Buffer) error {
	command, limit := []string{p.path}, timeLimit
	if r.kind == emulated {
		command, limit = []string{emulator, p.path}, 10*timeLimit
	}
	command = append(command, "-test.v", "-test.paniconexit0", "-test.timeout", limit.String(), "-test.run", r.pattern, "-test.skip", r.skip)
	if p.hasSeed {
		command = append(command, "-seed", strconv.FormatUint(seed, 10))
	}
	command = slices.Concat(command, p.args, strings.Fields(r.flags))

	return e.runLimited(ctx, limit+killDelay, filepath.Join(e.root, r.pkg), p.env, log, command...)
}

// runLimited runs a command in a directory, and kills it and its children after a time.
func (e *executor) runLimited(ctx context.Context, limit time.Duration, dir string, env []string, log *bytes.Buffer, command ...string) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := e.command(ctx, append(slices.Clone(env), "PWD="+dir), command[0], command[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	defer killOrphans(cmd)
	return cmd.Run()
}

// collectRaces moves the reports of servers with the race detector into the log, and returns an error if there are any.
func (e *executor) collectRaces(log *bytes.Buffer) error {
	reports, err := filepath.Glob(filepath.Join(e.scratch, raceReports+".*"))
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

// reportIn returns the lines that a row has marked as its report.
func reportIn(output string) (report []string) {
	for line := range strings.Lines(output) {
		if text, marked := strings.CutPrefix(line, "REPORT: "); marked {
			report = append(report, strings.TrimSpace(text))
		}
	}
	return report
}

// checkComplete returns an error if the output of a row shows that it has left tests out. Emulated rows skip tests on purpose.
func checkComplete(r row, output string) error {
	if !strings.Contains(output, "=== RUN") {
		return errors.New("the pattern selects no test")
	}
	skipped := regexp.MustCompile(`(?m)^ *--- SKIP: \S+|^LEFT OUT: .*`).FindAllString(output, -1)
	if len(skipped) > 0 && r.kind != emulated {
		return fmt.Errorf("tests were left out: %q", skipped)
	}
	return nil
}

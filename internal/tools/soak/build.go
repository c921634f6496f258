package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// raceReports is the prefix of the files in which servers report data races.
const raceReports = "races"

// program is a test program that is ready to run.
type program struct {
	path    string
	args    []string
	env     []string
	hasSeed bool // it has the flag -seed
}

// build builds the test program of a row, and what else that needs.
func (e *executor) build(ctx context.Context, r row) (p program, err error) {
	p = program{path: filepath.Join(e.scratch, "row.test"), env: []string{"TEST_ROW=" + r.name}}
	var flags, env []string
	switch r.kind {
	case emulated:
		p.args = []string{"-test.short"}
		p.env = []string{"TEST_TIER=ci"}
		env = []string{"GOOS=linux", "GOARCH=arm64"}
	case withHangs:
		p.args = []string{"-anyhang", "-test.parallel", "1"} // the changed runtime supports one test at a time
		flags, err = e.hangOverlay(ctx)
	case racingServer:
		err = e.buildRacingServer(ctx, &p)
	}
	if err == nil {
		err = errors.Join(e.buildRelease(ctx, r.earlier, "-earlier", &p), e.buildRelease(ctx, r.oldest, "-oldest", &p))
	}
	if err != nil {
		return p, err
	}
	dependencies, err := e.output(ctx, nil, "go", "list", "-test", "-deps", "./"+r.pkg)
	if err != nil {
		return p, err
	}
	p.hasSeed = strings.Contains(dependencies, "/internal/test/testkit\n")
	_, err = e.output(ctx, env, "go", append(append([]string{"test", "-c", "-vet=off", "-o", p.path}, flags...), "./"+r.pkg)...)
	return p, err
}

func (e *executor) buildRacingServer(ctx context.Context, p *program) error {
	server := filepath.Join(e.scratch, "racing-server")
	p.args = append(p.args, "-server", server)
	p.env = append(p.env, "GORACE=log_path="+filepath.Join(e.scratch, raceReports))
	_, err := e.output(ctx, []string{"CGO_ENABLED=1"}, "go", "build", "-race", "-o", server, "./examples/server")
	return err
}

// buildRelease builds the server and cachectl of an earlier release, unless they are there, and passes the server with a flag.
func (e *executor) buildRelease(ctx context.Context, commit, flag string, p *program) error {
	if commit == "" {
		return nil
	}
	dir := e.statePath("releases", commit)
	p.args = append(p.args, flag, filepath.Join(dir, "server"))
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	source, err := os.MkdirTemp("", "release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(source)
	archive, unfinished := filepath.Join(source, "source.tar"), dir+".tmp"
	for _, step := range [][]string{
		{"git", "archive", "--output", archive, commit},
		{"tar", "-x", "-f", archive, "-C", source},
		{"go", "build", "-C", source, "-o", unfinished + string(filepath.Separator), "./examples/server", "./examples/cachectl"},
	} {
		if _, err := e.output(ctx, nil, step[0], step[1:]...); err != nil {
			return err
		}
	}
	return os.Rename(unfinished, dir)
}

// hangOverlay returns the build flags for a runtime in which goroutines that wait for a mutex do not stop simulated time.
// A disk operation that hangs keeps its mutexes.
func (e *executor) hangOverlay(ctx context.Context) ([]string, error) {
	goRoot, err := e.output(ctx, nil, "go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	original := filepath.Join(goRoot, "src", "runtime", "runtime2.go")
	source, err := os.ReadFile(original)
	if err != nil {
		return nil, err
	}
	const table = "var isIdleInSynctest = [len(waitReasonStrings)]bool{"
	const mutexes = " waitReasonSyncMutexLock: true, waitReasonSyncRWMutexLock: true, waitReasonSyncRWMutexRLock: true,"
	if !bytes.Contains(source, []byte(table)) {
		return nil, fmt.Errorf("%s lacks %q; adapt hangOverlay to this version of Go", original, table)
	}
	changed, overlay := filepath.Join(e.scratch, "runtime2.go.txt"), filepath.Join(e.scratch, "overlay.json")
	description, err := json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
	return []string{"-overlay", overlay}, errors.Join(err,
		os.WriteFile(changed, bytes.Replace(source, []byte(table), []byte(table+mutexes), 1), 0o644),
		os.WriteFile(overlay, description, 0o644))
}

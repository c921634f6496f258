package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// build holds what all artifacts for one target contain.
type build struct {
	system    string
	processor string
	programs  files
	notices   files // MODULES.txt, and the licences of everything that is linked in
}

// compile builds the programs for a target such as linux/amd64.
func compile(target string) (*build, error) {
	system, processor, ok := strings.Cut(target, "/")
	if !ok {
		return nil, errors.New("expected a system and a processor, such as linux/arm64")
	}
	// A developer's own settings must not reach the programs.
	env := []string{
		"GOOS=" + system, "GOARCH=" + processor, "GOFLAGS=-trimpath", "GOWORK=off", "GOAMD64=v1", "GOARM64=v8.0",
		"CGO_ENABLED=0", "GOFIPS140=off", "GOEXPERIMENT=",
	}
	dir, err := os.MkdirTemp("", "dist")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	b := &build{system: system, processor: processor, programs: files{}, notices: files{}}
	for name, pkg := range programs() {
		if system == "windows" {
			name += ".exe"
		}
		path := filepath.Join(dir, name)
		if _, err := run(env, "go", "build", "-buildvcs=true", "-ldflags=-s -w", "-o", path, pkg); err != nil {
			return nil, err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		b.programs[name] = file{data: data, mode: 0o755}
	}
	modules, err := linked(env)
	if err != nil {
		return nil, err
	}
	for _, m := range modules {
		b.notices.add("", m.licences)
	}
	table, err := list(modules, target)
	b.notices["MODULES.txt"] = regular(table)
	return b, err
}

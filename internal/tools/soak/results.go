package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

const resultsVersion = 1

// pass is the last run of a row in which no test failed. The row has passed only if the run is complete.
type pass struct {
	At      time.Time `json:"at"`
	Commit  string    `json:"commit"`
	Code    string    `json:"code"` // see revision
	Seed    uint64    `json:"seed"`
	Seconds int       `json:"seconds"`
	// Skipped names the tests that did not run, usually because a program or a permission was missing.
	Skipped []string `json:"skipped,omitempty"`
	// Report is what the row has found for the maintainer to read, although it passed.
	Report []string `json:"report,omitempty"`
}

func (p pass) complete() bool { return len(p.Skipped) == 0 }

// results is the file that records the passes.
type results struct {
	path string

	Version int             `json:"version"`
	Passes  map[string]pass `json:"passes"` // by the name of the row
}

// loadResults reads the file. A missing one has no passes.
func loadResults(path string) (*results, error) {
	r := &results{path: path, Version: resultsVersion}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err == nil && r.Version != resultsVersion {
		err = fmt.Errorf("unknown version %d", r.Version)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w; delete it to start over", path, err)
	}
	if r.Passes == nil {
		r.Passes = map[string]pass{}
	}
	return r, nil
}

// save replaces the file atomically.
func (r *results) save() error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(r.path), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(r.path+".tmp", text, 0o644); err != nil {
		return err
	}
	return os.Rename(r.path+".tmp", r.path)
}

package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestTwoDigits(t *testing.T) {
	for x, want := range map[float64]string{0: "0", 0.0456: "0.046", 0.7: "0.70", 0.996: "1.0", 9.96: "10", 74.4: "74", 996: "1,000", 1_234_567: "1,200,000"} {
		if got := twoDigits(x); got != want {
			t.Errorf("%v: %s, want %s", x, got, want)
		}
	}
}

// Jobs alternate, ratios are taken within a round, and a failed job loses only its own run. Every part has its markers in the page.
func TestPageIsUpdated(t *testing.T) {
	original, err := os.ReadFile("../../../docs/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	s := &session{dir: t.TempDir(), page: filepath.Join(t.TempDir(), "page.md"), duration: time.Second, rounds: 3, out: io.Discard}
	if err := os.WriteFile(s.page, original, 0o600); err != nil {
		t.Fatal(err)
	}
	var order string
	failure := errors.New("failed")
	fake := func(name string, values ...float64) job {
		return job{name, func(_ context.Context, _ string, record recorder) error {
			value := values[strings.Count(order, name)]
			order += name
			if value == 0 {
				return failure
			}
			record(cell{"row", name}, value)
			return nil
		}}
	}
	for _, p := range s.parts() {
		order = ""
		p.rows = []string{"row"}
		p.columns = []column{{title: "a"}, {title: "b"}, ratio("a", "b")}
		p.jobs = []job{fake("a", 100, 900, 200), fake("b", 50, 0, 20)}
		if err := s.run(t.Context(), []part{p}, nil); !errors.Is(err, failure) || order != "abbaab" {
			t.Errorf("%s: order %s: %v", p.name, order, err)
		}
	}
	page, err := os.ReadFile(s.page)
	const want = "| row | **200** (100–900) | **35** (20–50), 2 of 3 runs | **6.0** (2.0–10), 2 of 3 runs |\n"
	if err != nil || strings.Count(string(page), want) != len(s.parts()) || strings.Count(string(page), "\n#") != strings.Count(string(original), "\n#") {
		t.Errorf("%v\n%s", err, page)
	}
}

func TestRunsWithFailedCallsAreNotUsed(t *testing.T) {
	const text = `{"runs":[{"nodes":3,"repeats":[{"all":{"per_second":9,"failed":1}}]},{"nodes":10,"repeats":[{"all":{"per_second":9}}]}]}`
	nodes := 0
	if err := eachRun([]byte(text), func(r run) error { return r.ifClean(func() { nodes += r.Nodes }) }); err == nil || nodes != 10 {
		t.Errorf("used %d nodes: %v", nodes, err)
	}
}

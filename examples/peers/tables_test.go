package main

import (
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestTablesMeasuresEachCall(t *testing.T) {
	for flags, want := range map[string][]string{
		"-standalone -systems cache":  {"lookup", "page", "insert-1", "insert-64", "build"},
		"-standalone -systems sqlite": {"lookup", "page", "insert-1", "insert-64"},
		"-systems cache -only page":   {"page"},
	} {
		s, err := parse(strings.Fields(flags+" -keys 300 -warmup 0s -for 200ms -dir "+t.TempDir()+" tables"), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := run(t.Context(), s, &out, io.Discard); err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		var got []string
		for line := range strings.Lines(out.String()) {
			var result tableResult
			if err := json.Unmarshal([]byte(line), &result); err != nil || result.Call.PerSecond <= 0 || result.Baseline.PerSecond <= 0 {
				t.Errorf("%s: %s: %v", flags, line, err)
			}
			got = append(got, result.ID)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: measured %v, want %v", flags, got, want)
		}
	}
}

func TestTransfersRunOnEachSystem(t *testing.T) {
	for _, flags := range []string{"-standalone -systems cache", "-standalone -systems sqlite", "-standalone -systems badger", "-systems etcd"} {
		s, err := parse(strings.Fields(flags+" -keys 3000 -warmup 0s -for 100ms -only uniform -dir "+t.TempDir()+" transfers"), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		var result tableResult
		err = run(t.Context(), s, &out, io.Discard)
		if err != nil || json.Unmarshal([]byte(out.String()), &result) != nil || result.ID != "uniform" || result.Call.PerSecond <= 0 {
			t.Errorf("%s: %s: %v", flags, &out, err)
		}
	}
}

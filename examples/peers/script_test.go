package main

import (
	"io"
	"strings"
	"testing"
)

func TestRunPrintsALineForEachLoad(t *testing.T) {
	args := strings.Fields("-standalone -systems badger -warmup 0s -for 300ms -dir " + t.TempDir())
	s, err := parse(append(args, "run", "--keys 100", "--keys 100 --mix get", "--keys 100 --mix put --clients 2"), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := run(t.Context(), s, &out, io.Discard); err != nil || strings.Count(out.String(), "\n") != 2 {
		t.Fatalf("%v: %s", err, &out)
	}
	for line := range strings.Lines(out.String()) {
		if _, err := parseReport([]byte(line)); err != nil {
			t.Error(err)
		}
	}
}

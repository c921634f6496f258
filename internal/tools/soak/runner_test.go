package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A later pass of a row never clears its failure.
func TestFailureOutlastsLaterPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seeds := map[uint64]bool{}
		r := runner{out: io.Discard, execute: func(_ context.Context, _ row, seed uint64) (outcome, error) {
			time.Sleep(time.Minute)
			seeds[seed] = true
			if len(seeds) == 1 {
				return outcome{}, errors.New("a fault")
			}
			return outcome{}, nil
		}}
		err := r.runUntil(t.Context(), []row{{name: "a"}}, time.Now().Add(time.Hour))
		if err == nil || !strings.Contains(err.Error(), "a (seed ") || r.passed != 59 {
			t.Errorf("%d passes with %d seeds: %v", r.passed, len(seeds), err)
		}
	})
}

func TestSkippedTestFailsItsRow(t *testing.T) {
	const output = "=== RUN   TestA\n    --- SKIP: TestA/b (0.00s)\nPASS\n"
	if err := checkComplete(row{}, output); err == nil || !strings.Contains(err.Error(), "TestA/b") {
		t.Errorf("a skipped test: %v", err)
	}
	if err := checkComplete(row{kind: emulated}, output); err != nil {
		t.Errorf("a test that -short skips: %v", err)
	}
	if err := checkComplete(row{}, "PASS\n"); err == nil {
		t.Error("a row without tests passes")
	}
}

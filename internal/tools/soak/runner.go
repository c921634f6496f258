package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// outcome is what a row reports.
type outcome struct {
	took   time.Duration // without building
	report []string
}

// runner runs rows one at a time, and prints their results.
type runner struct {
	seed    uint64 // 0 draws one for each row
	out     io.Writer
	execute func(ctx context.Context, r row, seed uint64) (outcome, error)

	passed int
	failed []string
}

func (s *runner) runOnce(ctx context.Context, rows []row) error {
	for _, r := range rows {
		if err := s.run(ctx, r); err != nil {
			return err
		}
	}
	return s.summarize()
}

// runUntil runs rounds of all rows until the deadline. The order is random, so that short runs also cover all rows in time.
func (s *runner) runUntil(ctx context.Context, rows []row, deadline time.Time) error {
	var round []row
	for time.Now().Before(deadline) {
		if len(round) == 0 {
			round = slices.Clone(rows)
			rand.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		}
		if err := s.run(ctx, round[0]); err != nil {
			return err
		}
		round = round[1:]
	}
	return s.summarize()
}

// run runs a row. It returns an error only if the whole run was interrupted.
func (s *runner) run(ctx context.Context, r row) error {
	seed := cmp.Or(s.seed, rand.Uint64N(1<<40)+1)
	result, err := s.execute(ctx, r, seed)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted in %s", r.name)
	case err != nil:
		fmt.Fprintf(s.out, "FAIL  %s, seed %d: %v\n", r.name, seed, err)
		s.failed = append(s.failed, fmt.Sprintf("%s (seed %d)", r.name, seed))
	default:
		fmt.Fprintf(s.out, "ok    %s, seed %d, %.0f s\n", r.name, seed, result.took.Seconds())
		s.passed++
	}
	for _, line := range result.report {
		fmt.Fprintf(s.out, "      %s\n", line)
	}
	return nil
}

func (s *runner) summarize() error {
	fmt.Fprintf(s.out, "%d passed, %d failed\n", s.passed, len(s.failed))
	if len(s.failed) > 0 {
		return fmt.Errorf("these rows failed: %s", strings.Join(s.failed, ", "))
	}
	return nil
}

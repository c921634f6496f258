package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// outcome is what a row reports if none of its tests failed.
type outcome struct {
	took    time.Duration // without building
	skipped []string
	report  []string
}

// scheduler chooses rows, runs them one at a time and records their results.
type scheduler struct {
	rows     []row
	results  *results
	fixes    *lateFixes // nil without -since
	waiver   waiver
	seed     uint64 // of the next row; 0 draws one
	out      io.Writer
	revision func(context.Context) (revision, error)
	execute  func(ctx context.Context, r row, seed uint64) (outcome, error)

	passed  int
	failed  []string
	leftOut []string // rows that left tests out and are not waived
	waived  []row
}

// runOldest runs the row that passed longest ago until the deadline. A row that fails or leaves tests out is not repeated
// in the same run.
func (s *scheduler) runOldest(ctx context.Context, deadline time.Time) error {
	byAge := func(a, b row) int { return s.results.Passes[a.name].At.Compare(s.results.Passes[b.name].At) }
	for time.Now().Before(deadline) {
		candidates := slices.DeleteFunc(slices.Clone(s.rows), s.hasNotPassed)
		if len(candidates) == 0 {
			break
		}
		if err := s.run(ctx, slices.MinFunc(candidates, byAge)); err != nil {
			return err
		}
	}
	return s.summarize()
}

// hasNotPassed reports whether a row has failed or left tests out in this run.
func (s *scheduler) hasNotPassed(r row) bool {
	waived := slices.ContainsFunc(s.waived, func(other row) bool { return other.name == r.name })
	return waived || slices.Contains(s.failed, r.name) || slices.Contains(s.leftOut, r.name)
}

// runPending runs the rows that have not passed on this code. A waived row still runs once, for the tests that it can run.
func (s *scheduler) runPending(ctx context.Context) error {
	current, err := s.revision(ctx)
	if err != nil {
		return err
	}
	s.selectPending(current)
	if err := s.runAll(ctx); err != nil {
		return err
	}
	last, err := s.revision(ctx)
	if err == nil && last.code != current.code {
		return errors.New("the code has changed during the run; run it again")
	}
	return err
}

// selectPending keeps only the rows that have to run, and notes those that the waiver excuses.
func (s *scheduler) selectPending(current revision) {
	var pending []row
	kept := 0
	for _, r := range s.rows {
		p := s.results.Passes[r.name]
		onThisCode := p.Code == current.code
		stillValid := s.fixes != nil && s.fixes.keeps(r, p)
		switch {
		case !onThisCode && !stillValid:
			pending = append(pending, r)
		case !p.complete() && s.waiver.covers(r):
			s.waived = append(s.waived, r)
		case !p.complete():
			pending = append(pending, r)
		case !onThisCode:
			kept++
		}
	}
	fmt.Fprintf(s.out, "%d of %d rows are pending\n", len(pending), len(s.rows))
	if s.fixes != nil {
		fmt.Fprintf(s.out, "%d others are not repeated, because no code that they use has changed since they passed\n", kept)
	}
	s.rows = pending
}

func (s *scheduler) runAll(ctx context.Context) error {
	for _, r := range s.rows {
		if err := s.run(ctx, r); err != nil {
			return err
		}
	}
	return s.summarize()
}

// run runs a row and records the result. Its error ends the whole run, so a failure of the row is none.
func (s *scheduler) run(ctx context.Context, r row) error {
	current, err := s.revision(ctx)
	if err != nil {
		return err
	}
	if s.seed == 0 {
		s.seed = rand.Uint64N(1<<40) + 1
	}
	seed := s.seed
	s.seed++

	result, err := s.execute(ctx, r, seed)
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted in %s; the same command resumes there", r.name)
	}
	if err != nil {
		fmt.Fprintf(s.out, "FAIL  %s, seed %d: %v\n", r.name, seed, err)
		s.failed = append(s.failed, r.name)
		delete(s.results.Passes, r.name) // an earlier pass with another seed does not make this code fit for a release
		return s.results.save()
	}
	p := pass{At: time.Now(), Commit: current.commit, Code: current.code, Seed: seed, Seconds: int(result.took.Seconds()), Skipped: result.skipped}
	p.Report = result.report
	verdict := "SKIP"
	switch {
	case p.complete():
		verdict = "ok"
		s.passed++
	case s.waiver.covers(r):
		s.waived = append(s.waived, r)
	default:
		s.leftOut = append(s.leftOut, r.name)
	}
	fmt.Fprintf(s.out, "%-5s %s, %s\n", verdict, r.name, p.describe())
	s.printReport(p)
	s.results.Passes[r.name] = p
	return s.results.save()
}

func (s *scheduler) summarize() error {
	for _, r := range s.waived {
		s.printLeftOut(r)
	}
	fmt.Fprintf(s.out, "%d passed, %d failed, %d left tests out, %d waived\n", s.passed, len(s.failed), len(s.leftOut), len(s.waived))
	var failed, leftOut error
	if len(s.failed) > 0 {
		failed = fmt.Errorf("these rows failed: %s", strings.Join(s.failed, ", "))
	}
	if len(s.leftOut) > 0 {
		leftOut = fmt.Errorf("some rows left tests out and stay pending; provide what they lack, or waive them with SOAK_WAIVE='%s' (-waive)",
			strings.Join(s.leftOut, " "))
	}
	return errors.Join(failed, leftOut)
}

// list prints each row with its last pass, and how long all of those took.
func (s *scheduler) list(ctx context.Context) error {
	current, err := s.revision(ctx)
	if err != nil {
		return err
	}
	var total time.Duration
	for _, r := range s.rows {
		p, found := s.results.Passes[r.name]
		switch {
		case !found:
			fmt.Fprintf(s.out, "%-50s not passed\n", r.name)
		case !p.complete():
			fmt.Fprintf(s.out, "%-50s not passed, ran on %s, %s\n", r.name, p.Commit, p.describe())
		case p.Code == current.code:
			fmt.Fprintf(s.out, "%-50s passed on this code, %s\n", r.name, p.describe())
		default:
			fmt.Fprintf(s.out, "%-50s passed on %s, %s\n", r.name, p.Commit, p.describe())
		}
		total += time.Duration(p.Seconds) * time.Second
	}
	fmt.Fprintf(s.out, "%d rows, whose last passes took %v\n", len(s.rows), total)
	return nil
}

// report prints the reports of the last passes, and then the rows that left tests out.
func (s *scheduler) report() {
	for _, r := range s.rows {
		if p := s.results.Passes[r.name]; len(p.Report) > 0 {
			fmt.Fprintf(s.out, "%s, on %s, %s\n", r.name, p.Commit, p.describe())
			s.printReport(p)
		}
	}
	for _, r := range s.rows {
		if !s.results.Passes[r.name].complete() {
			s.printLeftOut(r)
		}
	}
}

func (s *scheduler) printLeftOut(r row) {
	state := "PENDING"
	if s.waiver.covers(r) {
		state = "WAIVED"
	}
	p := s.results.Passes[r.name]
	fmt.Fprintf(s.out, "%s %s, on %s, %s\n", state, r.name, p.Commit, p.describe())
}

func (s *scheduler) printReport(p pass) {
	for _, line := range p.Report {
		fmt.Fprintf(s.out, "      %s\n", line)
	}
}

func (p pass) describe() string {
	text := fmt.Sprintf("seed %d, %d s", p.Seed, p.Seconds)
	if len(p.Skipped) > 0 {
		text += "; LEFT OUT: " + strings.Join(p.Skipped, ", ")
	}
	return text
}

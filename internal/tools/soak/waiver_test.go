package main

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func (f *fakeSoak) expectPrinted(text string) {
	f.t.Helper()
	if !strings.Contains(f.printed.String(), text) {
		f.t.Errorf("the output lacks %q:\n%s", text, &f.printed)
	}
}

func printReports(s *scheduler, _ context.Context) error {
	s.report()
	return nil
}

func TestRowThatLeftTestsOutStaysPending(t *testing.T) {
	if testkit.Simulate(t, TestRowThatLeftTestsOutStaysPending) {
		return
	}
	f, pending := newFakeSoak(t), (*scheduler).runPending
	f.leavingOut = "b"
	f.expect(pending, "abc", false)
	f.expectPrinted("SKIP  b, seed 8, 0 s; LEFT OUT: TestWine\n")
	f.expectPrinted("2 passed, 0 failed, 1 left tests out, 0 waived\n")
	f.expect(pending, "b", false)
	f.expect((*scheduler).list, "", true)
	f.expectPrinted("not passed, ran on abc")
	f.expect(printReports, "", true)
	f.expectPrinted("PENDING b")

	f.code, f.fixes = "second", &lateFixes{changed: map[string][]string{"abc": {"other/fix.go"}}}
	f.expect(pending, "b", false)
	f.leavingOut = "" // the missing program is installed
	f.expect(pending, "b", true)
	f.expect(pending, "", true)

	f.leavingOut, f.waiver = "abc", waiver{"a"}
	f.expect(soakFor(time.Hour), "acb", false)
}

func TestWaiverExcusesOnlyWhatItsRowsLeftOut(t *testing.T) {
	if testkit.Simulate(t, TestWaiverExcusesOnlyWhatItsRowsLeftOut) {
		return
	}
	const line = "WAIVED b, on abc, seed 8, 0 s; LEFT OUT: TestWine\n"
	f, pending := newFakeSoak(t), (*scheduler).runPending
	f.leavingOut, f.waiver = "bc", waiver{"b"}
	f.expect(pending, "abc", false)
	f.expectPrinted(line)
	f.waiver = waiver{"b", "c"}
	f.expect(pending, "", true)
	f.expectPrinted(line)
	f.expect(printReports, "", true)
	f.expectPrinted(line)

	f.waiver = nil // it is not stored
	f.expect(pending, "bc", false)
	f.code, f.waiver, f.failing = "second", waiver{"b", "c"}, "b"
	f.expect(pending, "abc", false)
	f.expect(pending, "b", false)
}

func TestWaiverNamesRows(t *testing.T) {
	rows := []row{{name: "emulated/windows/1"}, {name: "emulated/windows/10"}, {name: "slow/dist"}}
	for text, want := range map[string]int{"": 0, "emulated/windows": 2, "emulated/windows/1": 1, "emulated, slow/dist": 3} {
		w, err := parseWaiver(text, rows)
		covered := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !w.covers(r) })
		if err != nil || len(covered) != want {
			t.Errorf("%q covers %d rows, want %d: %v", text, len(covered), want, err)
		}
	}
	for _, text := range []string{"emulated/win", ".*", "1", "slow/dist typo"} {
		if _, err := parseWaiver(text, rows); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestWhatCountsAsLeftOut(t *testing.T) {
	const output = "--- PASS: TestA (0.00s)\n    --- SKIP: TestA/xfs (0.00s)\nLEFT OUT: the full disk\n"
	for kind, want := range map[kind][]string{plain: {"TestA/xfs", "the full disk"}, underRace: {"the full disk"}} {
		if got := skippedIn(row{kind: kind}, output); !slices.Equal(got, want) {
			t.Errorf("kind %d left out %q, want %q", kind, got, want)
		}
	}
}

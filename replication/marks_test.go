package replication

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// markedPrimaries sets marks of the primaries that a format gives for the numbers below n.
func markedPrimaries(t *testing.T, h *Host, format string, n int) base.WriteMarks {
	marks := make(base.WriteMarks, n)
	for i := range marks {
		primary := fmt.Sprintf(format, i)
		marks[i] = &base.WriteMark{Primary: primary, Ignored: base.Primary(primary).Prefix("ignored")}
		if err := h.Mark(t.Context(), marks[i]); err != nil || marks[i].Since == 0 {
			t.Fatalf("the mark is %v: %v", marks[i].Since, err)
		}
	}
	return marks
}

func putAll(t *testing.T, h *Host, format, secondary string, n int) {
	writes := make([]base.Write, n)
	for i := range writes {
		writes[i] = base.Write{Kind: base.WritePut, Key: base.K(fmt.Sprintf(format, i), secondary)}
	}
	if _, err := h.MultiWrite(t.Context(), writes, base.RequestID{}); err != nil {
		t.Fatal(err)
	}
}

// The writes fill the filter of puts. Some come before the check of the marks, and some between that and the commit.
func TestMarksShareOnePassOverTheHistory(t *testing.T) {
	const marked, writes = 200, 10_000
	h := newSolo(t)
	marks := markedPrimaries(t, h, "job%d", marked)
	putAll(t, h, "job%d/before", "", writes)
	before, runs := h.Store.ScanSteps(), 0
	_, err := h.Update(t.Context(), base.Limits{MaxBatchOps: 1, MaxBatchBytes: 1 << 20}, base.TxOptions{}, func(tx *Tx) error {
		runs++
		if err := tx.checkMarks(marks); err != nil {
			return err
		}
		putAll(t, h, "job%d/between", "", writes)
		return tx.Write(base.Write{Kind: base.WritePut, Key: base.K("result", "")})
	})
	if steps := h.Store.ScanSteps() - before; err != nil || runs != 1 || steps < writes || steps > 3*writes {
		t.Errorf("%d runs have read %d entries for %d writes: %v", runs, steps, 2*writes, err)
	}
}

// A pass begins at the oldest mark, and so meets puts that precede the mark of their own primary, or that it ignores.
func TestEachMarkKeepsItsVersionInAPass(t *testing.T) {
	h := newSolo(t)
	marks := markedPrimaries(t, h, "job%d", 20)
	putAll(t, h, "job%d/late", "", 20)
	marks = append(marks, markedPrimaries(t, h, "job%d/late", 20)...)
	for i := range 60 { // more than one answer holds
		putAll(t, h, "job%d", fmt.Sprint("ignored", i), 20)
	}
	check := func() error {
		copies := make(base.WriteMarks, len(marks))
		for i, mark := range marks {
			copies[i] = new(*mark)
		}
		return h.View(t.Context(), base.Limits{}, 0, func(tx *Tx) error { return tx.checkMarks(copies) })
	}
	if err := check(); err != nil {
		t.Errorf("without a later put: %v", err)
	}
	putAll(t, h, "job%d/late", "", 1)
	if err := check(); !errors.Is(err, base.ErrWritten) {
		t.Errorf("after a put: %v", err)
	}
}

// Each run finds another mark written, and so is repeated. In a cluster, a slow one would continue on a cut, and later ones with locks.
func TestStandaloneViewRunsAgainForItsMarks(t *testing.T) {
	for _, took := range []time.Duration{0, slowRun} {
		t.Run(took.String(), testkit.Bubble(func(t *testing.T) {
			const marked = attemptsWithoutLocks + 1
			h := newSolo(t)
			marks := markedPrimaries(t, h, "job%d", marked)
			putAll(t, h, "job%d", "", marked)
			runs := 0
			err := h.View(t.Context(), base.Limits{}, 0, func(tx *Tx) error {
				time.Sleep(took)
				mark := marks[min(runs, marked-1)]
				runs++
				if _, err := tx.Get(base.K(mark.Primary, "")); err != nil {
					return err
				}
				return tx.checkMarks(base.WriteMarks{mark})
			})
			if !errors.Is(err, base.ErrWritten) || runs != marked+1 {
				t.Errorf("after %d runs: %v", runs, err)
			}
		}))
	}
}

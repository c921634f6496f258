package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

func TestRangeDeletionsLeaveEvents(t *testing.T) {
	t.Parallel()
	n, ctx := openTest(t, Config{Limits: base.DefaultLimits()}), t.Context()
	aborted := errors.New("aborted")
	for _, result := range []error{aborted, nil} {
		_, err := n.Update(ctx, func(tx *Tx) error {
			for _, primary := range []string{"a", "b"} {
				if err := errors.Join(tx.Write(base.Write{Kind: base.WritePut, Key: base.K(primary, "x")}), tx.DeleteRange(base.Primary(primary), 10)); err != nil {
					return err
				}
			}
			return result
		}, base.TxOptions{})
		if !errors.Is(err, result) {
			t.Fatal(err)
		}
	}
	if err := n.DeleteRange(ctx, base.Primary("c"), base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	n.noteDeletion(deletedRanges{base.Primary("d"), 1}, 0, &base.Error{Outcome: base.OutcomeUnknown})
	n.noteDeletion(deletedRanges{base.Primary("e"), 1}, 0, &base.Error{Outcome: base.OutcomeNotApplied})
	var got []string
	for _, e := range slices.Backward(n.events.last(keptEvents)) {
		if e.Kind == eventDeleteRange {
			got = append(got, e.By+" "+e.Message)
		}
	}
	want := []string{
		fmt.Sprint("process deleted 2 ranges: ", base.Primary("a")), fmt.Sprint("process deleted a range: ", base.Primary("c")),
		fmt.Sprint("process may have deleted a range: ", base.Primary("d")),
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRangeDeletionsKeepOtherEvents(t *testing.T) {
	var e events
	e.add(base.ClusterEvent{Kind: eventCall})
	for i := range 2 * keptEvents {
		e.add(base.ClusterEvent{Kind: eventDeleteRange, Message: fmt.Sprint(i)})
	}
	if got := e.last(keptEvents); len(got) != keptRangeEvents+1 || got[keptRangeEvents].Kind != eventCall || got[0].Message != fmt.Sprint(2*keptEvents-1) {
		t.Errorf("%d events, the newest %v, the oldest %v", len(got), got[0], got[len(got)-1])
	}
}

// A node of 7ec2b156 shows events to its callers without checking which keys they may read.
func TestOlderNodesGetNoKeysOfRangeDeletions(t *testing.T) {
	t.Parallel()
	n, ctx := openTest(t, Config{Limits: base.DefaultLimits()}), t.Context()
	if err := n.DeleteRange(ctx, base.Primary("confidential"), base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	report, err := n.answerReport(ctx, []byte(`{"hot":0,"slow":0,"events":10}`))
	if err != nil || !strings.Contains(string(report), eventDeleteRange) || strings.Contains(string(report), "confidential") {
		t.Errorf("report for an older node: %s, %v", report, err)
	}
	if events, err := n.Events(ctx, 10); err != nil || !strings.Contains(fmt.Sprint(events), "confidential") {
		t.Errorf("events for the process itself: %v, %v", events, err)
	}
}

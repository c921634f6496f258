package archiver

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAppointmentEndsUnlessRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Duty
		d.Note(DutyRequest{Appoint: "b"})
		if d.IsHeldBy("a", true) || !d.IsHeldBy("b", false) {
			t.Error("the appointed node does not have the duty")
		}
		time.Sleep(appointmentTime + time.Second)
		if !d.IsHeldBy("a", true) || d.IsHeldBy("b", false) {
			t.Error("the duty has not returned to the leader")
		}
	})
}

func TestAbleNodesTakeTurns(t *testing.T) {
	answers := map[string]DutyAnswer{"a": {Able: true}, "b": {}, "c": {Able: true}}
	for holder, want := range map[string]string{"a": "c", "b": "c", "c": "a"} {
		if got := nextArchiver([]string{"a", "b", "c", "d"}, answers, holder); got != want {
			t.Errorf("after %s comes %q, want %s", holder, got, want)
		}
	}
}

package reads

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyUnconfirmedProbesCountAsSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNode(Config{})
		defer n.Close()
		after := func(d, want time.Duration, what string) {
			t.Helper()
			if time.Sleep(d); n.CutOffFor() != want {
				t.Errorf("%s: cut off for %v, want %v", what, n.CutOffFor(), want)
			}
		}
		after(time.Hour, 0, "idle")
		n.contact.beginProbe()
		after(cutOffAfter-probeAfter-time.Second, 0, "a slow probe")
		n.contact.confirm()
		after(probeAfter, 0, "a late answer")
		n.contact.beginProbe()
		after(time.Second, 0, "a probe")
		n.contact.beginProbe()
		after(cutOffAfter-probeAfter-time.Second, cutOffAfter, "no answer")
		n.contact.confirm()
		after(0, 0, "an answer")
	})
}

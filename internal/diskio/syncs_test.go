package diskio

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Syncs
		take := func(d time.Duration) { _ = s.Sync("1.log", func() error { time.Sleep(d); return nil }) }
		for range 100 {
			take(100 * time.Millisecond)
		}
		if slow := s.Slow(); slow != 0 {
			t.Errorf("%v of syncs that were fast", slow)
		}
		take(2 * time.Second)
		take(3 * time.Second)
		if slow := s.Slow(); slow != 5*time.Second {
			t.Errorf("%v of 5 s", slow)
		}
		go take(time.Hour) // it hangs
		time.Sleep(10 * time.Second)
		if slow := s.Slow(); slow.Round(time.Millisecond) != 15*time.Second {
			t.Errorf("%v of 15 s, 10 of which are not over", slow)
		}
		time.Sleep(2 * time.Hour)
		if slow := s.Slow(); slow != 0 {
			t.Errorf("%v long after", slow)
		}
	})
}

func TestP99(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Syncs
		take := func(n int, d time.Duration) {
			for range n {
				_ = s.Sync("1.log", func() error { time.Sleep(d); return nil })
			}
		}
		if got := s.P99(); got != 0 {
			t.Errorf("%v without a sync", got)
		}
		take(1000, time.Millisecond)
		take(5, 200*time.Millisecond)
		if got := s.P99(); got < time.Millisecond || got > 1250*time.Microsecond {
			t.Errorf("%v, want 1 ms and at most a quarter more", got)
		}
		take(50, 200*time.Millisecond)
		if got := s.P99(); got < 200*time.Millisecond || got > 250*time.Millisecond {
			t.Errorf("%v, want 200 ms and at most a quarter more", got)
		}
		time.Sleep(time.Hour)
		if got := s.P99(); got != 0 {
			t.Errorf("%v long after", got)
		}
	})
}

// A disk that hangs finishes no sync, and must not pass for a fast one.
func TestHangingSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Syncs
		_ = s.Sync("1.log", func() error {
			time.Sleep(time.Hour)
			if got := s.P99(); got < time.Hour-time.Second {
				t.Errorf("while it hangs: %v", got)
			}
			return nil
		})
	})
}

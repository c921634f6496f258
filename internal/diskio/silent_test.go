package diskio

import (
	"testing"
	"testing/synctest"
	"time"
)

// A disk is silent only while no sync ends.
func TestSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Syncs
		resume := make(chan struct{})
		defer close(resume)
		go func() { _, _ = s.Write(func() (int, error) { <-resume; return 0, nil }) }()
		time.Sleep(20 * time.Second)
		if got := s.Silent().Round(time.Second); got != 20*time.Second {
			t.Errorf("beside a write that hangs: %v", got)
		}
		_ = s.Sync("1.log", func() error { return nil })
		time.Sleep(time.Second)
		if got := s.Silent().Round(time.Second); got != time.Second {
			t.Errorf("after a sync of another file: %v", got)
		}
	})
}

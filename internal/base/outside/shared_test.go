package outside

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSharedResultExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Shared[int]
		join := func(after time.Duration, wantNew bool) *Run[int] {
			t.Helper()
			time.Sleep(after)
			run, isNew := s.Join(time.Second, time.Minute)
			if isNew != wantNew {
				t.Fatalf("after %v, the run is new: %v", after, isNew)
			}
			return run
		}
		join(0, true)
		join(time.Hour, false).Finish(7)
		if got := join(30*time.Second, false).Result(); got != 7 {
			t.Errorf("the result is %d", got)
		}
		join(time.Second/2, false)
		join(time.Second/2, true).Finish(8)
		join(time.Minute, true)
	})
}

package base

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit, start := CallTimeout(time.Second), time.Now()
		var w Wait
		for range 2 { // the timer is used again
			<-w.Begin(context.Background(), limit)
			w.End()
		}
		if waited := time.Since(start); waited != 2*time.Second {
			t.Errorf("two waits took %v", waited)
		}
		own, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if w.Begin(own, limit) != nil || w.Begin(context.Background(), 0) != nil {
			t.Error("a limit where there is a deadline, or none is set")
		}
		if bounded, cancel := limit.Bound(own); bounded != own {
			t.Error("a context with a deadline was bounded")
		} else {
			cancel()
		}
		bounded, cancel := limit.Bound(context.Background())
		defer cancel()
		<-bounded.Done()
		for _, err := range []error{ContextEndedError(bounded), limit.Ended(context.Background())} {
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "Limits.CallTimeout (1s)") {
				t.Errorf("%v", err)
			}
		}
	})
}

package redis

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestSharedDeadlineLeavesEachCommandItsTime(t *testing.T) {
	if testkit.Simulate(t, TestSharedDeadlineLeavesEachCommandItsTime) {
		return
	}
	s := &Server{ctx: t.Context(), opts: Options{RequestTimeout: time.Second}}
	var d sharedDeadline
	defer d.release()
	first := d.context(s)
	if d.context(s) != first {
		t.Error("two commands at the same time have different contexts")
	}
	for pause := time.Millisecond; pause < time.Minute; pause *= 2 {
		time.Sleep(pause)
		ctx := d.context(s)
		deadline, _ := ctx.Deadline()
		if left := time.Until(deadline); ctx.Err() != nil || left < 990*time.Millisecond || left > time.Second {
			t.Errorf("after a pause of %v: %v left, error %v", pause, left, ctx.Err())
		}
	}
}

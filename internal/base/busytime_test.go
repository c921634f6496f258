package base

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBusyTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b BusyTime
		for range 2 { // the second activity overlaps the first
			go func() {
				b.Begin(time.Now())
				time.Sleep(10 * time.Second)
				b.End(time.Now())
			}()
			time.Sleep(4 * time.Second)
		}
		if got := b.Total(); got != 8*time.Second {
			t.Errorf("%v while both are under way, want 8s", got)
		}
		time.Sleep(time.Hour)
		if got := b.Total(); got != 14*time.Second {
			t.Errorf("%v, want 14s", got)
		}
		var none *BusyTime
		none.Begin(time.Now())
		none.End(time.Now())
		if none.Total() != 0 {
			t.Error("a nil BusyTime has measured")
		}
	})
}

func BenchmarkBusyTime(b *testing.B) {
	var busy BusyTime
	now := time.Now()
	for b.Loop() {
		busy.Begin(now)
		busy.End(now)
	}
}

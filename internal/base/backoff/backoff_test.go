package backoff

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelay(t *testing.T) {
	for n, want := range map[int]time.Duration{-1: 50, 0: 50, 1: 100, 2: 200, 3: 300, 63: 300, 64: 300, math.MaxInt: 300} {
		if got := Delay(50, 300, n); got != want {
			t.Errorf("Delay(50, 300, %d) = %d, want %d", n, got, want)
		}
	}
	if got := Delay(50, 20, 0); got != 20 {
		t.Errorf("a first delay above the limit gives %d, want 20", got)
	}
}

func TestJitterStaysInRange(t *testing.T) {
	for _, d := range []time.Duration{1, 2, 3, time.Second} {
		for range 100 {
			if got := EqualJitter(d); got < d/2 || got >= d {
				t.Fatalf("EqualJitter(%d) = %d", d, got)
			}
			if got := FullJitter(d); got < 0 || got >= d {
				t.Fatalf("FullJitter(%d) = %d", d, got)
			}
		}
	}
	if EqualJitter(0) != 0 || FullJitter(0) != 0 {
		t.Error("jitter of no delay is not 0")
	}
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began, wake := time.Now(), make(chan struct{})
		time.AfterFunc(2*time.Second, func() { close(wake) })
		want := func(live, wantLive bool, at time.Duration) {
			t.Helper()
			if live != wantLive || time.Since(began) != at {
				t.Errorf("returned %v after %v, want %v after %v", live, time.Since(began), wantLive, at)
			}
		}
		want(Sleep(ctx, time.Second), true, time.Second)
		want(SleepOrWake(ctx, time.Hour, wake), true, 2*time.Second)
		want(Sleep(ctx, time.Hour), false, time.Minute)
		want(SleepOrWake(ctx, 0, wake), false, time.Minute)
	})
}

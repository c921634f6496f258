package loadgen

import (
	"bytes"
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestLatency(t *testing.T) {
	testkit.CITier(t)
	file := filepath.Join(t.TempDir(), "result.json")
	var out bytes.Buffer
	args := strings.Fields("latency --tls --steps steady,backup,replace --rate 200 --keys 500 --key-bytes 256 --warmup 0 --for 500ms --timeout 1m")
	if code := run(append(args, "--dir", t.TempDir(), "--json", file), &out, &out); code != exitFine {
		t.Fatalf("exit code %d: %s", code, &out)
	}
	r, err := readResult(file)
	if err != nil || len(r.Runs) != 3 {
		t.Fatalf("%+v, %v", r, err)
	}
	for _, step := range r.Runs {
		if one := step.Repeats[0]; one.All.Count+one.Missed == 0 || one.All.Failed > 0 {
			t.Errorf("%s: %+v", step.Workload, one)
		}
	}
}

// The search ends one step at most below what a store sustains, also if short runs keep more. A run that misses the goal is cut short.
func TestHighestRate(t *testing.T) {
	for _, c := range []struct{ short, sustained, least float64 }{{5000, 5000, 5000 / rateStep}, {9000, 2000, 2000 / rateStep}, {800, 800, 800 / rateStep}, {1, 1, 300}} {
		w := workload{Rate: 1000, Duration: time.Minute}
		got, err := measureHighestRate(t.Context(), w, func(ctx context.Context, one *workload) (r repeat, _ error) {
			limit := c.short
			if one.Duration == w.Duration {
				limit = c.sustained
			}
			if r.All.PerSecond = one.Rate; one.Rate <= limit {
				r.All.Latency.InTime = 1
				return r, nil
			}
			for range int(one.Rate * one.Duration.Seconds() / 50) {
				one.budget.note(event{latency: goalLatency})
			}
			if one.budget != nil && ctx.Err() == nil {
				t.Errorf("the run at %.0f goes on", one.Rate)
			}
			return r, ctx.Err()
		})
		kept := got.All.Latency.InTime >= goalShare
		if err != nil || got.All.PerSecond < c.least || kept != (c.sustained > 1) {
			t.Errorf("%+v: found %.0f, kept: %v, %v", c, got.All.PerSecond, kept, err)
		}
	}
}

func TestKeysAreFilled(t *testing.T) {
	w := workload{KeyBytes: 256}
	if a, b := w.key(7), w.key(8); a.Bytes() != 256 || a != w.key(7) || a.Primary >= b.Primary || a.Primary[20:] == b.Primary[20:] {
		t.Errorf("the keys are %v and %v", a, b)
	}
}

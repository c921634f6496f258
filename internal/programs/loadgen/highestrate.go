package loadgen

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// goalLatency and goalShare are the latency goal: so many of all due calls succeed within that time.
	goalLatency = 100 * time.Millisecond
	goalShare   = 0.999
	// rateStep is the resolution of the search for the highest rate.
	rateStep = 1.2
	// probeSteps is how many steps lie between two probes, which last one in probeShare of the duration.
	probeSteps, probeShare = 2, 12
	// probeGoal replaces goalShare in a probe, which one short stall must not fail.
	probeGoal = 0.99
	// lowestShare is the part of the first rate, one in so many, at which the search gives up.
	lowestShare = 3
)

// slowBudget ends a run once it has missed the goal for certain. A nil slowBudget does nothing.
type slowBudget struct {
	left atomic.Int64
	end  context.CancelFunc
}

func (b *slowBudget) note(e event) {
	slow := e.err != nil || e.latency >= goalLatency
	if b != nil && slow && b.left.Add(-1) < 0 {
		b.end()
	}
}

// measureHighestRate returns a full run at the highest rate that keeps the goal. Short probes raise the rate of w until one misses
// the goal. Full runs then lower it until one keeps it. If none does, the result is the run at the lowest rate.
func measureHighestRate(ctx context.Context, w workload, measure func(context.Context, *workload) (repeat, error)) (repeat, error) {
	try := func(rate float64, duration time.Duration, goal float64) (_ repeat, kept bool, _ error) {
		bounded, end := context.WithCancel(ctx)
		defer end()
		one := w
		one.Rate, one.Duration, one.budget = rate, duration, &slowBudget{end: end}
		one.budget.left.Store(int64((1 - goal) * rate * duration.Seconds()))
		r, err := measure(bounded, &one)
		if bounded.Err() != nil {
			return r, false, ctx.Err()
		}
		return r, r.All.Latency.InTime >= goal, err
	}
	rate := w.Rate
	for kept := true; kept && rate < maxRate; {
		for range probeSteps {
			rate *= rateStep
		}
		var err error
		if _, kept, err = try(rate, w.Duration/probeShare, probeGoal); err != nil {
			return repeat{}, err
		}
	}
	for rate /= rateStep; rate/rateStep > w.Rate/lowestShare; rate /= rateStep {
		if r, kept, err := try(rate, w.Duration, goalShare); kept || err != nil {
			return r, err
		}
	}
	w.Rate = rate
	return measure(ctx, &w)
}

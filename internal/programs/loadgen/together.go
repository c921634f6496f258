package loadgen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"
)

// cacheWarmUp bounds the unreported run that fills the caches. Under a quota, that takes longer than the usual warm-up.
const cacheWarmUp = 2 * time.Second

// measureTogether loads clusters of all sizes at the same time, so that a change in the machine's speed affects all alike.
func (c *scaleConfig) measureTogether(ctx context.Context, held *quotas, progress io.Writer) (*result, error) {
	r := newResult()
	for n := range c.repeat {
		fmt.Fprintf(progress, "repeat %d of %d: all sizes\n", n+1, c.repeat)
		err := c.withClusters(ctx, nil, func(clusters []*loaded) error {
			for _, l := range clusters {
				if err := held.assign(l.peers); err != nil {
					return err
				}
			}
			warm := *c
			warm.work.Duration = min(c.work.Duration, cacheWarmUp)
			if err := warm.measureRow(ctx, newResult(), clusters, scaleRow{"warm-up", mix{{opGet, 1}}, c.rows[0].distribution}); err != nil {
				return err
			}
			for _, row := range c.rows {
				c.work.Seed++
				if err := c.measureRow(ctx, r, clusters, row); err != nil {
					return err
				}
			}
			return nil
		})
		if err := errors.Join(err, held.release()); err != nil {
			return r, err
		}
	}
	return r, nil
}

// withClusters starts the sizes that follow those already started, calls use with all of them, and removes them.
func (c *scaleConfig) withClusters(ctx context.Context, started []*loaded, use func([]*loaded) error) error {
	if len(started) == len(c.steps) {
		return use(started)
	}
	step := c.forNodes(c.steps[len(started)])
	step.apart = true
	return withCluster(ctx, &step, nil, func(l *loaded) error {
		defer l.killAll()
		return c.withClusters(ctx, append(started, l), use)
	})
}

// measureRow runs one workload on all clusters at once, and adds the results to r.
func (c *scaleConfig) measureRow(ctx context.Context, r *result, clusters []*loaded, row scaleRow) error {
	parts := make([]result, len(clusters))
	var measuring errgroup.Group
	for i, l := range clusters {
		one := c.forNodes(c.steps[i])
		one.work.Mix = row.mix
		one.work.Distribution = row.distribution
		measuring.Go(func() error { return l.measureInto(ctx, &parts[i], &one, row.name) })
	}
	if err := measuring.Wait(); err != nil {
		return fmt.Errorf("%s: %w", row.name, err)
	}
	allCPUs := 0.0
	for _, part := range parts {
		allCPUs += part.Runs[0].Repeats[0].CPUs
	}
	for i, part := range parts {
		one := part.Runs[0].Repeats[0]
		one.OthersCPUs = max(one.OthersCPUs-(allCPUs-one.CPUs), 0) // the other clusters are no disturbance
		r.add(runs{Workload: row.name, Nodes: c.steps[i]}, one)
	}
	return nil
}

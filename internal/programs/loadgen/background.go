package loadgen

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

// The values of --beside.
const (
	backgroundBackup    = "backup"
	backgroundRebalance = "rebalance"
	backgroundWatch     = "watch"
)

// backgroundPause is the time between two jobs of a kind.
const backgroundPause = 2 * time.Second

// keptJobs is how many directories of finished jobs stay until the measurement has ended. Deleting a backup stalls the disk that
// the nodes share, which no deployment would do.
const keptJobs = 3

// runBackground repeats the jobs of c during the window, with the first node, which is in this process. It returns what they have
// done.
func runBackground(ctx context.Context, c *config, dir string, first *peer, during window) (lines []string) {
	ctx, cancel := context.WithDeadline(ctx, during.to)
	defer cancel()
	var mu sync.Mutex // protects lines
	log := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		lines = append(lines, fmt.Sprintf("%.1f s: %s", time.Since(during.from).Seconds(), fmt.Sprintf(format, args...)))
	}
	var all sync.WaitGroup
	for name, do := range map[string]job{backgroundBackup: backUp, backgroundRebalance: rebalance, backgroundWatch: watch} {
		if !strings.Contains(c.background, name) {
			continue
		}
		all.Go(func() {
			backoff.Sleep(ctx, time.Until(during.from))
			var kept []string
			defer func() {
				for _, own := range kept {
					_ = os.RemoveAll(own)
				}
			}()
			for n := 1; ctx.Err() == nil; n++ {
				own := filepath.Join(dir, fmt.Sprintf("%s-%d", name, n))
				if err := do(ctx, first, own, log); err != nil && ctx.Err() == nil {
					log("%s failed: %v", name, err)
				}
				if kept = append(kept, own); len(kept) > keptJobs {
					_ = os.RemoveAll(kept[0])
					kept = kept[1:]
				}
				backoff.Sleep(ctx, backgroundPause)
			}
		})
	}
	all.Wait()
	return lines
}

// job does something once, with the first node and a directory of its own, and logs it.
type job func(ctx context.Context, first *peer, dir string, log func(format string, args ...any)) error

// backUp makes a backup.
func backUp(ctx context.Context, first *peer, dir string, log func(string, ...any)) error {
	began := time.Now()
	var done cache.Progress
	for p, err := range first.Cache.Admin().Backup(ctx, dir) {
		if err != nil {
			return err
		}
		done = p
	}
	log("a backup of %d MiB took %.1f s", done.DoneBytes>>20, time.Since(began).Seconds())
	return nil
}

// watch follows all changes until ctx ends.
func watch(ctx context.Context, first *peer, _ string, log func(string, ...any)) error {
	began, late := time.Now(), newHistogram()
	for e, err := range first.Cache.Watch(ctx, cache.All()) {
		switch {
		case ctx.Err() != nil:
		case err != nil:
			return err
		case e.Kind == cache.EventPut && e.Item.Version.Time().After(began):
			late.record(time.Since(e.Item.Version.Time()))
		}
	}
	percentile := func(p float64) time.Duration {
		return time.Duration(late.ValueAtQuantile(p)).Round(10 * time.Microsecond)
	}
	log("a watch had %.0f changes a second, half of them within %v of their version, 99 of 100 within %v",
		float64(late.TotalCount())/time.Since(began).Seconds(), percentile(50), percentile(99))
	return nil
}

// rebalance has one more node join, waits until everything is where it should be, and
// has it leave again.
func rebalance(ctx context.Context, first *peer, dir string, log func(string, ...any)) (err error) {
	began := time.Now()
	p, err := join(ctx, first, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close(), os.RemoveAll(dir)) }()
	admin := first.Cache.Admin()
	if err := waitBalanced(ctx, admin, p.ID); err != nil {
		return err
	}
	log("%s joined, all was balanced after %.1f s", p.ID, time.Since(began).Seconds())
	began = time.Now()
	if err := leave(ctx, admin, p.ID); err != nil {
		return err
	}
	log("%s was drained in %.1f s", p.ID, time.Since(began).Seconds())
	return nil
}

// join starts a node that joins the first one, and has the name of its empty directory.
func join(ctx context.Context, first *peer, dir string) (*peer, error) {
	free, err := childnode.FreeAddrs(1)
	if err != nil {
		return nil, err
	}
	n := first.Node
	n.ID, n.Dir, n.Cluster.Addr, n.Cluster.Expect = filepath.Base(dir), dir, free[0], 0
	return nodes().Start(ctx, n, os.Stderr)
}

// leave drains a node and removes it. As many copies are left as there were before a node joined.
func leave(ctx context.Context, admin *cache.Admin, node string) error {
	if err := finish(admin.DrainWith(ctx, node, cache.Force())); err != nil {
		return err
	}
	return admin.Remove(ctx, node)
}

// finish waits for the end of a task.
func finish(task iter.Seq2[cache.Progress, error]) (err error) {
	for _, err = range task { // an error is the last
	}
	return err
}

// waitBalanced returns once a node has shards, no copy is missing, and nothing has to move.
func waitBalanced(ctx context.Context, admin *cache.Admin, node string) error {
	for {
		shards, err := admin.Shards(ctx)
		serves := slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return slices.Contains(s.Replicas, node) })
		if err == nil && serves && !slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return s.Missing > 0 || s.State != "serving" }) {
			var plan cache.Plan
			if plan, err = admin.Rebalance(ctx); err == nil && len(plan.Moves) == 0 {
				return nil
			}
		}
		if !backoff.Sleep(ctx, settlePause) {
			return errors.Join(ctx.Err(), err)
		}
	}
}

package loadgen

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

// The steps in which the first node does not run all the time, so that nothing is measured beside them.
const (
	stepCrash   = "crash"
	stepRestore = "restore"
)

// sizeStep is a step of a drill. It returns when the cluster is whole again.
type sizeStep struct {
	do      func(*drill, context.Context) error
	cluster bool // it needs one
	adds    int  // nodes
}

func sizeSteps() map[string]sizeStep {
	return map[string]sizeStep{
		"steady":         {do: (*drill).steady},
		"away":           {do: (*drill).away, cluster: true},
		"replace":        {do: (*drill).replace, cluster: true},
		"grow":           {do: (*drill).grow, cluster: true, adds: 1},
		"shrink":         {do: (*drill).shrink, cluster: true, adds: -1},
		"roll":           {do: (*drill).roll, cluster: true},
		backgroundBackup: {do: (*drill).backUp},
		stepCrash:        {},
		stepRestore:      {},
	}
}

func (d *drill) admin() *cache.Admin { return d.running()[0].Cache.Admin() }

func (d *drill) steady(ctx context.Context) error {
	backoff.Sleep(ctx, d.work.Duration)
	return nil
}

// takeOldest takes the oldest node of another process out of the list.
func (d *drill) takeOldest() *peer {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[1]
	d.peers = slices.Delete(d.peers, 1, 2)
	return p
}

// add puts a node that has started into the list, and waits until it has its copies and has caught up.
func (d *drill) add(ctx context.Context, p *peer, err error) error {
	if err != nil {
		return err
	}
	d.mu.Lock()
	d.peers = append(d.peers, p)
	d.mu.Unlock()
	return waitBalanced(ctx, d.admin(), p.ID)
}

// away kills a node, and starts it again after the time of --for.
func (d *drill) away(ctx context.Context) error {
	p := d.takeOldest()
	p.Kill()
	backoff.Sleep(ctx, d.work.Duration)
	p, err := nodes().Start(ctx, p.Node, os.Stderr)
	return d.add(ctx, p, err)
}

// replace kills a node for good, and has an empty one join.
func (d *drill) replace(ctx context.Context) error {
	dir, err := d.removeOldest(ctx)
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		return err
	}
	return d.grow(ctx)
}

// removeOldest kills a node and removes it from the cluster. It returns the node's directory.
func (d *drill) removeOldest(ctx context.Context) (dir string, err error) {
	p := d.takeOldest()
	p.Kill()
	err = d.admin().RemoveWith(ctx, p.ID, cache.Force())
	for began := time.Now(); err != nil && time.Since(began) < settleTimeout && backoff.Sleep(ctx, settlePause); { // until it is known to be down
		err = d.admin().RemoveWith(ctx, p.ID, cache.Force())
	}
	return p.Dir, err
}

func (d *drill) grow(ctx context.Context) error {
	d.named++
	p, err := join(ctx, d.running()[0], filepath.Join(d.dir, nodeName(d.named-1)))
	return d.add(ctx, p, err)
}

func (d *drill) shrink(ctx context.Context) error {
	if err := leave(ctx, d.admin(), d.running()[1].ID); err != nil {
		return err
	}
	p := d.takeOldest()
	return errors.Join(p.Close(), os.RemoveAll(p.Dir))
}

// roll closes and opens each node but the first, as for a new program.
func (d *drill) roll(ctx context.Context) error {
	for _, p := range d.running()[1:] {
		if err := d.takeOldest().Close(); err != nil {
			return err
		}
		p, err := nodes().Start(ctx, p.Node, os.Stderr)
		if err := d.add(ctx, p, err); err != nil {
			return err
		}
	}
	return nil
}

func (d *drill) backUp(ctx context.Context) error {
	dir := filepath.Join(d.dir, backgroundBackup)
	return errors.Join(os.RemoveAll(dir), finish(d.admin().Backup(ctx, dir)))
}

// crash kills all nodes at once while they make calls, and prints the time from their start until all shards can be read.
func (d *drill) crash(ctx context.Context) error {
	if err := errors.Join(closePeers(d.peers), d.startAll(ctx)); err != nil { // the first needs a process that can be killed
		return err
	}
	var calling sync.WaitGroup
	for i, p := range d.peers {
		share := &task{Work: d.work, Part: i, OutOf: len(d.peers), From: time.Now()}
		share.Work.Duration += time.Hour
		calling.Go(func() { _, _ = p.Ask(ctx, request{Load: share}) }) // ends with the process
	}
	backoff.Sleep(ctx, d.work.Duration)
	for _, p := range d.peers {
		calling.Go(p.Kill)
	}
	calling.Wait()
	began := time.Now()
	if err := d.startAll(ctx); err != nil {
		return err
	}
	first := d.peers[0]
	_, err := first.Ask(ctx, request{Books: true})
	for err != nil && time.Since(began) < childnode.StartTimeout && backoff.Sleep(ctx, settlePause) {
		_, err = first.Ask(ctx, request{Books: true})
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(d.out, "%-8s %8.1f  from the start of all nodes until all shards were read\n", stepCrash, time.Since(began).Seconds())
	d.peers = d.peers[1:]
	if err = first.Close(); err == nil {
		first, err = nodes().Open(ctx, first.Node)
	}
	if err != nil {
		return err
	}
	if d.peers = slices.Insert(d.peers, 0, first); len(d.peers) == 1 {
		return nil
	}
	return waitBalanced(ctx, d.admin(), first.ID)
}

// startAll starts all nodes again, each in a process of its own.
func (d *drill) startAll(ctx context.Context) error {
	var starting errgroup.Group
	for i, p := range d.peers {
		starting.Go(func() (err error) {
			d.peers[i], err = nodes().Start(ctx, p.Node, os.Stderr)
			return err
		})
	}
	err := starting.Wait()
	d.peers = slices.DeleteFunc(d.peers, func(p *peer) bool { return p == nil })
	return err
}

// restore removes all nodes, restores the backup, and checks that it has all keys.
func (d *drill) restore(ctx context.Context) error {
	err := closePeers(d.peers)
	for _, p := range d.peers {
		err = errors.Join(err, os.RemoveAll(p.Dir))
	}
	if d.peers = nil; err != nil {
		return err
	}
	began, dir := time.Now(), filepath.Join(d.dir, stepRestore)
	if err := cache.Restore(ctx, filepath.Join(d.dir, backgroundBackup), cache.Options{Dir: dir}); err != nil {
		return err
	}
	restored := time.Now()
	report, err := cache.Check(ctx, dir)
	if err == nil && (len(report.Problems) > 0 || report.Records < int64(d.work.Keys)) {
		err = fmt.Errorf("%d of %d keys, and the problems %q; this is a bug, please report it", report.Records, d.work.Keys, report.Problems)
	}
	if err == nil {
		fmt.Fprintf(d.out, "%-8s %8.0f  all %d items were checked in %.0f s more\n", stepRestore, restored.Sub(began).Seconds(), report.Records, time.Since(restored).Seconds())
	}
	return err
}

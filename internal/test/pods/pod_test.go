package pods

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// The settings of the manifests.
const (
	gracePeriod      = 60 * time.Second
	leaveTimeout     = gracePeriod - 15*time.Second // leaves time for Close
	startupAllowance = 2 * time.Minute
	probePeriod      = time.Second
	minReady         = 5 * time.Second
	crashLoopDelay   = 10 * time.Second
)

// pod is an address and a volume, on which the kubelet runs one container after the other.
type pod struct {
	owner    *workload
	name     string // also its address
	revision int
	gone     chan struct{} // closed when the pod has no container any more

	container  atomic.Pointer[container]
	readySince atomic.Pointer[time.Time] // nil while the readiness probe fails
	deleted    atomic.Bool               // the controller no longer counts it
	restores   atomic.Bool               // the next container restores the archive
	delay      atomic.Int64              // a time.Duration before the next container

	mu   sync.Mutex // protects disk
	disk testdisk.CrashFS
}

// container is one process of the application.
type container struct {
	cache    atomic.Pointer[node.Node] // nil until it has opened
	endpoint *faultnet.Endpoint
	ctx      context.Context // ends with SIGTERM
	sigterm  context.CancelFunc
	life     context.Context // ends with SIGKILL
	sigkill  context.CancelFunc
	requests atomic.Int64 // that it is serving
}

// run is the kubelet. It starts containers until the pod is deleted.
func (p *pod) run(scheduling time.Duration) {
	defer close(p.gone)
	time.Sleep(scheduling)
	for starts := 0; !p.deleted.Load(); starts++ {
		c := &container{endpoint: p.owner.world.net.Node(p.name)}
		c.life, c.sigkill = context.WithCancel(context.Background())
		c.ctx, c.sigterm = context.WithCancel(c.life)
		p.container.Store(c)
		if p.deleted.Load() {
			c.sigterm()
		}
		exited := make(chan error, 1)
		p.owner.world.background.Go(func() { exited <- p.main(c, starts) })
		var err error
		select {
		case err = <-exited:
		case <-c.life.Done():
		}
		c.sigkill()
		p.readySince.Store(nil)
		p.container.Store(nil)
		_ = c.endpoint.Close()
		if err != nil {
			if !p.owner.world.exitsExpected.Load() {
				p.owner.world.violate(crashLoop, "%s: %v", p.name, err)
			}
			time.Sleep(crashLoopDelay)
		}
		time.Sleep(time.Second + time.Duration(p.delay.Swap(0)))
	}
}

// main is the application. It returns an error if it had to exit by itself.
func (p *pod) main(c *container, starts int) error {
	opening, cancel := context.WithTimeout(c.ctx, startupAllowance)
	defer cancel()
	p.mu.Lock()
	cfg := p.owner.config(p, c, starts)
	p.mu.Unlock()
	if p.restores.Swap(false) {
		if err := p.restore(opening, &cfg); err != nil {
			return err
		}
	}
	n, err := node.Open(opening, cfg)
	if err != nil && c.ctx.Err() == nil {
		return err
	} else if err != nil {
		return nil
	}
	defer n.Close() // after SIGKILL nobody sees what that does
	c.cache.Store(n)
	for (n.Err() == nil || p.owner.world.ignoresDone.Load()) && c.ctx.Err() == nil {
		p.probe(c, n)
		backoff.Sleep(c.ctx, probePeriod)
	}
	if c.ctx.Err() == nil {
		return fmt.Errorf("the cache has stopped: %w", n.Err())
	}
	for c.requests.Load() > 0 { // it finishes its own requests first
		time.Sleep(10 * time.Millisecond)
	}
	if p.owner.leaves && c.life.Err() == nil {
		leaving, cancel := context.WithTimeout(c.life, leaveTimeout)
		defer cancel()
		if err := n.Leave(leaving); err != nil && p.deleted.Load() && c.life.Err() == nil {
			p.owner.world.violate(failedLeave, "%s: %v", p.name, err)
		}
	}
	return nil
}

// probe is the readiness probe.
func (p *pod) probe(c *container, n *node.Node) {
	ctx, cancel := context.WithTimeout(c.ctx, 2*probePeriod)
	defer cancel()
	err := n.Ready(ctx)
	switch {
	case c.life.Err() != nil:
	case err != nil:
		p.readySince.Store(nil)
	case p.readySince.Load() == nil:
		p.readySince.Store(new(time.Now()))
	}
}

// readyFor reports whether the pod counts as ready, and has been for some time.
func (p *pod) readyFor(d time.Duration) bool {
	since := p.readySince.Load()
	return since != nil && !p.deleted.Load() && time.Since(*since) >= d
}

// cache returns the cache of the running container; nil if there is none.
func (p *pod) cache() *node.Node {
	if c := p.container.Load(); c != nil {
		return c.cache.Load()
	}
	return nil
}

var (
	errRefused = errors.New("connection refused")
	errReset   = errors.New("connection reset")
)

// serve runs a request in the pod. The response of a process that was killed is lost.
func (p *pod) serve(request func(context.Context, *node.Node) error) error {
	c := p.container.Load()
	if c == nil {
		return errRefused
	}
	c.requests.Add(1)
	defer c.requests.Add(-1)
	n := c.cache.Load()
	if n == nil || c.ctx.Err() != nil {
		return errRefused
	}
	ctx, cancel := context.WithTimeout(c.life, requestTimeout)
	defer cancel()
	err := request(ctx, n)
	if c.life.Err() != nil {
		return errReset
	}
	return err
}

// stop sends SIGTERM to the container, and SIGKILL after the grace period.
func (p *pod) stop(grace time.Duration) {
	c := p.container.Load()
	if c == nil {
		return
	}
	p.readySince.Store(nil)
	c.sigterm()
	p.owner.world.background.Go(func() {
		if backoff.Sleep(c.life, grace) {
			p.kill(c)
		}
	})
}

// kill is SIGKILL. The volume keeps all that the process has written.
func (p *pod) kill(c *container) {
	if c == nil {
		return
	}
	c.endpoint.Cut()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disk = p.disk.Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: testkit.NewRand(0)})
	c.sigkill()
}

// delete ends the pod, with its volume.
func (p *pod) delete(grace time.Duration) {
	p.deleted.Store(true)
	p.stop(grace)
}

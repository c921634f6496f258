package harness

import (
	"context"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/programs/common/childprocess"
	"github.com/distributedcache/cache/security"
)

// processConfig is what a process is told.
type processConfig struct {
	Node, Addr string
	Peers      []string
	Expect     int
	Shards     int
	Grace      time.Duration
	Dir        string
	Certs      security.CertFiles // zero = plaintext on loopback
	Sealed     bool
	ReadLeases bool
}

// ProcessesConfig says what a cluster of processes is like.
type ProcessesConfig struct {
	Nodes, Shards int
	Grace         time.Duration // until a dead node is replaced; 0 = 1 min
	Sealed        bool          // the disks are encrypted, and writes are in an audit
	ReadLeases    bool
	// place may say where a node runs: its address, and the command that the process
	// is the rest of.
	place func(i int) (cfg processConfig, within []string)
}

// Processes is a cluster of real processes and real disks, by default on loopback,
// that found it together.
type Processes struct {
	t     testing.TB
	cfg   ProcessesConfig
	nodes []*process
}

type process struct {
	cfg    processConfig
	within []string                            // the command that it is started by; nil = none
	mu     sync.Mutex                          // protects child
	child  *childprocess.Process[Call, Answer] // nil while the node is down
}

// NewProcesses starts a cluster, which ends with the test. The TestMain of the test binary must
// call NodeMain first.
func NewProcesses(t testing.TB, nodes, shards int) *Processes {
	t.Helper()
	return StartProcesses(t, ProcessesConfig{Nodes: nodes, Shards: shards})
}

// StartProcesses is NewProcesses with more to choose.
func StartProcesses(t testing.TB, cfg ProcessesConfig) *Processes {
	t.Helper()
	if cfg.Grace == 0 {
		cfg.Grace = time.Minute
	}
	c := &Processes{t: t, cfg: cfg}
	_ = t.TempDir() // the first of a test has all of them removed, which must come after the processes
	t.Cleanup(func() {
		for i := range c.nodes {
			c.Kill(i)
		}
	})
	c.add(cfg.Nodes)
	for _, p := range c.nodes {
		p.cfg.Peers, p.cfg.Expect = c.addresses(), cfg.Nodes
	}
	for i := range c.nodes {
		c.Start(i)
	}
	return c
}

// Add starts one more node, which joins the others, and returns its number. It must
// not be called along with other methods.
func (c *Processes) Add() int {
	c.t.Helper()
	peers := c.addresses()
	c.add(1)
	i := len(c.nodes) - 1
	c.nodes[i].cfg.Peers = peers
	c.Start(i)
	return i
}

// add adds nodes that do not run.
func (c *Processes) add(n int) {
	c.t.Helper()
	addrs, err := childprocess.FreeAddrs(n)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, addr := range addrs {
		i := len(c.nodes)
		p := &process{cfg: processConfig{Addr: addr}}
		if c.cfg.place != nil {
			p.cfg, p.within = c.cfg.place(i)
		}
		p.cfg.Node, p.cfg.Dir = fmt.Sprint("node-", i), c.t.TempDir()
		p.cfg.Shards, p.cfg.Grace, p.cfg.Sealed = c.cfg.Shards, c.cfg.Grace, c.cfg.Sealed
		p.cfg.ReadLeases = c.cfg.ReadLeases
		c.nodes = append(c.nodes, p)
	}
}

func (c *Processes) addresses() (addrs []string) {
	for _, p := range c.nodes {
		addrs = append(addrs, p.cfg.Addr)
	}
	return addrs
}

// Start starts a node that is down.
func (c *Processes) Start(i int) {
	c.t.Helper()
	p := c.nodes[i]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.child != nil {
		return
	}
	var err error
	if p.child, err = childprocess.Start[Call, Answer](nodeCommand, p.cfg, os.Stderr, p.within...); err != nil {
		c.t.Fatal(err)
	}
}

// stopTimeout is many times what a node takes to stop in good order.
const stopTimeout = time.Minute

// Stop closes a node in good order, and ends its process.
func (c *Processes) Stop(i int) {
	c.t.Helper()
	if err := c.nodes[i].running().Close(stopTimeout); err != nil {
		c.t.Errorf("node %d: close: %v", i, err)
	}
	c.Kill(i)
}

// Kill ends a process the hard way.
func (c *Processes) Kill(i int) {
	p := c.nodes[i]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.child != nil {
		p.child.Kill()
		p.child = nil
	}
}

// Suspend stops a process until Resume. A process that has ended by itself shows in the calls.
func (c *Processes) Suspend(i int) { _ = c.nodes[i].running().Suspend() }

// Resume lets a process go on.
func (c *Processes) Resume(i int) { _ = c.nodes[i].running().Resume() }

// running returns the process of the node, nil while the node is down.
func (p *process) running() *childprocess.Process[Call, Answer] {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.child
}

// Ready waits until every node that was started answers for every shard.
func (c *Processes) Ready(ctx context.Context) error {
	for i, p := range c.nodes {
		for p.running() != nil && p.do(ctx, Call{Do: askReady, Timeout: time.Second}) != nil {
			select {
			case <-ctx.Done():
				return fmt.Errorf("node %d: %w", i, context.Cause(ctx))
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	return nil
}

// Client returns a client that talks to one node.
func (c *Processes) Client(i int) Client { return processClient{c.nodes[i%len(c.nodes)]} }

// errDown is the refusal of a node that has no process.
const errDown = rpc.ServerError("the node is down")

// ask returns the answer of a node. An rpc.ServerError is a refusal, before anything was done. After any other error it is unknown
// whether the call was served.
func (p *process) ask(ctx context.Context, call Call) (Answer, error) {
	child := p.running()
	if child == nil {
		return Answer{}, errDown
	}
	return child.Ask(ctx, call)
}

// do is ask for calls without an answer.
func (p *process) do(ctx context.Context, call Call) error {
	_, err := p.ask(ctx, call)
	return err
}

type processClient struct{ *process }

// Get implements Client.
func (c processClient) Get(ctx context.Context, key base.Key) ([]byte, base.Version, error) {
	a, err := c.call(ctx, Get, base.Write{Key: key})
	return a.Value, a.Version, err
}

// Put implements Client.
func (c processClient) Put(ctx context.Context, w base.Write) (base.Version, error) {
	a, err := c.call(ctx, Put, w)
	return a.Version, err
}

// Delete implements Client.
func (c processClient) Delete(ctx context.Context, key base.Key, cond base.Cond) (base.Version, error) {
	a, err := c.call(ctx, Put, base.Write{Kind: base.WriteDelete, Key: key, Cond: cond})
	return a.Version, err
}

func (c processClient) call(ctx context.Context, do Kind, w base.Write) (Answer, error) {
	a, err := c.ask(ctx, Call{Do: do, Write: w})
	outcome := base.OutcomeNotApplied
	switch {
	case errors.As(err, new(rpc.ServerError)):
		time.Sleep(5 * time.Millisecond) // callers try again at once
		err = fmt.Errorf("%w: %w", base.ErrUnavailable, err)
	case err != nil:
		outcome, err = base.OutcomeUnknown, fmt.Errorf("%w: no answer: %w", base.ErrIndeterminate, err)
	case a.Mismatch:
		err = &base.VersionError{Key: w.Key, Want: w.Cond.Want(), Have: a.Found}
	case a.Failed:
		outcome, err = a.Outcome, fmt.Errorf("%w: %s", base.ErrUnavailable, a.Text)
	default:
		return a, nil
	}
	return Answer{}, &base.Error{Op: "call", Shard: -1, Outcome: outcome, Err: err}
}

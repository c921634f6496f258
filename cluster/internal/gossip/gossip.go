package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// Gossip is the membership of one node. It is safe for concurrent use.
type Gossip struct {
	cfg       Config
	name      string // our own in memberlist
	log       logWriter
	transport *transport
	list      *memberlist.Memberlist
	clocks    clocks

	events  chan struct{} // buffered; wakes refreshLoop
	changed chan struct{} // buffered; Members has changed
	members atomic.Pointer[[]Member]
	left    atomic.Bool // Leave was called

	recording sync.Mutex // held while memberlist sends its state to transport.recorder

	once    sync.Once     // of Close
	done    chan struct{} // closed by Close
	workers sync.WaitGroup

	mu        sync.Mutex // protects the fields below
	meta      Meta
	published bool // memberlist has meta
}

// Start makes the node a member, of itself at first, and joins the seeds in the
// background. Close must be called.
func Start(cfg Config) (*Gossip, error) {
	if !validAddress(cfg.Advertise) { // it is part of the member's name
		return nil, fmt.Errorf("%w: %q cannot be advertised", base.ErrInvalid, cfg.Advertise)
	}
	g := &Gossip{
		cfg: cfg, log: logWriter{logger: cfg.Logger},
		name:   name{id: cfg.NodeID, boot: cfg.Boot, addr: cfg.Advertise}.String(),
		clocks: clocks{now: cfg.Clock, offsets: map[string]Offset{}},
		events: make(chan struct{}, 1), changed: make(chan struct{}, 1), done: make(chan struct{}),
		published: true,
	}
	g.members.Store(&[]Member{})
	var err error
	if g.transport, err = newTransport(&cfg); err != nil {
		return nil, err
	}
	if g.list, err = memberlist.Create(g.memberlistConfig()); err != nil {
		g.transport.close()
		return nil, fmt.Errorf("gossip: %w", err)
	}
	g.refresh()
	g.workers.Go(g.refreshLoop)
	g.workers.Go(g.joinLoop)
	return g, nil
}

// Members returns the nodes that are alive or suspect, this node included, ordered by id.
// The slice must not be changed.
func (g *Gossip) Members() []Member { return *g.members.Load() }

// Changed returns a channel that has a value after Members has changed. Many changes may be
// one value. There is one channel, for one receiver; it is never closed.
func (g *Gossip) Changed() <-chan struct{} { return g.changed }

// Offsets returns how far the clocks of other nodes are ahead of ours, by node id. The
// caller owns the map.
func (g *Gossip) Offsets() map[string]Offset { return g.clocks.all() }

// SetMeta changes what the node publishes about itself. Each change is a message to all nodes.
func (g *Gossip) SetMeta(m Meta) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m != g.meta {
		g.meta, g.published = m, false
		notify(g.events)
	}
}

// refreshLoop publishes changes of the metadata and keeps Members up to date: after each event of
// memberlist, and at an interval for suspicions, which it has no event for.
func (g *Gossip) refreshLoop() {
	tick := time.NewTicker(probeInterval / 4)
	defer tick.Stop()
	for {
		select {
		case <-g.events:
		case <-tick.C:
		case <-g.done:
			return
		}
		g.publish()
		g.refresh()
	}
}

// publish has memberlist spread the metadata if it has changed, unless the node has left: memberlist
// drops such a node after a while, and would panic then.
func (g *Gossip) publish() {
	g.mu.Lock()
	published := g.published
	g.published = true
	g.mu.Unlock()
	if !published && !g.left.Load() {
		_ = g.list.UpdateNode(time.Nanosecond) // queues the message, and gives up waiting for it
	}
}

// refresh takes over memberlist's state.
func (g *Gossip) refresh() {
	nodes, err := g.readState()
	if err != nil {
		g.cfg.Logger.Error("the state of memberlist cannot be read", "error", err)
		return
	}
	if members := membersOf(nodes); !slices.Equal(members, g.Members()) {
		g.members.Store(&members)
		notify(g.changed)
	}
}

const (
	// minJoinInterval and maxJoinInterval bound the time between attempts to join seeds
	// that are not members. It doubles.
	minJoinInterval = probeInterval / 5
	maxJoinInterval = 5 * probeInterval
	// maxTargets is how many addresses are tried at once.
	maxTargets = 16
)

// joinLoop joins the seeds that are not members until Close. memberlist drops dead nodes after a
// while, so the sides of a longer partition would not find one another again.
func (g *Gossip) joinLoop() {
	for n := 0; ; n++ {
		g.join(g.missingSeeds())
		interval := backoff.Delay(minJoinInterval, maxJoinInterval, n)
		random := interval/2 + backoff.FullJitter(interval) // all nodes may have been started at once
		select {
		case <-time.After(random):
		case <-g.done:
			return
		}
	}
}

// missingSeeds returns the addresses of some seeds that are not members, in random order.
func (g *Gossip) missingSeeds() []string {
	if g.left.Load() {
		return nil
	}
	known := map[string]bool{g.cfg.Advertise: true}
	for _, m := range g.Members() {
		known[m.Addr] = true
	}
	missing := slices.DeleteFunc(slices.Clone(g.cfg.Seeds()), func(addr string) bool { return known[addr] || !validAddress(addr) })
	rand.Shuffle(len(missing), func(i, j int) { missing[i], missing[j] = missing[j], missing[i] })
	return missing[:min(len(missing), maxTargets)]
}

// join exchanges states with the nodes at the addresses, side by side: one that does not
// answer takes the whole stream timeout. It reports whether any succeeded.
func (g *Gossip) join(addrs []string) bool {
	var joined atomic.Bool
	var group sync.WaitGroup
	for _, addr := range addrs {
		group.Go(func() {
			if _, err := g.list.Join([]string{joinTarget(addr)}); err == nil {
				joined.Store(true)
			}
		})
	}
	group.Wait()
	return joined.Load()
}

// Leave announces that this node leaves, so that the others do not count it as failed, and returns
// when one of them knows, or if there are none. The node listens until Close, and is a member again
// only after a start with a higher boot number. It must not be called after Close.
func (g *Gossip) Leave(ctx context.Context) error {
	g.left.Store(true)
	// memberlist waits until the message was sent often enough, which takes longer than to
	// exchange states with a few members.
	_ = g.list.Leave(time.Nanosecond)
	var addrs []string
	for _, m := range g.Members() {
		if m.ID != g.cfg.NodeID {
			addrs = append(addrs, m.Addr)
		}
	}
	if len(addrs) == 0 {
		return nil
	}
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	told := make(chan bool, 1)
	g.workers.Go(func() { told <- g.join(addrs[:min(len(addrs), 3)]) })
	select {
	case ok := <-told:
		if !ok {
			return errors.New("gossip: leave: no member was reached")
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("gossip: leave: %w", ctx.Err())
	}
}

// Close ends the membership. Without a Leave before, the others count the node as failed. No goroutine
// is left when it returns. Further calls do nothing.
func (g *Gossip) Close() (err error) {
	g.once.Do(func() {
		g.log.closed.Store(true)
		close(g.done)
		g.transport.close()
		g.workers.Wait()
		err = g.list.Shutdown()
	})
	return err
}

// notify sends to a buffered channel that needs no more than one value.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

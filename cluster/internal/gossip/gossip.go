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

// Gossip runs the gossip protocol for one node. It is safe for concurrent use.
type Gossip struct {
	cfg       Config
	name      string // this node's name in memberlist
	log       logWriter
	transport *transport
	list      *memberlist.Memberlist
	clocks    clocks

	events  chan struct{} // buffered; wakes refreshLoop
	changed chan struct{} // buffered; Members has changed
	members atomic.Pointer[[]Member]
	left    atomic.Bool // Leave was called

	recording sync.Mutex // held while memberlist sends its state to transport.recorder

	once    sync.Once     // guards Close
	done    chan struct{} // closed by Close
	workers sync.WaitGroup

	mu        sync.Mutex // protects the fields below
	meta      Meta
	published bool // meta has been handed to memberlist
}

// Start starts gossip with this node as the only member, and joins the seeds in the background. The caller must call Close.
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

// Changed returns a channel that receives a value after Members has changed. Several changes may be merged into one value.
// All calls return the same channel, which supports one receiver and is never closed.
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

// refreshLoop publishes metadata changes and keeps Members up to date. It runs after each memberlist event, and also
// periodically, because memberlist has no event for a suspicion.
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

// publish makes memberlist broadcast the metadata if it has changed. It does nothing after Leave, because memberlist eventually
// drops a node that has left, and an update would then panic.
func (g *Gossip) publish() {
	g.mu.Lock()
	published := g.published
	g.published = true
	g.mu.Unlock()
	if !published && !g.left.Load() {
		_ = g.list.UpdateNode(time.Nanosecond) // queues the broadcast without waiting for it
	}
}

// refresh updates Members from memberlist's state.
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
	// The interval between attempts to join missing seeds doubles from minJoinInterval to maxJoinInterval.
	minJoinInterval = probeInterval / 5
	maxJoinInterval = 5 * probeInterval
	// maxTargets is how many addresses are tried at once.
	maxTargets = 16
)

// joinLoop keeps joining missing seeds until Close. memberlist eventually drops dead nodes, so without this loop the two sides
// of a long partition would never find each other again.
func (g *Gossip) joinLoop() {
	for n := 0; ; n++ {
		g.join(g.missingSeeds())
		interval := backoff.Delay(minJoinInterval, maxJoinInterval, n)
		random := interval/2 + backoff.FullJitter(interval) // jitter, since all nodes may have started at once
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

// join exchanges states with the nodes at addrs, and reports whether any exchange succeeded. The exchanges run concurrently,
// because an unresponsive node takes the whole stream timeout.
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

// Leave announces that this node is leaving, so that the others do not count it as failed. It returns once one other member
// knows, or at once if there are none. The node keeps listening until Close, and can rejoin only after a restart with a higher
// boot number. Leave must not be called after Close.
func (g *Gossip) Leave(ctx context.Context) error {
	g.left.Store(true)
	// Do not let memberlist wait for its repeated broadcasts. Exchanging states with a few members is faster.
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

// notify signals a channel with a buffer of one, without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

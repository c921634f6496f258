package faultnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/mux"
)

// KindMessages is the kind of connections whose frames are messages of their
// own, which a network may lose, repeat and reorder.
const KindMessages byte = 1

// ErrRefused is returned by Dial for a node that is not there, does not serve
// the kind, refuses, or is on the other side of a partition.
var ErrRefused = errors.New("faultnet: connection refused")

// errNoNode is ErrRefused as the system says it, for a node that is not there.
var errNoNode = fmt.Errorf("%w: %w", ErrRefused, syscall.ECONNREFUSED)

// errCut is what both sides of a connection see that was cut.
var errCut = fmt.Errorf("faultnet: connection cut: %w", syscall.ECONNRESET)

// Faults says what happens to frames. The probabilities are of each frame.
type Faults struct {
	Drop      float64 // it is lost; messages only
	Delay     float64 // it and all that follow arrive up to MaxDelay later
	Duplicate float64 // it arrives once more within MaxDelay; messages only
	Reorder   float64 // it alone arrives up to MaxDelay later; messages only
	Cut       float64 // its connection is cut
	MaxDelay  time.Duration
}

// Stats counts frames and what happened to them.
type Stats struct {
	Frames, Delivered                            uint64
	Dropped, Delayed, Duplicated, Reordered, Cut uint64
	Blocked                                      uint64 // dropped by a partition
	Dials, Refused                               uint64
	Bytes                                        uint64 // that were written
	FramesOfKind                                 map[byte]uint64
}

// pair is a direction between two nodes.
type pair struct{ from, to string }

// Net is a network of nodes. It is safe for concurrent use.
type Net struct {
	seed uint64

	mu struct {
		sync.Mutex
		closed     bool
		nodes      map[string]*Endpoint
		faults     Faults
		latency    time.Duration
		bandwidth  int                    // see SetBandwidth
		busyUntil  map[pair]time.Time     // of machines that send, or receive: the other address is empty
		limps      map[string]Limp        // by address
		distances  map[pair]time.Duration // one way; see SetRoundTrip
		special    map[pair]Faults
		rands      map[pair]*rand.Rand
		blocked    map[pair]bool
		groups     map[string]int // of Partition; nil is none
		refuse     map[string]bool
		dialFaults map[pair]DialFault
		routed     bool               // see Route
		dark       map[string]bool    // addresses of machines without power
		conns      map[*conn]struct{} // the side of each that dialed
		stats      Stats
	}
}

// New returns a network without nodes and without faults. Close must be
// called.
func New(seed uint64) *Net {
	n := &Net{seed: seed}
	n.mu.nodes = map[string]*Endpoint{}
	n.mu.special = map[pair]Faults{}
	n.mu.rands = map[pair]*rand.Rand{}
	n.mu.busyUntil = map[pair]time.Time{}
	n.mu.distances = map[pair]time.Duration{}
	n.mu.limps = map[string]Limp{}
	n.mu.blocked = map[pair]bool{}
	n.mu.dialFaults = map[pair]DialFault{}
	n.mu.refuse, n.mu.dark = map[string]bool{}, map[string]bool{}
	n.mu.conns = map[*conn]struct{}{}
	n.mu.stats.FramesOfKind = map[byte]uint64{}
	return n
}

// Close closes all nodes and returns after everything has stopped.
func (n *Net) Close() {
	n.mu.Lock()
	n.mu.closed = true
	var nodes []*Endpoint
	for _, e := range n.mu.nodes {
		nodes = append(nodes, e)
	}
	n.mu.Unlock()
	for _, e := range nodes {
		e.Close()
	}
}

// Node returns the node at addr, a new one if there is none that is open.
func (n *Net) Node(addr string) *Endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.mu.nodes[addr]; e != nil {
		return e
	}
	e := &Endpoint{net: n, addr: addr, services: map[byte]*service{}, closed: n.mu.closed}
	n.mu.nodes[addr] = e
	delete(n.mu.dark, addr)
	for c := range n.mu.conns {
		if c.in.dark && (c.local == Addr(addr) || c.peer == Addr(addr)) { // the machine is back, and knows nothing of it
			c.cutLocked(errCut)
		}
	}
	return e
}

// SetFaults sets what happens to frames from now on, except where SetFaultsOf
// says something else.
func (n *Net) SetFaults(f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.faults = f
}

// SetFaultsOf sets what happens to frames from one node to another.
func (n *Net) SetFaultsOf(from, to string, f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.special[pair{from, to}] = f
}

// SetLatency makes everything that is sent from now on take about so long: between half of it and
// one and a half. In simulated time nothing fails on its way without that, since no time passes there.
func (n *Net) SetLatency(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.latency = d
}

// Partition divides the nodes: only those of the same group reach one another.
// Nodes of no group form one together. It takes the place of an earlier one.
func (n *Net) Partition(groups ...[]string) {
	n.changeBlocks(func() {
		n.mu.groups = map[string]int{}
		for i, g := range groups {
			for _, addr := range g {
				n.mu.groups[addr] = i + 1
			}
		}
	})
}

// Isolate cuts a node off from all others. It is a Partition.
func (n *Net) Isolate(addr string) { n.Partition([]string{addr}) }

// OneWay blocks what one node sends to another.
func (n *Net) OneWay(from, to string) {
	n.changeBlocks(func() { n.mu.blocked[pair{from, to}] = true })
}

// Ring lets each of the nodes reach its two neighbours only, so that no two
// of them see the same part of the others.
func (n *Net) Ring(addrs ...string) {
	n.changeBlocks(func() {
		for i, a := range addrs {
			for j, b := range addrs {
				if d := (j - i + len(addrs)) % len(addrs); d != 0 && d != 1 && d != len(addrs)-1 {
					n.mu.blocked[pair{a, b}] = true
				}
			}
		}
	})
}

// RefuseDials makes a node refuse new connections. Those that are open stay.
func (n *Net) RefuseDials(addr string) {
	n.changeBlocks(func() { n.mu.refuse[addr] = true })
}

// Heal ends all partitions, refusals and dial faults. Faults stay as they were set.
func (n *Net) Heal() {
	n.changeBlocks(func() {
		n.mu.groups = nil
		clear(n.mu.blocked)
		clear(n.mu.refuse)
		clear(n.mu.dialFaults)
	})
}

func (n *Net) changeBlocks(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.advanceLocked() // pieces that are due by now meet the old blocks
	f()
	for c := range n.mu.conns {
		for _, l := range []*link{c.in, c.out} {
			l.reader.notify()
			l.writer.notify()
		}
	}
}

// advanceLocked has everything arrive that is due.
func (n *Net) advanceLocked() {
	for c := range n.mu.conns {
		c.in.advance()
		c.out.advance()
	}
}

// Cut breaks all connections between two nodes.
func (n *Net) Cut(a, b string) {
	n.cutIf(func(c *conn) bool {
		ends := []string{string(c.local), string(c.peer)}
		return slices.Contains(ends, a) && slices.Contains(ends, b)
	})
}

// CutAll breaks all connections.
func (n *Net) CutAll() { n.cutIf(func(*conn) bool { return true }) }

func (n *Net) cutIf(which func(*conn) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.mu.conns {
		if which(c) {
			c.cutLocked(errCut)
			n.mu.stats.Cut++
		}
	}
}

// Stats returns the counters.
func (n *Net) Stats() Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.advanceLocked()
	s := n.mu.stats
	s.FramesOfKind = map[byte]uint64{}
	maps.Copy(s.FramesOfKind, n.mu.stats.FramesOfKind)
	return s
}

// blockedLocked reports whether nothing gets from one node to another.
func (n *Net) blockedLocked(p pair) bool {
	return n.mu.blocked[p] || (n.mu.groups != nil && p.from != p.to && n.mu.groups[p.from] != n.mu.groups[p.to])
}

// randLocked returns the random source of a direction.
func (n *Net) randLocked(p pair) *rand.Rand {
	r := n.mu.rands[p]
	if r == nil {
		h := fnv.New64a()
		h.Write([]byte(p.from + "\x00" + p.to))
		r = rand.New(rand.NewPCG(n.seed, h.Sum64()))
		n.mu.rands[p] = r
	}
	return r
}

// dial connects two nodes.
func (n *Net) dial(ctx context.Context, from *Endpoint, to string, kind byte) (net.Conn, error) {
	to, err := n.applyDialFault(ctx, from, to)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(n.reach(ctx, from, to), ctx.Err()); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.stats.Dials++
	wanted, to := mux.SplitTarget(to)
	peer := n.mu.nodes[to]
	there, back := pair{from.addr, to}, pair{to, from.addr}
	if from.closed || peer == nil || peer.services[kind] == nil || n.mu.refuse[to] || n.blockedLocked(there) || n.blockedLocked(back) {
		n.mu.stats.Refused++
		if peer == nil {
			return nil, errNoNode
		}
		return nil, ErrRefused
	}
	if err := mux.CheckTarget(wanted, peer.node); err != nil {
		return nil, err
	}
	a := &conn{local: Addr(from.addr), peer: Addr(to), ends: [2]*Endpoint{from, peer}}
	a.out, a.in = n.newLink(there, kind, a), n.newLink(back, kind, a)
	b := &conn{in: a.out, out: a.in, local: a.peer, peer: a.local, ends: a.ends}
	n.mu.conns[a] = struct{}{}
	peer.acceptLocked(b, peer.services[kind])
	return a, nil
}

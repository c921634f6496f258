package slowness

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
)

const (
	// calmInterval is the time between rounds while no recent round was late, which keeps an idle cluster cheap.
	// alertInterval applies otherwise.
	calmInterval, alertInterval = 5 * time.Second, time.Second
	// probeTimeout bounds the probes of one round. A node with a longer round trip could not stay leader anyway.
	probeTimeout = 2 * time.Second
	// longBytes is the size of the long message. It is large enough to fill a jumbo frame.
	longBytes = 10 << 10
)

// Config connects a Monitor to its node.
type Config struct {
	Self string
	// Peers returns the other live members, sorted, and whether those of them that are willing to lead are a majority of all members.
	Peers func() (up []string, mayYield bool)
	// Pool calls a peer directly at its Address. A relayed request would measure the relay too.
	Pool    *peer.Pool
	Address func(node string) (string, error)
	// Method is the RPC method that returns a peer's Monitor.Answer. Echo is the stream method that sends its request back.
	Method, Echo uint8
	// Syncs returns the number and total duration of the Raft log's syncs since the start.
	Syncs func() base.Timings
	// SlowReads returns the time that slow reads of the disk have taken since the start.
	SlowReads func() time.Duration
	// Alert raises or clears an alert by its name.
	Alert func(name, message string, active bool)
}

// Monitor compares a node with its peers. The zero Monitor reports a healthy node. It is safe for concurrent use.
type Monitor struct {
	yields atomic.Bool
	reset  atomic.Bool           // makes the next round discard the history
	score  atomic.Pointer[score] // nil before the first round
}

// Yields reports whether the node should leave leadership to others.
func (m *Monitor) Yields() bool { return m.yields.Load() }

// Reset forgets all rounds, as after a repair. A node that is still slow finds that out again.
func (m *Monitor) Reset() {
	m.reset.Store(true)
	m.yields.Store(false)
}

// Answer returns the answer to the probe of a peer.
func (m *Monitor) Answer() []byte {
	if s := m.score.Load(); s != nil {
		return s.encode()
	}
	return score{}.encode()
}

// Run measures in rounds until ctx is done.
func (m *Monitor) Run(ctx context.Context, cfg Config) {
	var j judge
	var raised alerting.Raised
	for before, read := cfg.Syncs(), cfg.SlowReads(); ; {
		interval := alertInterval
		if j.isCalm() {
			interval = calmInterval
		}
		due := time.Now().Add(interval*3/4 + rand.N(interval/2)) // jitter avoids locking step with periodic pauses
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(due)):
		}
		overdue := time.Since(due)
		up, mayYield := cfg.Peers()
		r := round{probes: cfg.probeNeighbours(ctx, up), at: time.Now(), overdue: overdue}
		if now := cfg.Syncs(); now.Count > before.Count {
			r.sync, before = (now.Sum-before.Sum)/time.Duration(now.Count-before.Count), now
		}
		r.reads = cfg.SlowReads() - read
		read += r.reads
		if m.reset.Swap(false) {
			j = judge{}
		}
		j.observe(r)
		m.score.Store(new(j.score))
		m.yields.Store(j.cause != "" && mayYield)
		raised.SetOnly(cfg.Alert, j.alerts())
	}
}

// probeNeighbours probes the two peers that follow this node in ID order. With fewer peers it probes none, since two nodes cannot
// tell which of them is slow.
func (c *Config) probeNeighbours(ctx context.Context, up []string) (probes [2]probe) {
	if len(up) < len(probes) {
		return probes
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	next, _ := slices.BinarySearch(up, c.Self)
	var asking sync.WaitGroup
	for i := range probes {
		asking.Go(func() { probes[i] = c.probe(ctx, up[(next+i)%len(up)]) })
	}
	asking.Wait()
	return probes
}

// probe asks a peer for its score. If the answer is prompt, it also asks the peer to echo a long message. The echo uses a stream,
// which has its own connection, so that a lost message does not block calls.
func (c *Config) probe(ctx context.Context, node string) probe {
	p, began := probe{peer: node}, time.Now()
	addr, err := c.Address(node)
	if err != nil {
		return p
	}
	answer, err := c.Pool.Call(ctx, addr, c.Method, nil)
	if err != nil {
		p.lost = errors.Is(err, mux.ErrLargePackets) // a handshake is a long message too
		return p
	}
	p.score, p.answered = decodeScore(answer)
	if p.took = time.Since(began); p.took < lateAnswer {
		err := c.Pool.Stream(ctx, addr, c.Echo, make([]byte, longBytes), func([]byte) error { return nil })
		silent, _ := errors.AsType[*peer.CallError](err)
		sent := silent != nil && (silent.Sent || errors.Is(err, mux.ErrStalled)) // the peer has just answered, so it is not frozen
		p.echoed, p.lost = err == nil, sent && time.Since(began) >= probeTimeout/2
	}
	return p
}

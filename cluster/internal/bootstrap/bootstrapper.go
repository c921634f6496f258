package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	// A node that waits for others logs their addresses after firstWarning, and then every warningInterval.
	firstWarning    = time.Second
	warningInterval = 5 * time.Second
	// callInterval is the mean time between two calls to the same address.
	callInterval = 50 * time.Millisecond
	// callTimeout bounds each call.
	callTimeout = 2 * time.Second
)

// Config configures a Bootstrapper. Self, Settings, Save and Call are required.
type Config struct {
	Self     Peer
	Settings Settings // with Expect 0, the node only joins an existing cluster
	Defaults Defaults
	// Outside keeps the node out of all proposals, because an acceptor needs a disk for its promises. Other nodes ignore it in
	// their peer lists. Settings.Expect must be 0.
	Outside bool
	// OldestProtocol and NewestProtocol are the range of inter-node protocol versions that this release supports.
	// Nodes whose ranges do not overlap refuse each other.
	OldestProtocol, NewestProtocol uint32
	// Peers are the addresses of other nodes, and may include this node's own. Each address must lead to a single node, unless
	// the function Each expands it.
	Peers []string
	// Each expands a peer address whose name has several IP addresses. It returns one "address@IP" for each IP address, in a
	// stable order, and nothing if the name has only one. It may be nil.
	Each func(ctx context.Context, addr string) []string
	// Saved is the data last passed to Save, or nil in a new data directory.
	Saved []byte
	// Save durably replaces the saved state. If it fails, Run fails.
	Save func(data []byte) error
	// MayAccept is called before the node accepts a proposal. After base.ErrUnavailable, Run keeps looking for a cluster to
	// join, and calls MayAccept again later. Any other error ends Run. It may be nil.
	MayAccept func(context.Context) error
	// Call sends a request to Bootstrapper.Answer of the node at addr. It must be safe for concurrent use.
	Call func(ctx context.Context, addr string, request []byte) ([]byte, error)

	Logger *slog.Logger // nil discards the log
}

// NewCluster describes the cluster that the founders have agreed on. All founders get the same value.
type NewCluster struct {
	ID       string // 16 bytes in hexadecimal
	Settings Settings
	Founders []Peer // ordered by id
}

// Result is how Run ended: exactly one of the two is set.
type Result struct {
	Founded *NewCluster // this node is a founder of the new cluster
	Join    *Membership // this node should join the existing cluster
}

// Bootstrapper finds an existing cluster for a node, or bootstraps one with other nodes. Its methods are safe for concurrent
// use, but calls of Run must not overlap.
type Bootstrapper struct {
	cfg Config

	mu   sync.Mutex // protects core
	core *core
}

// New returns the Bootstrapper of a node. The error wraps base.ErrInvalid if the
// configuration is not valid or contradicts what the node has promised, and
// base.ErrCorrupt if Saved is damaged.
func New(cfg Config) (*Bootstrapper, error) {
	if f := cmp.Or(cfg.Self.fault(), cfg.Settings.fault()); f != "" {
		return nil, invalid("%s", f)
	}
	switch {
	case len(cfg.Peers) > MaxPeers:
		return nil, invalid("%d peers, at most %d are allowed", len(cfg.Peers), MaxPeers)
	case cfg.NewestProtocol < cfg.OldestProtocol:
		return nil, invalid("protocols %d to %d", cfg.OldestProtocol, cfg.NewestProtocol)
	}
	for _, addr := range cfg.Peers {
		if f := wire.FaultOfText("peer address", addr, 1, maxAddrBytes); f != "" {
			return nil, invalid("%s", f)
		}
	}
	d, err := restore(&cfg)
	if err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	core := newCore(cfg.Self, cfg.Settings, cfg.OldestProtocol, cfg.NewestProtocol, slices.Clone(cfg.Peers), d)
	core.defaults, core.outside = cfg.Defaults, cfg.Outside
	return &Bootstrapper{cfg: cfg, core: core}, nil
}

// restore decodes the node's saved promises, and checks them against cfg.
func restore(cfg *Config) (durable, error) {
	if cfg.Saved == nil {
		return durable{}, nil
	}
	self, d, err := decodeDurable(cfg.Saved)
	switch {
	case err != nil:
		return d, err
	case self != cfg.Self.key():
		return d, invalid("the bootstrap state in this data directory belongs to node %q with directory %s", self.node, self.directory)
	case d.accepted != nil && (d.accepted.settings.Name != cfg.Settings.Name || d.accepted.settings.Shards != cfg.Settings.Shards):
		return d, invalid("the node already agreed to bootstrap cluster %q with %d shards; start it with these settings or with an empty data directory", d.accepted.settings.Name, d.accepted.settings.Shards)
	}
	return d, nil
}

// HasAccepted reports whether the node has accepted a proposal for a new cluster. That cluster may exist by now.
func (b *Bootstrapper) HasAccepted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.core.durable.accepted != nil
}

// SetMember makes the node answer as a member of the given cluster from now on. It must be called only after the membership is
// durable, and not while Run is running.
func (b *Bootstrapper) SetMember(m Membership) error {
	m.Addresses = slices.Clone(m.Addresses[:min(len(m.Addresses), maxKnown)])
	if fault := m.fault(); fault != "" {
		return invalid("%s", fault)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if accepted := b.core.durable.accepted; accepted != nil && accepted.cluster() != m.Cluster {
		return invalid("the node already agreed to bootstrap cluster %s and cannot join %s", accepted.cluster(), m.Cluster)
	}
	b.core.member = &m
	return nil
}

// Answer handles a request from another node, and returns the response without waiting. It may be called before, during and
// after Run. The error is meant for the remote node. It wraps base.ErrCorrupt for a malformed request, and base.ErrInvalid
// for another version of the protocol.
func (b *Bootstrapper) Answer(request []byte) ([]byte, error) {
	m, err := decodeMessage(request)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return encodeMessage(b.core.handle(m)), nil
}

// Run calls the peers until the node has bootstrapped a cluster or discovered one. After a restart with the saved state, it
// returns the same result: always for Founded, and for Join as long as a member answers. The error wraps
//   - base.ErrUnavailable if ctx is done; the message names the nodes that Run was waiting for,
//   - base.ErrInvalid if a listed peer is in a cluster with another name, shard count or protocol range, if all listed peers
//     are incompatible with this node, or if the peers are members of two clusters,
//   - the error of Save or MayAccept.
func (b *Bootstrapper) Run(ctx context.Context) (Result, error) {
	b.mu.Lock()
	b.core.fatal = nil // the problem of the previous Run may have been fixed
	b.mu.Unlock()
	calls, cancel := context.WithCancel(ctx)
	answers, calling := make(chan answer), map[string]bool{} // addresses with a call in flight
	lists, watched := b.watchNames(calls)
	defer func() {
		cancel()
		for range calling {
			<-answers
		}
		<-watched
	}()
	tick, warn := time.NewTimer(0), time.NewTimer(firstWarning)
	defer tick.Stop()
	defer warn.Stop()
	began, stuck := time.Now(), false
	var otherAnswersTimer <-chan time.Time // limits the wait for the other peers, once one peer is found in a cluster
	for timedOut := false; ; {
		result, err := b.advance(ctx)
		if err != nil || result.Founded != nil || result.Join != nil && (timedOut || b.heardPeers()) {
			return result, err
		}
		if result.Join != nil && otherAnswersTimer == nil {
			otherAnswersTimer = time.After(otherAnswersTimeout)
		}
		select {
		case <-otherAnswersTimer:
			timedOut = true
		case <-ctx.Done():
			return Result{}, fmt.Errorf("%w: bootstrap: %s: %w", base.ErrUnavailable, b.waiting(), base.Ended(ctx))
		case <-tick.C:
			for addr, request := range b.requests() {
				if !calling[addr] {
					calling[addr] = true
					go func() { answers <- b.call(calls, addr, request) }()
				}
			}
			tick.Reset(callInterval/2 + rand.N(callInterval))
		case a := <-answers:
			delete(calling, a.addr)
			b.handleAnswer(a)
		case list := <-lists:
			b.setPeers(list)
		case <-warn.C:
			warn.Reset(warningInterval)
			stuck = b.logWaiting(ctx, time.Since(began), stuck)
		}
	}
}

// otherAnswersTimeout is how long a node that has discovered a cluster waits for its other peers, which may be in a different cluster.
const otherAnswersTimeout = time.Second

// heardPeers reports whether a call to each listed peer has succeeded or failed.
func (b *Bootstrapper) heardPeers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.core.heardPeers()
}

const (
	// firstLookup bounds the initial DNS lookup of the peers, for which the first calls wait.
	firstLookup = 2 * time.Second
	// lookupInterval is the time between DNS lookups. A service name includes a node only once that node has started.
	lookupInterval = time.Second
)

// watchNames resolves the peer list and sets it. It then sends a new list on lists whenever the names resolve differently.
// When ctx is done, it stops and closes ended.
func (b *Bootstrapper) watchNames(ctx context.Context) (lists <-chan []string, ended <-chan struct{}) {
	changed, done := make(chan []string), make(chan struct{})
	if b.cfg.Each == nil {
		close(done)
		return changed, done
	}
	first, cancel := context.WithTimeout(ctx, firstLookup)
	defer cancel()
	last := b.lookUp(first)
	b.setPeers(last)
	go func() {
		defer close(done)
		for {
			select {
			case <-time.After(lookupInterval):
			case <-ctx.Done():
				return
			}
			list := b.lookUp(ctx)
			if slices.Equal(list, last) {
				continue
			}
			select {
			case changed <- list:
				last = list
			case <-ctx.Done():
				return
			}
		}
	}()
	return changed, done
}

// lookUp returns the peer list with each name expanded by Config.Each.
func (b *Bootstrapper) lookUp(ctx context.Context) (list []string) {
	each := make([][]string, len(b.cfg.Peers))
	var all sync.WaitGroup
	for i, addr := range b.cfg.Peers {
		all.Go(func() { each[i] = b.cfg.Each(ctx, addr) })
	}
	all.Wait()
	for i, addr := range b.cfg.Peers {
		if len(each[i]) == 0 {
			each[i] = []string{addr}
		}
		list = append(list, each[i]...)
	}
	return list[:min(len(list), MaxPeers)]
}

func (b *Bootstrapper) setPeers(list []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.core.setPeers(list)
}

// advance makes all promises that are due, saving each before it takes effect. It returns the zero Result if there is none yet.
func (b *Bootstrapper) advance(ctx context.Context) (Result, error) {
	for {
		b.mu.Lock()
		next, changed := b.core.step()
		if !changed {
			defer b.mu.Unlock()
			return b.core.result()
		}
		accepts := next.accepted != nil && b.core.durable.accepted == nil
		b.mu.Unlock()
		// The core may handle requests while the lock is released. That is safe, because handling a request changes no promise.
		if accepts && b.cfg.MayAccept != nil {
			if err := b.cfg.MayAccept(ctx); errors.Is(err, base.ErrUnavailable) {
				return Result{}, nil
			} else if err != nil {
				return Result{}, err
			}
		}
		if err := b.cfg.Save(encodeDurable(b.cfg.Self.key(), next)); err != nil {
			return Result{}, fmt.Errorf("saving bootstrap state: %w", err)
		}
		b.mu.Lock()
		b.core.commit(next)
		b.mu.Unlock()
		if next.decided {
			b.cfg.Logger.Info("bootstrap: cluster created", "cluster", next.accepted.cluster(), "founders", len(next.accepted.founders))
		}
	}
}

// requests returns the encoded request for each address that is to be called.
func (b *Bootstrapper) requests() map[string][]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	requests := map[string][]byte{}
	for _, addr := range append(b.core.targets(), b.core.aliases()...) {
		requests[addr] = encodeMessage(b.core.message(addr))
	}
	return requests
}

// answer is the result of a call: a message or an error.
type answer struct {
	addr string
	msg  *message
	err  error
}

func (b *Bootstrapper) call(ctx context.Context, addr string, request []byte) answer {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	buf, err := b.cfg.Call(ctx, addr, request)
	if err != nil {
		return answer{addr: addr, err: err}
	}
	m, err := decodeMessage(buf)
	return answer{addr: addr, msg: m, err: err}
}

func (b *Bootstrapper) handleAnswer(a answer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.core.problemAt(a.addr)
	if a.err != nil {
		b.core.handleFailure(a.addr, a.err)
	} else {
		b.core.handleAnswer(a.addr, a.msg)
	}
	if problem := b.core.problemAt(a.addr); problem != "" && problem != before {
		b.cfg.Logger.Warn("bootstrap: a peer is incompatible with this node", "address", a.addr, "why", problem)
	}
}

func (b *Bootstrapper) waiting() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.core.waiting()
}

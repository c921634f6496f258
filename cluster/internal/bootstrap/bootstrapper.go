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
	// A node that waits for others logs their addresses after firstWarning, and every
	// warningInterval then.
	firstWarning    = time.Second
	warningInterval = 5 * time.Second
	// callInterval is the mean time between two calls of an address.
	callInterval = 50 * time.Millisecond
	// callTimeout bounds each call.
	callTimeout = 2 * time.Second
)

// Config is what a Bootstrapper needs. Self, Settings and the functions must be given.
type Config struct {
	Self     Peer
	Settings Settings // Expect 0 = found nothing, join what there is
	Defaults Defaults
	// Outside keeps the node from being a witness, for which it would need a disk. Other nodes ignore it in their peer lists.
	// Settings.Expect must be 0.
	Outside bool
	// OldestProtocol and NewestProtocol are what this version speaks with other
	// nodes; ranges that do not meet are refused.
	OldestProtocol, NewestProtocol uint32
	// Peers are the addresses of other nodes; this node's own may be among
	// them. Each must lead to one node, unless Each knows to which.
	Peers []string
	// Each returns an address for each IP address of a peer's name, in a fixed order: the address, "@" and the
	// IP address. It returns none if there is only one. It may be nil.
	Each func(ctx context.Context, addr string) []string
	// Saved is what Save was given last, nil in a new data directory.
	Saved []byte
	// Save makes the bytes durable in place of the last ones. If it fails, Run
	// does.
	Save func(data []byte) error
	// MayAccept is called before the node agrees to found a cluster. After base.ErrUnavailable, Run keeps looking for a cluster to
	// join, and asks again. Any other error ends Run. It may be nil.
	MayAccept func(context.Context) error
	// Call has the node at the address answer: its Bootstrapper.Answer. It is used by
	// many goroutines at once.
	Call func(ctx context.Context, addr string, request []byte) ([]byte, error)

	Logger *slog.Logger // nil = none
}

// NewCluster is what founders agree on. All of them get the same.
type NewCluster struct {
	ID       string // 16 bytes in hexadecimal
	Settings Settings
	Founders []Peer // ordered by id
}

// Result is how Run ended: exactly one of the two is set.
type Result struct {
	Founded *NewCluster // this node founds that cluster together with the others
	Join    *Membership // a peer is a member of that cluster
}

// Bootstrapper finds the cluster of a node, or founds it with others. Its methods are
// safe for concurrent use, but Run runs once at a time.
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

// restore returns what the node had promised.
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

// HasAccepted reports whether the node has agreed to found a cluster with others, which may
// have come about.
func (b *Bootstrapper) HasAccepted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.core.durable.accepted != nil
}

// SetMember has the node answer as a member of the cluster from now on, for good.
// It must be called only when the data directory says so durably, and not while
// Run runs.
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

// Answer answers the call of another node. It may be used before, while and
// after Run runs, and returns at once. The error wraps base.ErrCorrupt, or
// base.ErrInvalid if the caller speaks another version of the protocol; it
// belongs to the caller.
func (b *Bootstrapper) Answer(request []byte) ([]byte, error) {
	m, err := decodeMessage(request)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return encodeMessage(b.core.handle(m)), nil
}

// Run calls the peers until the node founds a cluster or has found one. What it
// returned once it returns again when the node starts anew with the same Saved:
// Founded always, Join as long as a member answers. The error wraps
//   - base.ErrUnavailable if ctx ended, and says which nodes it waited for,
//   - base.ErrInvalid if a listed peer is in a cluster with another name or shard
//     count or with protocols that this node does not speak, if all listed peers
//     are so, or if the peers are members of two clusters,
//   - that of Save or MayAccept.
func (b *Bootstrapper) Run(ctx context.Context) (Result, error) {
	b.mu.Lock()
	b.core.fatal = nil // what was wrong at the last run may be right by now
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
	var patience <-chan time.Time // for the other peers, once one is a member of a cluster
	for impatient := false; ; {
		result, err := b.advance(ctx)
		if err != nil || result.Founded != nil || result.Join != nil && (impatient || b.heardPeers()) {
			return result, err
		}
		if result.Join != nil && patience == nil {
			patience = time.After(otherAnswers)
		}
		select {
		case <-patience:
			impatient = true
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

// otherAnswers is how long a node that has found a cluster waits for its other peers: they may be in another one.
const otherAnswers = time.Second

// heardPeers reports whether each address of the peer list has been called.
func (b *Bootstrapper) heardPeers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.core.heardPeers()
}

const (
	// firstLookup is how long the first calls wait for what the names of the peers lead to.
	firstLookup = 2 * time.Second
	// lookupInterval is between two lookups: the name of a service leads to a node once that has started.
	lookupInterval = time.Second
)

// watchNames sets the peer list, and sends another one whenever its names lead to other nodes, until ctx ends. Then it
// closes ended.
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

// lookUp returns the peer list with an address for each node.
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

// advance makes the promises that are due, each on the disk first, and returns the result, zero if there is none yet.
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
		// Meanwhile the core may handle requests: that changes no promise.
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

// requests returns what to send to which addresses.
func (b *Bootstrapper) requests() map[string][]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	requests := map[string][]byte{}
	for _, addr := range append(b.core.targets(), b.core.aliases()...) {
		requests[addr] = encodeMessage(b.core.message(addr))
	}
	return requests
}

// answer is the end of a call: a message or an error.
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

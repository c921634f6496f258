package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/redis/script"
)

// The defaults of [Options].
const (
	DefaultMaxConnections = 10_000
	DefaultSentinelName   = "mymaster"
	DefaultRequestTimeout = 10 * time.Second
)

// ErrServerClosed is returned by Serve and ServeSentinel after Shutdown.
var ErrServerClosed = errors.New("resp: server closed")

// Options configures a Server. The zero value is valid. Package resp documents the fields.
type Options struct {
	Auth           bool
	Audit          bool
	AllowFlush     bool
	DisableScripts bool
	MaxConnections int
	RequestTimeout time.Duration
	SentinelName   string
	Advertise      string
	Logger         *slog.Logger
	Registerer     prometheus.Registerer
	Authenticator  Authenticator
	Memory         *memory.Budget
}

// Server serves one cache. Its methods are safe for concurrent use. A cache can have only one
// Server, because the Server publishes its addresses in the node's labels.
type Server struct {
	cache    *cache.Cache
	opts     Options
	log      *slog.Logger
	commands map[string]*command // of the data port, by lowercase name
	sentinel map[string]*command // of the Sentinel port
	started  time.Time
	runID    string

	systemMemory int64

	finalized     func() bool // reports whether no node can return to version 0.2.0
	firstSlot     uint32      // see cursorSlots
	cursorCount   atomic.Uint32
	scriptFlushes scriptFlushes
	census        census

	stagingBytes int                            // maxStagedBytes except in tests
	pageBytes    int                            // of collections; 0 except in tests
	recorded     *boundedMap[string, time.Time] // see recordReuse
	blocked      blockedClients

	lua       script.Engine
	scripts   *boundedMap[string, *script.Program]
	cursors   *boundedMap[uint64, cursor]
	hotKeys   hotKeys
	bulkCalls bulkCalls
	putting   putCounts
	order     publishOrder
	channels  *hub // of the data port
	switches  *hub // of the Sentinel port

	subscribers  peerSubscribers
	silentTopics logLimit // see warnOfSilentTopics

	stats    stats
	buffers  sync.Pool // of *[]byte, for replies
	batches  sync.Pool // of *batch
	refusals refusals

	closing  atomic.Bool
	isolated atomic.Bool     // the node does not serve, see monitor
	ctx      context.Context // ends when Shutdown stops waiting
	cancel   context.CancelFunc
	serving  sync.WaitGroup // accept loops and connections
	workers  sync.WaitGroup // background goroutines, which end with ctx

	mu        sync.Mutex // protects the fields below
	listeners map[net.Listener]bool
	conns     [2]map[*conn]bool // by port
	resigned  time.Time         // zero until Resign
}

// port distinguishes the two kinds of listener.
type port int

const (
	dataPort port = iota
	sentinelPort
)

// New returns a server for c. Call Shutdown before closing c. Invalid options return [cache.ErrInvalid].
//
// New sets [cache.EvictWholeLabel], so that eviction never leaves a part of a key. A program with
// eviction rules should also put it in its Options.Labels, to cover the time before New.
func New(c *cache.Cache, opts Options) (*Server, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	if err := c.SetLabel(cache.EvictWholeLabel, "true"); err != nil {
		return nil, err
	}
	opts.MaxConnections = cmp.Or(opts.MaxConnections, DefaultMaxConnections)
	opts.RequestTimeout = cmp.Or(opts.RequestTimeout, DefaultRequestTimeout)
	opts.SentinelName = cmp.Or(opts.SentinelName, DefaultSentinelName)
	opts.Memory = cmp.Or(opts.Memory, memory.NewBudget(memory.DefaultBytes))
	s := &Server{
		systemMemory: systemMemory(),
		cache:        c, opts: opts, log: cmp.Or(opts.Logger, slog.New(slog.DiscardHandler)), started: time.Now(),
		runID:     script.Digest([]byte(cache.NewRequestID().String())),
		scripts:   newBoundedMap[string, *script.Program](maxScriptCacheBytes, 0),
		cursors:   newBoundedMap[uint64, cursor](maxCursorBytes, cursorLifetime),
		listeners: map[net.Listener]bool{}, conns: [2]map[*conn]bool{{}, {}},
	}
	s.finalized = c.UpgradeFinalized
	s.stagingBytes = maxStagedBytes
	s.firstSlot = rand.Uint32()
	s.recorded = newBoundedMap[string, time.Time](maxRecordedBytes, recordReuse)
	s.blocked.keys = map[string]*awaitedKey{}
	s.blocked.starved = make(chan struct{})
	s.order.queues = map[keyHash][]*orderTurn{}
	s.lua.Logger = s.log
	s.commands, s.sentinel = commandTables()
	s.channels, s.switches = newHub(&s.opts), newHub(&s.opts)
	s.subscribers.counts = newBoundedMap[string, topicCounts](maxCountBytes, countReuse)
	s.stats.init(s)
	if opts.Registerer != nil {
		if err := opts.Registerer.Register(&s.stats); err != nil {
			return nil, fmt.Errorf("%w: register the Redis metrics: %w", cache.ErrInvalid, err)
		}
	}
	s.ctx, s.cancel = context.WithCancel(memory.LimitChunks(context.Background()))
	s.workers.Go(s.monitor)
	s.workers.Go(s.runSweeper)
	return s, nil
}

// Validate returns an error that wraps [cache.ErrInvalid] if New would reject the options.
func (o *Options) Validate() error {
	unprintable := func(r rune) bool { return r <= ' ' || r > '~' }
	const maxName = 253 // a DNS name
	var why string
	switch {
	case o.MaxConnections < 0 || o.RequestTimeout < 0:
		why = "the connection limit and the request timeout must not be negative"
	case o.Authenticator != nil && !o.Auth:
		why = "an Authenticator requires Auth"
	case len(o.SentinelName) > maxName || strings.ContainsFunc(o.SentinelName, unprintable):
		why = fmt.Sprintf("the Sentinel name %.64q must be short printable ASCII without spaces", o.SentinelName)
	case len(o.Advertise) > maxName || strings.ContainsFunc(o.Advertise, unprintable) ||
		strings.ContainsAny(o.Advertise, ":/") && net.ParseIP(o.Advertise) == nil:
		why = fmt.Sprintf("the advertised host %.64q must be a host name or an IP address, without a port", o.Advertise)
	default:
		return nil
	}
	return fmt.Errorf("%w: %s", cache.ErrInvalid, why)
}

// Serve accepts Redis clients on l until Shutdown, and then returns [ErrServerClosed]. It closes l.
// For TLS, pass a listener from crypto/tls.
func (s *Server) Serve(l net.Listener) error { return s.serve(l, dataPort) }

// ServeSentinel is Serve for the Sentinel protocol, which tells clients which server to use.
func (s *Server) ServeSentinel(l net.Listener) error { return s.serve(l, sentinelPort) }

func (s *Server) serve(l net.Listener, p port) error {
	defer l.Close()
	if err := s.addListener(l, p); err != nil {
		return err
	}
	defer s.serving.Done()
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			s.accept(nc, p)
		case s.closing.Load():
			return ErrServerClosed
		case errors.Is(err, net.ErrClosed):
			return errors.Join(err, s.cache.SetLabel(p.label(), ""))
		default: // usually out of file descriptors, which passes
			s.log.Warn("cannot accept a Redis connection", "error", err)
			time.Sleep(time.Second / 4)
		}
	}
}

func (s *Server) addListener(l net.Listener, p port) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Load() {
		return ErrServerClosed
	}
	if s.resigned.IsZero() {
		if err := s.cache.SetLabel(p.label(), s.advertised(l.Addr())); err != nil {
			return err
		}
	}
	s.listeners[l] = true
	s.serving.Add(1)
	return nil
}

// maxRefusals bounds the connections over the limit that are being told so. Further ones are just closed.
const maxRefusals = 64

func (s *Server) accept(nc net.Conn, p port) {
	c := newConn(s, nc, p)
	s.mu.Lock()
	defer s.mu.Unlock()
	over := len(s.conns[p]) - s.opts.MaxConnections
	switch {
	case over >= 0:
		s.stats.rejected.Add(1)
		c.refusal = "ERR max number of clients reached"
	case p == dataPort && s.isolated.Load():
		c.refusal = "CLUSTERDOWN this server cannot reach a majority of its cluster, connect to another one"
	}
	if s.closing.Load() || over >= maxRefusals {
		c.disconnect()
		return
	}
	s.conns[p][c] = true
	s.serving.Go(func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns[p], c)
	})
}

func (s *Server) allConns() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(s.conns[dataPort])), maps.Keys(s.conns[sentinelPort]))
}

func (s *Server) connections(p port) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns[p])
}

// Resign stops offering this server to Sentinel clients, so that they move to another one. The
// server keeps serving. Shutdown calls it, so it is needed only to move clients away earlier.
func (s *Server) Resign() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resigned.IsZero() {
		s.resigned = time.Now()
		_ = s.cache.SetLabel(dataPort.label(), "") // removing a label cannot fail
		_ = s.cache.SetLabel(sentinelPort.label(), "")
	}
}

// handoverTime is how long the other servers need to notice Resign and tell their clients.
const handoverTime = 600 * time.Millisecond

// Shutdown stops the server gracefully. It gives up the master role, closes the listeners, lets
// running commands finish and sends their replies. If ctx ends first, it closes the remaining
// connections and returns the context's error. No goroutine is left when it returns.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Resign()
	s.awaitHandover(ctx)
	s.mu.Lock()
	first := !s.closing.Swap(true)
	for l := range s.listeners {
		_ = l.Close() // Serve may have closed it already
	}
	s.mu.Unlock()
	for _, c := range s.allConns() {
		c.interrupt()
	}
	forced := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(forced)
		s.cancel()
		for _, c := range s.allConns() {
			c.disconnect()
		}
	})
	s.serving.Wait()
	var err error
	if !stop() {
		<-forced
		err = ctx.Err()
	}
	s.cancel()
	s.workers.Wait()
	if first && s.opts.Registerer != nil {
		s.opts.Registerer.Unregister(&s.stats)
	}
	return err
}

// awaitHandover waits for Sentinel clients to learn of the next master, if there is one.
func (s *Server) awaitHandover(ctx context.Context) {
	s.mu.Lock()
	wait := handoverTime - time.Since(s.resigned)
	s.mu.Unlock()
	if len(s.allConns()) == 0 || s.topology().master == nil {
		return
	}
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
}

// timeout returns the context for one call of the cache.
func (s *Server) timeout() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.ctx, s.opts.RequestTimeout)
}

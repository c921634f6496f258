package mux

import (
	"cmp"
	"container/list"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
	"github.com/distributedcache/cache/internal/base/outside"
)

// Network opens and accepts the connections between nodes. The kind says what a connection is
// for. A Mux is one.
type Network interface {
	// Introduce sets the id of this node, which a Dial of a Target checks. It is called before Serve.
	Introduce(node string)
	// Dial opens a connection to the node at addr, which may be a Target. It gives up when ctx is done, which does not
	// affect a connection that is open.
	Dial(ctx context.Context, addr string, kind byte) (net.Conn, error)
	// Serve hands every connection of the kind that a peer opens to handle, each on a goroutine of
	// its own, and closes it when handle returns. stop closes these connections and returns after
	// all handlers did.
	Serve(kind byte, handle func(net.Conn)) (stop func(), err error)
}

// Config says where a node listens and how it and its peers show who they are.
// Either TLS or Insecure must be set.
type Config struct {
	// Listen is a host and a port as of net.Listen, such as "10.0.0.1:7000",
	// "[::]:7000" or "127.0.0.1:0".
	Listen string

	// TLS returns the credentials of this node. It is called for each
	// connection, from any goroutine, and must return quickly. The result is
	// not changed. It needs a certificate that serves as that of a server and
	// of a client, and the CA that signs those of nodes in RootCAs or
	// ClientCAs; most of the rest is overruled. Peers are verified against the
	// host they are dialled at, unless there is a ServerName.
	TLS func() (*tls.Config, error)
	// ServerName, if set, replaces that of the credentials.
	ServerName string
	// VerifyPeer, if not nil, checks the certificate of a peer after the chain was
	// verified, on both sides. An error refuses the connection.
	VerifyPeer func(*x509.Certificate) error

	// Insecure does without TLS. Peers are not authenticated, so only loopback
	// addresses are listened at and dialled.
	Insecure bool

	// Logger gets the connections that are refused; nil discards.
	Logger *slog.Logger
}

func (c *Config) validate() error {
	switch {
	case c.TLS == nil && !c.Insecure:
		return fmt.Errorf("%w: connections between nodes require TLS certificates; on loopback addresses, Insecure disables TLS", base.ErrInvalid)
	case c.TLS != nil && c.Insecure:
		return fmt.Errorf("%w: TLS and Insecure are mutually exclusive; set only one", base.ErrInvalid)
	case c.TLS != nil:
		_, err := c.credentials()
		return err
	}
	return nil
}

// limits bound the resources of connections that are not authenticated yet.
type limits struct {
	// handshakeTimeout is how long a connection may take for its TLS handshake and
	// to say what it is for.
	handshakeTimeout time.Duration
	// dialTimeout is the same on the other side, and for connecting.
	dialTimeout time.Duration
	// refusalTimeout is how long a refused peer may take to read the answer.
	refusalTimeout time.Duration
	// maxHandshakes is how many connections may be about to say what they are
	// for. A handshake takes about 100 kB and a millisecond of a processor.
	maxHandshakes int
	// evictAfter is the age from which on one of those is closed for a new one if
	// there are too many: a handshake takes far less, so idle connections cannot
	// keep nodes out.
	evictAfter time.Duration
	// maxConns is how many connections are accepted: some for each of a few
	// hundred peers, and as many again that are about to be given up.
	maxConns int
	// verifyEvery is the time between two verifications of the certificates of open connections. Files with
	// credentials are read again as often.
	verifyEvery time.Duration
}

func defaultLimits() limits {
	return limits{
		handshakeTimeout: 10 * time.Second, dialTimeout: 10 * time.Second, refusalTimeout: time.Second,
		maxHandshakes: 256, evictAfter: time.Second, maxConns: 2048, verifyEvery: 30 * time.Second,
	}
}

// deadPeerAfter is how long data may stay unacknowledged before the connection is
// closed. Without it a connection that has survived a partition goes on only after
// the exponential back-off of TCP.
const deadPeerAfter = 5 * time.Second

// AllowSlowReader lifts deadPeerAfter from a connection: Linux also counts the time in which a peer that is
// alive reads nothing. The caller has to notice a dead peer in another way.
func AllowSlowReader(conn net.Conn) error {
	if c, ok := conn.(*tlsConn); ok {
		conn = c.raw
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	return tune(raw, 0)
}

// Mux is the port of a node. It is safe for concurrent use.
type Mux struct {
	cfg       Config
	limits    limits
	listener  net.Listener
	dialer    net.Dialer
	names     *names
	serverTLS *tls.Config // nil without TLS
	logLimit  LogLimit
	wg        sync.WaitGroup  // accept, and a goroutine for each connection
	tlsCalls  outside.Group   // handshakes and verifications, which run functions of the program
	open      context.Context // ends with Close
	end       context.CancelCauseFunc

	mu struct {
		sync.Mutex
		closed     bool
		node       string // see Introduce
		services   map[byte]*service
		conns      map[*incoming]struct{}
		dialled    map[*peerConn]struct{} // as many as the callers of Dial keep open
		verified   time.Time              // when Recheck has last verified certificates
		handshakes *list.List             // of *incoming, the oldest first
		accepted   uint64                 // connections since the start
		refused    uint64                 // of those, were not handed to a handler
	}
}

// service is what Serve was called with.
type service struct {
	handle func(net.Conn)
	wg     sync.WaitGroup // a goroutine for each connection
}

// incoming is a connection that was accepted. To end it, close raw: that never
// blocks, and closing TLS may.
type incoming struct {
	raw       net.Conn
	since     time.Time
	handshake *list.Element // in Mux.mu.handshakes, nil afterwards; guarded by Mux.mu
	service   *service      // nil before the peer has said what it is for; guarded by Mux.mu
	// peer is nil before the certificate of the other side is verified, and without TLS; guarded by Mux.mu.
	peer *peerConn
}

// Listen opens the port. Close must be called.
//
// Errors wrap base.ErrInvalid if the configuration must change, and
// base.ErrUnavailable if not, as when the port is in use.
func Listen(cfg Config) (*Mux, error) { return listen(cfg, defaultLimits()) }

func listen(cfg Config, limits limits) (*Mux, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	m := &Mux{cfg: cfg, limits: limits, names: newNames()}
	keepalive := net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 3}
	m.dialer = net.Dialer{KeepAliveConfig: keepalive, Control: m.cfg.control}
	if cfg.TLS != nil {
		m.serverTLS = m.cfg.listenTLS()
	}
	m.mu.services = map[byte]*service{}
	m.mu.conns, m.mu.dialled, m.mu.verified = map[*incoming]struct{}{}, map[*peerConn]struct{}{}, time.Now()
	m.mu.handshakes = list.New()
	lc := net.ListenConfig{KeepAliveConfig: keepalive, Control: m.cfg.control}
	l, err := listenOnBothFamilies(lc, cfg.Listen)
	if err != nil {
		l, err = lc.Listen(context.Background(), "tcp", cfg.Listen)
	}
	if err != nil {
		return nil, listenError(cfg.Listen, err)
	}
	m.listener = l
	m.open, m.end = context.WithCancelCause(context.Background())
	m.wg.Go(m.accept)
	return m, nil
}

func listenError(address string, err error) error {
	var bad *net.AddrError
	var unknown *net.DNSError
	switch {
	case errors.Is(err, base.ErrInvalid):
		return fmt.Errorf("listening on %q: %w", address, err)
	case errno.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w: listening on %q: the port is in use by another program or node; stop it or choose another port: %w",
			base.ErrUnavailable, address, err)
	case errno.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%w: listening on %q: this host does not have the address: %w", base.ErrInvalid, address, err)
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("%w: listening on %q: ports below 1024 require privileges: %w", base.ErrInvalid, address, err)
	case errors.As(err, &bad), errors.As(err, &unknown):
		return fmt.Errorf("%w: listening on %q: the address must be host:port, such as 10.0.0.1:7000: %w", base.ErrInvalid, address, err)
	default:
		return fmt.Errorf("%w: listening on %q: %w", base.ErrUnavailable, address, err)
	}
}

// Addr returns the address it listens at.
func (m *Mux) Addr() string { return m.listener.Addr().String() }

// Serve implements Network. A handler must not call stop.
func (m *Mux) Serve(kind byte, handle func(net.Conn)) (stop func(), err error) {
	if err := checkKind(kind); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.closed {
		return nil, net.ErrClosed
	}
	if m.mu.services[kind] != nil {
		return nil, fmt.Errorf("kind %d: %w", kind, ErrKindServed)
	}
	s := &service{handle: handle}
	m.mu.services[kind] = s
	return func() { m.stop(kind, s) }, nil
}

func (m *Mux) stop(kind byte, s *service) {
	m.mu.Lock()
	if m.mu.services[kind] == s {
		delete(m.mu.services, kind)
	}
	for a := range m.mu.conns {
		if a.service == s {
			a.raw.Close()
		}
	}
	m.mu.Unlock()
	s.wg.Wait()
}

// Close closes the listener and all accepted connections, and returns after all
// handlers did. It may be called again.
func (m *Mux) Close() error {
	m.mu.Lock()
	again := m.mu.closed
	m.mu.closed = true
	for a := range m.mu.conns {
		a.raw.Close()
	}
	m.mu.Unlock()
	m.end(net.ErrClosed)
	m.names.close()
	err := m.listener.Close()
	m.wg.Wait()
	if again {
		return nil
	}
	if !outside.Await(&m.tlsCalls) {
		m.cfg.Logger.Warn("a TLS configuration callback is blocked; closing the listener without waiting for it")
	}
	return err
}

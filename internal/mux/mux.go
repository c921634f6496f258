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

// Network opens and accepts the connections between nodes. The kind of a connection says what it is used for. Mux implements
// Network.
type Network interface {
	// Introduce sets the ID of this node, which peers check when they dial a Target. It must be called before Serve.
	Introduce(node string)
	// Dial opens a connection to the node at addr, which may be a Target. It gives up when ctx is done, which does not
	// affect a connection that is open.
	Dial(ctx context.Context, addr string, kind byte) (net.Conn, error)
	// Serve passes every incoming connection of the kind to handle, each on its own goroutine, and closes the connection when handle
	// returns. stop closes these connections and waits for all handlers to return.
	Serve(kind byte, handle func(net.Conn)) (stop func(), err error)
}

// Config says where a node listens, and how it and its peers authenticate. Exactly one of TLS and Insecure must be set.
type Config struct {
	// Listen is a host and port in the format of net.Listen, such as "10.0.0.1:7000", "[::]:7000" or "127.0.0.1:0".
	Listen string

	// TLS returns the credentials of this node. It is called for each connection, from any goroutine, and must return quickly. The
	// result is not modified. It needs a certificate that is valid for both server and client authentication, and, in RootCAs or
	// ClientCAs, the CA that signs the certificates of nodes. Most other settings are overridden. A peer's certificate is verified
	// against the dialed host, unless a ServerName is set.
	TLS func() (*tls.Config, error)
	// ServerName, if set, overrides the ServerName of the credentials.
	ServerName string
	// VerifyPeer, if not nil, checks the certificate of a peer after the chain was
	// verified, on both sides. An error refuses the connection.
	VerifyPeer func(*x509.Certificate) error

	// Insecure disables TLS. Peers are then not authenticated, so only loopback addresses are listened on and dialed.
	Insecure bool

	// Logger receives messages about refused connections; nil discards them.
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
	// handshakeTimeout is how long an accepted connection may take to complete its TLS handshake and send its hello.
	handshakeTimeout time.Duration
	// dialTimeout is the corresponding limit on the dialing side, and includes the time to connect.
	dialTimeout time.Duration
	// refusalTimeout is how long a refused peer may take to read the answer.
	refusalTimeout time.Duration
	// maxHandshakes bounds the accepted connections that have not sent their hello yet. A handshake takes about 100 kB of memory and
	// a millisecond of CPU time.
	maxHandshakes int
	// evictAfter is the age from which an unfinished handshake is closed to make room for a new one, once maxHandshakes is reached.
	// A real handshake takes far less time, so idle connections cannot lock out nodes.
	evictAfter time.Duration
	// maxConns bounds all accepted connections. It allows a few for each of several hundred peers, and as many again for dead
	// connections that have yet to time out.
	maxConns int
	// verifyEvery is how often the certificates of open connections are verified again. Credential files are reloaded at the same
	// interval.
	verifyEvery time.Duration
}

func defaultLimits() limits {
	return limits{
		handshakeTimeout: 10 * time.Second, dialTimeout: 10 * time.Second, refusalTimeout: time.Second,
		maxHandshakes: 256, evictAfter: time.Second, maxConns: 2048, verifyEvery: 30 * time.Second,
	}
}

// deadPeerAfter is how long sent data may stay unacknowledged before the connection is closed. Without this limit, a connection that
// survives a network partition would resume only after TCP's exponential backoff.
const deadPeerAfter = 5 * time.Second

// AllowSlowReader removes the deadPeerAfter limit from a connection, because Linux also applies that limit to a live peer that is
// not reading. The caller must then detect a dead peer in another way.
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
	wg        sync.WaitGroup  // the accept loop, and one goroutine for each connection
	tlsCalls  outside.Group   // handshakes and verifications, which call application code that may hang
	open      context.Context // canceled by Close
	end       context.CancelCauseFunc

	mu struct {
		sync.Mutex
		closed     bool
		node       string // see Introduce
		services   map[byte]*service
		conns      map[*incoming]struct{}
		dialled    map[*peerConn]struct{} // the open TLS connections that Dial has returned
		verified   time.Time              // when Recheck last verified the certificate chains
		handshakes *list.List             // of *incoming, the oldest first
		accepted   uint64                 // number of connections accepted since the start
		refused    uint64                 // how many of them never reached a handler
	}
}

// service is a handler that was registered with Serve.
type service struct {
	handle func(net.Conn)
	wg     sync.WaitGroup // a goroutine for each connection
}

// incoming is an accepted connection. To abort it, close raw, which never blocks, whereas closing the TLS connection may.
type incoming struct {
	raw       net.Conn
	since     time.Time
	handshake *list.Element // in Mux.mu.handshakes, nil afterwards; guarded by Mux.mu
	service   *service      // nil until the peer has sent its hello; guarded by Mux.mu
	// peer is nil until the peer's certificate is verified, and always nil without TLS; guarded by Mux.mu.
	peer *peerConn
}

// Listen opens the port. Close must be called.
//
// Errors wrap base.ErrInvalid if the configuration must be changed, and base.ErrUnavailable otherwise, as when the port is in use.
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

// Addr returns the address that the Mux listens on.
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

// Close closes the listener and all accepted connections, and waits for all handlers to return. It may be called more than once.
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

// Package resp serves a cache over the Redis protocol (RESP2 and RESP3), so that programs in any language can use it with
// their usual Redis client.
//
//	server, err := resp.New(c, resp.Options{})
//	if err != nil {
//		return err
//	}
//	go server.Serve(listener)
//	...
//	server.Shutdown(ctx) // before closing the cache
//
// The string k is the item K(k, ""), and field f of the hash k is K(k, f). docs/redis.md lists the commands and the
// differences from Redis.
package resp

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/redis"
)

// The defaults of Options: 10,000 connections, the name "mymaster" and 10 seconds.
const (
	DefaultMaxConnections = redis.DefaultMaxConnections
	DefaultSentinelName   = redis.DefaultSentinelName
	DefaultRequestTimeout = redis.DefaultRequestTimeout
)

// Databases is the number of Redis databases, which is 16. They are numbered from 0.
const Databases = redis.Databases

// ErrServerClosed is returned by Serve and ServeSentinel after Shutdown.
var ErrServerClosed = redis.ErrServerClosed

// DatabasePrefix returns the text that precedes a Redis key of database n in its primary:
// "_redisdb/1/" for database 1, and nothing for database 0. Use it in roles and eviction rules.
func DatabasePrefix(n int) string { return redis.DatabasePrefix(n) }

// An Authenticator turns the credentials of clients into sessions, usually with [cache.Cache.AsIdentity]. Its methods are
// called concurrently, with the client's host as source. They return [cache.ErrUnauthenticated] to reject a credential.
type Authenticator interface {
	// AuthenticateToken checks the password of AUTH or HELLO.
	AuthenticateToken(ctx context.Context, token, source string) (*cache.Session, error)
	// AuthenticateCertificate checks the certificates that a TLS client has sent, leaf first. They have been verified only
	// if the listener's configuration requires it. After a rejection, the client can still use AUTH.
	AuthenticateCertificate(ctx context.Context, chain []*x509.Certificate, source string) (*cache.Session, error)
}

// Options configures a Server. The zero value is valid.
type Options struct {
	// Auth requires AUTH or HELLO with a token as the password. Commands then run with the
	// permissions of that token.
	Auth bool
	// Audit must be set if the cache writes an audit log. Client hosts that use one credential
	// then count as different callers, so each record names the right source.
	Audit bool
	// AllowFlush enables FLUSHDB and FLUSHALL. Database 0 includes the data of Go and HTTP clients.
	AllowFlush bool
	// DisableScripts rejects EVAL, EVALSHA and SCRIPT.
	DisableScripts bool
	// MaxConnections limits the connections of each port. The default is 10,000.
	MaxConnections int
	// RequestTimeout bounds how long a command waits for the cache. The default is 10 s.
	RequestTimeout time.Duration
	// SentinelName is the master name that Sentinel clients ask for. The default is "mymaster".
	SentinelName string
	// Advertise is the host, without a port, that Sentinel clients are told to dial. The default
	// is the listener's address, or the host name if the listener accepts on all addresses.
	Advertise string
	// Logger receives failures and master changes. nil discards them.
	Logger *slog.Logger
	// Registerer, if not nil, receives the server's metrics until Shutdown.
	Registerer prometheus.Registerer
	// Authenticator, if not nil, checks passwords and client certificates. It requires Auth. By
	// default, only the cache's own tokens are accepted.
	Authenticator Authenticator
	// Memory bounds the commands, replies and subscriptions of all connections. Other servers in the
	// process may share it. The default is a new budget of [memory.DefaultBytes].
	Memory *memory.Budget
}

// Validate returns an error that wraps [cache.ErrInvalid] if New would reject the options.
func (o *Options) Validate() error { return o.convert().Validate() }

func (o *Options) convert() *redis.Options {
	return &redis.Options{
		Auth:           o.Auth,
		Audit:          o.Audit,
		AllowFlush:     o.AllowFlush,
		DisableScripts: o.DisableScripts,
		MaxConnections: o.MaxConnections,
		RequestTimeout: o.RequestTimeout,
		SentinelName:   o.SentinelName,
		Advertise:      o.Advertise,
		Logger:         o.Logger,
		Registerer:     o.Registerer,
		Authenticator:  o.Authenticator,
		Memory:         o.Memory,
	}
}

// Server serves one cache. Its methods are safe for concurrent use. A cache can have only one
// Server, because the Server publishes its addresses in the node's labels.
type Server struct {
	server *redis.Server
}

// New returns a server for c. Call Shutdown before closing c. Invalid options return [cache.ErrInvalid].
//
// New sets [cache.EvictWholeLabel], so that eviction never leaves a part of a key. A program with
// eviction rules should also put it in its Options.Labels, to cover the time before New.
func New(c *cache.Cache, opts Options) (*Server, error) {
	server, err := redis.New(c, *opts.convert())
	if err != nil {
		return nil, err
	}
	return &Server{server: server}, nil
}

// Serve accepts Redis clients on l until Shutdown, and then returns [ErrServerClosed]. It closes l.
// For TLS, pass a listener from crypto/tls.
func (s *Server) Serve(l net.Listener) error { return s.server.Serve(l) }

// ServeSentinel is Serve for the Sentinel protocol, which tells clients which server to use.
func (s *Server) ServeSentinel(l net.Listener) error { return s.server.ServeSentinel(l) }

// Resign stops offering this server to Sentinel clients, so that they move to another one. The
// server keeps serving. Shutdown calls it, so it is needed only to move clients away earlier.
func (s *Server) Resign() { s.server.Resign() }

// Shutdown stops the server gracefully. It gives up the master role, closes the listeners, lets
// running commands finish and sends their replies. If ctx ends first, it closes the remaining
// connections and returns the context's error. No goroutine is left when it returns.
func (s *Server) Shutdown(ctx context.Context) error { return s.server.Shutdown(ctx) }

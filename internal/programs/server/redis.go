package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/resp"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/socket"
)

// redisConfig holds the --redis-* flags.
type redisConfig struct {
	port, sentinelPort string // "" = off
	sentinelName       string
	advertise          string
	allowFlush         bool
	scripts            bool
	maxConnections     int
}

func redisFlags(c *config, fs *flag.FlagSet) {
	r := &c.redis
	fs.Var(flagvalue.Of(&r.port, parseOptionalPort), "redis-port", "`port` for Redis clients, usually 6379; uses the address, TLS and authentication of the API (default: off)")
	fs.Var(flagvalue.Of(&r.sentinelPort, parseOptionalPort), "redis-sentinel-port", "`port` at which Sentinel clients ask which server to use, usually 26379 (default: off)")
	fs.StringVar(&r.sentinelName, "redis-sentinel-name", resp.DefaultSentinelName, "master `name` that Sentinel clients ask for; use the same value on all nodes")
	fs.Var(flagvalue.Address(&r.advertise, "--redis-port (redis.port)"), "redis-advertise", "`host` name or IP address that Sentinel clients are told to dial (default: --advertise)")
	fs.BoolVar(&r.allowFlush, "redis-allow-flush", false, "allow FLUSHDB and FLUSHALL; database 0 includes the data of Go and HTTP clients")
	fs.BoolVar(&r.scripts, "redis-scripts", true, "allow Lua scripts")
	fs.IntVar(&r.maxConnections, "redis-max-connections", resp.DefaultMaxConnections, "maximum `number` of open connections on each Redis port; further clients get an error")
}

// parseOptionalPort returns a port in canonical form, or "" to turn it off.
func parseOptionalPort(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	p, err := parsePort(s)
	return p.String(), err
}

// labels keeps Redis hashes whole from the start, because eviction begins before the Redis port serves.
func (r *redisConfig) labels() map[string]string {
	if r.port == "" {
		return nil
	}
	return map[string]string{cache.EvictWholeLabel: "true"}
}

// defaultLimit returns the hard limit with --redis-port, and the usual one otherwise. Redis clients
// expect no limits, and EXPIRE and RENAME rewrite a whole hash in one batch.
func (c *config) defaultLimit(usual, hard int) int {
	if c.redis.port != "" {
		return hard
	}
	return usual
}

// batchOps returns the limit of operations in a batch.
func (c *config) batchOps() int {
	return cmp.Or(c.maxBatchOps, c.defaultLimit(maxBatchOps, cache.HardMaxBatchOps))
}

// limits returns the options for the limits. Those that nobody has set stay zero, so that a gateway takes them from its cluster.
func (c *config) limits() cache.LimitOptions {
	return cache.LimitOptions{
		MaxValueBytes: cmp.Or(c.maxValueMB<<20, c.defaultLimit(0, cache.HardMaxValueBytes)),
		MaxBatchOps:   cmp.Or(c.maxBatchOps, c.defaultLimit(0, cache.HardMaxBatchOps)),
		MaxBatchBytes: c.defaultLimit(0, cache.HardMaxBatchBytes),
		MaxInFlight:   c.tuning.maxInFlight,
		Inferred:      c.redis.port != "",
	}
}

// valueBytes returns the size limit of a value.
func (c *config) valueBytes() int {
	return cmp.Or(c.maxValueMB<<20, c.defaultLimit(maxValueBytes, cache.HardMaxValueBytes))
}

func (c *config) redisOptions() resp.Options {
	r := &c.redis
	opts := resp.Options{
		Auth: c.auth, Audit: c.audit.WithoutSecret().Dir != "", AllowFlush: r.allowFlush, DisableScripts: !r.scripts,
		MaxConnections: r.maxConnections, RequestTimeout: c.requestTimeout, SentinelName: r.sentinelName, Advertise: cmp.Or(r.advertise, c.advertise),
	}
	if opts.Advertise == "" && !net.ParseIP(c.listenAddress).IsUnspecified() {
		opts.Advertise = c.listenAddress // a name must stay one, to match the certificate
	}
	return opts
}

func (c *config) validateRedis(fault func(bad bool, format string, args ...any)) {
	r := &c.redis
	bounds(fault, "redis-max-connections", r.maxConnections, 1, 1_000_000)
	fault(r.sentinelPort != "" && r.port == "", "--redis-sentinel-port requires --redis-port")
	taken := map[string]string{c.port.String(): "port", c.cluster.port: "cluster-port"}
	if c.monitoring {
		taken[c.metricsPort.String()] = "metrics-port"
	}
	for _, p := range [][2]string{{r.port, "redis-port"}, {r.sentinelPort, "redis-sentinel-port"}} {
		fault(p[0] != "" && p[0] != "0" && taken[p[0]] != "", "--%s and --%s are both %s", p[1], taken[p[0]], p[0])
		taken[p[0]] = p[1]
	}
	for name, opts := range map[string]resp.Options{"redis-sentinel-name": {SentinelName: r.sentinelName}, "redis-advertise": {Advertise: r.advertise}} {
		if err := opts.Validate(); err != nil {
			fault(true, "--%s: %s", name, strings.TrimPrefix(err.Error(), cache.ErrInvalid.Error()+": "))
		}
	}
}

// redisPorts runs the Redis and Sentinel ports. The zero value has none.
type redisPorts struct {
	listeners []*net.TCPListener // the Redis port, then the Sentinel port if there is one
	server    *resp.Server       // nil until the cache is open
	accepting sync.WaitGroup
}

// listenRedis opens the ports. Until startRedis they turn clients away, so that these try another server at once.
func (s *server) listenRedis(ctx context.Context) error {
	r := &s.redisPorts
	for _, text := range []string{s.redis.port, s.redis.sentinelPort} {
		if text == "" {
			break
		}
		at, _ := parsePort(text) // the flag has checked it
		l, err := listenTCP(ctx, s.listenAddress, at)
		if err != nil {
			return fmt.Errorf("listen for Redis clients: %w", err)
		}
		r.listeners = append(r.listeners, l.(*net.TCPListener))
		r.accepting.Go(func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				if s.apiCert == "" {
					_, _ = io.WriteString(conn, "-LOADING the server is starting\r\n") // a courtesy
				}
				_ = conn.Close()
			}
		})
	}
	return nil
}

func (s *server) startRedis(c *cache.Cache) (err error) {
	r, opts := &s.redisPorts, s.redisOptions()
	if len(r.listeners) == 0 {
		return nil
	}
	opts.Logger, opts.Registerer, opts.Memory = s.log, s.instruments.Registry, s.memory
	if s.identities != nil {
		opts.Authenticator = s
	}
	if r.server, err = resp.New(c, opts); err != nil {
		return err
	}
	for _, l := range r.listeners {
		_ = l.SetDeadline(time.Now()) // ends the loops of listenRedis
	}
	r.accepting.Wait()
	for i, tcp := range r.listeners {
		_ = tcp.SetDeadline(time.Time{})
		l := socket.Listener(s.reserving(tcp, redisClients, redisRefusal))
		if s.tls != nil {
			l = tls.NewListener(l, s.clientTLS())
		}
		serve, name := r.server.Serve, "redis"
		if i == 1 {
			serve, name = r.server.ServeSentinel, "sentinel"
		}
		s.log.Info("accepting Redis clients", name, l.Addr().String())
		r.accepting.Go(func() {
			if err := serve(l); !errors.Is(err, resp.ErrServerClosed) {
				s.log.Error("a Redis port failed", name, l.Addr().String(), "error", err)
			}
		})
	}
	return nil
}

// resign moves Sentinel clients to another server.
func (r *redisPorts) resign() {
	if r.server != nil {
		r.server.Resign()
	}
}

// stop closes the ports gracefully. It may be called repeatedly.
func (r *redisPorts) stop() {
	if r.server != nil {
		ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
		defer cancel()
		_ = r.server.Shutdown(ctx) // as for HTTP, reaching the timeout is not a failure
	}
	for _, l := range r.listeners {
		_ = l.Close() // Shutdown may have closed it
	}
	r.accepting.Wait()
}

package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

// ports are what the server listens on; metrics is nil without monitoring.
type ports struct{ rest, metrics net.Listener }

// listen opens both ports. If the default metrics port is taken, another one is used.
func listen(ctx context.Context, cfg config) (ports, error) {
	rest, err := cfg.listenAt(ctx, cfg.listenAddress, cfg.port, true)
	if err != nil {
		return ports{}, fmt.Errorf("listen for the API: %w", err)
	}
	if !cfg.monitoring {
		return ports{rest: &keptListener{deadlineListener: rest}}, nil
	}
	metrics, err := cfg.listenAt(ctx, cmp.Or(cfg.metricsAddress, cfg.listenAddress), cfg.metricsPort, cfg.given.metricsPort)
	if err != nil {
		return ports{}, errors.Join(fmt.Errorf("listen for metrics: %w", err), rest.Close())
	}
	return ports{&keptListener{deadlineListener: rest}, &keptListener{deadlineListener: metrics}}, nil
}

// sockets replaces TCP for the HTTP ports and the requests to seeds, so that tests can run servers in simulated time.
type sockets interface {
	Listen(host string, at port) (deadlineListener, error)
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// listenAt is the function of that name, on the sockets of this server.
func (c *config) listenAt(ctx context.Context, host string, at port, given bool) (deadlineListener, error) {
	if c.sockets != nil {
		return c.sockets.Listen(host, at)
	}
	l, err := listenAt(ctx, host, at, given)
	if err != nil {
		return nil, err
	}
	return l.(*net.TCPListener), nil
}

// takenOnWindows is WSAEADDRINUSE.
const takenOnWindows syscall.Errno = 10048

// listenAt listens on a port or, if that is taken and was not given, on any that is free.
func listenAt(ctx context.Context, host string, at port, given bool) (net.Listener, error) {
	l, err := listenTCP(ctx, host, at)
	if !given && (errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, takenOnWindows)) {
		return listenTCP(ctx, host, 0)
	}
	return l, err
}

// listenTCP listens on a port of a host. 0.0.0.0 and :: stand for all addresses of IPv4 and IPv6: on a Linux machine without
// 127.0.0.1, net.Listen would take IPv4 alone for both.
func listenTCP(ctx context.Context, host string, at port) (net.Listener, error) {
	if runtime.GOOS == "linux" && net.ParseIP(host).IsUnspecified() {
		if l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv6unspecified, Port: int(at)}); err == nil {
			return l, nil
		}
	}
	return new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, at.String()))
}

// close closes what an http.Server may have closed already.
func (p ports) close() {
	_ = p.rest.Close()
	if p.metrics != nil {
		_ = p.metrics.Close()
	}
}

// metricsListener limits the connections of the metrics port, and adds TLS if that was asked for.
func (s *server) metricsListener(l net.Listener, scrape *http.Server) net.Listener {
	l = evictingListener(l, metricsConnections, scrape)
	if !s.metricsTLS {
		return l
	}
	return tls.NewListener(explainPlainHTTP(l, s.tlsAdvice(false)), s.tls)
}

// logAddresses says where the server can be reached.
func logAddresses(log *slog.Logger, cfg config, p ports, clusterAddr string) {
	metrics := "off"
	if p.metrics != nil {
		scheme := "http://"
		if cfg.metricsTLS {
			scheme = "https://"
		}
		metrics = scheme + p.metrics.Addr().String() + "/metrics"
		if at := p.metrics.Addr().(*net.TCPAddr).Port; cfg.metricsPort != 0 && at != int(cfg.metricsPort) {
			log.Warn("the default metrics port is in use, so a free one was picked; set --metrics-port", "taken", int(cfg.metricsPort), "used", at)
		}
	}
	dir, _ := filepath.Abs(cfg.dataDir) // "" without a working directory
	if cfg.cluster.noReplicas {
		dir = "none"
	}
	log.Info("serving", "api", cfg.scheme()+"://"+p.rest.Addr().String(), "metrics", metrics,
		"data_dir", dir, "backup_root", cfg.backupRoot, "pid", os.Getpid())
	if clusterAddr != "" {
		log.Info("running as a cluster node", "cluster", clusterAddr)
		if cfg.cluster.insecure {
			log.Info("TLS between nodes is disabled (allowed on loopback addresses only)")
		}
		if cfg.shards > 128 {
			log.Warn("a high shard count slows startup and uses more memory; two or three shards per node are enough", "shards", cfg.shards)
		}
	}
	if cfg.requestTimeout < time.Second {
		log.Warn("--request-timeout is very short; under load, writes may time out with an unknown outcome", "request_timeout", cfg.requestTimeout)
	}
	if !cfg.loopback() && !cfg.auth {
		log.Warn("authentication is disabled; any client that reaches this address can read and write all data", "listen_address", cfg.listenAddress)
	}
}

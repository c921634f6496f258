// Command payments is a small payment API that embeds the cache. It shows what a service needs to run in Kubernetes: request IDs,
// probes, an orderly stop, logs and metrics. Copy it as the start of your own.
//
//	go run ./examples/payments
//
// runs it standalone. README.md describes the API, and the folder deploy has its manifests.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/distributedcache/cache"
)

func main() {
	cfg, err := parseFlags(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	} else if err != nil {
		os.Exit(2)
	}
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if err := run(ctx, cfg, log); err != nil {
		log.Error("stopped", "error", err)
		os.Exit(1)
	}
	log.Info("stopped")
}

// run serves until ctx ends, which is no error, or until the cache is fenced.
func run(ctx context.Context, cfg config, log *slog.Logger) error {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	// The probes come first, because Open waits for the other nodes.
	var health probes
	probeServer, err := serve(cfg.probeAddr, health.handler(registry), log)
	if err != nil {
		return err
	}
	defer probeServer.Close()

	opts := cfg.cache
	opts.Observe = cache.ObserveOptions{Logger: log, Registerer: registry}
	c, err := openCache(ctx, cfg, opts, log)
	if err != nil && ctx.Err() != nil {
		return nil // told to stop before it had started
	} else if err != nil {
		return err
	}

	s, err := newStore(c)
	if err != nil {
		return errors.Join(err, c.Close())
	}
	stopWorkers := s.startWorkers(cfg.webhook, log)
	apiServer, err := serve(cfg.apiAddr, newAPI(s, registry, log), log)
	if err != nil {
		stopWorkers()
		return errors.Join(err, c.Close())
	}
	health.serving.Store(s)
	log.Info("serving", "api", cfg.apiAddr, "probes", cfg.probeAddr)

	select {
	case <-ctx.Done():
		health.serving.Store(nil)
		stopWorkers()
		time.Sleep(cfg.drainDelay) // load balancers keep sending requests for a moment
	case <-c.Done():
		stopWorkers()
		return errors.Join(c.Err(), finishRequests(apiServer), c.Close())
	}
	return errors.Join(finishRequests(apiServer), leave(c, cfg), c.Close())
}

// serve starts an HTTP server, which runs until it is shut down or closed.
func serve(addr string, handler http.Handler, log *slog.Logger) (*http.Server, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: handler, ReadTimeout: requestTimeout, IdleTimeout: 2 * time.Minute}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Error("cannot accept connections", "address", addr, "error", err)
		}
	}()
	return server, nil
}

// finishRequests refuses new requests, and waits for those in progress.
func finishRequests(server *http.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout+time.Second)
	defer cancel()
	if server.Shutdown(ctx) == nil {
		return nil
	}
	return server.Close() // only clients that have stalled are left
}

// leave hands the replicas of a transient node over to other nodes, because its disk is about to be deleted. A node on a volume
// keeps its replicas for its next start, and a node without replicas leaves when it is closed.
func leave(c *cache.Cache, cfg config) error {
	if !cfg.cache.Cluster.Transient {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), cfg.leaveTimeout)
	defer cancel()
	if err := c.Leave(ctx); err != nil {
		return fmt.Errorf("the replicas were not handed over: %w", err)
	}
	return nil
}

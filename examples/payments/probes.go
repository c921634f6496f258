package main

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// readyTimeout is below the timeoutSeconds of the probes in the manifests.
const readyTimeout = 2 * time.Second

// probes answers Kubernetes, Prometheus and operators, on a port that the API's clients cannot reach.
type probes struct {
	serving atomic.Pointer[store] // nil while the service starts or stops
}

func (p *probes) handler(registry *prometheus.Registry) http.Handler {
	mux := http.NewServeMux()
	// Liveness does not depend on other nodes: restarting all pods would not bring back a quorum. A fenced cache ends the process.
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /readyz", p.whileServing(ready))
	mux.HandleFunc("GET /can-stop/{node}", p.whileServing(canStop))
	mux.HandleFunc("POST /upgrade/finalize", p.whileServing(finalizeUpgrade))
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	for pattern, run := range map[string]job{
		"POST /tables/{table}/build":             onTable(buildIndexes),
		"POST /tables/{table}/repair":            onTable(repairIndexes),
		"DELETE /tables/{table}/indexes/{index}": onTable(dropIndex),
		"POST /interest/{day}":                   payInterest,
	} {
		mux.HandleFunc(pattern, p.whileServing(run.serve))
	}
	return mux
}

// whileServing returns a handler that calls route if the cache is open.
func (p *probes) whileServing(route func(*store, http.ResponseWriter, *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s := p.serving.Load()
		if s == nil {
			http.Error(w, "the service is starting or stopping", http.StatusServiceUnavailable)
			return
		}
		route(s, w, r)
	}
}

// ready succeeds while all shards are available. A new transient node also waits for moving replicas, which paces a rollout.
func ready(s *store, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), readyTimeout)
	defer cancel()
	if err := s.cache.Ready(ctx); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

// canStop succeeds if a node can be stopped without an outage. Operators ask it before they delete a pod with a volume.
func canStop(s *store, w http.ResponseWriter, r *http.Request) {
	check, err := s.cache.Admin().CanStop(r.Context(), r.PathValue("node"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	} else if !check.OK {
		http.Error(w, check.Reason, http.StatusConflict)
	}
}

// finalizeUpgrade switches to the formats of the library's current release. Operators call it once all pods run that release.
func finalizeUpgrade(s *store, w http.ResponseWriter, r *http.Request) {
	if err := s.cache.Admin().FinalizeUpgrade(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

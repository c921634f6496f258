// Package instruments counts the requests of a server for Prometheus.
package instruments

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/distributedcache/cache/examples/memory"
)

// Instruments count requests. The registry is this server's own and also holds
// the instruments of the cache; nothing is registered globally.
type Instruments struct {
	Registry *prometheus.Registry
	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
}

// New returns instruments that have counted nothing.
func New() *Instruments {
	in := &Instruments{
		Registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "cache_http_requests_total",
			Help: "HTTP requests, by route, method and status.",
		}, []string{"route", "method", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "cache_http_request_duration_seconds",
			Help:    "Time from the end of the request headers to the end of the response.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2.5, 12), // 100 us to 2.4 s
		}, []string{"route"}),
	}
	in.Registry.MustRegister(in.requests, in.duration,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return in
}

// ObserveBudget exports the state of the memory that requests share. Call it once.
func (in *Instruments) ObserveBudget(budget *memory.Budget) {
	gauge := func(name, help string, value func(memory.Stats) int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value(budget.Stats())) })
	}
	in.Registry.MustRegister(
		gauge("cache_request_memory_limit_bytes", "The value of --request-memory-mb.", func(s memory.Stats) int { return s.Size }),
		gauge("cache_request_memory_used_bytes", "Memory that HTTP and Redis requests hold.", func(s memory.Stats) int { return s.Used }),
		gauge("cache_request_memory_waiting", "Requests that wait for memory.", func(s memory.Stats) int { return s.Waiting }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "cache_request_memory_closed_total",
			Help: "Stalled connections that were closed because other requests needed their memory.",
		}, func() float64 { return float64(budget.Stats().Closed) }),
	)
}

// Handler serves GET /metrics and nothing else.
func (in *Instruments) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(in.Registry, promhttp.HandlerOpts{}))
	return mux
}

// Observe counts one answered request. route is the pattern, never the path,
// so keys cannot multiply the time series.
func (in *Instruments) Observe(route, method string, code int, took time.Duration) {
	if !slices.Contains([]string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodDelete}, method) {
		method = "other"
	}
	in.requests.WithLabelValues(route, method, strconv.Itoa(code)).Inc()
	in.duration.WithLabelValues(route).Observe(took.Seconds())
}

// StatusWriter remembers the status of an answer.
type StatusWriter struct {
	http.ResponseWriter
	Status int // 0 is 200, if the answer has begun
}

// WriteHeader remembers the first final status.
func (w *StatusWriter) WriteHeader(status int) {
	if w.Status == 0 && status >= 200 {
		w.Status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *StatusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// Timeouts of the HTTP servers. They keep a slow or silent peer from holding
// one of the connections for ever. The largest value passes in time at 50 KiB/s,
// in base64 too; batches have less time, see batch. Long work (compaction,
// backup) lifts the write timeout for itself.
const (
	readHeaderTimeout = 5 * time.Second
	readTimeout       = 30 * time.Second // for a whole request to arrive
	sendTimeout       = 30 * time.Second // for its answer to leave, see newHTTPServer
	idleTimeout       = 2 * time.Minute
	// maxHeaderBytes has room for the longest pair of percent-encoded range
	// bounds and a cursor.
	maxHeaderBytes = 64 << 10
	// drainTimeout bounds how long a stop waits for requests under way.
	drainTimeout = 10 * time.Second
	// metricsConnections is plenty for scrapers. Idle ones are closed to make room.
	metricsConnections = 64
)

// limited bounds the connections of the API. While others wait, connections that are idle are closed, and the rest after
// their next answer: clients that keep theirs open would shut out all others.
func (s *server) limited(l net.Listener, most int, api *http.Server) net.Listener {
	var taken atomic.Bool
	var order sync.Mutex
	return limitListener(s.reserving(l, apiClients, httpRefusal), most, func(full bool) {
		if full {
			s.log.Warn("connection limit reached and clients are waiting; closing idle connections", "max_connections", most)
		}
		taken.Store(full)
		go func() { // it closes connections, which tells the listener
			order.Lock()
			defer order.Unlock()
			api.SetKeepAlivesEnabled(!taken.Load())
		}()
	})
}

// newHTTPServer returns a server whose write timeout, which net/http counts from the
// end of the header, has room for all that may come before the answer: a write that
// was applied must not lose it.
func newHTTPServer(h http.Handler, requestTimeout time.Duration, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           h,
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout(requestTimeout),
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(quietProbes{log.Handler()}, slog.LevelWarn),
	}
}

func writeTimeout(requestTimeout time.Duration) time.Duration {
	return readTimeout + max(requestTimeout, clusterTimeout) + sendTimeout
}

// drain stops the servers: no new connections, requests under way may finish
// within drainTimeout, what is left then is cut off.
func drain(servers ...*http.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	var errs []error
	for _, s := range servers {
		err := s.Shutdown(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			err = s.Close() // a graceful stop is bounded; that is no failure
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

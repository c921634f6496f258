package server

import (
	"archive/zip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/netip"
	"runtime/pprof"
	"time"

	"github.com/distributedcache/cache"
)

// bundlePart bounds how long one part of a bundle may take. A part that fails is named in the bundle,
// and the others are written all the same.
const bundlePart = 5 * time.Second

// bundle answers GET /api/debug/bundle?keys=&since= with a zip file for support. It has no values, and
// keys only if they are asked for.
func (s *server) bundle(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, "keys", "since")
	keys, since := q.flag("keys"), time.Now().Add(-q.duration("since", math.MaxInt64)) // without it, the whole log
	if q.err != nil {
		return q.err
	}
	if !s.auth && !fromHere(r) {
		return httpErrorf(http.StatusForbidden, "permission_denied",
			"without --auth, support bundles are available only from the server's own machine")
	}
	w.Header().Set("Content-Type", "application/zip")
	w.Header().Set("Content-Disposition", `attachment; filename="bundle.zip"`)
	_ = s.writeBundle(r.Context(), w, s.adminOf(r), keys, since) // an error means that the client went away
	return nil
}

// fromHere reports whether a request comes from this machine.
func fromHere(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && from.Addr().Unmap().IsLoopback()
}

// writeBundle writes the parts one after the other. The log begins with since, and there are keys if they are asked for.
func (s *server) writeBundle(ctx context.Context, out io.Writer, a admin, keys bool, since time.Time) error {
	z := zip.NewWriter(out)
	asJSON := func(read func(context.Context) (any, error)) func(context.Context, io.Writer) error {
		return func(ctx context.Context, w io.Writer) error {
			v, err := read(ctx)
			if err != nil {
				return err
			}
			enc := json.NewEncoder(w)
			enc.SetIndent("", "  ")
			return enc.Encode(v)
		}
	}
	for _, part := range []struct {
		name  string
		write func(context.Context, io.Writer) error
	}{
		{"health.json", asJSON(func(ctx context.Context) (any, error) { return s.diagnosisFor(ctx, a, keys) })},
		{"nodes.json", asJSON(func(ctx context.Context) (any, error) { return a.Nodes(ctx) })},
		{"shards.json", asJSON(func(ctx context.Context) (any, error) { return a.Shards(ctx) })},
		{"repairs.json", asJSON(func(ctx context.Context) (any, error) { return a.Repairs(ctx) })},
		{"events.json", asJSON(func(ctx context.Context) (any, error) { return eventsFor(ctx, a, keys) })},
		{"reports.json", asJSON(func(ctx context.Context) (any, error) { return reportsFor(ctx, a, keys) })},
		{"metrics.txt", s.writeMetrics},
		{"goroutines.txt", func(_ context.Context, w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) }},
		{"settings.txt", func(_ context.Context, w io.Writer) error { _, err := io.WriteString(w, s.origins); return err }},
		{"log.txt", func(_ context.Context, w io.Writer) error { _, err := w.Write(s.book.Since(since)); return err }},
	} {
		w, err := z.Create(part.name)
		if err != nil {
			return err
		}
		limited, cancel := context.WithTimeout(ctx, bundlePart)
		if err := part.write(limited, w); err != nil {
			_, _ = fmt.Fprintf(w, "\ncannot collect this part: %v\n", err)
		}
		cancel()
	}
	return z.Close()
}

// reportsFor returns what each node says of itself, without keys unless they are asked for.
func reportsFor(ctx context.Context, a admin, keys bool) ([]cache.NodeReport, error) {
	reports, err := a.Reports(ctx, 256) // slow operations and hot keys of each
	if keys {
		return reports, err
	}
	for i := range reports {
		for j := range reports[i].SlowOps {
			op := &reports[i].SlowOps[j]
			op.Key, op.Err = cache.Key{}, ""
		}
		for j := range reports[i].HotKeys {
			reports[i].HotKeys[j].Key = cache.Key{}
		}
	}
	return reports, err
}

// eventsFor returns the latest events, without the keys of deleted ranges unless they are requested.
func eventsFor(ctx context.Context, a admin, keys bool) ([]cache.ClusterEvent, error) {
	events, err := a.Events(ctx, maxListItems)
	for i := range events {
		if e := &events[i]; e.Kind == "delete_range" && !keys {
			e.Message = "range deletion"
		}
	}
	return events, err
}

// diagnosisFor returns the diagnosis, without keys unless they are asked for.
func (s *server) diagnosisFor(ctx context.Context, a admin, keys bool) (cache.Diagnosis, error) {
	d, err := s.diagnosis(ctx, a)
	for i := range d.Problems {
		if p := &d.Problems[i]; p.Name == "hot_key" && !keys {
			p.Message = "one key receives a large share of all operations"
		}
	}
	return d, err
}

// writeMetrics writes what /metrics shows.
func (s *server) writeMetrics(ctx context.Context, w io.Writer) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil)
	if err != nil {
		return err
	}
	s.instruments.Handler().ServeHTTP(bodyOnly{w, http.Header{}}, r)
	return nil
}

// bodyOnly is an answer of which only the body counts.
type bodyOnly struct {
	io.Writer
	header http.Header
}

// Header implements http.ResponseWriter.
func (b bodyOnly) Header() http.Header { return b.header }

// WriteHeader implements http.ResponseWriter.
func (b bodyOnly) WriteHeader(int) {}

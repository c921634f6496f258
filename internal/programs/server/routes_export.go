package server

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/distributedcache/cache"
)

// maxExports is how many exports run at once. Each keeps a snapshot and a few pages.
const maxExports = 8

// exportStallTimeout is how long the client may leave a line unread, as it does while its output waits for a pager or an import.
const exportStallTimeout = 10 * time.Minute

// exportLine is one line of an export. The last has OK or Error.
type exportLine struct {
	Items []itemJSON `json:"items,omitempty"`
	OK    bool       `json:"ok,omitempty"`
	Error *errorJSON `json:"error,omitempty"`
}

// export serves GET /api/export: it streams a range from one pinned view.
func (s *server) export(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, "primary", "prefix", "start", "end", "from_primary", "to_primary", "encoding")
	rng := q.keys()
	out := &exportWriter{w: w, timeout: max(s.requestTimeout, exportStallTimeout), encoded: q.base64()}
	if q.err != nil {
		return q.err
	}
	running := s.exports.Add(1)
	defer s.exports.Add(-1)
	if running > maxExports {
		return refusedf(cache.ErrOverloaded, "too many concurrent exports (limit %d)", maxExports)
	}
	err := s.storeOf(r).View(r.Context(), func(tx *cache.Tx) error { return out.scan(tx, rng) }, cache.Pinned())
	last := exportLine{Items: out.items, OK: true}
	if err != nil {
		if !out.begun {
			return err
		}
		described, _ := describe(err, false)
		last = exportLine{Error: &described}
	}
	_ = out.send(last) // an error means that the client went away
	return nil
}

// exportWriter sends items in lines of one page each.
type exportWriter struct {
	w       http.ResponseWriter
	timeout time.Duration // for the client to read a line
	encoded bool
	begun   bool       // the status has been sent
	items   []itemJSON // not sent yet
}

// scan sends the full pages of a range, and leaves the rest in e.items.
func (e *exportWriter) scan(tx *cache.Tx, rng cache.Range) error {
	bytes := 0
	for item, err := range tx.RangeScan(rng) {
		if err != nil {
			return err
		}
		e.items = append(e.items, newItemJSON(item, e.encoded, false))
		bytes += item.Key.Bytes() + len(item.Value)
		if len(e.items) < maxPageItems && bytes < maxPageBytes {
			continue
		}
		if err := e.send(exportLine{Items: e.items}); err != nil {
			return err
		}
		e.items, bytes = e.items[:0], 0
	}
	return nil
}

func (e *exportWriter) send(line exportLine) error {
	if !e.begun {
		e.w.Header().Set("Content-Type", "application/x-ndjson")
		e.begun = true
	}
	control := http.NewResponseController(e.w)
	_ = control.SetWriteDeadline(time.Now().Add(e.timeout)) // without a connection there is none
	defer unlimited(e.w)
	err := json.NewEncoder(e.w).Encode(line)
	_ = control.Flush() // the next write reports a failure
	return err
}

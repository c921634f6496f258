package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
)

// progressInterval is the minimum time before the first line of progress, and between two such lines.
const progressInterval = time.Second

// A job is a maintenance task that runs within an operator's HTTP request. It must pass opts on to the table operation that it
// calls, since they set the pace and report the progress.
type job func(s *store, r *http.Request, opts ...cache.IndexOption) error

// indexed is the index maintenance API that all tables have, whatever their record type.
type indexed interface {
	Build(context.Context, ...cache.IndexOption) error
	Repair(context.Context, ...cache.IndexOption) (cache.RepairReport, error)
	Drop(ctx context.Context, index string) error
}

// onTable returns a job that calls run on the table specified in the request's path.
func onTable(run func(indexed, *http.Request, []cache.IndexOption) error) job {
	return func(s *store, r *http.Request, opts ...cache.IndexOption) error {
		tables := map[string]indexed{"customers": s.customers, "accounts": s.accounts, "payments": s.payments, "holds": s.holds, "outbox": s.outbox}
		table, exists := tables[r.PathValue("table")]
		if !exists {
			return fmt.Errorf("%w: the tables are customers, accounts, payments, holds and outbox", cache.ErrNotFound)
		}
		if names := r.URL.Query()["index"]; names != nil {
			opts = append(opts, cache.OnlyIndexes(names...))
		}
		return run(table, r, opts)
	}
}

func buildIndexes(table indexed, r *http.Request, opts []cache.IndexOption) error {
	return table.Build(r.Context(), opts...)
}

func repairIndexes(table indexed, r *http.Request, opts []cache.IndexOption) error {
	_, err := table.Repair(r.Context(), opts...)
	return err
}

func dropIndex(table indexed, r *http.Request, _ []cache.IndexOption) error {
	return table.Drop(r.Context(), r.PathValue("index"))
}

func payInterest(s *store, r *http.Request, opts ...cache.IndexOption) error {
	day, err := time.Parse(time.DateOnly, r.PathValue("day"))
	if err != nil || day.After(time.Now()) {
		return fmt.Errorf("%w: the day must be written like 2026-01-31, and must have begun", errBadRequest)
	}
	return s.payInterest(r.Context(), day.Format(time.DateOnly), opts...)
}

// jobLine is one line of a job's response. The last line has Done or Error set.
type jobLine struct {
	Rows    int64  `json:"rows"`
	Entries int64  `json:"entries"`
	Added   int64  `json:"added"`
	Removed int64  `json:"removed"`
	Done    bool   `json:"done,omitempty"`
	Error   string `json:"error,omitempty"`
}

// serve runs the job, and streams its progress as JSON Lines.
func (run job) serve(s *store, w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/jsonl")
	var line jobLine
	sent, streaming := time.Now(), false
	send := func() { // write errors are ignored, because a client that disconnects cancels the request's context
		_ = json.NewEncoder(w).Encode(line)
		_ = http.NewResponseController(w).Flush()
		sent, streaming = time.Now(), true
	}
	pace, err := paceOf(r)
	if err == nil {
		err = run(s, r, append(pace, cache.OnIndexProgress(func(p cache.IndexProgress) {
			line = jobLine{Rows: p.Rows, Entries: p.Entries, Added: p.Added, Removed: p.Removed}
			if time.Since(sent) >= progressInterval {
				send()
			}
		}))...)
	}
	if line.Done = err == nil; !line.Done {
		line.Error = err.Error()
	}
	if streaming && !line.Done {
		send()
		panic(http.ErrAbortHandler) // status 200 was already sent, so abort the response to make the client see a failure
	}
	if !streaming {
		w.WriteHeader(statusOf(err))
	}
	send()
}

// paceOf returns the cache.Pace option for the query parameter "pace", or nil if the request has no such parameter.
func paceOf(r *http.Request) ([]cache.IndexOption, error) {
	text := r.URL.Query().Get("pace")
	if text == "" {
		return nil, nil
	}
	pace, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return nil, fmt.Errorf("%w: pace must be a number above 0 and at most 1", errBadRequest)
	}
	return []cache.IndexOption{cache.Pace(pace)}, nil
}

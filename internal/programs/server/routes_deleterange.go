package server

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/distributedcache/cache"
)

// deletionJSON is the response to a range deletion or its dry run.
type deletionJSON struct {
	OK     bool   `json:"ok"`
	Range  string `json:"range"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Count is the number of keys that a scan found just before. If Truncated, the range has at least that many.
	Count     *int64 `json:"count,omitempty"`
	Truncated bool   `json:"count_truncated,omitempty"`
}

// deletePrimary handles DELETE /api/kv/{primary}. It requires explicit bounds or all=true: a path without
// parameters may just lack its secondary, and an empty bound may be an unset variable.
//
// Counting is optional because it reads every key, while the deletion itself is one log entry.
func (s *server) deletePrimary(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, "prefix", "from", "to", "all", "dry_run", "count")
	rng, bounded := q.ofPrimary(r), q.has("prefix") || q.has("from") || q.has("to")
	q.fail(checkBounds(q.text("prefix"), q.text("from"), q.text("to")))
	if q.consent("all") == bounded {
		q.fail(invalidf("specify the keys to delete with ?prefix=, ?from= and ?to=, or ?all=true; to delete one key, use %s/{secondary}", sentPath(r)))
	}
	opts, dryRun, count := q.writeOptions(r), q.flag("dry_run"), q.flag("count")
	if err := q.orBody(w, r); err != nil {
		return err
	}
	s.places.noteRange(w, rng)
	out := deletionJSON{OK: true, Range: rng.String(), DryRun: dryRun}
	if dryRun || count {
		// A caller who may write but not read can still delete, and gets no count.
		if err := s.countKeys(r, rng, &out); err != nil && (dryRun || !errors.Is(err, cache.ErrPermission)) {
			return err
		}
	}
	return reply(w, r, s.requestTimeout, func(ctx context.Context) (any, error) {
		if dryRun && s.auth {
			return out, sessionOf(r).Check(ctx, cache.MayWrite, rng)
		} else if dryRun {
			return out, nil
		}
		err := s.storeOf(r).DeleteRange(ctx, rng, opts...)
		if err == nil { // without --auth the event cannot name the client
			s.log.Info("range deleted", "client", r.RemoteAddr)
		}
		return out, err
	})
}

// countKeys counts the keys of rng into out, for at most half of the request timeout.
func (s *server) countKeys(r *http.Request, rng cache.Range, out *deletionJSON) error {
	ctx, leave, err := s.enterHeavy(r)
	if err != nil {
		return err
	}
	defer leave()
	count, stop := int64(0), time.Now().Add(s.requestTimeout/2)
	for _, err := range s.storeOf(r).RangeScan(ctx, rng, cache.KeysOnly()) {
		if err != nil {
			return err
		}
		if count++; count%1024 == 0 && time.Now().After(stop) {
			out.Truncated = true
			break
		}
	}
	out.Count = &count
	return nil
}

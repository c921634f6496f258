package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/server/backuproot"
)

// errorBody is the JSON of every answer that is not a success.
type errorBody struct {
	Error errorJSON `json:"error"`
	// Results says, for an atomic batch that was refused, what each of its
	// operations met.
	Results []resultJSON `json:"results,omitempty"`
}

// errorJSON describes one failure. Outcome is there for writes of keys, and for other changes that were
// applied despite the error, or may have been.
type errorJSON struct {
	Code         string  `json:"code"`
	Message      string  `json:"message"`
	Outcome      string  `json:"outcome,omitempty"` // "applied", "not_applied", "unknown"
	RetryAfterMS int64   `json:"retry_after_ms"`    // 0: no advice
	RequestID    string  `json:"request_id"`        // "" if the request had none
	Key          string  `json:"key,omitempty"`
	Have         *uint64 `json:"have,omitempty"`   // version_mismatch: the version there is, 0 if absent
	Number       *int64  `json:"number,omitempty"` // out_of_bounds: the number as it is
}

// kind is how the API answers one sort of error. Those with status 500 may name paths or internals: the log gets them, and
// the client gets the name of their sort, unless it is an administrator.
type kind struct {
	sentinel error
	code     string
	status   int
	retry    time.Duration // the advice where the error itself has none
}

// statusClientClosed is the status that nginx uses for "the client went away".
const statusClientClosed = 499

// classify returns how to answer err.
func classify(err error) kind {
	if k, ok := errors.AsType[*kind](err); ok {
		return *k
	}
	for _, k := range [...]kind{
		{cache.ErrNotFound, "not_found", http.StatusNotFound, 0},
		{cache.ErrVersionMismatch, "version_mismatch", http.StatusPreconditionFailed, 0},
		{cache.ErrBounds, "out_of_bounds", http.StatusConflict, 0},
		{cache.ErrTooOld, "too_old", http.StatusGone, 0},
		{cache.ErrConflict, "conflict", http.StatusConflict, 50 * time.Millisecond},
		{cache.ErrRequestReused, "request_reused", http.StatusUnprocessableEntity, 0},
		{cache.ErrUnauthenticated, "unauthenticated", http.StatusUnauthorized, 0},
		{cache.ErrPermission, "permission_denied", http.StatusForbidden, 0},
		{cache.ErrIndeterminate, "indeterminate", http.StatusGatewayTimeout, 0},
		{cache.ErrUnavailable, "unavailable", http.StatusServiceUnavailable, time.Second},
		{cache.ErrOverloaded, "overloaded", http.StatusServiceUnavailable, time.Second},
		{cache.ErrQuota, "quota_exceeded", http.StatusTooManyRequests, time.Second},
		{cache.ErrNoSpace, "no_space", http.StatusInsufficientStorage, 5 * time.Second},
		{cache.ErrTooLarge, "too_large", http.StatusRequestEntityTooLarge, 0},
		{errNoNumber, "no_number", http.StatusConflict, 0},
		{backuproot.ErrExists, "exists", http.StatusConflict, 0},
		{backuproot.ErrNoRoot, "no_backup_root", http.StatusConflict, 0},
		{cache.ErrDecode, "decode", http.StatusInternalServerError, 0},
		{cache.ErrCorrupt, "corrupt", http.StatusInternalServerError, 0},
		{cache.ErrInvalid, "invalid", http.StatusBadRequest, 0},
		{cache.ErrClosed, "closed", http.StatusServiceUnavailable, 0},
		{cache.ErrAuditUnavailable, "audit_unavailable", http.StatusServiceUnavailable, 0},
		{cache.ErrInUse, "in_use", http.StatusInternalServerError, 0},
		{cache.ErrRemoved, "removed", http.StatusInternalServerError, 0},
		{context.DeadlineExceeded, "unavailable", http.StatusServiceUnavailable, time.Second},
		{context.Canceled, "canceled", statusClientClosed, 0},
	} {
		if errors.Is(err, k.sentinel) {
			return k
		}
	}
	return kind{errors.New("internal error"), "internal", http.StatusInternalServerError, 0}
}

// Error implements error, for what is wrong with a request as HTTP, and not for the cache.
func (k *kind) Error() string { return k.sentinel.Error() }

func httpErrorf(status int, code, format string, args ...any) error {
	return &kind{fmt.Errorf(format, args...), code, status, 0}
}

// refusedf returns an error of the given sort for a request that was refused
// before it reached the store.
func refusedf(sentinel error, format string, args ...any) error {
	return fmt.Errorf("%w: %s", sentinel, fmt.Sprintf(format, args...))
}

// invalidf is refusedf(cache.ErrInvalid, ...).
func invalidf(format string, args ...any) error { return refusedf(cache.ErrInvalid, format, args...) }

// adminError is an error whose text the client may have, whatever it names.
type adminError struct{ error }

func (e adminError) Unwrap() error { return e.error }

// forAdmin makes a route for administrators only, who need to know which file is damaged: its errors are told in full.
func (s *server) forAdmin(handle handlerFunc) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := s.mayManage(r); err != nil {
			return err
		}
		if err := handle(w, r); err != nil {
			return adminError{err}
		}
		return nil
	}
}

// errNoNumber is the failure of an add to a value that is no number.
var errNoNumber = errors.New("the value is no whole number")

// writeFailure is the failure of a write, with what the cache says besides.
type writeFailure struct {
	error
	number  *int64         // as it is, if a sum would be out of bounds; nil if that is not known
	results []cache.Result // of the operations of a batch
}

func (e *writeFailure) Unwrap() error { return e.error }

// failed returns the failure of a write that may have adds.
func failed(err error, number *int64, results ...cache.Result) error {
	if errors.Is(err, cache.ErrDecode) {
		err = fmt.Errorf("%w: %w", errNoNumber, err)
	}
	return &writeFailure{err, number, results}
}

// describe returns the JSON of err and its status. write says whether an
// outcome belongs to it.
func describe(err error, write bool) (errorJSON, int) {
	k := classify(err)
	out := errorJSON{Code: k.code, Message: err.Error()}
	if _, whole := errors.AsType[adminError](err); k.status == http.StatusInternalServerError && !whole {
		out.Message = k.sentinel.Error()
	}
	retry := k.retry
	outcome := cache.OutcomeNotApplied // what never reached the store
	if ce, ok := errors.AsType[*cache.Error](err); ok {
		outcome = ce.Outcome
		if ce.RetryAfter > 0 {
			retry = ce.RetryAfter
		}
		if !ce.RequestID.IsZero() {
			out.RequestID = ce.RequestID.String()
		}
		if !ce.Key.IsZero() {
			out.Key = ce.Key.String()
		}
	}
	if ve, ok := errors.AsType[*cache.VersionError](err); ok {
		have := uint64(ve.Have)
		out.Key, out.Have = ve.Key.String(), &have
	}
	wf, detailed := errors.AsType[*writeFailure](err)
	if detailed && errors.Is(err, cache.ErrBounds) {
		out.Number = wf.number
	}
	if write {
		out.Outcome = outcomeName(outcome)
		inPart := outcome == cache.OutcomeUnknown && detailed && len(wf.results) > 0 && errors.Is(err, cache.ErrAuditUnavailable)
		if (outcome == cache.OutcomeApplied || inPart) && k.status == http.StatusServiceUnavailable {
			k.status, retry = http.StatusInternalServerError, 0 // clients and proxies would repeat it
		}
	}
	out.RetryAfterMS = (retry + time.Millisecond - 1).Milliseconds()
	return out, k.status
}

// writeError answers r with err.
func (s *server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	described, status := describe(err, changesData(r) || mayBeDone(r, err))
	body := errorBody{Error: described}
	if status == http.StatusServiceUnavailable && r.Context().Err() != nil {
		status = statusClientClosed // for the metrics: the server is not at fault
	}
	if wf, ok := errors.AsType[*writeFailure](err); ok {
		body.Results = resultsJSON(wf.results, true)
	}
	if body.Error.RequestID == "" {
		if id, idErr := requestID(r); idErr == nil && !id.IsZero() {
			body.Error.RequestID = id.String()
		}
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	if ms := body.Error.RetryAfterMS; ms > 0 {
		w.Header().Set("Retry-After", strconv.FormatInt((ms+999)/1000, 10))
	}
	if have := body.Error.Have; have != nil && *have != 0 {
		w.Header().Set("ETag", etag(cache.Version(*have)))
	}
	path := sentPath(r)
	if r.Pattern == tokenPattern { // a whole token may stand for its id
		path = tokenPattern
	}
	s.log.Log(r.Context(), levelOf(r, status), "request failed", "method", r.Method, "path", path, "status", status, "error", err)
	writeJSON(w, status, body)
}

// levelOf returns the log level of a failure. Clients can cause refusals by the
// thousand, so only what an operator should look into has the usual level.
func levelOf(r *http.Request, status int) slog.Level {
	switch {
	case status == http.StatusInternalServerError:
		return slog.LevelError
	case status == http.StatusGatewayTimeout && r.Context().Err() == nil:
		return slog.LevelWarn
	default:
		return slog.LevelDebug
	}
}

// changesData reports whether r is a write of keys, whose errors say what
// became of it.
func changesData(r *http.Request) bool {
	single := r.Method == http.MethodPut || r.Method == http.MethodPost || r.Method == http.MethodDelete
	return single && strings.HasPrefix(sentPath(r)+"/", kvPrefix) || strings.TrimSuffix(r.URL.Path, "/") == "/api/multiput"
}

// mayBeDone reports whether r is a change that was applied despite err, or may have been.
func mayBeDone(r *http.Request, err error) bool {
	e, ok := errors.AsType[*cache.Error](err)
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead || strings.TrimSuffix(r.URL.Path, "/") == "/api/multiget"
	return ok && !reads && e.Outcome != cache.OutcomeNotApplied
}

// outcomeName returns "applied", "not_applied" or "unknown".
func outcomeName(o cache.Outcome) string { return strings.ReplaceAll(o.String(), " ", "_") }

package server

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
	"github.com/distributedcache/cache/internal/programs/common/httperr"
	"github.com/distributedcache/cache/internal/programs/server/backuproot"
)

// errorBody is the JSON of every answer that is not a success.
type errorBody struct {
	Error errorJSON `json:"error"`
	// Results says, for an atomic batch that was refused, what each of its
	// operations met.
	Results []resultJSON `json:"results,omitempty"`
	Warning string       `json:"warning,omitempty"`
}

// errorJSON describes one failure.
type errorJSON = httperr.Detail

// kind is how the API answers one sort of error. Those with status 500 may name paths or internals: the log gets them, and
// the client gets the name of their sort, unless it is an administrator.
type kind struct {
	sentinel error
	code     string
	status   int
	retry    time.Duration // the advice where the error itself has none
}

// statusClientClosed is the status that nginx uses for "the client went away".
const statusClientClosed = httperr.StatusClientClosed

// classify returns how to answer err.
func classify(err error) kind {
	if k, ok := errors.AsType[*kind](err); ok {
		return *k
	}
	k, known := httperr.Of(err)
	sentinel := k.Sentinel
	switch {
	case errors.Is(err, errNoNumber):
		k, sentinel = httperr.ByCode("no_number"), errNoNumber
	case errors.Is(err, backuproot.ErrExists):
		k, sentinel = httperr.ByCode("exists"), backuproot.ErrExists
	case errors.Is(err, backuproot.ErrNoRoot):
		k, sentinel = httperr.ByCode("no_backup_root"), backuproot.ErrNoRoot
	case known:
	case errors.Is(err, context.DeadlineExceeded):
		k, sentinel = httperr.ByCode("unavailable"), context.DeadlineExceeded
	case errors.Is(err, context.Canceled):
		k, sentinel = httperr.ByCode("canceled"), context.Canceled
	default:
		k, sentinel = httperr.ByCode("internal"), errors.New("internal error")
	}
	return kind{sentinel, k.Code, k.Status, k.RetryAfter}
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
		if err := s.checkAdminPermission(r); err != nil {
			return err
		}
		if err := handle(w, r); err != nil {
			return adminError{err}
		}
		return nil
	}
}

// errNoNumber is the failure of an add to a value that is no number.
var errNoNumber = errors.New("the value is not an integer")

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
	out := errorJSON{Code: k.code, Message: err.Error(), Standby: errors.Is(err, cache.ErrStandby)}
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
			setKey(&out, ce.Key)
		}
	}
	if ve, ok := errors.AsType[*cache.VersionError](err); ok {
		have := uint64(ve.Have)
		out.Have = &have
		setKey(&out, ve.Key)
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
	if with, ok := errors.AsType[warned](err); ok {
		body.Warning = with.warning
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
	writeSizedJSON(w, status, body)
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

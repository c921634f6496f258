package client

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/proxied"
)

// errorJSON is how a server describes a failure.
type errorJSON struct {
	Code         string  `json:"code"`
	Message      string  `json:"message"`
	Outcome      string  `json:"outcome"`
	RetryAfterMS int64   `json:"retry_after_ms"`
	Key          string  `json:"key"`
	Have         *uint64 `json:"have"`
	Number       int64   `json:"number"`
	RequestID    string  `json:"request_id"`
}

// sentinelOf returns the error of package cache that a code of the server stands for.
func sentinelOf(code string) error {
	known := map[string]error{
		"not_found": cache.ErrNotFound, "version_mismatch": cache.ErrVersionMismatch, "out_of_bounds": cache.ErrBounds, "no_number": cache.ErrDecode,
		"conflict": cache.ErrConflict, "busy": cache.ErrConflict, "request_reused": cache.ErrRequestReused,
		"unauthenticated": cache.ErrUnauthenticated, "permission_denied": cache.ErrPermission, "audit_unavailable": cache.ErrAuditUnavailable,
		"indeterminate": cache.ErrIndeterminate, "overloaded": cache.ErrOverloaded, "quota_exceeded": cache.ErrQuota,
		"no_space": cache.ErrNoSpace, "too_large": cache.ErrTooLarge, "too_old": cache.ErrTooOld,
		"corrupt": cache.ErrCorrupt, "internal": cache.ErrCorrupt, "in_use": cache.ErrCorrupt, "decode": cache.ErrCorrupt,
		// Another server may serve.
		"unavailable": cache.ErrUnavailable, "closed": cache.ErrUnavailable, "removed": cache.ErrUnavailable, "slow_body": cache.ErrUnavailable,
		"no_route": cache.ErrUnavailable, // which is older than this client
	}
	return cmp.Or(known[code], cache.ErrInvalid)
}

// ofTheCache reports whether err matches a sentinel of package cache.
func ofTheCache(err error) bool {
	return slices.ContainsFunc([]error{
		cache.ErrNotFound, cache.ErrVersionMismatch, cache.ErrConflict, cache.ErrRequestReused, cache.ErrUnauthenticated, cache.ErrPermission,
		cache.ErrUnavailable, cache.ErrIndeterminate, cache.ErrOverloaded, cache.ErrQuota, cache.ErrNoSpace, cache.ErrTooLarge, cache.ErrCorrupt,
		cache.ErrInvalid, cache.ErrClosed, cache.ErrAuditUnavailable, cache.ErrInUse, cache.ErrRemoved, cache.ErrDecode, cache.ErrBounds, cache.ErrTooOld,
	}, func(sentinel error) bool { return errors.Is(err, sentinel) })
}

// remoteError is what a server said, as an error of package cache.
type remoteError struct {
	sentinel error
	message  string
	number   int64 // of cache.ErrBounds
	repeated bool  // a proxy may have sent the write to another server before
}

func (e *remoteError) Error() string { return e.message }
func (e *remoteError) Unwrap() error { return e.sentinel }

// refusal returns the error of an answer that is no success.
func (q *request) refusal(server string, resp *http.Response, body []byte) error {
	var out struct {
		Error   *errorJSON   `json:"error"`
		Results []resultJSON `json:"results"`
	}
	if err := json.Unmarshal(body, &out); err != nil || out.Error == nil || out.Error.Code == "" {
		return q.notCacheServer(server, resp)
	}
	if q.write && out.Error.Outcome == "" && resp.StatusCode >= http.StatusInternalServerError { // a server names it; this is a gateway
		return q.notCacheServer(server, resp)
	}
	err := q.described(out.Error)
	if remote, ok := err.Err.(*remoteError); ok && q.write && err.Outcome == cache.OutcomeNotApplied && q.throughProxy(resp) {
		// A proxy that has lost an answer may send a write again: nginx a PUT or a DELETE, a service mesh any request. A refusal
		// that another server, or another moment, need not share then says nothing about the first delivery.
		remote.repeated = resp.StatusCode >= http.StatusInternalServerError || cache.Retryable(remote)
	}
	if out.Results != nil {
		return &batchError{cause: err, results: out.Results}
	}
	return err
}

// throughProxy reports whether an answer has passed a proxy. No cache server sends the header Server or Via.
func (q *request) throughProxy(resp *http.Response) bool {
	return q.proxied || resp.Header.Get("Server") != "" || resp.Header.Get("Via") != ""
}

// mayBeApplied reports whether a server may have applied the write that has failed with e.
func mayBeApplied(e *cache.Error) bool {
	remote, ok := e.Err.(*remoteError)
	return e.Outcome == cache.OutcomeUnknown || ok && remote.repeated
}

// notCacheServer is the error of an answer that no cache server gives, such as that of a proxy.
func (q *request) notCacheServer(server string, resp *http.Response) error {
	cause, outcome := cache.ErrInvalid, cache.OutcomeNotApplied
	switch status := resp.StatusCode; {
	case status >= http.StatusInternalServerError && q.write:
		cause, outcome = cache.ErrIndeterminate, cache.OutcomeUnknown
	case status >= http.StatusInternalServerError, status == http.StatusRequestTimeout:
		cause = cache.ErrUnavailable
	case status == http.StatusTooManyRequests:
		cause = cache.ErrOverloaded
	case status == http.StatusRequestEntityTooLarge, status == http.StatusRequestURITooLong, status == http.StatusRequestHeaderFieldsTooLarge:
		cause = cache.ErrTooLarge
	}
	return q.failed(outcome, fmt.Errorf("%w: %s answered %d, and not as a cache server does; %s", cause, server, resp.StatusCode, proxied.Cause(resp)))
}

// batchError is the failure of a batch, with what each operation met.
type batchError struct {
	cause   *cache.Error
	results []resultJSON
}

func (e *batchError) Error() string { return e.cause.Error() }
func (e *batchError) Unwrap() error { return e.cause }

// described returns the error that a server has described.
func (q *request) described(d *errorJSON) *cache.Error {
	e := q.failed(outcomeOf(d.Outcome, q.write), nil)
	if id, err := cache.ParseRequestID(d.RequestID); err == nil && q.id.IsZero() {
		e.RequestID = id
	}
	if key, err := cache.ParseKey(d.Key); d.Have != nil && err == nil {
		e.Err = &cache.VersionError{Key: key, Want: q.wanted(key), Have: cache.Version(*d.Have)}
		return e
	}
	sentinel := sentinelOf(d.Code)
	message := d.Message // of the error there, which names the operation and the key too
	if i := strings.Index(message, sentinel.Error()); i > 0 {
		message = message[i:]
	}
	if d.RetryAfterMS > 0 && cache.Retryable(sentinel) {
		e.RetryAfter = time.Duration(d.RetryAfterMS) * time.Millisecond
		message, _, _ = strings.Cut(message, " (retry after ")
	}
	e.Err = &remoteError{sentinel: sentinel, message: message, number: d.Number}
	return e
}

// wanted returns the version that the request asks a key to have.
func (q *request) wanted(key cache.Key) cache.Version {
	for _, w := range q.writes {
		if w.Key == key && w.IfVersion != nil {
			return *w.IfVersion
		}
	}
	return cache.AnyVersion
}

// outcomeOf reads an outcome. A server says one for writes only; nothing else applies
// anything.
func outcomeOf(s string, write bool) cache.Outcome {
	switch {
	case s == "applied":
		return cache.OutcomeApplied
	case s == "not_applied", !write:
		return cache.OutcomeNotApplied
	default:
		return cache.OutcomeUnknown
	}
}

package client

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/httperr"
	"github.com/distributedcache/cache/internal/programs/common/proxied"
)

// remoteError is an error response of a server.
type remoteError struct {
	*httperr.Remote
	number   int64 // the current value, with ErrBounds
	repeated bool  // a proxy may already have sent the write to another server
}

func (e *remoteError) Unwrap() error { return e.Remote }

// refusal returns the error of an answer that is no success.
func (q *request) refusal(server string, resp *http.Response, body []byte) error {
	out, ok := httperr.Parse[[]resultJSON](body)
	// A cache server always reports the outcome of a write, so a 5xx without one comes from a gateway.
	if !ok || q.write && out.Error.Outcome == "" && resp.StatusCode >= http.StatusInternalServerError {
		return q.notCacheServer(server, resp)
	}
	err := q.described(&out.Error)
	if remote, ok := err.Err.(*remoteError); ok && q.write && err.Outcome == OutcomeNotApplied && q.throughProxy(resp) {
		// A proxy that has lost an answer may send a write again: nginx a PUT or a DELETE, a service mesh any request. A refusal
		// that another server, or another moment, need not share then says nothing about the first delivery.
		remote.repeated = resp.StatusCode >= http.StatusInternalServerError || Retryable(remote)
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
func mayBeApplied(e *Error) bool {
	remote, ok := e.Err.(*remoteError)
	return e.Outcome == OutcomeUnknown || ok && remote.repeated
}

// notCacheServer is the error of an answer that no cache server gives, such as that of a proxy.
func (q *request) notCacheServer(server string, resp *http.Response) error {
	cause, outcome := ErrInvalid, OutcomeNotApplied
	switch status := resp.StatusCode; {
	case status >= http.StatusInternalServerError && q.write:
		cause, outcome = ErrIndeterminate, OutcomeUnknown
	case status >= http.StatusInternalServerError, status == http.StatusRequestTimeout:
		cause = ErrUnavailable
	case status == http.StatusTooManyRequests:
		cause = ErrOverloaded
	case status == http.StatusRequestEntityTooLarge, status == http.StatusRequestURITooLong, status == http.StatusRequestHeaderFieldsTooLarge:
		cause = ErrTooLarge
	}
	return q.failed(outcome, fmt.Errorf("%w: %s returned HTTP %d, but not from a cache server: %s", cause, server, resp.StatusCode, proxied.Cause(resp)))
}

// batchError is the failure of a batch, with what each operation met.
type batchError struct {
	cause   *Error
	results []resultJSON
}

func (e *batchError) Error() string { return e.cause.Error() }
func (e *batchError) Unwrap() error { return e.cause }

// described returns the error that a server has described.
func (q *request) described(d *httperr.Detail) *Error {
	e := q.failed(outcomeOf(d.Outcome, q.write), nil)
	if id, err := ParseRequestID(d.RequestID); err == nil && q.id.IsZero() {
		e.RequestID = id
	}
	if key, err := ParseKey(d.Key); d.Have != nil && err == nil {
		e.Err = &VersionError{Key: key, Want: q.wanted(key), Have: Version(*d.Have)}
		return e
	}
	sentinel := httperr.Sentinel(d.Code, e.Outcome)
	message := d.Message // of the error there, which names the operation and the key too
	if i := strings.Index(message, sentinel.Error()); i > 0 {
		message = message[i:]
	}
	if d.Standby {
		sentinel = ErrStandby
	}
	if d.RetryAfterMS > 0 && Retryable(sentinel) {
		e.RetryAfter = time.Duration(d.RetryAfterMS) * time.Millisecond
		message, _, _ = strings.Cut(message, " (retry after ")
	}
	e.Err = &remoteError{Remote: &httperr.Remote{Code: d.Code, Message: message, Sentinel: sentinel}, number: d.Current()}
	return e
}

// wanted returns the version that the request asks a key to have.
func (q *request) wanted(key Key) Version {
	for _, w := range q.writes {
		if w.Key == key && w.IfVersion != nil {
			return *w.IfVersion
		}
	}
	return AnyVersion
}

// outcomeOf reads an outcome. A server says one for writes only; nothing else applies
// anything.
func outcomeOf(s string, write bool) Outcome {
	switch {
	case s == "applied":
		return OutcomeApplied
	case s == "not_applied", !write:
		return OutcomeNotApplied
	default:
		return OutcomeUnknown
	}
}

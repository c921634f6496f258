// Package httperr defines how errors cross the HTTP API: the table of error codes, the JSON of an error response, and its
// parser. The server, the Go client and cachectl share it.
// The package has no state.
package httperr

import (
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// StatusClientClosed is the status for a request that the client abandoned. The number comes from nginx.
const StatusClientClosed = 499

// RequireHeader with the value "primary" makes a standby refuse a request, even a read that it could serve.
const RequireHeader = "X-Cache-Require"

// Kind is one row of the table of error codes.
type Kind struct {
	Code       string
	Status     int
	RetryAfter time.Duration // suggested to the client if the error itself suggests no delay
	Sentinel   error         // the error of the cache that the server reports with this code; nil if the server raises it itself
	client     error         // what the client returns, if that is not Sentinel
}

// Kinds returns the table of error codes. If an error matches several sentinels, the first row wins.
// Codes for malformed HTTP requests, such as method_not_allowed, are not listed. The client returns ErrInvalid for them.
func Kinds() []Kind {
	return []Kind{
		{"not_found", http.StatusNotFound, 0, base.ErrNotFound, nil},
		{"version_mismatch", http.StatusPreconditionFailed, 0, base.ErrVersionMismatch, nil},
		{"out_of_bounds", http.StatusConflict, 0, base.ErrBounds, nil},
		{"too_old", http.StatusGone, 0, base.ErrTooOld, nil},
		{"conflict", http.StatusConflict, 50 * time.Millisecond, base.ErrConflict, nil},
		{"request_reused", http.StatusUnprocessableEntity, 0, base.ErrRequestReused, nil},
		{"unauthenticated", http.StatusUnauthorized, 0, base.ErrUnauthenticated, nil},
		{"permission_denied", http.StatusForbidden, 0, base.ErrPermission, nil},
		{"indeterminate", http.StatusGatewayTimeout, 0, base.ErrIndeterminate, nil},
		{"unavailable", http.StatusServiceUnavailable, time.Second, base.ErrUnavailable, nil},
		{"overloaded", http.StatusServiceUnavailable, time.Second, base.ErrOverloaded, nil},
		{"quota_exceeded", http.StatusTooManyRequests, time.Second, base.ErrQuota, nil},
		{"no_space", http.StatusInsufficientStorage, 5 * time.Second, base.ErrNoSpace, nil},
		{"too_large", http.StatusRequestEntityTooLarge, 0, base.ErrTooLarge, nil},
		{"decode", http.StatusInternalServerError, 0, base.ErrDecode, nil},
		{"corrupt", http.StatusInternalServerError, 0, base.ErrCorrupt, nil},
		{"schema_mismatch", http.StatusBadRequest, 0, base.ErrSchemaMismatch, nil},
		{"invalid", http.StatusBadRequest, 0, base.ErrInvalid, nil},
		{"closed", http.StatusServiceUnavailable, 0, base.ErrClosed, base.ErrUnavailable}, // another server may be running
		{"audit_unavailable", http.StatusServiceUnavailable, 0, base.ErrAuditUnavailable, nil},
		{"in_use", http.StatusInternalServerError, 0, base.ErrInUse, nil},

		{"no_number", http.StatusConflict, 0, nil, base.ErrDecode},
		{"busy", http.StatusConflict, 0, nil, base.ErrConflict},
		{"exists", http.StatusConflict, 0, nil, base.ErrInvalid},
		{"no_backup_root", http.StatusConflict, 0, nil, base.ErrInvalid},

		// These concern one server only, so the client tries another.
		{"removed", http.StatusInternalServerError, 0, base.ErrRemoved, base.ErrUnavailable},
		{"slow_body", http.StatusRequestTimeout, 0, nil, base.ErrUnavailable},
		{"no_route", http.StatusNotFound, 0, nil, base.ErrUnavailable}, // the server is older than the client
		{"canceled", StatusClientClosed, 0, nil, base.ErrUnavailable},
		{"internal", http.StatusInternalServerError, 0, nil, base.ErrUnavailable},
	}
}

// Of returns the row for the sentinel that err matches, and false if it matches none.
func Of(err error) (Kind, bool) {
	for _, k := range Kinds() {
		if k.Sentinel != nil && errors.Is(err, k.Sentinel) {
			return k, true
		}
	}
	return Kind{}, false
}

// ByCode returns the row for a code. An unlisted code is treated as an invalid request.
func ByCode(code string) Kind {
	for _, k := range Kinds() {
		if k.Code == code {
			return k
		}
	}
	return Kind{Code: code, Status: http.StatusBadRequest, client: base.ErrInvalid}
}

// Sentinel returns the error that the client reports for a code. ErrUnavailable promises that nothing was applied, so it
// becomes ErrIndeterminate unless the outcome confirms that. Pass OutcomeNotApplied for a read.
func Sentinel(code string, outcome base.Outcome) error {
	k := ByCode(code)
	switch {
	case k.client == nil:
		return k.Sentinel
	case errors.Is(k.client, base.ErrUnavailable) && outcome != base.OutcomeNotApplied:
		return base.ErrIndeterminate
	}
	return k.client
}

// Detail is the "error" object of a response.
type Detail struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	// Outcome is "applied", "not_applied" or "unknown". It is set for writes of keys, and for other changes that may have been
	// applied despite the error.
	Outcome      string  `json:"outcome,omitempty"`
	RetryAfterMS int64   `json:"retry_after_ms"` // 0: no suggestion
	RequestID    string  `json:"request_id"`     // "" if the request had none
	Key          string  `json:"key,omitempty"`
	Primary      *string `json:"primary,omitempty"` // the parts of Key, unescaped; nil if one is not UTF-8
	Secondary    *string `json:"secondary,omitempty"`
	Have         *uint64 `json:"have,omitempty"`   // version_mismatch: the current version, 0 if the key is absent
	Number       *int64  `json:"number,omitempty"` // out_of_bounds: the current value
	// Standby marks ErrStandby. Its code is "unavailable", because older clients do not retry after a code that they do not know.
	Standby bool `json:"standby,omitempty"`
}

// Current returns Number, or 0 if the response has none.
func (d *Detail) Current() int64 {
	if d.Number == nil {
		return 0
	}
	return *d.Number
}

// Response is the body of an error response. R is the type of the per-operation results of a rejected batch.
type Response[R any] struct {
	Error   Detail `json:"error"`
	Results R      `json:"results"`
}

// Parse decodes the body of an error response. It returns false if the body did not come from a cache server, for example
// the error page of a proxy.
func Parse[R any](body []byte) (Response[R], bool) {
	var r Response[R]
	if err := json.Unmarshal(body, &r); err != nil || r.Error.Code == "" {
		return Response[R]{}, false
	}
	return r, true
}

// Remote is an error that a server reported.
type Remote struct {
	Code     string
	Message  string
	Sentinel error
}

// Error returns the message of the server.
func (e *Remote) Error() string { return e.Message }

// Unwrap returns the sentinel.
func (e *Remote) Unwrap() error { return e.Sentinel }

// ServerFault reports whether the server hit an unexpected failure, whose details are only in its log.
func (e *Remote) ServerFault() bool {
	return e.Code == "internal" || e.Code == "in_use" || e.Code == "decode"
}

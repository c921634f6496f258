package cachectl

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/httperr"
	"github.com/distributedcache/cache/internal/programs/common/proxied"
)

// failure is an error that says what to do, with a word for programs.
type failure struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	// Outcome and RequestID are those of a write that was applied despite its error, or may have been.
	Outcome   string `json:"outcome,omitempty"`
	RequestID string `json:"request_id,omitempty"`
	// Line and Rows are the input line at which an import stopped, and the number of rows it wrote.
	Line  int  `json:"line,omitempty"`
	Rows  *int `json:"rows,omitempty"`
	cause error
}

func (f *failure) Error() string { return f.Message }
func (f *failure) Unwrap() error { return f.cause }

func failed(code string, cause error, format string, args ...any) error {
	return &failure{Code: code, Message: fmt.Sprintf(format, args...), cause: cause}
}

// refusedOnWindows is WSAECONNREFUSED.
const refusedOnWindows syscall.Errno = 10061

// explain says why a server could not be asked, and what to do about it.
func explain(server string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "proxyconnect" {
		return failed("unreachable", err, "cannot reach the proxy for %s: %v", server, op.Err)
	}
	if expired, ok := errors.AsType[x509.CertificateInvalidError](err); ok && expired.Reason == x509.Expired {
		return failed("certificate", err, "the certificate of %s is expired or not yet valid (valid from %s to %s): renew it, or correct this machine's clock",
			server, expired.Cert.NotBefore.Format(time.RFC3339), expired.Cert.NotAfter.Format(time.RFC3339))
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return failed("certificate", err, "the certificate of %s is signed by an unknown CA: pass the CA certificate with --ca", server)
	}
	if other, ok := errors.AsType[x509.HostnameError](err); ok {
		return failed("certificate", err, "the certificate of %s is valid only for other host names (%s): use one of them", server, strings.Join(other.Certificate.DNSNames, ", "))
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return failed("plain_http", err, "%s does not use TLS: omit https:// and --ca", server)
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return failed("unreachable", err, "cannot resolve host %q: check --server", dns.Name)
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, refusedOnWindows):
		return failed("unreachable", err, "connection to %s refused: is the server running? Set the address with --server or CACHECTL_SERVER", server)
	case errors.Is(err, context.Canceled):
		return failed("canceled", err, "interrupted")
	case errors.Is(err, context.DeadlineExceeded), os.IsTimeout(err):
		return failed("timeout", err, "%s did not respond in time: the host or the network may be down; use --timeout to wait longer", server)
	case strings.Contains(err.Error(), "server gave HTTP response to HTTPS client"):
		return failed("plain_http", err, "%s does not use TLS: omit https:// and --ca", server)
	}
	return failed("unreachable", err, "request to %s failed: %v", server, err)
}

// moreTelling returns that of two errors, of one server and of the next, that comes from a server that runs: it knows what
// is wrong with the others.
func moreTelling(first, next error) error {
	f, ok := errors.AsType[*failure](first)
	if first == nil || ok && (f.Code == "unreachable" || f.Code == "timeout") {
		return next
	}
	return first
}

// notCacheServer explains an answer that no cache server gives.
func notCacheServer(server string, resp *http.Response, body string) error {
	if strings.Contains(body, "HTTP request to an HTTPS server") || strings.Contains(body, "HTTP request was sent to HTTPS port") { // Go, nginx
		return failed("tls", nil, "%s requires TLS: use https://%s and pass its CA certificate with --ca", server, strings.TrimPrefix(server, "http://"))
	}
	return failed("no_cache", nil, "%s returned HTTP %d, but not from a cache server: %s", server, resp.StatusCode, proxied.Cause(resp))
}

// unanswered marks the failure of a request that was sent and not answered: if it is a change, its outcome is unknown.
func unanswered(method, path string, err error) error {
	if f, ok := errors.AsType[*failure](err); ok && !reads(method, path) {
		f.Outcome = "unknown"
	}
	return err
}

// reads reports whether a request changes nothing.
func reads(method, path string) bool {
	return method == http.MethodGet || strings.HasSuffix(path, "dry_run=true") || method == http.MethodPost && strings.HasSuffix(path, "/verify")
}

// tokenHint says where tokens are.
const tokenHint = "pass a token with --token-file. The server writes an administrator token to admin.token in its data directory"

// withOutcome returns f with the outcome of a write that was applied despite err, or may have been. An operator who repeats such a
// write may apply it twice.
func withOutcome(f failure, err error) *failure {
	e, ok := errors.AsType[*cache.Error](err)
	switch {
	case !ok && f.Outcome == "applied":
		f.Message += "\nthe change was applied; do not repeat it"
		return &f
	case !ok && f.Outcome == "unknown":
		f.Message += "\nthe change may or may not have been applied; check before you retry"
		return &f
	case !ok:
		return &f
	case e.Outcome == cache.OutcomeApplied:
		f.Outcome, f.Message = "applied", f.Message+"\nthe write was applied; do not repeat it"
	case errors.Is(err, cache.ErrIndeterminate):
		f.Outcome = "unknown"
	}
	if f.Outcome != "" && !e.RequestID.IsZero() {
		f.RequestID = e.RequestID.String()
		f.Message += "\nGET /api/outcome/" + f.RequestID + " returns its outcome"
	}
	return &f
}

// describe returns an error of any kind as a failure, with a word for programs. It keeps the text that wraps a failure.
func describe(err error) *failure {
	if inner, ok := errors.AsType[*failure](err); ok {
		f := *inner
		f.Message = err.Error()
		return &f
	}
	if _, ok := errors.AsType[*usageError](err); ok {
		return &failure{Code: "usage", Message: err.Error()}
	}
	f := &failure{Code: codeOf(err), Message: err.Error()}
	if e, ok := errors.AsType[*cache.Error](err); ok && !e.Key.IsZero() {
		f.Message = strings.ReplaceAll(f.Message, " "+e.Key.String()+": ", " "+keyText(e.Key)+": ")
	}
	if f.Code == "unauthenticated" {
		f.Message += "; " + tokenHint
	}
	return f
}

// codeOf returns the code that --json prints for an error of the client or of a local operation.
func codeOf(err error) string {
	if remote, ok := errors.AsType[*httperr.Remote](err); ok && remote.ServerFault() {
		return remote.Code
	}
	kind, ok := httperr.Of(err)
	switch {
	case !ok, kind.Code == "closed", kind.Code == "in_use", kind.Code == "removed": // local failures of restore and check
		return "failed"
	case kind.Code == "decode": // only add decodes a value
		return "no_number"
	}
	return kind.Code
}

// refusal explains what a server has refused.
func refusal(server string, resp *http.Response, body []byte) error {
	out, ok := httperr.Parse[json.RawMessage](body)
	if !ok {
		return notCacheServer(server, resp, string(body))
	}
	f := &failure{Code: out.Error.Code, Message: out.Error.Message, Outcome: out.Error.Outcome, RequestID: out.Error.RequestID}
	switch {
	case resp.StatusCode == http.StatusUnauthorized:
		return failed(f.Code, cache.ErrUnauthenticated, "authentication failed at %s; %s\nthe server reports: %s", server, tokenHint, f.Message)
	case f.Code == "not_found":
		f.cause = cache.ErrNotFound
	case f.Code == "no_route":
		f.Message += ": the server may be running an older version"
	}
	return f
}

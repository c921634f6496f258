package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
)

const (
	// requestTimeout outlasts a leader failover. It also bounds how long a stop waits for requests.
	requestTimeout = 5 * time.Second
	// maxBodyBytes is many times the largest valid request.
	maxBodyBytes = 16 << 10
)

// errBadRequest marks a request that the client has to correct.
var errBadRequest = errors.New("bad request")

// api serves the routes that README.md lists.
type api struct {
	store    *store
	log      *slog.Logger
	requests *prometheus.HistogramVec
}

func newAPI(s *store, registry prometheus.Registerer, log *slog.Logger) http.Handler {
	opts := prometheus.HistogramOpts{Name: "payments_request_duration_seconds", Help: "Latency of API requests."}
	a := &api{store: s, log: log, requests: prometheus.NewHistogramVec(opts, []string{"route", "code"})}
	registry.MustRegister(a.requests)

	mux := http.NewServeMux()
	mux.Handle("PUT /customers/{id}", a.handle(a.putCustomer))
	mux.Handle("PUT /accounts/{id}", a.handle(a.openAccount))
	mux.Handle("POST /payments", a.handle(a.pay))
	mux.Handle("POST /payments/{id}/capture", a.handle(withPaymentID(s.capture)))
	mux.Handle("GET /customers/{id}", a.handle(func(r *http.Request) (any, error) { return s.customer(r.Context(), r.PathValue("id")) }))
	mux.Handle("GET /accounts/{id}", a.handle(func(r *http.Request) (any, error) { return s.account(r.Context(), r.PathValue("id")) }))
	mux.Handle("GET /payments/{id}", a.handle(withPaymentID(s.payment)))
	mux.Handle("GET /customers", a.handle(a.findCustomer))
	mux.Handle("GET /accounts", a.handle(a.findAccount))
	mux.Handle("GET /payments", a.handle(a.findPayments))
	mux.Handle("GET /totals", a.handle(func(r *http.Request) (any, error) { return s.totals(r.Context()) }))
	return mux
}

func (a *api) putCustomer(r *http.Request) (any, error) {
	var c customer
	if err := decode(r, &c); err != nil {
		return nil, err
	}
	if c.Name == "" || !strings.Contains(c.Email, "@") {
		return nil, fmt.Errorf("%w: a customer needs a name and an e-mail address", errBadRequest)
	}
	return c, a.store.putCustomer(r.Context(), r.PathValue("id"), c)
}

func (a *api) openAccount(r *http.Request) (any, error) {
	var terms accountTerms
	if err := decode(r, &terms); err != nil {
		return nil, err
	}
	if terms.Customer == "" || terms.IBAN == "" || terms.Deposit < 0 {
		return nil, fmt.Errorf("%w: an account needs a customer, an IBAN, and a deposit that is not negative", errBadRequest)
	}
	return a.store.openAccount(r.Context(), r.PathValue("id"), terms)
}

func (a *api) pay(r *http.Request) (any, error) {
	id, err := parseID(r.Header.Get("Idempotency-Key"))
	if err != nil {
		return nil, err
	}
	var o order
	if err := decode(r, &o); err != nil {
		return nil, err
	}
	if o.From == o.To || o.Amount <= 0 {
		return nil, fmt.Errorf("%w: a payment needs two different accounts and a positive amount", errBadRequest)
	}
	if o.HoldSeconds < 0 || o.HoldSeconds > maxHoldSeconds {
		return nil, fmt.Errorf("%w: a hold can last up to %d seconds", errBadRequest, maxHoldSeconds)
	}
	return a.store.pay(r.Context(), id, o)
}

// withPaymentID returns a route that passes the ID in its path to call.
func withPaymentID(call func(context.Context, cache.RequestID) (payment, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		id, err := parseID(r.PathValue("id"))
		if err != nil {
			return nil, err
		}
		return call(r.Context(), id)
	}
}

// parseID reads the ID of a payment, which the client chooses before its first attempt.
func parseID(text string) (cache.RequestID, error) {
	id, err := cache.ParseRequestID(strings.ReplaceAll(text, "-", ""))
	if err != nil || id.IsZero() {
		return id, fmt.Errorf("%w: the Idempotency-Key of a payment must be a random UUID, or 32 hexadecimal digits", errBadRequest)
	}
	return id, nil
}

// decode reads a body that is one JSON object with known fields.
func decode(r *http.Request, into any) error {
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return fmt.Errorf("%w: the body is not the expected JSON: %w", errBadRequest, err)
	}
	if _, err := decoder.Token(); err != io.EOF {
		return fmt.Errorf("%w: the body continues after its JSON object", errBadRequest)
	}
	return nil
}

// handle adds what all routes share: limits, the JSON response, the log and the metric.
func (a *api) handle(route func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)

		result, err := route(r.WithContext(ctx))
		code := statusOf(err)
		if err != nil {
			result = map[string]string{"error": publicText(err)}
		}
		if code >= http.StatusInternalServerError {
			a.log.Warn("request failed", "route", r.Pattern, "request_id", r.Header.Get("Idempotency-Key"), "error", err)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(result) // fails only if the client has gone
		a.requests.WithLabelValues(r.Pattern, strconv.Itoa(code)).Observe(time.Since(began).Seconds())
	}
}

// publicText returns what a client may learn of an error. The text of a duplicate names the other record, which is not the client's.
func publicText(err error) string {
	if duplicate, ok := errors.AsType[*cache.DuplicateError](err); ok {
		return fmt.Sprintf("duplicate %s: another record has it", duplicate.Index)
	}
	return err.Error()
}

// statusOf returns the HTTP status of a result. After a 5xx status a write may have been applied, and the client repeats the request.
func statusOf(err error) int {
	switch {
	case err == nil:
		return http.StatusOK
	case errors.Is(err, cache.ErrNotFound):
		return http.StatusNotFound
	case errors.Is(err, errIDTaken), errors.Is(err, errNotHeld), errors.Is(err, cache.ErrDuplicate):
		return http.StatusConflict
	case cache.Retryable(err), errors.Is(err, cache.ErrIndeterminate):
		return http.StatusServiceUnavailable
	case errors.Is(err, cache.ErrSchemaMismatch): // only the pods of a newer version have all indexes
		return http.StatusServiceUnavailable
	case errors.Is(err, errBadRequest), errors.Is(err, cache.ErrTooLarge), errors.Is(err, cache.ErrInvalid):
		return http.StatusBadRequest
	}
	return http.StatusInternalServerError
}

package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/distributedcache/cache"
)

// served returns a client of a server on a real connection: what net/http makes of a context and of an answer is under test.
func served(t *testing.T, o Options, handle http.HandlerFunc) *Client {
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	c, err := Open([]string{server.URL}, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// wantUnknown checks that err says of a write only that its outcome is unknown.
func wantUnknown(t *testing.T, err, not error) {
	t.Helper()
	e, ok := errors.AsType[*cache.Error](err)
	if !ok || e.Outcome != cache.OutcomeUnknown || !errors.Is(err, cache.ErrIndeterminate) || errors.Is(err, not) || cache.Retryable(err) {
		t.Errorf("want an unknown outcome, and ErrIndeterminate without %q: %v", not, err)
	}
}

// An errgroup ends its context with the error of the call that fails first, which says nothing of the others.
func TestErrorOfAnotherCallEndsTheContext(t *testing.T) {
	own := errors.New("the program ends")
	for _, sentinel := range []error{cache.ErrUnavailable, cache.ErrVersionMismatch, cache.ErrBounds, own} {
		ctx, cancel := context.WithCancelCause(t.Context())
		c := served(t, Options{}, func(_ http.ResponseWriter, r *http.Request) {
			cancel(fmt.Errorf("another call: %w", sentinel))
			<-r.Context().Done()
		})
		_, _, err := c.Add(ctx, cache.K("account", "balance"), 100)
		if errors.Is(sentinel, own) {
			wantUnknown(t, err, cache.ErrUnavailable)
			if !errors.Is(err, own) {
				t.Errorf("want the program's own cause: %v", err)
			}
			continue
		}
		wantUnknown(t, err, sentinel)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("want context.Canceled: %v", err)
		}
	}
}

// An ErrNotFound of TokenFrom is no answer of a server, so the outcome of the write stays unknown.
func TestNoTokenAfterALostAnswer(t *testing.T) {
	var tries atomic.Int32
	token := func(context.Context) (string, error) {
		if tries.Load() > 0 {
			return "", cache.ErrNotFound
		}
		return "token", nil
	}
	c := served(t, Options{TokenFrom: token}, func(w http.ResponseWriter, _ *http.Request) {
		if tries.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		http.Error(w, `{"error": {"code": "unauthenticated", "outcome": "not_applied"}}`, http.StatusUnauthorized)
	})
	_, _, err := c.Add(t.Context(), cache.K("account", "balance"), 100)
	wantUnknown(t, err, cache.ErrUnauthenticated)
}

// The JSON of a gateway that has given up on the server may look like that of a server, but has no outcome.
func TestGatewayThatAnswersInJSON(t *testing.T) {
	for code, sentinel := range map[string]error{"GatewayTimeout": cache.ErrInvalid, "unavailable": cache.ErrUnavailable} {
		c := served(t, Options{}, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"error": {"code": "`+code+`", "message": "no answer in time"}}`, http.StatusGatewayTimeout)
		})
		_, err := c.MultiPut(t.Context(), []cache.Op{cache.AddOp(cache.K("account", "balance"), 100)}, cache.Independent())
		wantUnknown(t, err, sentinel)
	}
}

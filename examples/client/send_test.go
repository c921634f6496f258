package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
)

// answersLost is a network that delivers each request, and loses the answer. It notes when it has delivered the last one.
type answersLost struct{ last time.Time }

func (n *answersLost) RoundTrip(r *http.Request) (*http.Response, error) {
	httptrace.ContextClientTrace(r.Context()).GotConn(httptrace.GotConnInfo{})
	n.last = time.Now()
	return nil, io.ErrUnexpectedEOF
}

// Servers may forget a request id after a minute, and would apply a later try again. So there is none, whatever the deadline.
func TestNoTryAfterTheIDMayBeForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := Open([]string{"127.0.0.1:1", "127.0.0.1:2"}, Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		network, began := &answersLost{}, time.Now()
		c.http.Transport = network
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, _, err = c.Add(ctx, cache.K("account", "balance"), 100)
		if tried := network.last.Sub(began); !errors.Is(err, cache.ErrIndeterminate) || tried < 30*time.Second || tried >= time.Minute {
			t.Errorf("the last try was after %v: %v", tried, err)
		}
	})
}

// A refusal that is remembered with the request id holds for the tries before it too.
func TestRefusalAfterALostAnswer(t *testing.T) {
	for cause, want := range map[error]cache.Outcome{cache.ErrBounds: cache.OutcomeNotApplied, cache.ErrOverloaded: cache.OutcomeUnknown} {
		last := &cache.Error{Err: cause, Outcome: cache.OutcomeNotApplied}
		if e, _ := errors.AsType[*cache.Error]((&request{write: true}).givenUp(last, last, true)); e.Outcome != want {
			t.Errorf("%v: %v", cause, e.Outcome)
		}
	}
}

// A question for an outcome that gets no answer does not say that the write was not applied.
func TestOutcomeWithoutAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := Open([]string{"127.0.0.1:1"}, Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.http.Transport = &answersLost{}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _, err = c.Outcome(ctx, cache.NewRequestID())
		if e, ok := errors.AsType[*cache.Error](err); !ok || e.Outcome != cache.OutcomeUnknown {
			t.Errorf("%+v", e)
		}
	})
}

// goesDown is a server that gets one request, and refuses connections from then on.
type goesDown struct{ answersLost }

func (n *goesDown) RoundTrip(r *http.Request) (*http.Response, error) {
	if n.last.IsZero() {
		return n.answersLost.RoundTrip(r)
	}
	return nil, errors.New("connection refused")
}

// ErrUnavailable says that the call applied nothing, so a caller would pay again.
func TestUnknownOutcomeIsNotUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := Open([]string{"127.0.0.1:1"}, Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.http.Transport = &goesDown{}
		_, _, err = c.Add(t.Context(), cache.K("account", "balance"), 100)
		if !errors.Is(err, cache.ErrIndeterminate) || errors.Is(err, cache.ErrUnavailable) {
			t.Errorf("want ErrIndeterminate only: %v", err)
		}
	})
}

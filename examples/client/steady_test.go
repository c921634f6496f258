package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
)

// playedServers stands for the network and the servers.
type playedServers func(*http.Request) (*http.Response, error)

func (p playedServers) RoundTrip(r *http.Request) (*http.Response, error) {
	trace := httptrace.ContextClientTrace(r.Context())
	if trace.GotConn == nil { // a health check
		return p(r)
	}
	trace.GotConn(httptrace.GotConnInfo{})
	if trace.WroteRequest != nil {
		trace.WroteRequest(httptrace.WroteRequestInfo{})
	}
	resp, err := p(r)
	if err == nil && trace.GotFirstResponseByte != nil {
		trace.GotFirstResponseByte()
	}
	return resp, err
}

// played returns a client of n servers, whose ports are 1 to n.
func played(t *testing.T, n int, o Options, p playedServers) *Client {
	t.Helper()
	var servers []string
	for i := range n {
		servers = append(servers, fmt.Sprint("127.0.0.1:", i+1))
	}
	c, err := Open(servers, o)
	if err != nil {
		t.Fatal(err)
	}
	c.http.Transport = p
	if o.WrapTransport != nil {
		c.http.Transport = o.WrapTransport(contextRequired{p})
	}
	return c
}

// bothWays runs a test in simulated time, without and with a wrapped transport.
func bothWays(t *testing.T, test func(*testing.T, Options)) {
	passOn := func(next http.RoundTripper) http.RoundTripper { return next }
	for name, o := range map[string]Options{"plain": {}, "wrapped": {WrapTransport: passOn}} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, o) }) })
	}
}

func playedAnswer(status int, body string) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{"Etag": {`"1"`}}, Body: io.NopCloser(strings.NewReader(body))}
}

// The wait for a token counts for the time in which a write may be sent again.
func TestNoLateTryAfterAWaitForAToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetched atomic.Int64
		token := func(ctx context.Context) (string, error) {
			if fetched.Add(1) == 1 {
				return "old", nil
			}
			select {
			case <-time.After(70 * time.Second):
				return "new", nil
			case <-ctx.Done():
				return "", ctx.Err()
			}
		}
		began, sent := time.Now(), 0
		c := played(t, 2, Options{TokenFrom: token, Timeout: 5 * time.Minute}, func(r *http.Request) (*http.Response, error) {
			if sent++; sent == 1 {
				return nil, io.ErrUnexpectedEOF // applied
			}
			if r.Header.Get("Authorization") == "Bearer old" {
				return playedAnswer(401, `{"error":{"code":"unauthenticated","message":"no","outcome":"not_applied"}}`), nil
			}
			t.Errorf("sent again after %v, when its id may be forgotten", time.Since(began))
			return playedAnswer(200, `{"sum":200,"version":2}`), nil
		})
		if _, _, err := c.Add(t.Context(), cache.K("account", "balance"), 100); !errors.Is(err, cache.ErrIndeterminate) {
			t.Errorf("want ErrIndeterminate: %v", err)
		}
		time.Sleep(2 * time.Minute) // a fetch in the background ends
	})
}

// The source of tokens is slow once. Callers that never pause get a token afterwards.
func TestTokenComesUnderSteadyCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetched, served atomic.Int64
		token := func(ctx context.Context) (string, error) {
			takes := 100 * time.Millisecond
			if fetched.Add(1) == 1 {
				takes = 2 * time.Second
			}
			select {
			case <-time.After(takes):
				return "secret", nil
			case <-ctx.Done():
				return "", ctx.Err()
			}
		}
		c := played(t, 1, Options{TokenFrom: token}, func(*http.Request) (*http.Response, error) { return playedAnswer(200, "v"), nil })
		var callers sync.WaitGroup
		for range 1000 {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := c.Get(ctx, cache.K("k", "")); err == nil {
					served.Add(1)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		callers.Wait()
		if served.Load() < 500 {
			t.Errorf("%d of 1000 calls were served; TokenFrom was called %d times", served.Load(), fetched.Load())
		}
	})
}

// A panic of TokenFrom fails the call, not the program.
func TestTokenFromPanics(t *testing.T) {
	c := played(t, 1, Options{TokenFrom: func(context.Context) (string, error) { panic("no vault") }}, nil)
	if _, err := c.Get(t.Context(), cache.K("k", "")); !errors.Is(err, cache.ErrUnauthenticated) || !strings.Contains(err.Error(), "no vault") {
		t.Errorf("got %v", err)
	}
}

// A server that was restarted gets the calls about its data again.
func TestPlacesAfterARestart(t *testing.T) {
	bothWays(t, func(t *testing.T, o Options) {
		down, asked := "", map[string]int{}
		c := played(t, 3, o, func(r *http.Request) (*http.Response, error) {
			if r.URL.Port() == down {
				return nil, io.ErrUnexpectedEOF
			}
			asked[r.URL.Port()]++
			resp := playedAnswer(200, "v")
			resp.Header.Set(placeHeader, "shard=0/1; node=n"+r.URL.Port()+"; nodes=n3")
			return resp, nil
		})
		calls := func(n int) {
			clear(asked)
			for range n {
				if _, err := c.Get(t.Context(), cache.K("k", "")); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Second)
			}
		}
		for _, down = range []string{"", "1", "2", "3", ""} {
			calls(10)
		}
		calls(360)
		if asked["3"] < 300 {
			t.Errorf("in the hour after a rolling restart the calls went to %v; only 3 has the data", asked)
		}
	})
}

// Healthy servers need 1.2 s for a call that has 5 s.
func TestSlowAnswerAmongManyServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := played(t, 5, Options{Timeout: 5 * time.Second}, func(r *http.Request) (*http.Response, error) {
			select {
			case <-time.After(1200 * time.Millisecond):
				return playedAnswer(200, `{"items":[{"key":"k:","version":0}]}`), nil
			case <-r.Context().Done():
				return nil, context.Cause(r.Context())
			}
		})
		if _, err := c.MultiGet(t.Context(), []cache.Key{cache.K("k", "")}); err != nil {
			t.Error(err)
		}
	})
}

// Servers that are stopped, and still accept requests, leave time for a sound one. Later they cost a read a second now and then, and a write nothing.
func TestStoppedServers(t *testing.T) {
	bothWays(t, func(t *testing.T, o Options) {
		c := played(t, 5, o, func(r *http.Request) (*http.Response, error) {
			if r.URL.Port() <= "2" {
				<-r.Context().Done()
				return nil, context.Cause(r.Context())
			}
			resp := playedAnswer(200, `{"version":2}`)
			resp.Header.Set(placeHeader, "shard=0/1; node=n"+r.URL.Port()+"; nodes=n1 n2")
			return resp, nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		key := cache.K("k", "")
		if _, err := c.Get(ctx, key); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			time.Sleep(probeInterval)
			began := time.Now()
			if _, err := c.Put(t.Context(), key, nil); err != nil || time.Since(began) > 0 {
				t.Errorf("a write: %v after %v", err, time.Since(began))
			}
			if _, err := c.Get(t.Context(), key); err != nil || time.Since(began) > minAnswerTimeout {
				t.Errorf("a read: %v after %v", err, time.Since(began))
			}
		}
	})
}

// freezing plays servers that accept requests and never respond once frozen says so.
func freezing(frozen func(port string) bool, respond playedServers) playedServers {
	return func(r *http.Request) (*http.Response, error) {
		if frozen(r.URL.Port()) {
			<-r.Context().Done()
			return nil, context.Cause(r.Context())
		}
		return respond(r)
	}
}

func TestFrozenServersCostUnderThreeSeconds(t *testing.T) {
	for name, test := range map[string]struct {
		servers    int
		lastFrozen string
	}{"one of three": {3, "1"}, "a site": {6, "3"}} {
		bothWays(t, func(t *testing.T, o Options) {
			c := played(t, test.servers, o, freezing(func(port string) bool { return port <= test.lastFrozen }, func(*http.Request) (*http.Response, error) {
				return playedAnswer(200, `{"version":2}`), nil
			}))
			began := time.Now()
			if _, err := c.Put(t.Context(), K("k", ""), nil); err != nil || time.Since(began) >= 3*time.Second {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
		})
	}
}

func TestRemoteLockSurvivesAFrozenServer(t *testing.T) {
	bothWays(t, func(t *testing.T, o Options) {
		freezes := time.Now().Add(time.Second)
		frozen := func(port string) bool { return port == "1" && time.Now().After(freezes) }
		c := played(t, 3, o, freezing(frozen, func(r *http.Request) (*http.Response, error) {
			return playedAnswer(200, `{"items":[],"results":[{"version":2},{"version":2}]}`), nil
		}))
		lock, err := cache.TryLock(t.Context(), cache.Remote(c), "leader", cache.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		select {
		case <-lock.Lost():
			t.Error("the lock was lost")
		case <-time.After(time.Minute):
		}
		if err := lock.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestSlowCallStaysOnAHealthyServer(t *testing.T) {
	bothWays(t, func(t *testing.T, o Options) {
		var attempts atomic.Int32
		c := played(t, 3, o, func(r *http.Request) (*http.Response, error) {
			if r.URL.Path != "/healthz" {
				attempts.Add(1)
				time.Sleep(8 * time.Second)
			}
			return playedAnswer(200, `{"version":2}`), context.Cause(r.Context())
		})
		if _, err := c.Put(t.Context(), K("k", ""), nil); err != nil || attempts.Load() != 1 {
			t.Errorf("%d attempts: %v", attempts.Load(), err)
		}
	})
}

package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/callopt"
	"github.com/distributedcache/cache/internal/programs/common/httperr"
	"github.com/distributedcache/cache/internal/programs/common/proxied"
)

// request is one call of a server.
type request struct {
	op     string // of the cache, for errors
	key    Key
	id     RequestID
	write  bool                   // whose errors have an outcome
	writes []callopt.WriteRequest // what it writes
	method string
	path   string // escaped, with its query
	header map[string]string
	body   []byte
	wait   time.Duration // for which the server waits before it answers
	longer time.Duration // after wait, until another server is asked; 0: a part of the time that is left

	primary string // by which it is routed; "" if it has none or several

	proxied      bool      // see Options
	hurried      bool      // longer also covers the time to connect
	answeredOnce bool      // a repetition would get less of an answer
	lastTry      time.Time // after which the write must not be sent again; zero if no server may have got it
	onSending    func()    // is called for each part of a large body that a server takes; may be nil
}

// once reports whether it must not be sent again after a server may have got it.
func (q *request) once() bool { return q.write && (q.id.IsZero() || q.answeredOnce) }

// answer is a response. One that comes with an error has no body.
type answer struct {
	header http.Header
	body   []byte
}

const (
	// maxAnswer bounds what is read of an answer: more than a server sends.
	maxAnswer = 64 << 20
	firstRest = 20 * time.Millisecond // after all servers have been tried
	maxRest   = time.Second
	// resendTime is for how long a write is sent again after a server may have got it: servers remember an id for a minute
	// at least. maxWriteSilence is the longest wait for the answer to a write while there are other servers to try.
	resendTime      = 45 * time.Second
	maxWriteSilence = 15 * time.Second
)

// send has a server answer, and tries others and then all again while that may help and ctx
// lasts.
func (c *Client) send(ctx context.Context, q *request) (*answer, error) {
	if ctx == nil {
		return nil, q.failed(OutcomeNotApplied, fmt.Errorf("%w: the context is nil", ErrInvalid))
	}
	ctx, cancel := c.bound(ctx)
	defer cancel()
	q.proxied = c.options.Proxied
	rest, maybe := firstRest, false // whether a server may have applied it
	var since time.Time             // when the first try began that a server may have applied
	patience := minAnswerTimeout
	var tried []int // the servers that have failed in this round
	allStandby := c.options.StandbyReads
	var telling error // the latest failure, unless that is only a standby's refusal
	for tries := 1; ; tries++ {
		began := time.Now()
		if !maybe {
			since = began
		} else if q.write {
			q.lastTry = since.Add(resendTime)
		}
		server, sent := c.route(ctx, q, tried, tries == 1)
		a, err := c.try(ctx, server, tries, patience, sent)
		c.observe(ctx, server, a, err, time.Since(began)-q.wait)
		if err == nil {
			return a, nil
		}
		var e *Error
		if !errors.As(err, &e) {
			return nil, err
		}
		maybe = maybe || mayBeApplied(e)
		others := tries < len(c.servers) && ofTheServer(err) && e.Outcome != OutcomeApplied
		transient := (Retryable(err) || errors.Is(err, ErrIndeterminate)) && !serverFault(err)
		if transient || others {
			c.places.moveOn(server)
		}
		allStandby = allStandby && errors.Is(err, ErrStandby)
		if !transient && !others || allStandby && tries == len(c.servers) || maybe && q.once() {
			return nil, q.givenUp(err, e, maybe)
		}
		if time.Since(began) >= patience { // the call may take longer than an equal share of the time on every server
			patience *= 2
		}
		pause := time.Duration(0)
		if tried = append(tried, server); len(tried) == len(c.servers) {
			tried = tried[:0]
			pause = max(rest/2+rand.N(rest/2), e.RetryAfter)
			rest = min(2*rest, maxRest)
		}
		if telling == nil || !errors.Is(err, ErrStandby) {
			telling = err
		}
		if maybe && q.write && time.Since(since)+pause > resendTime || !wait(ctx, pause) {
			e, _ = errors.AsType[*Error](telling)
			return nil, q.givenUp(telling, e, maybe)
		}
	}
}

// route returns the server for an attempt, and the request to send to it. A probe must not make the call fail, so it gets at most
// half of the remaining time.
func (c *Client) route(ctx context.Context, q *request, tried []int, first bool) (int, *request) {
	server, probe, failed := c.places.choose(routing{primary: q.primary, tried: tried, write: q.write, mayProbe: first && !q.once()})
	deadline, _ := ctx.Deadline()
	half := (time.Until(deadline) - q.wait) / 2
	if !probe || !failed && half > dialTimeout { // try leaves enough time by itself
		return server, q
	}
	hurried := *q
	hurried.longer, hurried.hurried = min(minAnswerTimeout, max(half, 1)), true
	return server, &hurried
}

// observe records what an attempt has shown about a server and about the placement. took excludes the wait of a long poll.
func (c *Client) observe(ctx context.Context, server int, a *answer, err error, took time.Duration) {
	if a != nil {
		c.places.learn(server, a.header)
	}
	slow := took >= minAnswerTimeout
	switch {
	case a == nil && !slow && errors.Is(ctx.Err(), context.Canceled): // the caller gave up, which says nothing about the server
	case errors.Is(err, ErrUnavailable), errors.Is(err, ErrIndeterminate), errors.Is(err, ErrClosed), ofTheServer(err):
		c.places.avoid(server, slow || ctx.Err() != nil || errors.Is(err, errFrozen))
	case a != nil: // includes ErrOverloaded: forwarding through other nodes would only add load
		c.places.responded(server)
	}
}

// minAnswerTimeout is how long the first server may take at least to begin its answer.
const minAnswerTimeout = time.Second

// try has one server answer. It leaves time for those that have not been tried: a process that is stopped, or
// whose disk hangs, still accepts connections and requests. The last server of a round has the rest of the time, up to the
// bounds of writes and watches. Within these bounds a server gets patience at least, up to half of the remaining time,
// unless it is found frozen.
func (c *Client) try(ctx context.Context, server, tries int, patience time.Duration, q *request) (*answer, error) {
	left := len(c.servers) - (tries-1)%len(c.servers)
	if q.longer > 0 {
		left = min(left, 2) // a healthy server may need all of that time, however many others there are
	}
	if deadline, ok := ctx.Deadline(); ok && len(c.servers) > 1 && !q.once() {
		rest := time.Until(deadline) - q.wait
		timeout := max(rest/time.Duration(left), min(patience, rest/2), minAnswerTimeout)
		if q.write {
			timeout = min(timeout, maxWriteSilence)
		}
		timeout = q.wait + min(timeout, cmp.Or(q.longer, timeout))
		limited, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		var answers atomic.Bool
		silent := time.AfterFunc(math.MaxInt64, func() {
			if !answers.Load() {
				cancel(fmt.Errorf("no response within %v", timeout.Round(time.Millisecond)))
			}
		})
		defer silent.Stop()
		if q.hurried {
			silent.Reset(timeout)
		}
		check := time.AfterFunc(c.places.checkDelay(server, q.wait), func() { c.abandonIfFrozen(limited, server, answers.Load, cancel) })
		defer check.Stop()
		watched := *q
		watched.onSending = func() { silent.Reset(timeout) }
		q = &watched
		ctx = httptrace.WithClientTrace(limited, &httptrace.ClientTrace{
			WroteRequest:         func(httptrace.WroteRequestInfo) { watched.onSending() },
			GotFirstResponseByte: func() { answers.Store(true) },
		})
	}
	return c.ask(ctx, c.servers[server], q)
}

// ofTheServer reports whether a failure is one of the machine that the server runs on.
func ofTheServer(err error) bool {
	return errors.Is(err, ErrAuditUnavailable) || errors.Is(err, ErrNoSpace) || errors.Is(err, ErrCorrupt) || serverFault(err)
}

// serverFault reports whether a server failed internally. Another server may succeed, but waiting does not help.
func serverFault(err error) bool {
	remote, ok := errors.AsType[*httperr.Remote](err)
	return ok && remote.ServerFault()
}

// wait reports whether there is time for another try after a pause.
func wait(ctx context.Context, pause time.Duration) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= pause {
		return false
	}
	return backoff.Sleep(ctx, pause)
}

// givenUp returns the error of a call that is not tried again. What may have reached a server
// in any of the tries is unknown, unless the last one has compared its request id.
func (q *request) givenUp(last error, e *Error, maybe bool) error {
	remembered := []error{ErrVersionMismatch, ErrRequestReused, ErrBounds, ErrDecode, ErrNotFound}
	compared := slices.ContainsFunc(remembered, func(refusal error) bool { return errors.Is(last, refusal) })
	compared = compared && !errors.Is(last, ErrUnauthenticated) // which wraps any error of Options.TokenFrom
	if !q.write || !maybe || compared || e.Outcome != OutcomeNotApplied {
		return last
	}
	// The last error is not wrapped: its sentinel would say that nothing was applied.
	return q.failed(OutcomeUnknown, fmt.Errorf("%w: an earlier attempt may have been applied; last error: %s", ErrIndeterminate, e.Err.Error()))
}

// ask sends the request to one server, and once more if that refuses the token and there is another one.
func (c *Client) ask(ctx context.Context, server string, q *request) (*answer, error) {
	token, err := c.tokens.get(ctx, "")
	if err != nil {
		return nil, q.failed(OutcomeNotApplied, err)
	}
	a, err := c.exchange(ctx, server, token, q)
	if !errors.Is(err, ErrUnauthenticated) {
		return a, err
	}
	if token == "" && c.options.TLS != nil && c.options.TLS.GetClientCertificate != nil {
		return c.reconnect(ctx, server, q)
	}
	next, tokenErr := c.tokens.get(ctx, token)
	switch {
	case tokenErr != nil:
		return nil, q.failed(OutcomeNotApplied, tokenErr)
	case next == token:
		return nil, err
	}
	return c.exchange(ctx, server, next, q)
}

// exchange sends the request with a token to one server.
func (c *Client) exchange(ctx context.Context, server, token string, q *request) (*answer, error) {
	if !q.lastTry.IsZero() && time.Now().After(q.lastTry) {
		return nil, q.failed(OutcomeNotApplied, fmt.Errorf("%w: the write was not retried, because its request ID may have expired on the servers", ErrUnavailable))
	}
	r, err := http.NewRequestWithContext(ctx, q.method, server+q.path, bytes.NewReader(q.body))
	if err != nil {
		return nil, q.failed(OutcomeNotApplied, fmt.Errorf("%w: %w", ErrInvalid, err))
	}
	if q.onSending != nil && len(q.body) > largeBody {
		r.Body = sentBody{r.Body, q.onSending}
	}
	for name, value := range q.header {
		r.Header.Set(name, value)
	}
	if c.options.Drill {
		r.Header.Set(httperr.RequireHeader, string(base.SiteDrill))
	} else if !c.options.StandbyReads {
		r.Header.Set(httperr.RequireHeader, string(base.SitePrimary))
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	if !q.id.IsZero() {
		// The name is in lower case: with the canonical spelling net/http repeats a request by itself, and send would miss a try.
		r.Header[strings.ToLower("Idempotency-Key")] = []string{q.id.String()}
	}
	var connected atomic.Bool // before that nothing was sent
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		connected.Store(true)
		limitUnacknowledged(got.Conn, q.ackTimeout())
	}}
	resp, err := c.http.Do(r.WithContext(httptrace.WithClientTrace(ctx, trace)))
	if err != nil {
		return nil, q.lost(ctx, fmt.Errorf("%w%s", err, proxied.Note(c.network, r)), connected.Load())
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return nil, q.lost(ctx, err, true)
	}
	if resp.StatusCode == http.StatusOK {
		return &answer{resp.Header, body}, nil
	}
	return &answer{header: resp.Header}, q.refusal(server+proxied.Note(c.network, r), resp, body)
}

// largeBody is the size above which a body may not fit in the buffers of a connection: sending it to a stopped process blocks.
const largeBody = 16 << 10

// sentBody is a body that reports the progress of its sending.
type sentBody struct {
	io.ReadCloser
	onRead func()
}

func (b sentBody) Read(p []byte) (int, error) {
	b.onRead()
	return b.ReadCloser.Read(p)
}

// lost returns the error of a request that got no answer.
func (q *request) lost(ctx context.Context, err error, connected bool) error {
	if ctx.Err() != nil && base.CodeOf(err) != base.CodeNone {
		// net/http returns the cause of the context. That speaks of another call, such as one beside this one in an errgroup.
		err = fmt.Errorf("%w: %s", ctx.Err(), err.Error())
	}
	if !q.write || !connected {
		return q.failed(OutcomeNotApplied, fmt.Errorf("%w: %w", ErrUnavailable, err))
	}
	return q.failed(OutcomeUnknown, fmt.Errorf("%w: %w", ErrIndeterminate, err))
}

func (q *request) failed(outcome Outcome, cause error) *Error {
	return &Error{Op: q.op, Key: q.key, Shard: -1, Outcome: outcome, RequestID: q.id, Err: cause}
}

// receive sends the request and returns the JSON of the answer.
func receive[T any](ctx context.Context, c *Client, q *request) (out T, err error) {
	a, err := c.send(ctx, q)
	if err != nil {
		return out, err
	}
	if compact, ok := any(&out).(compactReader); ok && compact.readCompact(a.body) {
		return out, nil
	}
	if err := json.Unmarshal(a.body, &out); err != nil {
		return out, q.unreadable(err)
	}
	return out, nil
}

// unreadable returns the error of an answer that no cache server gives, such as the page of a proxy.
func (q *request) unreadable(err error) error {
	cause, outcome := ErrUnavailable, OutcomeNotApplied
	if q.write {
		cause, outcome = ErrIndeterminate, OutcomeUnknown
	}
	return q.failed(outcome, fmt.Errorf("%w: unexpected response (is this the address of the API?): %w", cause, err))
}

package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const testTimeout = 10 * time.Second

// TestCallSizes: bodies of every length class come and go whole.
func TestCallSizes(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	n := newTCPNet(t)
	startServer(t, inRealTime(n), funcs{})
	p := startPool(t, inRealTime(n))
	ctx := testkit.Context(t)
	for _, size := range []int{0, 1, 4096, dataBytes - 1, dataBytes, dataBytes + 1, 1<<20 + 3, DefaultMaxMessageBytes - 1} {
		request := make([]byte, size)
		for i := range request {
			request[i] = byte(i * 7)
		}
		reply, err := p.Call(ctx, n.addr(), 42, request)
		if err != nil || len(reply) != size+1 || reply[0] != 42 || !bytes.Equal(reply[1:], request) {
			t.Fatalf("%d bytes: %d bytes, %v", size, len(reply), err)
		}
	}
	if _, err := p.Call(ctx, n.addr(), 1, make([]byte, DefaultMaxMessageBytes)); !errors.Is(err, base.ErrTooLarge) {
		t.Errorf("answer over the limit: %v", err)
	}
	if _, err := p.Call(ctx, n.addr(), 1, make([]byte, DefaultMaxMessageBytes+1)); !errors.Is(err, base.ErrTooLarge) {
		t.Errorf("request over the limit: %v", err)
	}
}

// TestCallsAtOnce: many callers, short and long bodies mixed, each gets its
// own answer, over a network that delays.
func TestCallsAtOnce(t *testing.T) {
	if testkit.Simulate(t, TestCallsAtOnce) {
		return
	}
	pr := newPair(t, Config{}, funcs{})
	r := testkit.Rand(t)
	ctx := testkit.Context(t)
	var wg sync.WaitGroup
	for i := range 64 {
		rr := testkit.Fork(r)
		wg.Go(func() {
			for j := range 40 {
				size := rr.IntN(2000)
				if rr.IntN(20) == 0 {
					size = rr.IntN(5 * dataBytes)
				}
				request := append(fmt.Appendf(nil, "%d/%d", i, j), make([]byte, size)...)
				reply, err := pr.pool.Call(ctx, "b", uint8(i), request)
				if err != nil || reply[0] != uint8(i) || !bytes.Equal(reply[1:], request) {
					t.Errorf("call %d/%d: %v", i, j, err)
					return
				}
			}
		})
	}
	wg.Wait()
}

type notLeader struct{ node string }

func (e *notLeader) Error() string                { return "not the leader" }
func (e *notLeader) Is(target error) bool         { return target == base.ErrUnavailable }
func (e *notLeader) WireDetails() (uint8, []byte) { return 3, []byte(e.node) }

func TestErrorsTravel(t *testing.T) {
	if testkit.Simulate(t, TestErrorsTravel) {
		return
	}
	fail := map[uint8]error{
		1: base.ErrNotFound,
		2: &base.Error{Op: "put", Key: base.K("p", "s"), Shard: 5, Node: "n", Outcome: base.OutcomeNotApplied, Err: &base.VersionError{Key: base.K("p", "s"), Want: 1, Have: 2}},
		3: fmt.Errorf("host: %w", &notLeader{"n7"}),
		4: errors.New("no sentinel"),
		5: &base.Error{Outcome: base.OutcomeNotApplied, Err: base.ErrClosed},
	}
	h := funcs{
		serve:  func(_ context.Context, m uint8, _ []byte) ([]byte, error) { return nil, fail[m] },
		stream: func(_ context.Context, m uint8, _ []byte, _ func([]byte) error) error { return fail[m] },
	}
	pr := newPair(t, Config{}, h)
	ctx := testkit.Context(t)
	for _, ask := range []func(m uint8) error{
		func(m uint8) error { _, err := pr.pool.Call(ctx, "b", m, nil); return err },
		func(m uint8) error { return pr.pool.Stream(ctx, "b", m, nil, func([]byte) error { return nil }) },
	} {
		if err := ask(1); err != base.ErrNotFound {
			t.Errorf("%v", err)
		}
		var e *base.Error
		var v *base.VersionError
		if err := ask(2); !errors.As(err, &e) || e.Shard != 5 || e.Outcome != base.OutcomeNotApplied || !errors.As(err, &v) || v.Have != 2 || !errors.Is(err, base.ErrVersionMismatch) {
			t.Errorf("%v", err)
		}
		var remote *base.RemoteError
		if err := ask(3); !errors.As(err, &remote) || remote.Kind != 3 || string(remote.Details) != "n7" || !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("%v", err)
		}
		var unanswered *CallError
		if err := ask(4); !errors.Is(err, base.ErrUnavailable) || errors.As(err, &unanswered) || !strings.Contains(err.Error(), "no sentinel") {
			t.Errorf("%v", err)
		}
		if err := ask(5); errors.Is(err, base.ErrClosed) || !errors.Is(err, base.ErrUnavailable) || !errors.As(err, &e) || e.Outcome != base.OutcomeNotApplied {
			t.Errorf("the caller is not closed, but the peer is: %v", err)
		}
	}
}

// lockedBuffer is a log that is written from several goroutines.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func TestPanics(t *testing.T) {
	if testkit.Simulate(t, TestPanics) {
		return
	}
	var log lockedBuffer
	cfg := Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}
	pr := newPair(t, cfg, funcs{
		serve:  func(context.Context, uint8, []byte) ([]byte, error) { panic("oh no") },
		stream: func(context.Context, uint8, []byte, func([]byte) error) error { panic("oh no") },
	})
	ctx := testkit.Context(t)
	for range 20 {
		var lost *CallError
		_, err := pr.pool.Call(ctx, "b", 1, nil)
		if !errors.As(err, &lost) || !lost.Sent || !errors.Is(err, base.ErrUnavailable) || !errors.Is(err, errPanicked) {
			t.Fatal(err)
		}
		err = pr.pool.Stream(ctx, "b", 1, nil, func([]byte) error { return nil })
		if !errors.As(err, &lost) || !lost.Sent || !errors.Is(err, errPanicked) {
			t.Fatal(err)
		}
	}
	log.mu.Lock()
	defer log.mu.Unlock()
	if n := strings.Count(log.b.String(), "oh no"); n == 0 || n > 3 {
		t.Errorf("%d panics logged", n)
	}
}

// TestCancelTravels: the caller returns although the handler does not, whose
// context ends; a deadline arrives as one.
func TestCancelTravels(t *testing.T) {
	if testkit.Simulate(t, TestCancelTravels) {
		return
	}
	entered, cancelled := make(chan time.Duration, 1), make(chan error, 1)
	release := make(chan struct{})
	wait := func(ctx context.Context) error {
		var left time.Duration
		if d, ok := ctx.Deadline(); ok {
			left = time.Until(d)
		}
		entered <- left
		<-ctx.Done()
		cancelled <- ctx.Err()
		<-release
		return nil
	}
	pr := newPair(t, Config{}, funcs{
		serve:  func(ctx context.Context, _ uint8, _ []byte) ([]byte, error) { return nil, wait(ctx) },
		stream: func(ctx context.Context, _ uint8, _ []byte, _ func([]byte) error) error { return wait(ctx) },
	})
	defer close(release)
	for name, ask := range map[string]func(ctx context.Context, request []byte) error{
		"call": func(ctx context.Context, request []byte) error {
			_, err := pr.pool.Call(ctx, "b", 1, request)
			return err
		},
		"stream": func(ctx context.Context, request []byte) error {
			return pr.pool.Stream(ctx, "b", 1, request, func([]byte) error { return nil })
		},
	} {
		for _, size := range []int{1, 3 * dataBytes} {
			done := make(chan error, 1)
			ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
			go func() { done <- ask(ctx, make([]byte, size)) }()
			if left := <-entered; name == "call" && (left < 50*time.Minute || left > time.Hour) {
				t.Errorf("%s: %v are left of an hour", name, left)
			}
			cancel()
			var gone *CallError
			if err := <-done; !errors.As(err, &gone) || !gone.Sent || !errors.Is(err, context.Canceled) {
				t.Errorf("%s: %v", name, err)
			}
			if err := <-cancelled; err != context.Canceled {
				t.Errorf("%s: handler saw %v", name, err)
			}
		}
	}
	// The deadline passes once the handler runs, however long that takes.
	late := &passing{Context: context.Background(), passed: make(chan struct{})}
	done := make(chan error, 1)
	go func() { _, err := pr.pool.Call(late, "b", 1, nil); done <- err }()
	<-entered
	close(late.passed)
	if err := <-done; !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, base.ErrUnavailable) {
		t.Error(err)
	}
	<-cancelled
}

// passing is a context whose deadline passes when the test says so.
type passing struct {
	context.Context
	passed chan struct{}
}

func (c *passing) Done() <-chan struct{} { return c.passed }

func (c *passing) Err() error {
	select {
	case <-c.passed:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// TestGivenUpEarly: what has not been sent is not executed, and Sent says so.
func TestGivenUpEarly(t *testing.T) {
	if testkit.Simulate(t, TestGivenUpEarly) {
		return
	}
	var served atomic.Int64
	pr := newPair(t, Config{}, funcs{serve: func(context.Context, uint8, []byte) ([]byte, error) { served.Add(1); return nil, nil }})
	ctx := testkit.Context(t)
	if _, err := pr.pool.Call(ctx, "b", 1, nil); err != nil {
		t.Fatal(err)
	}
	s := pr.pool.endpoints["b"].current.Load()
	for i := range 200 {
		c := &call{done: make(chan struct{}, 1)}
		before := served.Load()
		id, err := s.start(c, frame{kind: frameRequest, method: 1, body: make([]byte, []int{0, 100, 2 * dataBytes}[i%3])})
		if err != nil {
			t.Fatal(err)
		}
		sent, ok := s.abandon(id)
		if !ok {
			<-c.done
		}
		if _, err := pr.pool.Call(ctx, "b", 1, nil); err != nil { // comes after it
			t.Fatal(err)
		}
		if n := served.Load() - before; ok && !sent && n != 1 {
			t.Fatalf("executed although it was not sent")
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.calls) != 0 || len(s.out.long) != 0 {
		t.Errorf("%d calls are left, %d long requests", len(s.calls), len(s.out.long))
	}
}

func TestOverload(t *testing.T) {
	for _, c := range []struct {
		name           string
		client, server Config
		accepted       int64
	}{
		{"client", Config{MaxInFlight: 5}, Config{}, 5},
		{"connection", Config{}, Config{MaxInFlight: 5}, 5}, // the hello tells the client
		{"handlers", Config{}, Config{Concurrency: 4}, 4},
	} {
		t.Run(c.name, testkit.Bubble(func(t *testing.T) {
			release := make(chan struct{})
			h := funcs{serve: func(ctx context.Context, m uint8, _ []byte) ([]byte, error) {
				if m == 1 {
					<-release
				}
				return nil, nil
			}}
			n := newNet(t)
			c.client.Network, c.server.Network = n.Node("a"), n.Node("b")
			startServer(t, c.server, h)
			p := startPool(t, c.client)
			ctx := testkit.Context(t)
			if _, err := p.Call(ctx, "b", 0, nil); err != nil {
				t.Fatal(err)
			}
			var answered, refused atomic.Int64
			var wg sync.WaitGroup
			for range 30 {
				wg.Go(func() {
					_, err := p.Call(ctx, "b", 1, nil)
					if errors.Is(err, base.ErrOverloaded) {
						refused.Add(1)
					} else if err == nil {
						answered.Add(1)
					} else {
						t.Error(err)
					}
				})
			}
			testkit.Eventually(t, testTimeout, "refusals", func() bool { return refused.Load() == 30-c.accepted })
			close(release)
			wg.Wait()
			if answered.Load() != c.accepted {
				t.Errorf("%d answers", answered.Load())
			}
			if _, err := p.Call(ctx, "b", 0, nil); err != nil {
				t.Error(err)
			}
		}))
	}
}

// TestAnsweredCallsDoNotCount: as many callers as handlers may run are never refused, though each asks
// again as soon as it has its answer. It runs on real sockets: a simulated latency would let each handler end first.
func TestAnsweredCallsDoNotCount(t *testing.T) {
	const callers = 8
	n := newTCPNet(t)
	cfg := inRealTime(n)
	cfg.Concurrency = callers
	startServer(t, cfg, funcs{})
	p := startPool(t, cfg)
	ctx := testkit.Context(t)
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for i := range 2000 {
				if _, err := p.Call(ctx, n.addr(), 0, nil); err != nil {
					t.Errorf("call %d: %v", i, err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// TestBigBesideSmall: while a stream is held back by its reader and long
// answers are on their way, short calls are answered.
func TestBigBesideSmall(t *testing.T) {
	if testkit.Simulate(t, TestBigBesideSmall) {
		return
	}
	piece := make([]byte, 128<<10)
	pr := newPair(t, Config{}, funcs{
		serve: func(_ context.Context, m uint8, _ []byte) ([]byte, error) {
			if m == 1 {
				return make([]byte, 8<<20), nil
			}
			return []byte("short"), nil
		},
		stream: func(_ context.Context, _ uint8, _ []byte, send func([]byte) error) error {
			for range 400 {
				if err := send(piece); err != nil {
					return err
				}
			}
			return nil
		},
	})
	ctx := testkit.Context(t)
	held, release := make(chan struct{}), make(chan struct{})
	var wg sync.WaitGroup
	var got int
	wg.Go(func() {
		err := pr.pool.Stream(ctx, "b", 1, nil, func(p []byte) error {
			if got += len(p); got == len(p) {
				close(held)
				<-release
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
	<-held
	for range 3 {
		wg.Go(func() {
			if reply, err := pr.pool.Call(ctx, "b", 1, nil); err != nil || len(reply) != 8<<20 {
				t.Error(len(reply), err)
			}
		})
	}
	for range 300 {
		if _, err := pr.pool.Call(ctx, "b", 0, nil); err != nil {
			t.Fatal(err)
		}
	}
	close(release)
	wg.Wait()
	if got != 400*len(piece) {
		t.Errorf("%d bytes", got)
	}
}

func TestStream(t *testing.T) {
	if testkit.Simulate(t, TestStream) {
		return
	}
	stopped := make(chan error, 1)
	pr := newPair(t, Config{MaxMessageBytes: 1 << 20, MaxStreams: 2}, funcs{
		stream: func(_ context.Context, m uint8, request []byte, send func([]byte) error) error {
			if m == 9 {
				return send(make([]byte, 1<<20+1))
			}
			piece := slices.Clone(request)
			for i := 0; m == 0 || i < int(m); i++ {
				piece[0] = byte(i)
				if err := send(piece); err != nil {
					stopped <- err
					return err
				}
			}
			return nil
		},
	})
	ctx := testkit.Context(t)
	for _, size := range []int{1, 1000, 1 << 20} {
		next := 0
		err := pr.pool.Stream(ctx, "b", 8, make([]byte, size), func(p []byte) error {
			if len(p) != size || int(p[0]) != next {
				t.Errorf("piece %d of %d bytes, number %d", next, len(p), p[0])
			}
			next++
			return nil
		})
		if err != nil || next != 8 {
			t.Errorf("%d pieces, %v", next, err)
		}
	}
	mine := errors.New("enough")
	if err := pr.pool.Stream(ctx, "b", 0, []byte("x"), func([]byte) error { return mine }); err != mine {
		t.Error(err)
	}
	<-stopped
	if err := pr.pool.Stream(ctx, "b", 9, nil, func([]byte) error { return nil }); !errors.Is(err, base.ErrTooLarge) {
		t.Error(err)
	}
	var inner error
	err := pr.pool.Stream(ctx, "b", 1, []byte("x"), func([]byte) error {
		return pr.pool.Stream(ctx, "b", 1, []byte("x"), func([]byte) error {
			inner = pr.pool.Stream(ctx, "b", 1, []byte("x"), func([]byte) error { return nil })
			return nil
		})
	})
	if err != nil || !errors.Is(inner, base.ErrOverloaded) {
		t.Errorf("%v, third stream: %v", err, inner)
	}
}

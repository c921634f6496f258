package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Links sends requests to other nodes by node ID, and works around broken network links. If this node cannot reach a node that
// others can reach, it relays requests through one of them. Such a route is called a detour. Package cluster makes a node with
// a detour refuse to lead, since a leader should be reachable by all.
type Links struct {
	Doubted chan string // nodes whose link needs a Check; if it is full, a later failed request reports the node again

	self    string
	pool    *Pool
	address func(node string) (string, error)
	methods LinkMethods

	mu      sync.Mutex        // protects detours
	detours map[string]detour // by node
}

// LinkMethods are the numbers of the methods that Links needs.
type LinkMethods struct {
	Relay, RelayStream uint8 // the methods that carry a Relayed request, as a call and as a stream
	Probe              uint8 // a method with an empty request, which every node answers immediately
	Stream             uint8 // the stream method to which a RelayStream request is forwarded
}

// detour is the route to a node whose direct link is broken.
type detour struct {
	through string // the node that relays the requests
	since   time.Time
}

const (
	// maxDetours is how many relays are tried for a broken link.
	maxDetours = 3
	// probeTimeout is long enough for the answer to a Probe.
	probeTimeout = 800 * time.Millisecond
)

// NewLinks returns the Links of the node self, initially without detours. address returns the address of a node.
func NewLinks(self string, pool *Pool, address func(node string) (string, error), methods LinkMethods) *Links {
	return &Links{self: self, pool: pool, address: address, methods: methods, Doubted: make(chan string, 16), detours: map[string]detour{}}
}

// Call sends a request to node, directly at addr, or through a relay if the link is broken.
func (l *Links) Call(ctx context.Context, node, addr string, method uint8, request []byte) ([]byte, error) {
	if through := l.Detour(node); through != "" {
		return l.relay(ctx, through, node, method, request)
	}
	answer, err := l.pool.Call(ctx, addr, method, request)
	l.doubtAfter(node, err)
	return answer, err
}

// Stream is like Call for a streamed response, such as that of a scan.
func (l *Links) Stream(ctx context.Context, node, addr string, request []byte, yield func(piece []byte) error) error {
	method := l.methods.Stream
	if through := l.Detour(node); through != "" {
		var err error
		if addr, err = l.address(through); err != nil {
			return err
		}
		q := Relayed{From: l.self, To: node, Method: method, Body: request}
		method, request = l.methods.RelayStream, q.Append(nil)
	}
	err := l.pool.Stream(ctx, addr, method, request, yield)
	l.doubtAfter(node, err)
	return err
}

// doubtAfter calls Doubt if err shows that node did not answer.
func (l *Links) doubtAfter(node string, err error) {
	var silent *CallError
	if errors.As(err, &silent) && !errors.Is(err, context.Canceled) {
		l.Doubt(node)
	}
}

// relay sends a request to node by way of the node through.
func (l *Links) relay(ctx context.Context, through, node string, method uint8, request []byte) ([]byte, error) {
	addr, err := l.address(through)
	if err != nil {
		return nil, &base.Error{Outcome: base.OutcomeNotApplied, Err: err}
	}
	q := Relayed{From: l.self, To: node, Method: method, Body: request}
	return l.pool.Call(ctx, addr, l.methods.Relay, q.Append(nil))
}

// Pass forwards a relayed request to its destination.
func (l *Links) Pass(ctx context.Context, q *Relayed) ([]byte, error) {
	addr, err := l.address(q.To)
	if err != nil {
		return nil, &base.Error{Outcome: base.OutcomeNotApplied, Err: err}
	}
	q.Last = true
	answer, err := l.pool.Call(ctx, addr, l.methods.Relay, q.Append(nil))
	if silent, ok := errors.AsType[*CallError](err); ok { // tell the sender whether the request may have reached its destination
		e := &base.Error{Outcome: base.OutcomeNotApplied, Err: fmt.Errorf("%w: node %s did not respond to %s: %w", base.ErrUnavailable, q.To, l.self, err)}
		if silent.Sent {
			e.Outcome = base.OutcomeUnknown
		}
		return nil, e
	}
	return answer, err
}

// PassStream forwards a relayed request with a streamed response. It buffers one piece at a time.
func (l *Links) PassStream(ctx context.Context, request []byte, send func(piece []byte) error) error {
	q, err := DecodeRelayed(request)
	if err != nil {
		return err
	}
	addr, err := l.address(q.To)
	if err != nil {
		return err
	}
	return l.pool.Stream(ctx, addr, l.methods.Stream, q.Body, send)
}

// Check probes node at addr. If that fails, it tries the first of the others as relays. It records the resulting detour, if any.
func (l *Links) Check(ctx context.Context, node, addr string, others []string) {
	answers := func(ask func(context.Context) ([]byte, error)) bool {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		_, err := ask(ctx)
		return err == nil
	}
	if answers(func(ctx context.Context) ([]byte, error) { return l.pool.Call(ctx, addr, l.methods.Probe, nil) }) {
		l.Set(node, "")
		return
	}
	if now := l.Detour(node); now != "" { // prefer the current relay while it works
		others = append([]string{now}, others...)
	}
	for _, through := range others[:min(len(others), maxDetours)] {
		if answers(func(ctx context.Context) ([]byte, error) { return l.relay(ctx, through, node, l.methods.Probe, nil) }) {
			l.Set(node, through)
			return
		}
	}
	l.Set(node, "") // the node is down
}

// Doubt reports on Doubted that node did not answer, so that its link gets checked.
func (l *Links) Doubt(node string) {
	select {
	case l.Doubted <- node:
	default:
	}
}

// Detour returns the relay through which node is reached, or "" if the link is direct.
func (l *Links) Detour(node string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.detours[node].through
}

// Set records that node is reached through the given relay, or directly if through is "".
func (l *Links) Set(node, through string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if through == "" {
		delete(l.detours, node)
		return
	}
	now := l.detours[node]
	if now.through == "" {
		now.since = time.Now()
	}
	l.detours[node] = detour{through, now.since}
}

// Cut returns the nodes whose link has been broken for at least the given time, each mapped to its relay.
func (l *Links) Cut(least time.Duration) map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	cut := map[string]string{}
	for node, d := range l.detours {
		if time.Since(d.since) >= least {
			cut[node] = d.through
		}
	}
	return cut
}

// maxRelayNodeBytes bounds the node ids in a relayed request.
const maxRelayNodeBytes = 128

// Relayed is a request that a node passes on to another one.
type Relayed struct {
	From, To string // node ids
	Last     bool   // this is the final hop, from the relay to To
	Method   uint8
	Body     []byte
}

// relayVersion is the first byte of an encoded Relayed.
const relayVersion = 1

// Append appends version, from, to, last, method, body.
func (q *Relayed) Append(buf []byte) []byte {
	buf = wire.AppendString(wire.AppendString(append(buf, relayVersion), q.From), q.To)
	last := byte(0)
	if q.Last {
		last = 1
	}
	return wire.AppendBytes(append(buf, last, q.Method), q.Body)
}

// DecodeRelayed is the inverse of Append.
func DecodeRelayed(buf []byte) (q Relayed, err error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != relayVersion {
		r.Fail("version %d", v)
	}
	q.From, q.To = r.String(maxRelayNodeBytes), r.String(maxRelayNodeBytes)
	q.Last, q.Method = r.Byte() == 1, r.Byte()
	q.Body = r.Bytes(len(buf))
	if err := r.Close(); err != nil {
		return q, fmt.Errorf("%w: relayed request: %w", base.ErrInvalid, err)
	}
	return q, nil
}

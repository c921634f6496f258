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

// Links sends requests to other nodes by their names. Requests to a node that this one does not reach although others do go
// through another node. Meanwhile this node does not lead: the leader should be one that all reach.
type Links struct {
	Doubted chan string // nodes that have not answered; buffered, the rest is Doubted again with the next request

	self    string
	pool    *Pool
	address func(node string) (string, error)
	methods LinkMethods

	mu      sync.Mutex        // protects detours
	detours map[string]detour // by node
}

// LinkMethods are the numbers of the methods that Links needs.
type LinkMethods struct {
	Relay, RelayStream uint8 // of a Relayed request
	Probe              uint8 // that each node answers at once, without a request
	Stream             uint8 // that a RelayStream passes on
}

// detour is how a node is reached to which the link is cut.
type detour struct {
	through string // the node that reaches it
	since   time.Time
}

const (
	// maxDetours is how many nodes are tried to get around a cut link.
	maxDetours = 3
	// probeTimeout is long enough for the answer to a Probe.
	probeTimeout = 800 * time.Millisecond
)

// NewLinks returns the links of the node self, which all work. address returns where a node is reached.
func NewLinks(self string, pool *Pool, address func(node string) (string, error), methods LinkMethods) *Links {
	return &Links{self: self, pool: pool, address: address, methods: methods, Doubted: make(chan string, 16), detours: map[string]detour{}}
}

// Call has a node answer a request. addr is where the node is reached if its link is not cut.
func (l *Links) Call(ctx context.Context, node, addr string, method uint8, request []byte) ([]byte, error) {
	if through := l.Detour(node); through != "" {
		return l.relay(ctx, through, node, method, request)
	}
	answer, err := l.pool.Call(ctx, addr, method, request)
	l.doubtAfter(node, err)
	return answer, err
}

// Stream is Call for an answer in pieces, such as that of a scan.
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

// doubtAfter has a node checked if it did not answer a request.
func (l *Links) doubtAfter(node string, err error) {
	var silent *CallError
	if errors.As(err, &silent) && !errors.Is(err, context.Canceled) {
		l.Doubt(node)
	}
}

// relay has a node pass a request on to another one.
func (l *Links) relay(ctx context.Context, through, node string, method uint8, request []byte) ([]byte, error) {
	addr, err := l.address(through)
	if err != nil {
		return nil, &base.Error{Outcome: base.OutcomeNotApplied, Err: err}
	}
	q := Relayed{From: l.self, To: node, Method: method, Body: request}
	return l.pool.Call(ctx, addr, l.methods.Relay, q.Append(nil))
}

// Pass passes a request on to the node that it is for.
func (l *Links) Pass(ctx context.Context, q *Relayed) ([]byte, error) {
	addr, err := l.address(q.To)
	if err != nil {
		return nil, &base.Error{Outcome: base.OutcomeNotApplied, Err: err}
	}
	q.Last = true
	answer, err := l.pool.Call(ctx, addr, l.methods.Relay, q.Append(nil))
	if silent, ok := errors.AsType[*CallError](err); ok { // the sender cannot see whether the request got further than this node
		e := &base.Error{Outcome: base.OutcomeNotApplied, Err: fmt.Errorf("%w: node %s did not respond to %s: %w", base.ErrUnavailable, q.To, l.self, err)}
		if silent.Sent {
			e.Outcome = base.OutcomeUnknown
		}
		return nil, e
	}
	return answer, err
}

// PassStream passes a Relayed request on whose answer comes in pieces. It holds one piece at a time.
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

// Check finds out whether a node is reached at an address, and if only others reach it, through which.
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
	if now := l.Detour(node); now != "" { // as long as it works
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

// Doubt has a node checked that did not answer.
func (l *Links) Doubt(node string) {
	select {
	case l.Doubted <- node:
	default:
	}
}

// Detour returns the node through which another one is reached, "" if the way is direct.
func (l *Links) Detour(node string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.detours[node].through
}

// Set records the detour to a node, "" for none.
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

// Cut returns the nodes to which the link has been cut for at least that long, and through which they are reached.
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
	Last     bool   // it goes to To itself, not to a node in between
	Method   uint8
	Body     []byte
}

// relayVersion is the version of the form of a Relayed, its first byte.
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

package transport

import (
	"context"
	"net"
	"time"

	"github.com/lni/dragonboat/v4/raftio"

	"github.com/distributedcache/cache/internal/mux"
)

// hostTransport is the transport of one dragonboat NodeHost, and lives as long as that NodeHost.
type hostTransport struct {
	*Transport
	deployment uint64
	messages   raftio.MessageHandler
	chunks     raftio.ChunkHandler
	repeater   *timeoutNowRepeater
	stops      []func()

	ctx    context.Context // is done when Close begins
	cancel context.CancelFunc
}

// Name implements raftio.ITransport.
func (h *hostTransport) Name() string { return "cache-transport" }

// Start implements raftio.ITransport. It starts serving incoming connections.
func (h *hostTransport) Start() error {
	h.cfg.Leases.Open(h.deliver)
	for _, s := range []struct {
		kind   byte
		handle func(net.Conn)
	}{{mux.KindMessages, h.serveMessages}, {mux.KindSnapshot, h.serveSnapshot}} {
		stop, err := h.cfg.Network.Serve(s.kind, s.handle)
		if err != nil {
			return err // dragonboat calls Close
		}
		h.stops = append(h.stops, stop)
	}
	return nil
}

// Close implements raftio.ITransport. Dragonboat has already closed the outgoing connections.
func (h *hostTransport) Close() error {
	h.cancel()
	for _, stop := range h.stops {
		stop()
	}
	h.stops = nil
	h.repeater.close()
	h.cfg.Leases.Close()
	return nil
}

// GetConnection implements raftio.ITransport.
func (h *hostTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	ctx, cancel := context.WithCancel(ctx)
	open := func() (*messageConn, error) {
		c := &messageConn{dial: func() (*sender, error) { return h.dial(ctx, target, mux.KindMessages) }}
		return c, c.open()
	}
	main, err := open()
	if err != nil {
		cancel()
		return nil, err
	}
	if h.cfg.OnConnect != nil {
		h.cfg.OnConnect(target)
	}
	return &commitDelayer{t: h.Transport, sending: make(chan struct{}, 1), lanes: &lanes{main: main, open: open, cancel: cancel, filter: h.skipTerms}}, nil
}

// GetSnapshotConnection implements raftio.ITransport.
func (h *hostTransport) GetSnapshotConnection(ctx context.Context, target string) (raftio.ISnapshotConnection, error) {
	select {
	case h.snapshots <- struct{}{}:
	default:
		h.stats.snapshotsRefused.Add(1)
		return nil, ErrTooManySnapshots
	}
	out, err := h.dial(ctx, target, mux.KindSnapshot)
	if err != nil {
		<-h.snapshots
		return nil, err
	}
	out.limited = ctx.Done()
	h.sending.Begin(time.Now())
	return &snapshotConn{sender: out}, nil
}

// dial opens a connection that is closed at the latest when ctx is done. When dragonboat closes, it first cancels ctx and then
// waits for its senders.
func (h *hostTransport) dial(ctx context.Context, target string, kind byte) (*sender, error) {
	if h.cfg.Fenced() {
		return nil, ErrFenced
	}
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := h.cfg.Network.Dial(dialing, target, kind)
	if err != nil {
		return nil, err
	}
	out := &sender{t: h.Transport, conn: conn}
	out.release = context.AfterFunc(ctx, func() { conn.Close() })
	return out, nil
}

package gossip

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/mux"
)

const (
	// ioTimeout bounds opening a connection, its first frame, and a write. It is longer than
	// a probe: whether a slow peer is alive is up to memberlist.
	ioTimeout = 2 * time.Second
	// maxSenders bounds the number of destinations at a time. Packets to further destinations are dropped.
	maxSenders = 1024
)

// address is an advertised address as a net.Addr.
type address string

// Network implements net.Addr.
func (a address) Network() string { return "gossip" }

// String implements net.Addr.
func (a address) String() string { return string(a) }

// transport implements memberlist.NodeAwareTransport over a Network.
type transport struct {
	network   mux.Network
	advertise string
	label     string    // the cluster ID, which memberlist puts in front of each packet
	recorder  *recorder // see Gossip.readState

	packets chan *memberlist.Packet
	streams chan net.Conn
	ctx     context.Context // canceled by close
	cancel  context.CancelFunc
	stop    func()         // stops Network.Serve
	workers sync.WaitGroup // senders

	mu       sync.Mutex         // protects what follows
	senders  map[string]*sender // by address
	lastPing uint32             // the number of the latest ping that memberlist has sent
}

// newTransport returns a transport that serves the network. close must be called.
func newTransport(cfg *Config) (*transport, error) {
	t := &transport{
		network: cfg.Network, advertise: cfg.Advertise, label: cfg.ClusterID, senders: map[string]*sender{},
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	stop, err := cfg.Network.Serve(Kind, t.handle)
	if err != nil {
		t.cancel()
		return nil, fmt.Errorf("gossip: %w", err)
	}
	t.stop = stop
	return t, nil
}

// close closes all connections, and acknowledges memberlist's pending probes. memberlist must still be running.
func (t *transport) close() {
	t.mu.Lock()
	t.cancel() // under mu, so that no new sender can start
	t.mu.Unlock()
	t.stop()
	t.workers.Wait()
	t.acknowledge()
}

// Shutdown implements memberlist.Transport. The transport is closed before memberlist.
func (t *transport) Shutdown() error { return nil }

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return placeholder(t.advertise), placeholderPort, nil
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return t.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// WriteToAddress implements memberlist.NodeAwareTransport. It never waits: a packet that does
// not fit into the queue of the peer is lost, as with UDP.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	frame := finish(append(wire.BeginFrame(make([]byte, 0, wire.FrameHeaderBytes+len(b))), b...), framePacket)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.ctx.Err(); err != nil {
		return time.Time{}, err
	}
	t.lastPing = max(t.lastPing, pingNumber(b))
	addr := destination(a)
	s := t.senders[addr]
	if s == nil && len(t.senders) < maxSenders {
		s = &sender{t: t, addr: addr, queue: make(chan []byte, queuedPackets)}
		t.senders[addr] = s
		t.workers.Go(s.run)
	}
	if s != nil {
		select {
		case s.queue <- frame:
		default:
		}
	}
	return time.Now(), nil
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if a.Name == recorderName {
		return t.recorder, nil
	}
	return t.dial(destination(a), timeout, hello{kind: frameHelloStream})
}

// dial opens a connection and sends its hello. The connection is closed when the transport closes.
func (t *transport) dial(addr string, timeout time.Duration, h hello) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	conn, err := t.network.Dial(ctx, addr, Kind)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(t.ctx, func() { _ = conn.Close() })
	c := &closeHook{Conn: conn, closed: func() { stop() }}
	_ = c.SetWriteDeadline(time.Now().Add(timeout))
	if _, err := c.Write(h.frame()); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// closeHook is a connection that calls closed when it is closed.
type closeHook struct {
	net.Conn
	closed func()
}

// Close implements net.Conn.
func (c *closeHook) Close() error {
	c.closed()
	return c.Conn.Close()
}

// handle serves one connection of a peer.
func (t *transport) handle(conn net.Conn) {
	if err := conn.SetReadDeadline(time.Now().Add(ioTimeout)); err != nil {
		return
	}
	h, err := readHello(conn)
	switch {
	case err != nil:
	case h.kind == frameHelloPackets:
		t.receive(conn, address(h.from))
	default: // a stream, on which memberlist sets its own deadlines
		closed, cancel := context.WithCancel(context.Background()) // not t.ctx, so that close waits until memberlist is done
		defer cancel()
		select {
		case t.streams <- &closeHook{Conn: conn, closed: cancel}:
			<-closed.Done()
		case <-t.ctx.Done():
		}
	}
}

const (
	// receiveIdleTimeout is how long a connection may stay without a packet. It is longer
	// than sendIdleTimeout, so that the sender closes the connection.
	receiveIdleTimeout = 3 * time.Minute
	// receiveBufferBytes holds a few packets.
	receiveBufferBytes = 16 << 10
)

// receive hands packets to memberlist, and acknowledges them, until the connection ends.
func (t *transport) receive(conn net.Conn, from net.Addr) {
	buffer := bufio.NewReaderSize(conn, receiveBufferBytes)
	frames := wire.NewFrameReader(buffer, maxFrameBytes)
	ack := finish(wire.BeginFrame(nil), frameAck)
	for {
		_ = conn.SetReadDeadline(time.Now().Add(receiveIdleTimeout))
		kind, payload, err := frames.Next()
		if err != nil || kind != framePacket {
			return
		}
		packet := &memberlist.Packet{Buf: append([]byte(nil), payload...), From: from, Timestamp: time.Now()}
		select {
		case t.packets <- packet:
		case <-t.ctx.Done():
			return
		}
		if buffer.Buffered() > 0 {
			continue // acknowledge all buffered packets at once
		}
		_ = conn.SetWriteDeadline(time.Now().Add(ioTimeout))
		if _, err := conn.Write(ack); err != nil {
			return
		}
	}
}

package gossip

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	// queuedPackets is the capacity of a sender's queue, enough for a few seconds of traffic. Older packets would be useless.
	queuedPackets = 256
	// sendIdleTimeout is how long a connection is kept without a packet.
	sendIdleTimeout = time.Minute
	// ackTimeout is how long a peer may take to acknowledge a packet before the connection
	// counts as broken. After a partition TCP itself may take minutes to try again.
	ackTimeout = 3 * time.Second
	// minRedialDelay and maxRedialDelay bound the time between attempts to connect, which
	// doubles. Packets are lost meanwhile.
	minRedialDelay = 50 * time.Millisecond
	maxRedialDelay = time.Second
)

// sender sends packets to one address. One goroutine runs it.
type sender struct {
	t     *transport
	addr  string
	queue chan []byte // complete frames; senders to the channel hold transport.mu
}

// run sends until the transport is closed or there was no packet for a while.
func (s *sender) run() {
	for failures := 0; ; {
		select {
		case frame := <-s.queue:
			conn, err := s.t.dial(s.addr, ioTimeout, hello{kind: frameHelloPackets, from: s.t.advertise})
			if err == nil {
				s.send(conn, frame)
				failures = 0
				continue
			}
			select {
			case <-time.After(backoff.EqualJitter(backoff.Delay(minRedialDelay, maxRedialDelay, failures))):
			case <-s.t.ctx.Done():
				return
			}
			for len(s.queue) > 0 {
				<-s.queue // drop the packets that went stale during the delay
			}
			failures++
		case <-time.After(sendIdleTimeout):
			if s.remove() {
				return
			}
		case <-s.t.ctx.Done():
			return
		}
	}
}

// remove unregisters the sender unless a packet is queued, and reports whether it did.
func (s *sender) remove() bool {
	s.t.mu.Lock()
	defer s.t.mu.Unlock()
	if len(s.queue) > 0 {
		return false
	}
	delete(s.t.senders, s.addr)
	return true
}

// send sends the frame and all that are queued until the connection breaks or is idle.
func (s *sender) send(conn net.Conn, frame []byte) {
	var unacknowledged atomic.Bool // true while an acknowledgment is due, and the read deadline is set
	broken := make(chan struct{})
	go func() {
		defer close(broken)
		frames := wire.NewFrameReader(conn, wire.FrameHeaderBytes)
		for {
			if kind, _, err := frames.Next(); err != nil || kind != frameAck {
				return
			}
			_ = conn.SetReadDeadline(time.Time{})
			unacknowledged.Store(false)
		}
	}()
	defer func() {
		_ = conn.Close()
		<-broken
	}()
	idle := time.NewTimer(sendIdleTimeout)
	defer idle.Stop()
	for {
		if unacknowledged.CompareAndSwap(false, true) {
			_ = conn.SetReadDeadline(time.Now().Add(ackTimeout))
		}
		_ = conn.SetWriteDeadline(time.Now().Add(ioTimeout))
		if _, err := conn.Write(frame); err != nil {
			return
		}
		idle.Reset(sendIdleTimeout)
		select {
		case frame = <-s.queue:
		case <-idle.C:
			return
		case <-broken:
			return
		}
	}
}

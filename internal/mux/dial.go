package mux

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
)

// Dial opens a connection of the given kind to the node at addr, which is a host and port, or a Target. It returns once the node
// has accepted the connection, which requires that the node serves the kind. It gives up when ctx is done, or after ten seconds;
// neither affects a connection that is already open. The caller owns the connection and must close it.
//
// Errors wrap base.ErrUnavailable and, if the reason is known, one of the errors of this package. They wrap base.ErrInvalid
// instead if this node is misconfigured. After Close, the error is net.ErrClosed.
func (m *Mux) Dial(ctx context.Context, addr string, kind byte) (net.Conn, error) {
	if err := checkKind(kind); err != nil {
		return nil, err
	}
	m.mu.Lock()
	closed := m.mu.closed
	m.mu.Unlock()
	if closed {
		return nil, net.ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, m.limits.dialTimeout)
	defer cancel()
	node, addr := SplitTarget(addr)
	conn, err := m.dial(ctx, node, addr, kind)
	if errors.Is(err, errNoIntroduction) {
		conn, err = m.dial(ctx, "", addr, kind)
	}
	switch {
	case err == nil:
		return conn, nil
	case errors.Is(err, base.ErrInvalid):
		return nil, fmt.Errorf("dialling %s: %w", addr, err)
	default:
		return nil, fmt.Errorf("%w: dialling %s: %w", base.ErrUnavailable, addr, err)
	}
}

func (m *Mux) dial(ctx context.Context, node, addr string, kind byte) (net.Conn, error) {
	addr, ip, _ := strings.Cut(addr, ipSeparator)
	raw, err := m.connect(ctx, addr, ip)
	if err != nil {
		return nil, err
	}
	// The handshake is aborted when ctx is done, but only after explainStall has inspected the socket to find out why it stalled.
	handshake, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	stop := context.AfterFunc(ctx, func() {
		end(errors.Join(m.explainStall(ctx, raw), context.Cause(ctx)))
		_ = raw.SetDeadline(time.Unix(1, 0))
	})
	conn := raw
	if m.serverTLS != nil {
		conn, err = m.dialTLS(handshake, raw, addr)
	}
	if err == nil {
		err = m.sendHello(conn, node, kind)
	}
	if !stop() {
		<-handshake.Done()
		err = context.Cause(handshake)
	}
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("the peer closed the connection without responding (too many connections?): %w", err)
	}
	if err != nil {
		raw.Close()
		return nil, err
	}
	m.closeStalled(raw.RemoteAddr())
	m.track(conn, kind)
	return conn, nil
}

// connect opens a TCP connection to addr. If ip is not empty, it dials that IP address instead of looking up the host.
func (m *Mux) connect(ctx context.Context, addr, ip string) (conn net.Conn, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	ips := []string{ip}
	if ip == "" {
		if ips, err = m.names.resolve(ctx, host); err != nil {
			return nil, err
		}
	}
	if len(ips) == 1 {
		return m.dialer.DialContext(ctx, "tcp", net.JoinHostPort(ips[0], port))
	}
	return m.race(ctx, ips, port)
}

// headStart is how long a connection attempt may take before the next address is tried in parallel (RFC 8305).
const headStart = 300 * time.Millisecond

// race dials several IP addresses, staggered by headStart, and returns the first connection that succeeds. If all fail, it returns
// the most informative error.
func (m *Mux) race(ctx context.Context, ips []string, port string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	results, begun, ended := make(chan result), 0, 0
	defer func() {
		for cancel(); ended < begun; ended++ {
			if r := <-results; r.err == nil {
				_ = r.conn.Close()
			}
		}
	}()
	var failed error
	next := time.NewTimer(0)
	defer next.Stop()
	for {
		select {
		case r := <-results:
			ended++
			if r.err == nil {
				return r.conn, nil
			}
			if failed == nil || errorRank(r.err) > errorRank(failed) {
				failed = r.err
			}
			if ended == len(ips) {
				return nil, failed
			}
			next.Reset(0)
		case <-next.C:
			if begun == len(ips) {
				continue
			}
			addr := net.JoinHostPort(ips[begun], port)
			begun++
			go func() {
				conn, err := m.dialer.DialContext(ctx, "tcp", addr)
				results <- result{conn, err}
			}()
			next.Reset(headStart)
		}
	}
}

// errorRank ranks the errors from dialing the addresses of one host. The highest rank is reported. For example, if the host refuses
// connections at one address and this machine has no route to another, the refusal is what matters: no process is listening.
func errorRank(err error) int {
	switch {
	case errno.Is(err, syscall.ENETUNREACH, syscall.EADDRNOTAVAIL, syscall.EAFNOSUPPORT):
		return 0
	case errno.Is(err, syscall.ECONNREFUSED):
		return 1
	}
	return 2
}

// sendHello sends the hello, preceded by a request for the peer's node ID if node is not empty, and reads the answer. It reads the
// answer even if the write failed, because a peer that refuses the connection sends the reason before it closes.
func (m *Mux) sendHello(conn net.Conn, node string, kind byte) error {
	question, hello := newGreeting(kindName), newGreeting(kind)
	hellos := hello[:]
	if node != "" {
		hellos = append(question[:], hellos...)
	}
	_, failed := conn.Write(hellos)
	err := readAnswerOf(conn, node)
	if err == nil {
		return failed
	}
	return errors.Join(m.classify(err), failed)
}

// readAnswerOf reads the answer to a hello. If wanted is not empty, it first reads the peer's node ID and compares it with wanted.
func readAnswerOf(r io.Reader, wanted string) error {
	if wanted == "" {
		return readAnswer(r)
	}
	answered, err := readIntroduction(r)
	if err != nil {
		return err
	}
	return cmp.Or(CheckTarget(wanted, answered), readAnswer(r))
}

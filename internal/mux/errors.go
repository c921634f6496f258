package mux

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
)

// Reasons why two nodes cannot connect. Dial returns them wrapped together with base.ErrUnavailable, and the accepting side logs
// them.
var (
	// ErrTLSPeer means that the peer uses TLS and this node does not.
	ErrTLSPeer = errors.New("the peer uses TLS but this node does not; give both nodes certificates from the same CA")
	// ErrPlaintextPeer means that this node uses TLS and the peer does not.
	ErrPlaintextPeer = errors.New("the peer uses plaintext but this node uses TLS; give both nodes certificates from the same CA")
	// ErrUntrusted means that this node did not accept the peer's certificate.
	ErrUntrusted = errors.New("the certificate of the peer is not accepted")
	// ErrRejected means that the peer aborted the TLS handshake, usually because it did not accept this node's certificate.
	ErrRejected = errors.New("the peer rejected this node; check the peer's log for the reason")
	// ErrHandshake means that the TLS handshake failed for another reason, such as a peer without a certificate or without TLS 1.3.
	ErrHandshake = errors.New("TLS handshake failed")
	// ErrNotPeer means that the program at the other end is not a cache node.
	ErrNotPeer = errors.New("the peer is not a cache node")
	// ErrVersion means that the peer uses another version of the hello protocol.
	ErrVersion = errors.New("the peer uses a different protocol version")
	// ErrNotServed means that the peer does not serve this kind of connection, possibly because it is still starting.
	ErrNotServed = errors.New("the peer does not serve connections of this kind")
	// ErrOtherNode means that the peer is not the node that the Target specifies.
	ErrOtherNode = errors.New(base.WrongNodeMessage)
	// ErrBusy means that the limit on connections or handshakes was reached.
	ErrBusy = errors.New("too many connections")
	// ErrStalled means that TCP connected, but the handshake did not finish in time. The peer's process may be frozen.
	ErrStalled = errors.New("the handshake stalled after TCP had connected")
	// ErrLargePackets is ErrStalled with evidence that the network drops packets. A TLS handshake sends full-size packets, so this
	// points to an MTU problem.
	ErrLargePackets = fmt.Errorf("%w, because large packets are lost", ErrStalled)
)

// ErrKindServed is returned by Serve for a kind that is being served.
var ErrKindServed = errors.New("connections of this kind are already being served")

// classifyTLSError wraps the error of a handshake, or of the read after it, in one
// of the errors above.
func classifyTLSError(err error) error {
	var header tls.RecordHeaderError
	var cert *tls.CertificateVerificationError
	var op *net.OpError
	switch {
	case errors.As(err, &header) && greeting(header.RecordHeader).isGreeting():
		return ErrPlaintextPeer
	case errors.As(err, &header):
		return ErrNotPeer
	case errors.As(err, &cert):
		return fmt.Errorf("%w: %w", ErrUntrusted, err)
	case errors.As(err, &op) && op.Op == "remote error": // this is how crypto/tls marks an alert from the peer
		return fmt.Errorf("%w: %w", ErrRejected, err)
	case categoryOf(err) != nil || errors.Is(err, base.ErrInvalid):
		return err
	default:
		return fmt.Errorf("%w: %w", ErrHandshake, err)
	}
}

// errEnded is the category of connections that ended without a protocol error.
var errEnded = errors.New("the connection ended")

// errNotRunning is the expected form of ErrNotServed: this node is starting or stopping while its peers are running.
var errNotRunning = fmt.Errorf("%w now", ErrNotServed)

// categoryOf returns the error of this package that fault wraps, errEnded if the connection was closed or timed out, or nil.
func categoryOf(fault error) error {
	for _, target := range []error{
		ErrTLSPeer, ErrPlaintextPeer, ErrUntrusted, ErrRejected, ErrHandshake, ErrNotPeer, ErrVersion, errNotRunning, ErrNotServed, ErrOtherNode, ErrBusy,
	} {
		if errors.Is(fault, target) {
			return target
		}
	}
	for _, target := range []error{
		io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, os.ErrDeadlineExceeded, context.Canceled, context.DeadlineExceeded,
	} {
		if errors.Is(fault, target) {
			return errEnded
		}
	}
	if errno.Is(fault, syscall.ECONNRESET, syscall.EPIPE) {
		return errEnded
	}
	return nil
}

// logEvery is the minimum time between two logged errors of one category. An unauthenticated peer must be able neither to fill the
// log nor to crowd out refusals of other categories.
const logEvery = 10 * time.Second

// maxLogBytes is how much of an error message is logged. The message may quote a peer's certificate, which can be tens of kilobytes
// of text crafted to mislead a reader of the log.
const maxLogBytes = 300

// LogLimit limits how often errors of peers are logged. The zero value is ready for use.
type LogLimit struct {
	mu      sync.Mutex
	next    map[error]time.Time // by category: the earliest time at which to log again
	skipped map[error]int       // by category: errors suppressed since the last logged one
}

// Allow reports whether to log an error of a category now, and how many of the category were
// skipped before it.
func (l *LogLimit) Allow(category error, now time.Time) (skipped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == nil {
		l.next, l.skipped = map[error]time.Time{}, map[error]int{}
	}
	if now.Before(l.next[category]) {
		l.skipped[category]++
		return 0, false
	}
	skipped = l.skipped[category]
	l.next[category], l.skipped[category] = now.Add(logEvery), 0
	return skipped, true
}

// logRefusal logs why an incoming connection was refused.
func (m *Mux) logRefusal(peer net.Addr, fault error) {
	// Monitoring tools and peers probe whether the port is open, and may close or reset the connection at any point. That is not
	// a refusal.
	if errors.Is(fault, io.EOF) || errors.Is(fault, net.ErrClosed) || errno.Is(fault, syscall.ECONNRESET, syscall.EPIPE) {
		return
	}
	switch skipped, ok := m.logLimit.Allow(categoryOf(fault), time.Now()); {
	case !ok:
	case errors.Is(fault, errNotRunning):
		m.cfg.Logger.Info("deferred a peer connection while this node starts or stops", "peer", peer.String(), "skipped", skipped)
	default:
		text := fault.Error()
		m.cfg.Logger.Warn("a connection was refused", "peer", peer.String(), "error", text[:min(len(text), maxLogBytes)], "skipped", skipped)
	}
}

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

// What can be wrong between two nodes. Dial returns them, wrapped together with
// base.ErrUnavailable, and the accepting side logs them.
var (
	// ErrTLSPeer: the peer has TLS, this node has not.
	ErrTLSPeer = errors.New("the peer uses TLS but this node does not; give both nodes certificates from the same CA")
	// ErrPlaintextPeer: the peer has no TLS, this node has.
	ErrPlaintextPeer = errors.New("the peer uses plaintext but this node uses TLS; give both nodes certificates from the same CA")
	// ErrUntrusted: the certificate of the peer was not accepted here.
	ErrUntrusted = errors.New("the certificate of the peer is not accepted")
	// ErrRejected: the peer ended the TLS handshake, usually because it did not
	// accept the certificate of this node.
	ErrRejected = errors.New("the peer rejected this node; check the peer's log for the reason")
	// ErrHandshake: the TLS handshake failed for another reason, such as a peer
	// without a certificate or without TLS 1.3.
	ErrHandshake = errors.New("TLS handshake failed")
	// ErrNotPeer: what is at the other end is no node.
	ErrNotPeer = errors.New("the peer is not a cache node")
	// ErrVersion: the peer has another version of the greeting.
	ErrVersion = errors.New("the peer uses a different protocol version")
	// ErrNotServed: the peer does not serve the kind, perhaps not yet.
	ErrNotServed = errors.New("the peer does not serve connections of this kind")
	// ErrOtherNode: the peer is not the node of the Target.
	ErrOtherNode = errors.New(base.OfAnotherNode)
	// ErrBusy: there were too many connections.
	ErrBusy = errors.New("too many connections")
	// ErrStalled: TCP has connected, but the handshake did not end in time. The peer's process may be frozen.
	ErrStalled = errors.New("the handshake stalled after TCP had connected")
	// ErrLargePackets is ErrStalled with evidence that the network is at fault. TLS handshakes fill whole packets.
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
	case errors.As(err, &op) && op.Op == "remote error": // how crypto/tls marks what the peer said
		return fmt.Errorf("%w: %w", ErrRejected, err)
	case categoryOf(err) != nil || errors.Is(err, base.ErrInvalid):
		return err
	default:
		return fmt.Errorf("%w: %w", ErrHandshake, err)
	}
}

// errEnded is the category of connections that ended without a protocol error.
var errEnded = errors.New("the connection ended")

// errNotRunning is ErrNotServed at every start and stop of a node whose peers run.
var errNotRunning = fmt.Errorf("%w now", ErrNotServed)

// categoryOf returns which of the errors above err is, errEnded, or nil.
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

// logEvery is the least time between two logged errors of a category: an
// unauthenticated peer must neither fill the log nor hide other refusals in it.
const logEvery = 10 * time.Second

// maxLogBytes is how much of an error is logged. A certificate, which may have been
// made to be read in a log, can have tens of kilobytes.
const maxLogBytes = 300

// LogLimit limits how often errors of peers are logged. The zero value is ready for use.
type LogLimit struct {
	mu      sync.Mutex
	next    map[error]time.Time // by category
	skipped map[error]int       // since the last one of a category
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

// logRefusal logs why a connection that came in was refused.
func (m *Mux) logRefusal(peer net.Addr, fault error) {
	// Monitoring and peers test whether the port is open, and hang up at any point, also by a reset. That is no refusal.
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

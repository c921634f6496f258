package mux

import (
	"errors"
	"fmt"
	"io"

	"github.com/distributedcache/cache/internal/base"
)

// The kinds of connections. The numbers are sent over the wire, so they may be added to, but never changed or reused.
const (
	// KindMessages carries Raft messages, in one direction.
	KindMessages byte = 1
	// KindSnapshot carries one snapshot transfer, in one direction.
	KindSnapshot byte = 2
	// KindRPC is a reserved number that no node serves.
	KindRPC byte = 3
	// KindGossip carries the gossip of memberlist.
	KindGossip byte = 4
	// KindCalls carries requests between nodes.
	KindCalls byte = 5
	// kindName asks for the node's ID. A second hello follows, with the kind of the connection.
	kindName byte = 6

	maxKind = KindCalls
)

// A hello and its answer each consist of the magic, the version, and one byte that holds the kind or the answer code. The length and
// the position of the version are the same in every version, so that nodes of different versions recognize one another.
const (
	magic      = "dcr"
	version    = 1
	helloBytes = len(magic) + 2
)

// The answers to a hello.
const (
	answerOK        byte = 0 // the connection is handed to the service of its kind
	answerNotServed byte = 1 // there is no service for the kind
	answerVersion   byte = 2 // the version of the hello is not supported
	answerPlaintext byte = 3 // answer to a TLS handshake: this node does not use TLS
	answerTLS       byte = 4 // answer to a plaintext hello: this node requires TLS
)

// greeting is an encoded hello or answer.
type greeting [helloBytes]byte

func newGreeting(last byte) (g greeting) {
	copy(g[:], magic)
	g[helloBytes-2], g[helloBytes-1] = version, last
	return g
}

// isGreeting reports whether the bytes are a hello or an answer, in any version of this protocol.
func (g greeting) isGreeting() bool { return string(g[:len(magic)]) == magic }

// isTLS reports whether the bytes are the start of a TLS handshake. It checks the record type and the major version, which are the
// same in all versions of TLS.
func (g greeting) isTLS() bool { return g[0] == 22 && g[1] == 3 }

// decode returns the kind or the answer code. It does not check the range, because a newer node may know more values.
func (g greeting) decode() (byte, error) {
	switch {
	case g.isTLS():
		return 0, ErrTLSPeer
	case !g.isGreeting():
		return 0, ErrNotPeer
	case g[helloBytes-2] != version:
		return 0, fmt.Errorf("%w: it has version %d, this node version %d", ErrVersion, g[helloBytes-2], version)
	}
	return g[helloBytes-1], nil
}

// readHello reads the kind of a connection.
func readHello(r io.Reader) (kind byte, err error) {
	var g greeting
	if _, err := io.ReadFull(r, g[:]); err != nil {
		return 0, err
	}
	return g.decode()
}

// readAnswer reads the answer to a hello. It returns nil if the connection was accepted, and otherwise the reason for the refusal.
func readAnswer(r io.Reader) error {
	answer, err := readHello(r)
	if err != nil {
		return err
	}
	switch answer {
	case answerOK:
		return nil
	case answerNotServed:
		return ErrNotServed
	case answerVersion:
		return ErrVersion
	case answerPlaintext:
		return ErrPlaintextPeer
	case answerTLS:
		return ErrTLSPeer
	default:
		return fmt.Errorf("%w: unknown response %d", ErrVersion, answer)
	}
}

// answerTo returns the answer code for a refused hello. ok is false if nothing should be sent, so that a program that is not a node
// learns nothing about this port.
func answerTo(fault error) (answer byte, ok bool) {
	switch {
	case errors.Is(fault, ErrNotServed):
		return answerNotServed, true
	case errors.Is(fault, ErrVersion):
		return answerVersion, true
	case errors.Is(fault, ErrTLSPeer):
		return answerPlaintext, true
	case errors.Is(fault, ErrPlaintextPeer):
		return answerTLS, true
	}
	return 0, false
}

func checkKind(kind byte) error {
	if kind == 0 || kind > maxKind {
		return fmt.Errorf("%w: unknown connection kind %d", base.ErrInvalid, kind)
	}
	return nil
}

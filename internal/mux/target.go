package mux

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
)

// Target returns an address for Dial that succeeds only if the given node answers. A plain address may lead to another node, because
// addresses are reused, DNS records may be outdated, and one certificate may be valid for several hosts.
func Target(node, addr string) string { return node + "/" + addr }

// SplitTarget is the inverse of Target. The node is empty for a plain address.
func SplitTarget(target string) (node, addr string) {
	slash := strings.LastIndexByte(target, '/')
	return target[:max(slash, 0)], target[slash+1:]
}

// CheckTarget returns an error if wanted is not empty and differs from the ID of the node that answered.
func CheckTarget(wanted, answered string) error {
	switch {
	case wanted == "" || wanted == answered:
		return nil
	case answered == "": // the peer is still starting, and has no ID yet
		return ErrNotServed
	}
	return fmt.Errorf("%w: %q", ErrOtherNode, answered)
}

// Introduce implements Network.
func (m *Mux) Introduce(node string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.node = node
}

// introduction returns the answer to kindName: answerOK, the length of the node id in one byte, and the id.
func (m *Mux) introduction() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	ok, node := newGreeting(answerOK), m.mu.node[:min(len(m.mu.node), math.MaxUint8)] // valid ids are shorter
	return append(append(ok[:], byte(len(node))), node...)
}

// errNoIntroduction means that the peer runs an older version, which has refused the request for its ID and closed the connection.
var errNoIntroduction = fmt.Errorf("%w: it sent no valid handshake", ErrVersion)

// readIntroduction reads the answer to kindName, and nothing beyond it.
func readIntroduction(r io.Reader) (node string, err error) {
	if err := readAnswer(r); errors.Is(err, ErrNotServed) {
		return "", errNoIntroduction
	} else if err != nil {
		return "", err
	}
	var length [1]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return "", err
	}
	id := make([]byte, length[0])
	_, err = io.ReadFull(r, id)
	return string(id), err
}

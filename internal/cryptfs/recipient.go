package cryptfs

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/hpke"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
)

// Recipient is a node's key pair, with which other nodes can seal (encrypt) a data key so that the master key of that node opens
// it. The private key is wrapped, so nothing in a Recipient is secret.
type Recipient struct {
	Public  []byte `json:"public"`  // the public key
	Wrapped []byte `json:"wrapped"` // the private key, wrapped by the node's Provider
}

// SealedKey is a data key that was sealed for a Recipient, together with all that the node's master key needs to open it.
type SealedKey struct {
	Node    string `json:"node"`    // the node whose master key opens the data key
	Wrapped []byte `json:"wrapped"` // a copy of Recipient.Wrapped
	Sealed  []byte `json:"sealed"`  // the data key, sealed with HPKE (RFC 9180)
}

// keySealing is the HPKE info string. It keeps a sealed key from being opened in any other context.
const keySealing = "dcache sealed key v1"

// recipientKEM returns the algorithm of the key pairs of Recipients. Its private keys are KeyBytes long, so a Provider can wrap them.
func recipientKEM() hpke.KEM { return hpke.DHKEM(ecdh.P256()) }

// NewRecipient generates a key pair and wraps its private key with p. It returns nil if p turns encryption off.
func NewRecipient(ctx context.Context, p Provider) (*Recipient, error) {
	pair, err := recipientKEM().GenerateKey()
	if err != nil {
		return nil, err
	}
	private, err := pair.Bytes()
	if err != nil {
		return nil, err
	}
	wrapped, err := Wrap(ctx, p, private)
	if err != nil || wrapped == nil {
		return nil, err
	}
	return &Recipient{Public: pair.PublicKey().Bytes(), Wrapped: wrapped}, CheckWrapped(ctx, p, private, wrapped)
}

// Seal seals a data key for the master key of a node.
func (r *Recipient) Seal(node string, key []byte) (SealedKey, error) {
	if len(r.Wrapped) == 0 || len(r.Wrapped) > maxWrappedBytes {
		return SealedKey{}, fmt.Errorf("%w: node %q sent a wrapped key of %d bytes", base.ErrInvalid, node, len(r.Wrapped))
	}
	public, err := recipientKEM().NewPublicKey(r.Public)
	if err != nil {
		return SealedKey{}, fmt.Errorf("%w: node %q sent an invalid public key: %w", base.ErrInvalid, node, err)
	}
	sealed, err := hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(keySealing), key)
	return SealedKey{Node: node, Wrapped: r.Wrapped, Sealed: sealed}, err
}

// Open returns the data key. unwrap calls a Provider. If that provider has a different master key, Open returns its error.
func (s *SealedKey) Open(unwrap func(wrapped []byte) (key []byte, err error)) ([]byte, error) {
	if len(s.Wrapped) == 0 {
		return nil, fmt.Errorf("%w: there is no key for node %q", base.ErrCorrupt, s.Node)
	}
	private, err := unwrap(bytes.Clone(s.Wrapped))
	if err != nil {
		return nil, err
	}
	pair, err := recipientKEM().NewPrivateKey(private)
	var key []byte
	if err == nil {
		key, err = hpke.Open(pair, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(keySealing), s.Sealed)
	}
	if err == nil && len(key) != KeyBytes {
		err = errors.New("wrong key length")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: cannot decrypt the key sealed for node %q: %w", base.ErrCorrupt, s.Node, err)
	}
	return key, nil
}

// RandomKey returns a new data key.
func RandomKey() []byte {
	key := make([]byte, KeyBytes)
	_, _ = rand.Read(key) // never fails
	return key
}

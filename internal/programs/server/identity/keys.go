package identity

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// refreshInterval bounds how long a withdrawn key stays trusted, if the issuer is reachable.
	refreshInterval = time.Minute
	// retryInterval follows a failed fetch.
	retryInterval = 5 * time.Second
	// fetchPause is the least time between two fetches, however many tokens with unknown keys arrive.
	fetchPause = time.Second
	// refreshWait bounds how long such a token waits for a fetch.
	refreshWait = 4 * time.Second
)

// keySet is what an issuer has published.
type keySet struct {
	text    []byte
	keys    []jose.JSONWebKey
	skipped []string // why the other keys cannot be read
}

// keySource keeps the signing keys of an issuer current. While the issuer is down, its last keys stay in use.
type keySource struct {
	keys   atomic.Pointer[keySet] // nil until the first fetch has succeeded
	wanted chan struct{}          // asks for an early fetch
	stop   context.CancelFunc

	mu      sync.Mutex    // protects the fields below
	next    chan struct{} // closed at the end of the next fetch that begins
	failure error         // of the latest fetch
}

func newKeySource(stop context.CancelFunc) *keySource {
	return &keySource{wanted: make(chan struct{}, 1), stop: stop, next: make(chan struct{})}
}

func (s *keySource) current() *keySet { return s.keys.Load() }

func (s *keySource) state() (next <-chan struct{}, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next, s.failure
}

// refresh has the keys fetched again, and reports whether that succeeded in time. It does not wait for an issuer that is
// known to be down, because waiting clients would take up the server's connections.
func (s *keySource) refresh(ctx context.Context) bool {
	fetched, failure := s.state()
	select {
	case s.wanted <- struct{}{}:
	default:
	}
	if failure != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	select {
	case <-fetched:
		_, failure = s.state()
		return failure == nil
	case <-ctx.Done():
		return false
	}
}

// run fetches keys until ctx ends. It starts a new generation after each change.
func (s *keySource) run(ctx context.Context, fetch func(context.Context) (*keySet, error), generation *atomic.Uint64, log *slog.Logger) {
	for ctx.Err() == nil {
		s.mu.Lock()
		fetched := s.next
		s.next = make(chan struct{})
		s.mu.Unlock()

		keys, err := fetch(ctx)
		if old := s.current(); err == nil && (old == nil || !bytes.Equal(old.text, keys.text)) {
			s.keys.Store(keys)
			generation.Add(1)
			log.Info("loaded the signing keys of an OIDC issuer", "keys", len(keys.keys))
			if len(keys.skipped) > 0 {
				log.Warn("some keys of an OIDC issuer cannot be read; tokens signed with them are rejected", "reasons", keys.skipped)
			}
		}

		s.mu.Lock()
		failedBefore := s.failure != nil
		s.failure = err
		s.mu.Unlock()
		close(fetched)

		switch {
		case err == nil && failedBefore:
			log.Info("an OIDC issuer is reachable again")
		case err != nil && !failedBefore && ctx.Err() == nil:
			log.Error("cannot fetch the signing keys of an OIDC issuer; keeping the known ones", "error", err)
		}
		interval := refreshInterval
		if err != nil {
			interval = retryInterval
		}
		backoff.Sleep(ctx, fetchPause)
		backoff.SleepOrWake(ctx, interval-fetchPause, s.wanted)
	}
}

var errSignature = errors.New("the token is not signed with a current key of its issuer")

// signatureCheck is the oidc.KeySet for one verification. It keeps its result, because go-oidc passes on only an error's text.
type signatureCheck struct {
	keys    *keySet
	payload []byte
	failed  bool
}

// VerifySignature implements oidc.KeySet. go-oidc has already checked that the algorithm is allowed.
func (c *signatureCheck) VerifySignature(_ context.Context, token string) ([]byte, error) {
	var algorithms []jose.SignatureAlgorithm
	for _, name := range signatureAlgorithms() {
		algorithms = append(algorithms, jose.SignatureAlgorithm(name))
	}
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return nil, err
	}
	c.payload, err = c.keys.verify(signed)
	c.failed = err != nil
	return c.payload, err
}

// verify returns the payload if one of the keys has signed it. s may be nil.
func (s *keySet) verify(signed *jose.JSONWebSignature) ([]byte, error) {
	if s == nil {
		return nil, errSignature
	}
	header := signed.Signatures[0].Header
	for _, key := range s.keys {
		if header.KeyID != "" && key.KeyID != header.KeyID || key.Algorithm != "" && key.Algorithm != header.Algorithm {
			continue
		}
		if payload, err := signed.Verify(key.Key); err == nil {
			return payload, nil
		}
	}
	return nil, errSignature
}

package identity

import (
	"fmt"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
)

// verdict is the result of verifying a credential. It never changes once it is published.
type verdict struct {
	generation uint64
	name       string // empty unless the credential is genuine
	id         string // for the audit log
	roles      []string
	expires    time.Time
	err        error
	keyless    []*keySource // the sources that lack the signing key of a token
}

// credential is a token or a certificate with its latest verdict.
type credential struct {
	text       string // the token, or the certificate in DER
	generation *atomic.Uint64
	verify     func() verdict
	last       atomic.Pointer[verdict]
}

// verdict verifies the credential, unless nothing has changed since the last time.
func (c *credential) verdict() *verdict {
	generation := c.generation.Load() // before verifying, so that a concurrent change is noticed next time
	if last := c.last.Load(); last != nil && last.generation == generation {
		return last
	}
	next := c.verify()
	next.generation = generation
	c.last.Store(&next)
	return &next
}

// roles implements cache.Identity.Roles.
func (c *credential) roles() ([]string, error) {
	v := c.verdict()
	if v.err != nil {
		return nil, v.err
	}
	if !time.Now().Before(v.expires) {
		return nil, fmt.Errorf("the credential expired at %s", v.expires.UTC().Format(time.RFC3339))
	}
	return v.roles, nil
}

func (c *credential) identity(source string) cache.Identity {
	v := c.verdict()
	return cache.Identity{Name: v.name, Source: source, Credential: v.id, Roles: c.roles}
}

// rejected returns an identity that the cache refuses and audits.
func rejected(source string, why error) cache.Identity {
	return cache.Identity{Source: source, Roles: func() ([]string, error) { return nil, why }}
}

// maxCredentials bounds a cache of credentials. With tokens of the usual size it takes about 12 MiB.
const maxCredentials = 8192

// credentials caches those that were accepted, so strangers cannot displace any. Its keys are hashes with a secret seed:
// texts are compared only if all 64 bits match, so the duration of a lookup reveals nothing about a cached token.
type credentials struct {
	seed maphash.Seed

	mu     sync.RWMutex
	byHash map[uint64]*credential
}

func newCredentials() *credentials {
	return &credentials{seed: maphash.MakeSeed(), byHash: map[uint64]*credential{}}
}

// find returns the credential with this text, or nil.
func (all *credentials) find(text string) *credential {
	hash := maphash.String(all.seed, text)
	all.mu.RLock()
	defer all.mu.RUnlock()
	if c := all.byHash[hash]; c != nil && c.text == text {
		return c
	}
	return nil
}

// keep caches a credential if it is valid. A full cache drops an arbitrary one, whose sessions are unaffected.
func (all *credentials) keep(c *credential) {
	if _, err := c.roles(); err != nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for hash := range all.byHash {
		if len(all.byHash) < maxCredentials {
			break
		}
		delete(all.byHash, hash)
	}
	all.byHash[maphash.String(all.seed, c.text)] = c
}

package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/node"
)

// Identity is a caller whose credential your service verifies, such as a client
// certificate or a token of an identity provider. Unlike a [Principal], it can
// expire or change its roles while a session uses it.
type Identity struct {
	// Name is the principal. It may be empty if Roles rejects the credential.
	Name string
	// Source is the origin of the calls, such as an address, for the audit log.
	Source string
	// Credential identifies the credential in the token field of the audit log,
	// for example by its serial number. It must not be a secret.
	Credential string
	// Roles returns the current roles, or an error if the credential is not valid.
	// It is called for every permission check, from any goroutine, so it must be
	// fast and must not block or call the cache. A slice must not be modified
	// after it has been returned.
	//
	// The error is reported as [ErrUnauthenticated], unless it wraps
	// [ErrUnavailable].
	Roles func() ([]string, error)
}

// AsIdentity returns a session for id. If id.Roles fails, AsIdentity records the
// reason in the audit log and returns the error. A later failure ends the
// session's scans and watches, as the expiry of a token does.
//
// While one of the roles does not exist, all calls of the session fail with
// [ErrPermission], because that role might have denied them.
func (c *Cache) AsIdentity(ctx context.Context, id Identity) (*Session, error) {
	if ctx == nil {
		return nil, refused("as", Key{}, errNilContext())
	}
	if id.Roles == nil {
		return nil, refused("as", Key{}, invalidf("Identity.Roles is nil; use AsPrincipal for fixed roles"))
	}
	n, err := c.node.AsIdentity(ctx, Principal{Name: id.Name, Source: id.Source}, node.Credential{ID: id.Credential, Roles: id.Roles})
	if err != nil {
		return nil, err
	}
	return newSession(n), nil
}

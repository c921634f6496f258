package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
)

// Credential is a proof of identity that the application verifies.
type Credential struct {
	ID    string                   // for the audit log
	Roles func() ([]string, error) // the current roles, or why the credential is not valid
}

// roles calls Roles, and wraps its error in ErrUnauthenticated unless it already matches that or ErrUnavailable.
func (c *Credential) roles() ([]string, error) {
	roles, err := c.Roles()
	if err != nil && !errors.Is(err, base.ErrUnavailable) && !errors.Is(err, base.ErrUnauthenticated) {
		err = fmt.Errorf("%w: %w", base.ErrUnauthenticated, err)
	}
	return roles, err
}

// AsIdentity returns a handle with the permissions of a credential's roles. Every call on the handle asks the credential for them again.
func (n *Node) AsIdentity(ctx context.Context, p access.Principal, credential Credential) (*Node, error) {
	s := n.withSession(p, nil)
	s.who.credential = credential
	_, err := n.policy(ctx)
	if err == nil {
		_, err = credential.roles()
	}
	if err == nil {
		err = checkName(p.Name)
	}
	if err == nil {
		return s, nil
	}
	if p.Name == process {
		p.Name = ""
	}
	s.who.principal.Name = cmp.Or(p.Name, unknownCaller)
	return nil, s.done(ctx, &call{name: opAs, about: err.Error()}, n.fail(opAs, base.Key{}, -1, err))
}

// credentialGrant is grant for a session with a credential.
func (s *session) credentialGrant(policy *access.Policy) (*access.Grant, error) {
	roles, err := s.credential.roles()
	if err != nil {
		return nil, err
	}
	if at := s.last.Load(); at != nil && at.policy == policy && slices.Equal(at.roles, roles) {
		return at.grant, nil
	}
	for _, name := range roles {
		if !policy.HasRole(name) {
			return nil, fmt.Errorf("%w: %q has the role %q, which does not exist; create it", base.ErrPermission, s.principal.Name, name)
		}
	}
	grant := policy.Grant(roles)
	s.last.Store(&cachedGrant{policy: policy, grant: grant, roles: roles})
	return grant, nil
}

package cache

import (
	"context"
	"time"
)

// PutRole creates a role, or replaces the role with the same name. It returns
// [ErrInvalid] for an invalid role and [ErrTooLarge] if there are too many roles.
//
// When PutRole returns, the role is in effect on every node that responded within a
// second. Within 10 seconds, every other node either has the change or rejects
// sessions.
func (a *Admin) PutRole(ctx context.Context, r Role) error { return a.node.PutRole(ctx, r) }

// AddRules is like [Admin.PutRole], but merges the rules of r into the role's
// existing rules. Concurrent calls do not lose each other's rules. The audit log
// records it as a putrole with the complete rule set.
func (a *Admin) AddRules(ctx context.Context, r Role) error { return a.node.AddRules(ctx, r) }

// DeleteRole deletes a role. It returns [ErrInvalid] if a token still uses the
// role, and [ErrNotFound] if the role does not exist.
func (a *Admin) DeleteRole(ctx context.Context, name string) error {
	return a.node.DeleteRole(ctx, name)
}

// Roles returns all roles, sorted by name.
func (a *Admin) Roles(ctx context.Context) ([]Role, error) { return a.node.Roles(ctx) }

// CreateToken creates a token with up to 16 roles for a subject, such as a service.
// The token expires after ttl, which may be at most 90 days; 0 means 24 hours. The
// subject authenticates by passing the secret to [Cache.As]. The secret is not
// stored and cannot be retrieved later.
//
// To rotate a token, create a new one, switch the subject over, and revoke the old
// one. Tokens are intended for services rather than end users: a cache holds at
// most 4,096.
func (a *Admin) CreateToken(ctx context.Context, subject string, roles []string, ttl time.Duration) (secret string, t Token, err error) {
	return a.node.CreateToken(ctx, subject, roles, ttl)
}

// RevokeToken revokes a token and every session created from it. It returns
// [ErrNotFound] if there is no token with that ID.
//
// When RevokeToken returns, the revocation is in effect on every node that
// responded within a second. Within 10 seconds, every other node either has the
// change or rejects sessions.
func (a *Admin) RevokeToken(ctx context.Context, id string) error { return a.node.RevokeToken(ctx, id) }

// Tokens returns all tokens, sorted by subject and then by age. The list may
// include expired tokens, which are purged when new ones are created.
func (a *Admin) Tokens(ctx context.Context) ([]Token, error) { return a.node.Tokens(ctx) }

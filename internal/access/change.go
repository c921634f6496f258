package access

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// A Policy is immutable, so the methods in this file do not change it. They return the writes that make the change to the stored
// records, or no writes if nothing has to change.

// PutRole adds a role, or replaces the role with the same name. The error wraps base.ErrInvalid if the role is not valid, and
// base.ErrTooLarge if it would exceed MaxRoles or MaxPolicyBytes.
func (p *Policy) PutRole(r Role) ([]base.Write, error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(r.Rules, func(rule Rule) bool { return rule.encodesLaterRight() }) {
		return nil, invalidf("a rule of role %q matches no keys; remove it", r.Name)
	}
	have := p.roles[r.Name]
	if have == nil && len(p.roles) == MaxRoles {
		return nil, fmt.Errorf("%w: the limit of %d roles is reached; delete one first", base.ErrTooLarge, MaxRoles)
	}
	key, value, old := base.K(RolePrimary, r.Name), encodeRole(&r), 0
	if have != nil {
		before := encodeRole(&have.Role)
		if bytes.Equal(before, value) {
			return nil, nil
		}
		old = sizeOf(key, before)
	}
	return p.put(key, value, old)
}

// MergeWithExisting returns the existing role with r's name, with those rules of r appended that it does not have yet. If no such role
// exists, it returns r.
func (p *Policy) MergeWithExisting(r Role) Role {
	have := p.roles[r.Name]
	if have == nil {
		return r
	}
	merged := Role{Name: r.Name, Rules: slices.Clone(have.Rules)}
	for _, rule := range r.Rules {
		// Test for inclusion, not equality: decoding may have merged a stored rule with the next one (see loadedRules).
		includes := func(own Rule) bool {
			return own.Range == rule.Range && rule.Allow&^own.Allow == 0 && rule.Deny&^own.Deny == 0
		}
		if !slices.ContainsFunc(merged.Rules, includes) {
			merged.Rules = append(merged.Rules, rule)
		}
	}
	return merged
}

// put returns the write of a record, unless it would exceed MaxPolicyBytes. old is the size of the records that it replaces.
func (p *Policy) put(key base.Key, value []byte, old int) ([]base.Write, error) {
	if size := sizeOf(key, value); size > old && p.bytes-old+size > MaxPolicyBytes {
		return nil, fmt.Errorf("%w: roles and tokens would exceed %d bytes in total", base.ErrTooLarge, MaxPolicyBytes)
	}
	return []base.Write{{Kind: base.WritePut, Key: key, Value: value}}, nil
}

func remove(primary, name string) base.Write {
	return base.Write{Kind: base.WriteDelete, Key: base.K(primary, name)}
}

// DeleteRole removes a role. The error wraps base.ErrNotFound if the role does not exist, and base.ErrInvalid if an unexpired token
// uses it.
func (p *Policy) DeleteRole(name string, now time.Time) ([]base.Write, error) {
	if p.roles[name] == nil {
		return nil, fmt.Errorf("%w: role %q does not exist", base.ErrNotFound, name)
	}
	for _, t := range p.tokens {
		if now.Before(t.Expires) && slices.Contains(t.Roles, name) {
			return nil, invalidf("token %s of %q uses the role %q; revoke it first", t.ID, t.Subject, name)
		}
	}
	return []base.Write{remove(RolePrimary, name)}, nil
}

// NewToken is a token that is about to be added.
type NewToken struct {
	Token
	Secret string
}

// MakeToken returns a new token for a subject. The error wraps base.ErrInvalid.
func MakeToken(subject string, roles []string, ttl time.Duration, now time.Time) (*NewToken, error) {
	if ttl == 0 {
		ttl = DefaultTTL
	}
	if err := checkName("the subject of a token", subject); err != nil {
		return nil, err
	}
	roles = slices.Clone(roles)
	slices.Sort(roles)
	roles = slices.Compact(roles)
	switch {
	case ttl < time.Second || ttl > MaxTTL:
		return nil, invalidf("a token's lifetime must be from 1s to %v, not %v", MaxTTL, ttl)
	case len(roles) == 0:
		return nil, invalidf("a token needs at least one role")
	case len(roles) > MaxTokenRoles:
		return nil, invalidf("a token can have at most %d roles, not %d", MaxTokenRoles, len(roles))
	}
	created := base.VersionAt(now).Time()
	secret, id := newToken()
	return &NewToken{Secret: secret, Token: Token{
		ID: id, Subject: subject, Roles: roles, Created: created, Expires: created.Add(ttl),
	}}, nil
}

// AddToken adds a token, and removes up to maxSwept expired tokens. The error wraps base.ErrInvalid if one of the token's roles does
// not exist, and base.ErrTooLarge if it would exceed MaxTokens or MaxPolicyBytes.
func (p *Policy) AddToken(t *NewToken, now time.Time) ([]base.Write, error) {
	if p.tokens[t.ID] != nil {
		return nil, nil // an earlier attempt has already added it
	}
	for _, name := range t.Roles {
		if p.roles[name] == nil {
			return nil, invalidf("role %q does not exist", name)
		}
	}
	var swept []base.Write
	room, passed := 0, p.confirmedTime(now)
	for id, old := range p.tokens {
		if !passed.Before(old.Expires) && len(swept) < maxSwept {
			swept = append(swept, remove(TokenPrimary, id))
			room += sizeOf(base.K(TokenPrimary, id), encodeToken(old))
		}
	}
	if len(p.tokens) == MaxTokens && len(swept) == 0 {
		return nil, fmt.Errorf("%w: the limit of %d tokens is reached; revoke some first", base.ErrTooLarge, MaxTokens)
	}
	writes, err := p.put(base.K(TokenPrimary, t.ID), encodeToken(&tokenRecord{Token: t.Token, hash: sha256.Sum256([]byte(t.Secret))}), room)
	if err != nil {
		return nil, err
	}
	return append(writes, swept...), nil
}

// confirmedTime returns a time that has certainly passed, so that tokens that expired by then can be removed. A removal is permanent,
// and the clock may be ahead for a moment. So it returns the latest creation time of a token that is not after now, which is a second
// reading of a clock. Only if the policy is more than half full does it trust now.
func (p *Policy) confirmedTime(now time.Time) (passed time.Time) {
	if len(p.tokens) > MaxTokens/2 || p.bytes > MaxPolicyBytes/2 {
		return now
	}
	for _, t := range p.tokens {
		if t.Created.After(passed) && !t.Created.After(now) {
			passed = t.Created
		}
	}
	return passed
}

// RenewToken makes a token expire ttl after now, but no later than MaxTTL after its creation. It never shortens the lifetime. It
// returns the renewed token. The error wraps base.ErrInvalid for an invalid ttl, and base.ErrUnauthenticated for an unknown or
// expired token.
func (p *Policy) RenewToken(id string, ttl time.Duration, now time.Time) (Token, []base.Write, error) {
	if ttl == 0 {
		ttl = DefaultTTL
	}
	have := p.tokens[id]
	switch {
	case ttl < time.Second || ttl > MaxTTL:
		return Token{}, nil, invalidf("a token's lifetime must be from 1s to %v, not %v", MaxTTL, ttl)
	case have == nil || !now.Before(have.Expires):
		return Token{}, nil, fmt.Errorf("%w: the token is not valid", base.ErrUnauthenticated)
	}
	next := *have
	next.Expires = base.VersionAt(now.Add(ttl)).Time()
	if last := have.Created.Add(MaxTTL); next.Expires.After(last) {
		next.Expires = last
	}
	if !next.Expires.After(have.Expires) {
		return have.cloneToken(), nil, nil
	}
	writes, err := p.put(base.K(TokenPrimary, id), encodeToken(&next), sizeOf(base.K(TokenPrimary, id), encodeToken(have)))
	return next.cloneToken(), writes, err
}

// maxSwept is how many expired tokens are removed with each new token. Since it is more than one, expired tokens do not accumulate.
const maxSwept = 64

// RevokeToken removes a token. The error wraps base.ErrNotFound if no token has this ID, so that a caller with a mistyped ID does
// not believe that the token was revoked.
func (p *Policy) RevokeToken(id string) ([]base.Write, error) {
	if p.tokens[id] == nil {
		return nil, fmt.Errorf("%w: token %q does not exist", base.ErrNotFound, id)
	}
	return []base.Write{remove(TokenPrimary, id)}, nil
}

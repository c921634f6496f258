package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
)

// PutRole adds or replaces a role.
func (n *Node) PutRole(ctx context.Context, r access.Role) error {
	c := call{name: "putrole", about: r.Name, grants: func() string { return n.grants(r.Rules) }}
	return n.managePolicy(ctx, c, func(p *access.Policy) ([]base.Write, error) { return p.PutRole(r) })
}

// AddRules creates a role. If a role with that name exists, AddRules adds the rules that it lacks.
func (n *Node) AddRules(ctx context.Context, r access.Role) error {
	whole := r
	c := call{name: "putrole", about: r.Name, grants: func() string { return n.grants(whole.Rules) }}
	return n.managePolicy(ctx, c, func(p *access.Policy) ([]base.Write, error) {
		whole = p.MergeWithExisting(r)
		return p.PutRole(whole)
	})
}

// DeleteRole removes a role that no token has.
func (n *Node) DeleteRole(ctx context.Context, name string) error {
	return n.managePolicy(ctx, call{name: "deleterole", about: name}, idempotentRemoval(func(p *access.Policy) ([]base.Write, error) {
		return p.DeleteRole(name, n.host.Wall())
	}))
}

// CreateToken creates a token and returns its secret, which is not stored.
func (n *Node) CreateToken(ctx context.Context, subject string, roles []string, ttl time.Duration) (string, access.Token, error) {
	made, err := access.MakeToken(subject, roles, ttl, n.host.Wall())
	if subject == process {
		err = errProcess
	}
	c := call{name: "createtoken", about: subject}
	if made != nil {
		c.grants = func() string {
			return fmt.Sprintf("token %s with the roles %s until %s", made.ID, strings.Join(made.Roles, ", "), made.Expires.UTC().Format(time.RFC3339))
		}
	}
	err = n.managePolicy(ctx, c, func(p *access.Policy) ([]base.Write, error) {
		if err != nil {
			return nil, err
		}
		return p.AddToken(made, n.host.Wall())
	})
	if err != nil {
		return "", access.Token{}, err
	}
	return made.Secret, made.Token, nil
}

// RenewToken extends the lifetime of the caller's token.
func (n *Node) RenewToken(ctx context.Context, ttl time.Duration) (renewed access.Token, err error) {
	c := call{name: "renewtoken"}
	c.grants = func() string { return "until " + renewed.Expires.UTC().Format(time.RFC3339) }
	err = n.managePolicy(ctx, c, func(p *access.Policy) (writes []base.Write, err error) {
		if n.who == nil || n.who.token == nil {
			return nil, fmt.Errorf("%w: only a session created from a token can renew it", base.ErrInvalid)
		}
		renewed, writes, err = p.RenewToken(n.who.token.ID, ttl, n.host.Wall())
		return writes, err
	})
	if err != nil {
		return access.Token{}, err
	}
	return renewed, nil
}

// RevokeToken revokes a token, which invalidates all sessions that use it.
func (n *Node) RevokeToken(ctx context.Context, id string) error {
	id = access.WithoutSecret(id) // the ID appears in the audit log and the event log
	return n.managePolicy(ctx, call{name: "revoketoken", about: id}, idempotentRemoval(func(p *access.Policy) ([]base.Write, error) { return p.RevokeToken(id) }))
}

// idempotentRemoval makes the removal fn safe to run again after an attempt with an unknown outcome. If an earlier run found the role or token and
// a later run does not, the removal counts as successful.
func idempotentRemoval(fn func(*access.Policy) ([]base.Write, error)) func(*access.Policy) ([]base.Write, error) {
	tried := false
	return func(p *access.Policy) ([]base.Write, error) {
		writes, err := fn(p)
		if tried && errors.Is(err, base.ErrNotFound) {
			return nil, nil
		}
		tried = tried || err == nil
		return writes, err
	}
}

// grants describes what rules allow and deny, with the ranges formatted as the audit log shows them.
func (n *Node) grants(rules []access.Rule) string {
	var all []string
	for _, r := range rules {
		text := n.audit.Range(r.Range) + ":"
		if r.Allow != 0 {
			text += " " + r.Allow.String()
		}
		if r.Deny != 0 {
			text += " not " + r.Deny.String()
		}
		all = append(all, text)
	}
	return strings.Join(all, "; ")
}

// managePolicy runs an administrative call that changes roles or tokens. It checks the caller's permission a second time, against the
// exact policy that fn changes, because another call may have revoked the permission while this call waited.
func (n *Node) managePolicy(ctx context.Context, c call, fn func(*access.Policy) ([]base.Write, error)) error {
	changesRoles := false
	guarded := func(p *access.Policy) ([]base.Write, error) {
		writes, err := fn(p)
		if err == nil && len(writes) == 0 {
			return nil, nil // skip the check: an earlier attempt of this call may have revoked the caller's own permission
		}
		if refusal := n.withPolicy(p).mayManage(c.name); refusal != nil {
			return nil, refusal
		}
		if err == nil {
			err = n.site.AdmitPolicy(ctx, p, writes)
		}
		changesRoles = slices.ContainsFunc(writes, func(w base.Write) bool { return w.Key.Primary == access.RolePrimary })
		return writes, err
	}
	return n.manage(ctx, c, -1, n.begin, func() error {
		err := n.site.ChangePolicy(ctx, func() error { return n.rules.ChangePolicy(ctx, guarded) })
		if err == nil && changesRoles {
			n.policyChanged(ctx)
		}
		return err
	})
}

// withPolicy returns a handle for the same caller whose permissions come from the fixed policy p.
func (n *Node) withPolicy(p *access.Policy) *Node {
	if n.who == nil {
		return n
	}
	who := n.who.clone()
	who.rules = fixedPolicy(p)
	return &Node{core: n.core, who: who}
}

// Roles returns all roles, ordered by name.
func (n *Node) Roles(ctx context.Context) ([]access.Role, error) {
	return inspectPolicy(ctx, n, "roles", (*access.Policy).Roles)
}

// Tokens returns all tokens, ordered by subject.
func (n *Node) Tokens(ctx context.Context) ([]access.Token, error) {
	return inspectPolicy(ctx, n, "tokens", (*access.Policy).Tokens)
}

func inspectPolicy[T any](ctx context.Context, n *Node, op string, list func(*access.Policy) []T) ([]T, error) {
	return inspect(ctx, n, op, func() ([]T, error) {
		p, err := n.rules.AwaitPolicy(ctx)
		if err != nil {
			return nil, err
		}
		return list(p), nil
	})
}

package access

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/distributedcache/cache/internal/base"
)

// The primaries of the keys under which roles and tokens are stored. The secondary is the role's name or the token's ID.
const (
	RolePrimary  = "role"
	TokenPrimary = "token"
)

// role is a Role with its compiled Grant.
type role struct {
	Role
	index int // the position among the roles of the Policy, ordered by name
	grant *Grant
}

// roleSet is a bit set of roles, by role.index.
type roleSet [MaxRoles / 64]uint64

// Policy holds all roles and tokens at one moment. It is immutable.
type Policy struct {
	roles  map[string]*role
	tokens map[string]*tokenRecord
	bytes  int // the total size of all records

	mu     sync.RWMutex
	grants map[roleSet]*Grant // caches the Grants that combine several roles; at most maxGrants
}

// maxGrants bounds the cached combinations of roles. Most deployments use a few, and one that maps groups of people to roles uses
// some hundreds.
const maxGrants = 1024

// New builds a Policy from the stored records of roles and tokens. The error wraps base.ErrCorrupt, or base.ErrInvalid if a newer
// release wrote a record.
func New(items []base.Item) (*Policy, error) {
	p := &Policy{roles: map[string]*role{}, tokens: map[string]*tokenRecord{}, grants: map[roleSet]*Grant{}}
	for i := range items {
		if err := p.addRecord(&items[i]); err != nil {
			return nil, err
		}
	}
	for i, name := range slices.Sorted(maps.Keys(p.roles)) {
		p.roles[name].index = i
	}
	for _, t := range p.tokens {
		t.grant = sync.OnceValue(func() *Grant { return p.Grant(t.Roles) })
	}
	return p, nil
}

func (p *Policy) addRecord(item *base.Item) error {
	p.bytes += sizeOf(item.Key, item.Value)
	name := item.Key.Secondary
	switch item.Key.Primary {
	case RolePrimary:
		r, err := decodeRole(item.Value)
		if err == nil && (r.Name != name || p.roles[name] != nil || len(p.roles) == MaxRoles) {
			err = corruptf("role %q is misplaced, duplicated or over the limit", name)
		}
		p.roles[name] = &role{Role: r, grant: grantOfRole(r.Rules)}
		return err
	case TokenPrimary:
		t, err := decodeToken(item.Value)
		if err == nil && (t.ID != name || p.tokens[name] != nil || len(p.tokens) == MaxTokens) {
			err = corruptf("token %q is misplaced, duplicated or over the limit", name)
		}
		t.written = item.Version.Time()
		p.tokens[name] = &t
		return err
	}
	return nil
}

func sizeOf(key base.Key, value []byte) int { return key.Bytes() + len(value) }

// Grant returns what the named roles allow together. Roles that do not exist are ignored.
func (p *Policy) Grant(names []string) *Grant {
	var set roleSet
	var one *role
	several := false
	for _, name := range names {
		if r := p.roles[name]; r != nil {
			several = several || (one != nil && one != r)
			one = r
			set[r.index/64] |= 1 << (r.index % 64)
		}
	}
	switch {
	case one == nil:
		return emptyGrant()
	case !several:
		return one.grant
	}
	p.mu.RLock()
	g := p.grants[set]
	p.mu.RUnlock()
	if g != nil {
		return g
	}
	var all, derived []*Grant
	for _, r := range p.roles {
		if set[r.index/64]&(1<<(r.index%64)) != 0 {
			all = append(all, r.grant)
			derived = append(derived, r.grant.derived)
		}
	}
	g = union(all)
	g.derived = union(derived)
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.grants) == maxGrants {
		clear(p.grants)
	}
	p.grants[set] = g
	return g
}

// HasRole reports whether a role exists.
func (p *Policy) HasRole(name string) bool { return p.roles[name] != nil }

// Roles returns all roles, ordered by name. They belong to the caller.
func (p *Policy) Roles() []Role {
	roles := make([]Role, 0, len(p.roles))
	for _, r := range p.roles {
		roles = append(roles, Role{Name: r.Name, Rules: slices.Clone(r.Rules)})
	}
	slices.SortFunc(roles, func(a, b Role) int { return cmp.Compare(a.Name, b.Name) })
	return roles
}

// Tokens returns all tokens, ordered by subject and then by age. They belong to the caller.
func (p *Policy) Tokens() []Token {
	tokens := make([]Token, 0, len(p.tokens))
	for _, t := range p.tokens {
		tokens = append(tokens, t.cloneToken())
	}
	slices.SortFunc(tokens, func(a, b Token) int {
		return cmp.Or(cmp.Compare(a.Subject, b.Subject), a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
	return tokens
}

func (r *tokenRecord) cloneToken() Token {
	t := r.Token
	t.Roles = slices.Clone(t.Roles)
	return t
}

// RoleItems returns the records of all roles, for a backup.
func (p *Policy) RoleItems() []base.Item {
	var items []base.Item
	for _, name := range slices.Sorted(maps.Keys(p.roles)) {
		items = append(items, base.Item{Key: base.K(RolePrimary, name), Value: encodeRole(&p.roles[name].Role), Version: 1})
	}
	return items
}

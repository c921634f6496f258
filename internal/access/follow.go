package access

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Items returns the records of all roles and tokens, in key order. A token's record has only the hash of its secret.
func (p *Policy) Items() []base.Item {
	items := p.RoleItems()
	for _, id := range slices.Sorted(maps.Keys(p.tokens)) {
		t := p.tokens[id]
		items = append(items, base.Item{Key: base.K(TokenPrimary, id), Value: encodeToken(t), Version: max(1, base.VersionAt(t.written))})
	}
	return items
}

// Has reports whether there is a role or token with the key.
func (p *Policy) Has(key base.Key) bool {
	if key.Primary == RolePrimary {
		return p.roles[key.Secondary] != nil
	}
	return p.tokens[key.Secondary] != nil
}

// Follow returns the writes that make p, the policy of a standby, equal to the policy of its primary site. There are three
// exceptions. It keeps the records in local, which were created on the standby, the roles of the unexpired tokens among them, and
// the later expiry of a token that was renewed on the standby.
func (p *Policy) Follow(primary *Policy, local []base.Key, now time.Time) (writes []base.Write, _ error) {
	kept := slices.Clone(local)
	for _, key := range local {
		if t := p.tokens[key.Secondary]; key.Primary == TokenPrimary && t != nil && now.Before(t.Expires) {
			for _, name := range t.Roles {
				kept = append(kept, base.K(RolePrimary, name))
			}
		}
	}
	have := map[base.Key][]byte{}
	counts := map[string]int{RolePrimary: len(primary.roles), TokenPrimary: len(primary.tokens)}
	for _, item := range p.Items() {
		switch {
		case primary.Has(item.Key):
			have[item.Key] = item.Value
		case slices.Contains(kept, item.Key):
			counts[item.Key.Primary]++
		default:
			writes = append(writes, remove(item.Key.Primary, item.Key.Secondary))
		}
	}
	if counts[RolePrimary] > MaxRoles || counts[TokenPrimary] > MaxTokens {
		return nil, fmt.Errorf("%w: both sites together have more than %d roles or %d tokens; remove some", base.ErrTooLarge, MaxRoles, MaxTokens)
	}
	for _, item := range primary.Items() {
		own := p.tokens[item.Key.Secondary]
		renewed := item.Key.Primary == TokenPrimary && own != nil && own.Expires.After(primary.tokens[own.ID].Expires)
		if !renewed && !bytes.Equal(have[item.Key], item.Value) {
			writes = append(writes, base.Write{Kind: base.WritePut, Key: item.Key, Value: item.Value})
		}
	}
	return writes, nil
}

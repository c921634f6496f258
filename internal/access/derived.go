package access

import "github.com/distributedcache/cache/internal/base"

// Derived selects the derived keys: internal keys that hold information about other keys, namely the leases of loaders and the records
// of servers. A rule whose range merely spans derived keys, such as ["A", "b"), gives no access to them. Access to such a range is not
// refused because of them either: a scan of the range skips the derived keys that the caller may not read.
const Derived = base.LoaderKeys | base.ServerKeys

// grantOfRole compiles the rules of a role, with their consequences for derived keys.
func grantOfRole(rules []Rule) *Grant {
	g := grantOf(withLeases(rules))
	g.derived = grantOf(derivedRules(rules))
	return g
}

// derivedRules returns the rules of Grant.derived. They allow all ordinary keys, the lease of each key that rules allow, and the
// records of servers if a rule covers the whole cache or those records alone. A denial on a key extends to its lease, and to all
// records of servers.
func derivedRules(rules []Rule) (derived []Rule) {
	for _, ordinary := range Derived.Split(base.All()) {
		derived = append(derived, Rule{Range: ordinary, Allow: allRights})
	}
	var denied Access // the permissions that are denied on at least one key
	for _, r := range rules {
		if r.Range == base.All() || base.ServerKeys.NamedBy(r.Range) {
			derived = append(derived, Rule{Range: r.Range, Allow: r.Allow})
		}
		derived = append(derived,
			Rule{Range: base.LeaseRange(r.Range), Allow: r.Allow},
			Rule{Range: base.LeaseRange(widenForLeases(r.Range)), Deny: r.Deny &^ cacheWideRights},
		)
		denied |= r.Deny &^ cacheWideRights
	}
	for records := range base.ServerKeys.Ranges() {
		derived = append(derived, Rule{Range: records, Deny: denied})
	}
	return derived
}

// withholds reports whether key is a derived key on which a permission is missing.
func (g *Grant) withholds(key base.Key, need Access) bool {
	return g.derived != nil && Derived.Has(key) && !g.derived.Key(key, need)
}

// withholdsRange is like withholds, for a range that has only derived keys. A read of several primaries is not refused, because the
// scan skips the hidden keys instead (see Hides).
func (g *Grant) withholdsRange(r base.Range, need Access) bool {
	if g.derived == nil || !Derived.NamedBy(r) {
		return false
	}
	_, single := r.SinglePrimary()
	skips := need == MayRead && !single
	return !skips && !g.derived.Range(r, need)
}

// Hides reports whether a permitted scan or watch must skip a key.
func (g *Grant) Hides(key base.Key) bool { return g.withholds(key, MayRead) }

// HidesAny reports whether Hides is true for some key of a range.
func (g *Grant) HidesAny(r base.Range) bool { return g.derived != nil && !g.derived.Range(r, MayRead) }

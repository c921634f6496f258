package access

import "github.com/distributedcache/cache/internal/base"

// Derived keys describe other keys: the leases of loaders, and the cursors, messages and collection list of Redis servers.
// A rule that merely spans them, such as ["A", "b"), gives no access to them. A scan of that range is allowed, and skips them.

// redisMessages is the primary through which Redis servers pass the messages of all channels.
const redisMessages = "\x00publish"

// derivedRanges returns where derived keys are stored, in order.
func derivedRanges() [4]base.Range {
	return [...]base.Range{
		{Start: base.K(redisMessages, ""), End: base.K(redisMessages+"\x00", "")},
		{Start: base.K(base.LoaderPrefix, ""), End: base.K("_loader0", "")}, // '0' follows '/'
		{Start: base.K(redisCollections, ""), End: base.K(redisCollections+"\x00", "")},
		{Start: base.K(redisCursors, ""), End: base.K(redisCursors+"\x00", "")},
	}
}

// mayBeDerived rules out almost all keys by their first byte.
func mayBeDerived(key base.Key) bool {
	return key.Primary != "" && (key.Primary[0] == '_' || key.Primary[0] == 0)
}

// OverlapsDerived reports whether a range can contain derived keys.
func OverlapsDerived(r base.Range) bool {
	for _, derived := range derivedRanges() {
		if r.Overlaps(derived) {
			return true
		}
	}
	return false
}

// withinDerived reports whether a range can contain only derived keys.
func withinDerived(r base.Range) bool {
	if !mayBeDerived(r.Start) {
		return false
	}
	for _, derived := range derivedRanges() {
		if derived.Covers(r) {
			return true
		}
	}
	return false
}

// grantOfRole compiles the rules of a role, with their consequences for derived keys.
func grantOfRole(rules []Rule) *Grant {
	g := grantOf(withCursors(withLeases(rules)))
	g.derived = grantOf(derivedRules(rules))
	return g
}

// derivedRules returns rules that allow all ordinary keys, and the derived keys whose subjects rules cover.
func derivedRules(rules []Rule) (derived []Rule) {
	var start base.Key
	for _, r := range derivedRanges() {
		derived = append(derived, Rule{Range: base.Range{Start: start, End: r.Start}, Allow: allRights})
		start = r.End
	}
	derived = append(derived, Rule{Range: base.Range{Start: start}, Allow: allRights})
	messages := base.Primary(redisMessages)
	collections := base.PrimaryPrefix(redisCollections) // an import needs it
	for _, r := range rules {
		if r.Range == base.All() || messages.Covers(r.Range) || collections.Covers(r.Range) {
			derived = append(derived, Rule{Range: r.Range, Allow: r.Allow})
		}
		derived = append(derived, Rule{Range: base.LeaseRange(r.Range), Allow: r.Allow}, Rule{Range: messages, Deny: r.Deny &^ overAll})
	}
	return derived
}

// withholds reports whether key is a derived key on which a permission is missing.
func (g *Grant) withholds(key base.Key, need Access) bool {
	return mayBeDerived(key) && g.derived != nil && !g.derived.Key(key, need)
}

// Hides reports whether a permitted scan or watch must skip a key.
func (g *Grant) Hides(key base.Key) bool { return g.withholds(key, MayRead) }

// HidesAny reports whether Hides is true for some key of a range.
func (g *Grant) HidesAny(r base.Range) bool { return g.derived != nil && !g.derived.Range(r, MayRead) }

// IsDerived reports whether a key describes other keys.
func IsDerived(key base.Key) bool { return withinDerived(base.Primary(key.Primary)) }

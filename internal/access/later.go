package access

import "github.com/distributedcache/cache/internal/base"

// A node rejects all roles and tokens if one record has a permission that its release does not know, and nodes are upgraded one at
// a time. So the permissions that were added after the first release, the "later rights", are not stored as bits. Each is stored as
// a pair of rules on the range nowhere, which has no keys, so that the pair grants nothing on older nodes:
//
//	first:  {nowhere, Allow: MayWrite, Deny: MayWrite}
//	second: {nowhere, Allow: MayWrite if the permission is allowed, Deny: MayWrite if it is denied}
//
// The pair identifies the permission by its index in laterRights. The first rule also allows MayRead if bit 0 of the index is set,
// and the second if bit 1 is set. Neither ever denies MayRead, because older nodes would then refuse scans of all keys.

// firstRights are the permissions that the first release knows.
const firstRights = MayRead | MayWrite | MayOperate | MaySecure | MayAudit

// laterRights returns the permissions that were added after the first release, in the order of their bits.
func laterRights() [3]Access { return [...]Access{MayMonitor, MayBackup, MayRenew} }

// nowhere returns a range that is valid and not empty, but contains no valid key, because every key has a non-empty primary.
func nowhere() base.Range { return base.Primary("") }

// encodesLaterRight reports whether a rule has the form of the first rule of a pair that encodes a later right. Such a rule covers no
// key and both allows and denies writes, so no real role needs it.
func (r *Rule) encodesLaterRight() bool {
	return r.Range == nowhere() && r.Allow&^MayRead == MayWrite && r.Deny == MayWrite
}

// storedRules returns rules in their stored form, with each later right replaced by its pair of rules.
func storedRules(rules []Rule) []Rule {
	stored := make([]Rule, 0, len(rules))
	for _, r := range rules {
		if first := (Rule{Range: r.Range, Allow: r.Allow & firstRights, Deny: r.Deny & firstRights}); first.Allow|first.Deny != 0 {
			stored = append(stored, first)
		}
		for place, right := range laterRights() {
			if (r.Allow|r.Deny)&right == 0 {
				continue
			}
			which, how := Rule{Range: nowhere(), Allow: MayWrite, Deny: MayWrite}, Rule{Range: nowhere()}
			if r.Allow&right != 0 {
				how.Allow = MayWrite
			}
			if r.Deny&right != 0 {
				how.Deny = MayWrite
			}
			if place&1 != 0 {
				which.Allow |= MayRead
			}
			if place&2 != 0 {
				how.Allow |= MayRead
			}
			stored = append(stored, which, how)
		}
	}
	return stored
}

// loadedRules is the inverse of storedRules, with one difference: a later right is merged into the preceding rule if that rule covers
// all keys, even if the two were separate rules originally.
func loadedRules(stored []Rule) []Rule {
	var rules []Rule
	for i := 0; i < len(stored); i++ {
		later, ok := laterRule(stored[i:])
		if !ok {
			rules = append(rules, stored[i])
			continue
		}
		i++
		// Merge only if the permissions stay in the order of their bits, so that encoding the result yields the same record again.
		if last := len(rules) - 1; last >= 0 && rules[last].Range == base.All() && rules[last].Allow|rules[last].Deny < later.Allow|later.Deny {
			rules[last].Allow |= later.Allow
			rules[last].Deny |= later.Deny
		} else {
			rules = append(rules, later)
		}
	}
	return rules
}

// laterRule returns the rule that stored[0] and stored[1] encode. ok is false if they are not a pair that encodes a later right.
func laterRule(stored []Rule) (r Rule, ok bool) {
	if len(stored) < 2 || stored[0].Range != nowhere() || stored[1].Range != nowhere() {
		return r, false
	}
	which, how, rights := stored[0], stored[1], laterRights()
	place := int(which.Allow&MayRead) + 2*int(how.Allow&MayRead)
	if !which.encodesLaterRight() || (how.Allow|how.Deny)&^MayRead != MayWrite || how.Deny&MayRead != 0 ||
		place >= len(rights) {
		return r, false
	}
	right := rights[place]
	if how.Allow&MayWrite != 0 {
		r.Allow = right
	}
	if how.Deny != 0 {
		r.Deny = right
	}
	return r, true
}

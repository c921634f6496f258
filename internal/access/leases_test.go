package access

import (
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestRulesApplyToLeases(t *testing.T) {
	t.Parallel()
	r := testkit.Rand(t)
	for range 3000 {
		rules, key, need := randomRules(r), testkit.Key(r), MayRead<<r.IntN(2)
		if len(rules) > 0 && r.IntN(2) == 0 {
			key = rules[0].Range.Start
		}
		g, lease := grantOfRole(rules), base.LeaseKey(key)
		if g.Key(key, need) != allowed([][]Rule{rules}, key, need) {
			t.Fatalf("%v on %v has changed with %v", need, key, rules)
		}
		var allow, deny Access
		for _, rule := range rules {
			if rule.Range.Contains(key) {
				allow |= rule.Allow
			}
			if rule.Range.Contains(key) || rule.Range.Contains(lease) {
				deny |= rule.Deny
			}
		}
		longBounds := slices.ContainsFunc(rules, func(rule Rule) bool { return widenForLeases(rule.Range) != rule.Range })
		got, want := g.Key(lease, need), allow&^deny&need != 0
		if got && deny&need != 0 || got != want && !longBounds {
			t.Fatalf("%v on %v: %v, want %v by %v", need, lease, got, want, rules)
		}
	}
}

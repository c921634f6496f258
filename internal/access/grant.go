package access

import (
	"slices"
	"sort"

	"github.com/distributedcache/cache/internal/base"
)

// span holds the allowed and denied permissions of all keys from start up to the start of the next span.
type span struct {
	start       base.Key
	allow, deny Access
}

// Grant is what a set of roles allows. It is immutable.
type Grant struct {
	spans []span // ordered; the first starts before every key, and adjacent spans differ in their permissions
	// allow and deny are the unions over all spans.
	allow, deny Access
	// derived further restricts the access to derived keys (see Derived). It may be nil.
	derived *Grant
}

// emptyGrant returns the Grant of a principal without roles, which allows nothing.
func emptyGrant() *Grant { return &Grant{spans: []span{{}}} }

// grantOf compiles the rules of one role.
func grantOf(rules []Rule) *Grant {
	bounds := []base.Key{{}}
	for i := range rules {
		bounds = append(bounds, rules[i].Range.Start, rules[i].Range.End)
	}
	slices.SortFunc(bounds, base.Key.Compare)
	g := &Grant{}
	for _, start := range slices.Compact(bounds) {
		s := span{start: start}
		for i := range rules {
			if rules[i].Range.Contains(start) {
				s.allow |= rules[i].Allow
				s.deny |= rules[i].Deny
			}
		}
		g.add(s)
	}
	return g
}

// add appends a span, unless it has the same permissions as the last span.
func (g *Grant) add(s span) {
	g.allow |= s.allow
	g.deny |= s.deny
	if n := len(g.spans); n > 0 && g.spans[n-1].allow == s.allow && g.spans[n-1].deny == s.deny {
		return
	}
	g.spans = append(g.spans, s)
}

// union returns what all grants together allow and deny.
func union(grants []*Grant) *Grant {
	var bounds []base.Key
	for _, g := range grants {
		for i := range g.spans {
			bounds = append(bounds, g.spans[i].start)
		}
	}
	slices.SortFunc(bounds, base.Key.Compare)
	all, at := &Grant{}, make([]int, len(grants)) // at[i] is the index of the span of grants[i] that contains start
	for _, start := range slices.Compact(bounds) {
		s := span{start: start}
		for i, g := range grants {
			for at[i]+1 < len(g.spans) && g.spans[at[i]+1].start.Compare(start) <= 0 {
				at[i]++
			}
			s.allow |= g.spans[at[i]].allow
			s.deny |= g.spans[at[i]].deny
		}
		all.add(s)
	}
	return all
}

// spanIndex returns the index of the span that contains a key.
func (g *Grant) spanIndex(key base.Key) int {
	return sort.Search(len(g.spans)-1, func(i int) bool { return g.spans[i+1].start.Compare(key) > 0 })
}

func (s *span) has(need Access) bool { return s.allow&^s.deny&need == need }

// Key reports whether all permissions in need are granted on a key.
func (g *Grant) Key(key base.Key, need Access) bool {
	if base.TableKeys.Has(key) {
		return g.tableKeys(base.OneKey(key), need)
	}
	return g.spans[g.spanIndex(key)].has(need) && !g.withholds(key, need)
}

// Range reports whether all permissions in need are granted on every key of a range. For an empty range it checks the start. For
// derived keys, see withholdsRange and Hides.
func (g *Grant) Range(r base.Range, need Access) bool {
	if base.TableKeys.Has(r.Start) && base.TableKeys.NamedBy(r) {
		return g.tableKeys(r, need)
	}
	return !g.withholdsRange(r, need) && g.everySpan(r, func(s *span) bool { return s.has(need) })
}

// everySpan reports whether a test holds for all spans that a range touches.
func (g *Grant) everySpan(r base.Range, holds func(*span) bool) bool {
	first := g.spanIndex(r.Start)
	for i := first; i < len(g.spans); i++ {
		if i > first && !r.End.IsZero() && g.spans[i].start.Compare(r.End) >= 0 {
			break
		}
		if !holds(&g.spans[i]) {
			return false
		}
	}
	return true
}

// AllowsOnAnyKey reports whether a rule allows one of the given permissions on at least one key. It ignores denials, so it must only guard
// calls that reveal no data without a further check.
func (g *Grant) AllowsOnAnyKey(any Access) bool { return g.allow&any != 0 }

// AllowsCacheWide reports whether at least one of the given cache-wide permissions, such as MayOperate, is allowed and not denied.
func (g *Grant) AllowsCacheWide(any Access) bool { return g.allow&^g.deny&any&cacheWideRights != 0 }

// Denies reports whether at least one of the given cache-wide permissions is denied.
func (g *Grant) Denies(any Access) bool { return g.deny&any&cacheWideRights != 0 }

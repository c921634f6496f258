package access

import "github.com/distributedcache/cache/internal/base"

// tableKeys reports whether the permissions in need are granted on a range of base.TableKeys, the internal keys of indexed tables.
// An index entry can describe any row of its table, so the permissions must be granted on all keys with the table's primary prefix.
// A rule on the internal range itself can deny access, but allows nothing.
func (g *Grant) tableKeys(r base.Range, need Access) bool {
	rows := base.PrimaryPrefix(base.RowPrefixOf(r))
	allowed := func(s *span) bool { return s.has(need) }
	notDenied := func(s *span) bool { return s.deny&need == 0 }
	return g.everySpan(rows, allowed) && g.everySpan(r, notDenied)
}

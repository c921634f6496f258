package access

import "github.com/distributedcache/cache/internal/base"

// redisCursors is the primary in which Redis servers share the positions of scans.
const redisCursors = "_redisdb/server/cursors"

// withCursors appends a rule that denies on Redis cursors whatever is denied on any key, because a cursor can name any key.
func withCursors(rules []Rule) []Rule {
	cursors := Rule{Range: base.Primary(redisCursors)}
	for _, r := range rules {
		cursors.Deny |= r.Deny &^ overAll
	}
	return append(rules, cursors)
}

package access

import "github.com/distributedcache/cache/internal/base"

// The primaries in which Redis servers share the positions of scans, and list the collections that have pages.
const (
	redisCursors     = "_redisdb/server/cursors"
	redisCollections = "_redisdb/server/collections"
)

// withCursors appends rules that deny on those primaries whatever is denied on any key, because they can name any key.
func withCursors(rules []Rule) []Rule {
	cursors := Rule{Range: base.Primary(redisCursors)}
	for _, r := range rules {
		cursors.Deny |= r.Deny &^ overAll
	}
	return append(rules, cursors, Rule{Range: base.Primary(redisCollections), Deny: cursors.Deny})
}

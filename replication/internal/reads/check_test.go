package reads

import (
	"testing"

	"github.com/distributedcache/cache/replication/internal/transport"
)

// Otherwise a near and a distant voter would stay a pair, and every read would wait for the distant one.
func TestOnlyLateVotersAreAskedLast(t *testing.T) {
	n := new(Node)
	c := n.newCheck()
	s := &groupCheck{needed: 2, outstanding: 3}
	near := target{node: "near"}
	c.add(near, query{group: s})
	c.add(target{node: "far"}, query{group: s})
	c.handleReplies(c.queries[near], []transport.ReadIndexReply{{OK: true}})
	c.markLate()
	voters := []transport.Member{{Node: "far"}, {Node: "near"}, {Node: "unasked"}}
	n.sortVoters(voters)
	if voters[0].Node != "near" || voters[2].Node != "far" {
		t.Errorf("the next check asks in the order %v", voters)
	}
}

package redis

import (
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// lexBound is one end of a range of members, such as [a, (a or -.
type lexBound struct {
	kind   byte // the first one of the argument
	member []byte
}

func parseLexBound(arg []byte) (_ lexBound, ok bool) {
	if len(arg) == 0 {
		return lexBound{}, false
	}
	b := lexBound{arg[0], arg[1:]}
	infinite := string(arg) == "-" || string(arg) == "+"
	return b, infinite || b.kind == '[' || b.kind == '('
}

// rank returns where a range begins or ends that has this bound at one of its ends.
func (b lexBound) rank(set *opened, at end) int {
	switch b.kind {
	case '-':
		return 0
	case '+':
		return set.Len()
	}
	included := b.kind == '['
	return set.CountBelowMember(b.member, included == (at == back))
}

// selectMembers is selectRange for BYLEX.
func (t *txn) selectMembers(key, lowArg, highArg []byte) (s selection, refusal proto.Value) {
	low, lowOK := parseLexBound(lowArg)
	high, highOK := parseLexBound(highArg)
	if !lowOK || !highOK {
		return s, proto.Error("ERR min or max not valid string range item")
	}
	s.set = t.open(key, collection.SortedSet)
	s.from = low.rank(s.set, front)
	s.to = max(high.rank(s.set, back), s.from)
	return s, refusal
}

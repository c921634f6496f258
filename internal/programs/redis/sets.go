package redis

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

func setCommands() []command {
	key, two, all := keySpec{1, 1, 1}, keySpec{1, 2, 1}, keySpec{1, -1, 1}
	return []command{
		{name: "scard", arity: 2, flags: reads, keys: key, run: cardinality(collection.Set)},
		{name: "sismember", arity: 3, flags: reads, keys: key, run: sismember},
		{name: "smismember", arity: -3, flags: reads, keys: key, run: smismember},
		{name: "smembers", arity: 2, flags: reads, keys: key, run: smembers},
		{name: "srandmember", arity: -2, flags: reads, keys: key, run: srandmember},
		{name: "sscan", arity: -3, flags: readsMany, keys: key, run: scanMembers(collection.Set)},
		{name: "sinter", arity: -2, flags: readsMany, keys: all, run: combineSets(intersection)},
		{name: "sunion", arity: -2, flags: readsMany, keys: all, run: combineSets(union)},
		{name: "sdiff", arity: -2, flags: readsMany, keys: all, run: combineSets(difference)},
		{name: "sinterstore", arity: -3, flags: writes, keys: all, run: storeSets(intersection)},
		{name: "sunionstore", arity: -3, flags: writes, keys: all, run: storeSets(union)},
		{name: "sdiffstore", arity: -3, flags: writes, keys: all, run: storeSets(difference)},
		{name: "sadd", arity: -3, flags: writes, keys: key, run: sadd},
		{name: "srem", arity: -3, flags: writes, keys: key, run: removeMembers(collection.Set)},
		{name: "spop", arity: -2, flags: writes, keys: key, run: spop},
		{name: "smove", arity: 4, flags: writes, keys: two, run: smove},
	}
}

func (o *opened) has(member []byte) bool {
	_, found := o.Score(member)
	return found
}

func sismember(t *txn, args arguments) proto.Value {
	return proto.Bool(t.open(args[1], collection.Set).has(args[2]))
}

func smismember(t *txn, args arguments) proto.Value {
	set := t.open(args[1], collection.Set)
	var found []proto.Value
	for _, member := range args[2:] {
		found = append(found, proto.Bool(set.has(member)))
	}
	return proto.Array(found...)
}

func smembers(t *txn, args arguments) proto.Value {
	set := t.open(args[1], collection.Set)
	return proto.Set(t.elements(set, 0, set.Len(), false, false)...)
}

func sadd(t *txn, args arguments) proto.Value {
	set := t.open(args[1], collection.Set)
	before := set.Len()
	for _, member := range args[2:] {
		set.Add(collection.Element{Value: member})
	}
	return proto.Int(set.Len() - before)
}

// removeMembers implements SREM and ZREM.
func removeMembers(kind collection.Kind) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		set := t.open(args[1], kind)
		before := set.Len()
		for _, member := range args[2:] {
			set.Remove(member)
		}
		return proto.Int(before - set.Len())
	}
}

func smove(t *txn, args arguments) proto.Value {
	source, member := t.open(args[1], collection.Set), args[3]
	if source.Len() == 0 {
		return proto.Int(0)
	}
	destination := t.open(args[2], collection.Set)
	if t.stopped() || !source.has(member) {
		return proto.Int(0)
	}
	if source != destination {
		source.Remove(member)
		destination.Add(collection.Element{Value: member})
	}
	return proto.Int(1)
}

// sample returns up to count distinct random members, and their ranks.
func (t *txn) sample(set *opened, count int64) (members []proto.Value, ranks []int) {
	// A Fisher-Yates shuffle of all ranks, which stores only by how much an entry differs from its index.
	shift := map[int]int{}
	for i := 0; i < set.Len() && int64(i) < count && t.err == nil; i++ {
		j := i + rand.IntN(set.Len()-i)
		rank := j + shift[j]
		shift[j] = i + shift[i] - j
		ranks = append(ranks, rank)
		members = append(members, t.element(set.At(rank).Value))
	}
	return members, ranks
}

func spop(t *txn, args arguments) proto.Value {
	count, refusal := parseCount(args)
	if refusal.IsError() {
		return refusal
	}
	set := t.open(args[1], collection.Set)
	members, ranks := t.sample(set, count)
	set.removeRanks(ranks)
	if len(args) == 2 {
		return firstOrNull(members)
	}
	return proto.Set(members...)
}

func srandmember(t *txn, args arguments) proto.Value {
	if len(args) > 3 {
		return proto.Error(errSyntax)
	}
	if len(args) == 2 {
		members, _ := t.sample(t.open(args[1], collection.Set), 1)
		return firstOrNull(members)
	}
	count, refusal := parseSigned(args[2])
	if refusal.IsError() {
		return refusal
	}
	set := t.open(args[1], collection.Set)
	members, _ := t.sample(set, count)
	if set.Len() > 0 && -count > maxReplyBytes/itemOverhead {
		t.fail(errReplyTooLarge)
	}
	for ; count < 0 && set.Len() > 0 && t.err == nil; count++ { // members may repeat
		members = append(members, t.element(set.At(rand.IntN(set.Len())).Value))
	}
	return proto.Array(members...)
}

// setOperation returns the sets whose members are candidates for a result, and the test that they must pass.
type setOperation func(sets []*opened) (sources []*opened, keep func(member []byte) bool)

func union(sets []*opened) ([]*opened, func([]byte) bool) {
	return sets, func([]byte) bool { return true }
}

func intersection(sets []*opened) ([]*opened, func([]byte) bool) {
	slices.SortFunc(sets, func(a, b *opened) int { return a.Len() - b.Len() })
	return sets[:1], func(member []byte) bool {
		return !slices.ContainsFunc(sets[1:], func(set *opened) bool { return !set.has(member) })
	}
}

func difference(sets []*opened) ([]*opened, func([]byte) bool) {
	return sets[:1], func(member []byte) bool {
		return !slices.ContainsFunc(sets[1:], func(set *opened) bool { return set.has(member) })
	}
}

// combine returns the result of an operation on the sets at keys, in byte order.
func (t *txn) combine(operation setOperation, keys arguments) (members []proto.Value) {
	sets := make([]*opened, len(keys))
	for i, key := range keys {
		sets[i] = t.open(key, collection.Set)
	}
	sources, keep := operation(sets)
	for _, set := range sources {
		for e := range set.Range(0, set.Len(), false) {
			if t.ctx.Err() != nil { // the work is the product of members and sets
				t.fail(errTooSlow)
			}
			if t.stopped() {
				return nil
			}
			if keep(e.Value) {
				members = append(members, t.element(e.Value))
			}
		}
	}
	slices.SortFunc(members, func(a, b proto.Value) int { return bytes.Compare(a.Bytes, b.Bytes) })
	return slices.CompactFunc(members, func(a, b proto.Value) bool { return bytes.Equal(a.Bytes, b.Bytes) })
}

func combineSets(operation setOperation) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value { return proto.Set(t.combine(operation, args[1:])...) }
}

func storeSets(operation setOperation) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		members := t.combine(operation, args[2:])
		if t.stopped() {
			return proto.Null()
		}
		t.closeCollection(string(args[1]))
		t.removeAll(string(args[1]))
		result := t.open(args[1], collection.Set)
		for i := range members {
			result.Add(collection.Element{Value: members[i].Bytes})
		}
		return proto.Int(len(members))
	}
}

// scanMembers implements SSCAN and ZSCAN. Their cursors hold a lower bound of the next member.
func scanMembers(kind collection.Kind) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		q, refusal := t.parseScan(string(args[1]), args[2:])
		if refusal.IsError() {
			return refusal
		}
		prefix := q.pattern.prefix()
		members, ordered := t.open(args[1], kind).MembersFrom([]byte(max(q.after, prefix)))
		var list []proto.Value
		var last []byte
		examinedBytes := 0
		for e := range members {
			member := string(e.Value)
			if t.err != nil || ordered && !strings.HasPrefix(member, prefix) {
				break
			}
			if ordered && (q.count <= 0 || examinedBytes > maxScanPageBytes) {
				// COUNT is a hint, so a page continues until the position is short enough to store.
				if next := collection.Separator(last, e.Value); len(next) <= cache.MaxSecondaryBytes {
					return t.page(list, true, cursor{hash: q.hash, after: string(next)})
				}
			}
			q.count--
			examinedBytes += len(member)
			last = e.Value
			if member >= q.after && q.pattern.matches(member) {
				list = t.appendElement(list, e, kind == collection.SortedSet)
				list[len(list)-1].Kind = proto.KindBulk // a score is a string here, even in RESP3
			}
		}
		return t.page(list, false, q.cursor)
	}
}

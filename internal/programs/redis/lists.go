package redis

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

func listCommands() []command {
	key, two := keySpec{1, 1, 1}, keySpec{1, 2, 1}
	return []command{
		{name: "llen", arity: 2, flags: reads, keys: key, run: cardinality(collection.List)},
		{name: "lrange", arity: 4, flags: readsMany, keys: key, run: lrange},
		{name: "lindex", arity: 3, flags: reads, keys: key, run: lindex},
		{name: "lpos", arity: -3, flags: readsMany, keys: key, run: lpos},
		{name: "lpush", arity: -3, flags: writes, keys: key, run: listPush(front, true)},
		{name: "rpush", arity: -3, flags: writes, keys: key, run: listPush(back, true)},
		{name: "lpushx", arity: -3, flags: writes, keys: key, run: listPush(front, false)},
		{name: "rpushx", arity: -3, flags: writes, keys: key, run: listPush(back, false)},
		{name: "lpop", arity: -2, flags: writes, keys: key, run: listPop(front)},
		{name: "rpop", arity: -2, flags: writes, keys: key, run: listPop(back)},
		{name: "lset", arity: 4, flags: writes, keys: key, run: lset},
		{name: "linsert", arity: 5, flags: writes, keys: key, run: linsert},
		{name: "lrem", arity: 4, flags: writes | trims, keys: key, run: lrem},
		{name: "ltrim", arity: 4, flags: writes | trims, keys: key, run: ltrim},
		{name: "lmove", arity: 5, flags: writes, keys: two, run: lmove},
		{name: "rpoplpush", arity: 3, flags: writes, keys: two, run: lmove},
	}
}

func (o *opened) push(at end, value []byte) {
	if at == front {
		o.Insert(0, value)
	} else {
		o.Insert(o.Len(), value)
	}
}

func listPush(at end, create bool) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		list := t.open(args[1], collection.List)
		if create || list.Len() > 0 {
			for _, value := range args[2:] {
				list.push(at, value)
			}
			t.filled(args[1])
		}
		return proto.Int(list.Len())
	}
}

func listPop(at end) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		if len(args) > 3 {
			return wrongArity(keyword(args[0]))
		}
		count, refusal := parseCount(args)
		if refusal.IsError() {
			return refusal
		}
		switch list := t.open(args[1], collection.List); {
		case len(args) == 2:
			return firstOrNull(t.pop(list, at, 1))
		case list.Len() == 0:
			return proto.NullArray()
		default:
			return proto.Array(t.pop(list, at, count)...)
		}
	}
}

func firstOrNull(list []proto.Value) proto.Value {
	if len(list) == 0 {
		return proto.Null()
	}
	return list[0]
}

func lrange(t *txn, args arguments) proto.Value {
	selected, ok := parseIndexes(args[2], args[3])
	if !ok {
		return proto.Error(errNotInteger)
	}
	list := t.open(args[1], collection.List)
	from, to := selected.ranks(list.Len())
	return proto.Array(t.elements(list, from, to, false, false)...)
}

func lindex(t *txn, args arguments) proto.Value {
	list := t.open(args[1], collection.List)
	selected, ok := parseIndexes(args[2], args[2])
	if !ok && list.Len() > 0 {
		return proto.Error(errNotInteger)
	}
	from, to := selected.ranks(list.Len())
	return firstOrNull(t.elements(list, from, to, false, false))
}

func lset(t *txn, args arguments) proto.Value {
	list := t.open(args[1], collection.List)
	selected, ok := parseIndexes(args[2], args[2])
	from, to := selected.ranks(list.Len())
	switch {
	case list.Len() == 0:
		return proto.Error("ERR no such key")
	case !ok:
		return proto.Error(errNotInteger)
	case from == to:
		return proto.Error("ERR index out of range")
	}
	list.RemoveRange(from, to)
	list.Insert(from, args[3])
	return proto.OK()
}

// search selects occurrences of a value in a list.
type search struct {
	from   end
	skip   int64
	count  int64 // 0 for all
	maxLen int64 // how many elements are examined; 0 for all
}

func (t *txn) positions(list *opened, value []byte, q search) (ranks []int) {
	from, to := 0, int(min(cmp.Or(q.maxLen, math.MaxInt64), int64(list.Len())))
	if q.from == back {
		from, to = list.Len()-to, list.Len()
	}
	for rank := range list.Positions(value, from, to, q.from == back) {
		if q.skip > 0 {
			q.skip--
			continue
		}
		t.charge(0)
		ranks = append(ranks, rank)
		if int64(len(ranks)) == q.count || t.err != nil {
			break
		}
	}
	return ranks
}

func linsert(t *txn, args arguments) proto.Value {
	offset := slices.Index([]string{"before", "after"}, keyword(args[2]))
	if offset < 0 {
		return proto.Error(errSyntax)
	}
	list := t.open(args[1], collection.List)
	if pivots := t.positions(list, args[3], search{count: 1}); len(pivots) > 0 {
		list.Insert(pivots[0]+offset, args[4])
	} else if list.Len() > 0 {
		return proto.Int(-1)
	}
	return proto.Int(list.Len())
}

// parseSigned parses an integer whose sign selects a mode, so it must have an absolute value.
func parseSigned(arg []byte) (n int64, refusal proto.Value) {
	n, ok := proto.ParseInt(arg)
	if !ok {
		refusal = proto.Error(errNotInteger)
	} else if n == math.MinInt64 {
		refusal = proto.Errorf("ERR value is out of range, value must between %d and %d", n+1, -(n + 1))
	}
	return n, refusal
}

// parseSearch parses the options of LPOS.
func parseSearch(args arguments) (q search, many bool, refusal proto.Value) {
	q.count = 1
	for ; len(args) > 1; args = args[2:] {
		n, invalid := parseSigned(args[1])
		switch word := keyword(args[0]); {
		case word == "rank" && invalid.IsError():
			return q, many, invalid
		case word == "rank" && n == 0:
			return q, many, proto.Error("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
				"or use negative to start from the end of the list")
		case word == "rank":
			q.from = n < 0
			q.skip = max(n, -n) - 1
		case word != "count" && word != "maxlen":
			return q, many, proto.Error(errSyntax)
		case invalid.IsError() || n < 0:
			return q, many, proto.Errorf("ERR %s can't be negative", strings.ToUpper(word))
		case word == "count":
			q.count = n
			many = true
		default:
			q.maxLen = n
		}
	}
	if len(args) > 0 {
		refusal = proto.Error(errSyntax)
	}
	return q, many, refusal
}

func lpos(t *txn, args arguments) proto.Value {
	q, many, refusal := parseSearch(args[3:])
	if refusal.IsError() {
		return refusal
	}
	var found []proto.Value
	for _, rank := range t.positions(t.open(args[1], collection.List), args[2], q) {
		found = append(found, proto.Int(rank))
	}
	if many {
		return proto.Array(found...)
	}
	return firstOrNull(found)
}

func lrem(t *txn, args arguments) proto.Value {
	count, refusal := parseSigned(args[2])
	if refusal.IsError() {
		return refusal
	}
	list := t.open(args[1], collection.List)
	q := search{from: count < 0, count: max(count, -count)}
	if t.part != nil { // one more shows whether another part must follow
		q.count = min(cmp.Or(q.count, math.MaxInt64), int64(t.part.limit)+1)
	}
	ranks := t.positions(list, args[3], q)
	ranks = ranks[:t.limitPart(len(ranks))]
	list.removeRanks(ranks)
	t.continueWith(count - int64(cmp.Compare(count, 0)*len(ranks)))
	return proto.Int(len(ranks))
}

// removeRanks deletes the elements at distinct ranks, which it reorders.
func (o *opened) removeRanks(ranks []int) {
	slices.Sort(ranks)
	for _, rank := range slices.Backward(ranks) {
		o.RemoveRange(rank, rank+1)
	}
}

func ltrim(t *txn, args arguments) proto.Value {
	kept, ok := parseIndexes(args[2], args[3])
	if !ok {
		return proto.Error(errNotInteger)
	}
	list := t.open(args[1], collection.List)
	from, to := kept.ranks(list.Len())
	if t.rebuild(list, span{from, to}) {
		return proto.OK()
	}
	head := t.limitPart(from)
	tail := t.limitPart(list.Len() - to)
	list.RemoveRange(list.Len()-tail, list.Len())
	list.RemoveRange(0, head)
	t.continueWith(afterRemoval(kept.start, head, tail), afterRemoval(kept.stop, head, tail))
	return proto.OK()
}

// parseEnds returns the ends of LMOVE or RPOPLPUSH.
func parseEnds(args arguments) (from, to end, ok bool) {
	if len(args) == 3 {
		return back, front, true
	}
	first, second := keyword(args[3]), keyword(args[4])
	ok = (first == "left" || first == "right") && (second == "left" || second == "right")
	return first == "right", second == "right", ok
}

// lmove implements LMOVE and RPOPLPUSH.
func lmove(t *txn, args arguments) proto.Value {
	from, to, ok := parseEnds(args)
	if !ok {
		return proto.Error(errSyntax)
	}
	source := t.open(args[1], collection.List)
	if source.Len() == 0 {
		return proto.Null()
	}
	destination := t.open(args[2], collection.List)
	if t.stopped() {
		return proto.Null()
	}
	moved := firstOrNull(t.pop(source, from, 1))
	destination.push(to, moved.Bytes)
	t.filled(args[2])
	return moved
}

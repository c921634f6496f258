package redis

import (
	"math"
	"slices"

	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

func sortedSetCommands() []command {
	key := keySpec{1, 1, 1}
	return []command{
		{name: "zcard", arity: 2, flags: reads, keys: key, run: cardinality(collection.SortedSet)},
		{name: "zscore", arity: 3, flags: reads, keys: key, run: zscore},
		{name: "zmscore", arity: -3, flags: reads, keys: key, run: zmscore},
		{name: "zcount", arity: 4, flags: reads, keys: key, run: zcount(rangeQuery{byScore: true})},
		{name: "zlexcount", arity: 4, flags: reads, keys: key, run: zcount(rangeQuery{byLex: true})},
		{name: "zrank", arity: -3, flags: readsMany, keys: key, run: zrank(front)},
		{name: "zrevrank", arity: -3, flags: readsMany, keys: key, run: zrank(back)},
		{name: "zrange", arity: -4, flags: readsMany, keys: key, run: zrange(rangeQuery{})},
		{name: "zrevrange", arity: -4, flags: readsMany, keys: key, run: zrange(rangeQuery{reverse: true})},
		{name: "zrangebyscore", arity: -4, flags: readsMany, keys: key, run: zrange(rangeQuery{byScore: true})},
		{name: "zrevrangebyscore", arity: -4, flags: readsMany, keys: key, run: zrange(rangeQuery{byScore: true, reverse: true})},
		{name: "zrangebylex", arity: -4, flags: readsMany, keys: key, run: zrange(rangeQuery{byLex: true})},
		{name: "zrevrangebylex", arity: -4, flags: readsMany, keys: key, run: zrange(rangeQuery{byLex: true, reverse: true})},
		{name: "zscan", arity: -3, flags: readsMany, keys: key, run: scanMembers(collection.SortedSet)},
		{name: "zadd", arity: -4, flags: writes, keys: key, run: zadd(addOptions{})},
		{name: "zincrby", arity: 4, flags: writes, keys: key, run: zadd(addOptions{incr: true})},
		{name: "zrem", arity: -3, flags: writes, keys: key, run: removeMembers(collection.SortedSet)},
		{name: "zremrangebyrank", arity: 4, flags: writes | trims, keys: key, run: zremRange(rangeQuery{})},
		{name: "zremrangebyscore", arity: 4, flags: writes | trims, keys: key, run: zremRange(rangeQuery{byScore: true})},
		{name: "zremrangebylex", arity: 4, flags: writes | trims, keys: key, run: zremRange(rangeQuery{byLex: true})},
		{name: "zpopmin", arity: -2, flags: writes, keys: key, run: zpop(front)},
		{name: "zpopmax", arity: -2, flags: writes, keys: key, run: zpop(back)},
	}
}

func (o *opened) scoreOf(member []byte) proto.Value {
	if score, found := o.Score(member); found {
		return scoreReply(score)
	}
	return proto.Null()
}

func zscore(t *txn, args arguments) proto.Value {
	return t.open(args[1], collection.SortedSet).scoreOf(args[2])
}

func zmscore(t *txn, args arguments) proto.Value {
	set := t.open(args[1], collection.SortedSet)
	var scores []proto.Value
	for _, member := range args[2:] {
		scores = append(scores, set.scoreOf(member))
	}
	return proto.Array(scores...)
}

func zrank(from end) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		withScore := len(args) == 4
		if len(args) > 4 {
			return wrongArity(keyword(args[0]))
		} else if withScore && keyword(args[3]) != "withscore" {
			return proto.Error(errSyntax)
		}
		set := t.open(args[1], collection.SortedSet)
		rank, found := set.Rank(args[2])
		if from == back {
			rank = set.Len() - 1 - rank
		}
		switch {
		case found && withScore:
			return proto.Array(proto.Int(rank), set.scoreOf(args[2]))
		case found:
			return proto.Int(rank)
		case withScore:
			return proto.NullArray()
		}
		return proto.Null()
	}
}

// addOptions are the options of ZADD.
type addOptions struct {
	nx   bool
	xx   bool
	gt   bool
	lt   bool
	ch   bool
	incr bool
}

// take sets an option, and reports whether word is one.
func (o *addOptions) take(word string) bool {
	i := slices.Index([]string{"nx", "xx", "gt", "lt", "ch", "incr"}, word)
	if i >= 0 {
		*[]*bool{&o.nx, &o.xx, &o.gt, &o.lt, &o.ch, &o.incr}[i] = true
	}
	return i >= 0
}

// parse reads what follows the key of ZADD.
func (o *addOptions) parse(args arguments) (elements []collection.Element, refusal proto.Value) {
	for len(args) > 0 && o.take(keyword(args[0])) {
		args = args[1:]
	}
	switch {
	case len(args) == 0 || len(args)%2 != 0:
		return nil, proto.Error(errSyntax)
	case o.nx && o.xx:
		return nil, proto.Error("ERR XX and NX options at the same time are not compatible")
	case o.nx && (o.gt || o.lt) || o.gt && o.lt:
		return nil, proto.Error("ERR GT, LT, and/or NX options at the same time are not compatible")
	case o.incr && len(args) > 2:
		return nil, proto.Error("ERR INCR option supports a single increment-element pair")
	}
	for pair := range slices.Chunk(args, 2) {
		score, inRange, _ := parseScore(pair[0])
		if !inRange {
			return nil, proto.Error(errNotFloat)
		}
		elements = append(elements, collection.Element{Value: pair[1], Score: score})
	}
	return elements, refusal
}

func zadd(defaults addOptions) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		o := defaults
		elements, refusal := o.parse(args[2:])
		if refusal.IsError() {
			return refusal
		}
		set, counted := t.open(args[1], collection.SortedSet), 0
		t.filled(args[1])
		for _, e := range elements {
			old, found := set.Score(e.Value)
			if o.incr {
				e.Score += old
			}
			if found && (o.nx || o.gt && e.Score <= old || o.lt && e.Score >= old) || !found && o.xx {
				continue
			}
			if math.IsNaN(e.Score) {
				return proto.Error("ERR resulting score is not a number (NaN)")
			}
			set.Add(e)
			if o.incr {
				return scoreReply(e.Score)
			}
			if !found || o.ch && e.Score != old {
				counted++
			}
		}
		if o.incr {
			return proto.Null()
		}
		return proto.Int(counted)
	}
}

// rangeQuery is the form of a command on a range of a sorted set.
type rangeQuery struct {
	byScore    bool
	byLex      bool
	reverse    bool
	withScores bool
	offset     int64
	limit      int64 // negative for none
}

func (q *rangeQuery) byRank() bool { return !q.byScore && !q.byLex }

// selection is the ranks [from, to) of a sorted set.
type selection struct {
	set  *opened
	from int
	to   int
}

// selectRange resolves the key and the two bounds that follow the name of a command.
func (t *txn) selectRange(q rangeQuery, args arguments) (s selection, refusal proto.Value) {
	if q.byRank() {
		selected, ok := parseIndexes(args[2], args[3])
		if !ok {
			return s, proto.Error(errNotInteger)
		}
		s.set = t.open(args[1], collection.SortedSet)
		s.from, s.to = selected.ranks(s.set.Len())
		if q.reverse {
			s.from, s.to = s.set.Len()-s.to, s.set.Len()-s.from
		}
		return s, refusal
	}
	lowArg, highArg := args[2], args[3]
	if q.reverse {
		lowArg, highArg = highArg, lowArg
	}
	if q.byLex {
		return t.selectMembers(args[1], lowArg, highArg)
	}
	low, lowOK := parseScoreBound(lowArg)
	high, highOK := parseScoreBound(highArg)
	if !lowOK || !highOK {
		return s, proto.Error("ERR min or max is not a float")
	}
	s.set = t.open(args[1], collection.SortedSet)
	s.from = s.set.CountBelow(low.score, low.exclusive)
	s.to = max(s.set.CountBelow(high.score, !high.exclusive), s.from)
	return s, refusal
}

func (q *rangeQuery) parseOptions(args arguments) (refusal proto.Value) {
	general := q.byRank() && !q.reverse // ZRANGE itself
	q.limit = -1
	for ; len(args) > 0; args = args[1:] {
		switch word := keyword(args[0]); {
		case word == "withscores":
			q.withScores = true
		case word == "limit" && len(args) > 2:
			numbers, ok := parseIndexes(args[1], args[2])
			if !ok {
				return proto.Error(errNotInteger)
			}
			q.offset, q.limit = numbers.start, numbers.stop
			args = args[2:]
		case word == "rev" && general && !q.reverse:
			q.reverse = true
		case word == "byscore" && general && q.byRank():
			q.byScore = true
		case word == "bylex" && general && q.byRank():
			q.byLex = true
		default:
			return proto.Error(errSyntax)
		}
	}
	if q.limit != -1 && q.byRank() {
		return proto.Error("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	}
	if q.withScores && q.byLex {
		return proto.Error("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
	}
	return refusal
}

// applyLimit narrows a range of ranks to the query's LIMIT.
func (q *rangeQuery) applyLimit(from, to int) (int, int) {
	if q.offset < 0 || q.offset >= int64(to-from) {
		return 0, 0
	}
	offset := int(q.offset)
	count := to - from - offset
	if q.limit >= 0 {
		count = int(min(q.limit, int64(count)))
	}
	if q.reverse {
		return to - offset - count, to - offset
	}
	return from + offset, from + offset + count
}

func zrange(form rangeQuery) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		q := form
		if refusal := q.parseOptions(args[4:]); refusal.IsError() {
			return refusal
		}
		s, refusal := t.selectRange(q, args)
		if refusal.IsError() {
			return refusal
		}
		if !q.byRank() {
			s.from, s.to = q.applyLimit(s.from, s.to)
		}
		list := t.elements(s.set, s.from, s.to, q.reverse, q.withScores)
		if q.withScores {
			return proto.Pairs(list...)
		}
		return proto.Array(list...)
	}
}

func zcount(q rangeQuery) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		s, refusal := t.selectRange(q, args)
		if refusal.IsError() {
			return refusal
		}
		return proto.Int(s.to - s.from)
	}
}

func zremRange(q rangeQuery) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		s, refusal := t.selectRange(q, args)
		if refusal.IsError() {
			return refusal
		}
		length := s.set.Len()
		removed := t.removeRange(s.set, s.from, s.to)
		if selected, ok := parseIndexes(args[2], args[3]); ok && q.byRank() {
			start := max(selected.start, -int64(length))
			t.continueWith(afterRemoval(start, 0, removed), afterRemoval(selected.stop, removed, 0))
		}
		return proto.Int(removed)
	}
}

func zpop(at end) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		count, refusal := parseCount(args)
		if refusal.IsError() {
			return refusal
		}
		popped := t.pop(t.open(args[1], collection.SortedSet), at, count)
		if len(args) == 2 {
			return proto.Array(popped...)
		}
		return proto.Pairs(popped...)
	}
}

package redis

import (
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// defaultTrimLimit bounds the entries of a trim with ~ and without LIMIT, as in Redis.
const defaultTrimLimit = 10_000

// trimming is the options by which XADD and XTRIM remove the oldest entries.
type trimming struct {
	strategy    string // maxlen, minid or empty
	maxLen      int
	minID       collection.ID
	approximate bool
	hasLimit    bool
	limit       int // of entries; 0 means none
}

// streamWrite is a parsed XADD or XTRIM.
type streamWrite struct {
	trimming
	onlyExisting bool // NOMKSTREAM
	id           wantedID
	fields       arguments
}

func parseStreamWrite(args arguments, adds bool) (q streamWrite, refusal proto.Value) {
	for rest := args[2:]; len(rest) > 0 && !refusal.IsError(); {
		word := keyword(rest[0])
		isStrategy := word == "maxlen" || word == "minid"
		switch {
		case isStrategy && len(rest) > 1:
			rest, refusal = q.parseThreshold(word, rest[1:])
		case word == "limit" && len(rest) > 1:
			q.limit, refusal = parseTrimCount("LIMIT", rest[1])
			q.hasLimit = true
			rest = rest[2:]
		case !adds:
			refusal = proto.Error(errSyntax)
		case word == "nomkstream":
			q.onlyExisting = true
			rest = rest[1:]
		default:
			id, ok := parseWantedID(rest[0])
			if !ok {
				refusal = proto.Error(errStreamID)
			}
			q.id, q.fields = id, rest[1:]
			rest = nil
		}
	}
	switch {
	case refusal.IsError():
	case q.limit > 0 && q.strategy == "":
		refusal = proto.Error("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
	case !adds && q.strategy == "":
		refusal = proto.Error("ERR syntax error, XTRIM must be called with a trimming strategy")
	case q.hasLimit && !q.approximate:
		refusal = proto.Error("ERR syntax error, LIMIT cannot be used without the special ~ option")
	}
	return q, refusal
}

// parseThreshold consumes what follows MAXLEN or MINID.
func (q *trimming) parseThreshold(strategy string, args arguments) (rest arguments, refusal proto.Value) {
	if q.strategy != "" {
		return nil, proto.Error("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
	}
	q.strategy = strategy
	isOperator := string(args[0]) == "~" || string(args[0]) == "="
	if isOperator && len(args) > 1 {
		q.approximate = args[0][0] == '~'
		args = args[1:]
	}
	if strategy == "maxlen" {
		q.maxLen, refusal = parseTrimCount("MAXLEN", args[0])
		return args[1:], refusal
	}
	id, ok := parseID(args[0])
	if !ok {
		return nil, proto.Error(errStreamID)
	}
	q.minID = id
	return args[1:], refusal
}

func parseTrimCount(option string, arg []byte) (int, proto.Value) {
	n, ok := proto.ParseInt(arg)
	switch {
	case !ok:
		return 0, proto.Error(errNotInteger)
	case n < 0:
		return 0, proto.Errorf("ERR The %s argument must be >= 0.", option)
	}
	return clampCount(n), proto.Value{}
}

// excess returns how many entries are to be removed.
func (q trimming) excess(stream *opened) int {
	var n int
	switch q.strategy {
	case "maxlen":
		n = max(stream.Len()-q.maxLen, 0)
	case "minid":
		n = stream.CountBefore(q.minID)
	}
	switch {
	case !q.approximate:
		return n
	case !q.hasLimit:
		n = min(n, defaultTrimLimit)
	case q.limit > 0:
		n = min(n, q.limit)
	}
	return stream.WholeLeaves(n)
}

// trimStream returns how many entries it has removed. If that is only a part, the next ones end at the same entry, whatever
// other clients add meanwhile.
func (t *txn) trimStream(stream *opened, q trimming) (removed int) {
	excess := q.excess(stream)
	if excess == 0 {
		return 0
	}
	removed = t.removeRange(stream, 0, excess)
	if left := excess - removed; left > 0 {
		for firstKept := range stream.Entries(left, left+1, false) {
			t.continueAs("xtrim", "minid", firstKept.ID.String())
		}
	}
	return removed
}

func xtrim(t *txn, args arguments) proto.Value {
	q, refusal := parseStreamWrite(args, false)
	if refusal.IsError() {
		return refusal
	}
	return proto.Int(t.trimStream(t.open(args[1], collection.Stream), q.trimming))
}

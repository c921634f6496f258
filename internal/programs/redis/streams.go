package redis

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	errStreamID = "ERR Invalid stream ID specified as stream command argument"
	errNoGroups = "this server has streams but no consumer groups; read with XREAD, or use a list as a queue"
)

func streamCommands() []command {
	key := keySpec{1, 1, 1}
	return []command{
		{name: "xadd", arity: -5, flags: writes | trims, keys: key, run: xadd},
		{name: "xtrim", arity: -4, flags: writes | trims, keys: key, run: xtrim},
		{name: "xdel", arity: -3, flags: writes, keys: key, run: xdel},
		{name: "xlen", arity: 2, flags: reads, keys: key, run: cardinality(collection.Stream)},
		{name: "xrange", arity: -4, flags: reads, keys: key, run: xrange(false)},
		{name: "xrevrange", arity: -4, flags: reads, keys: key, run: xrange(true)},
		{name: "xread", arity: -4, flags: readsMany, findKeys: xreadKeys, awaits: collection.Stream, run: xread},
	}
}

// needsGroups reports whether a command that is not in the table is one for consumer groups.
func needsGroups(args arguments) bool {
	name := keyword(args[0])
	if name == "xinfo" && len(args) > 1 {
		return keyword(args[1]) == "groups" || keyword(args[1]) == "consumers"
	}
	return slices.Contains([]string{"xgroup", "xreadgroup", "xack", "xpending", "xclaim", "xautoclaim"}, name)
}

// parseID parses an ID whose sequence is 0 if it has none.
func parseID(arg []byte) (collection.ID, bool) { return collection.ParseID(string(arg), 0) }

// wantedID is the ID argument of XADD.
type wantedID struct {
	collection.ID
	anyTime     bool
	anySequence bool
}

func parseWantedID(arg []byte) (w wantedID, ok bool) {
	if string(arg) == "*" {
		return wantedID{anyTime: true, anySequence: true}, true
	}
	text := string(arg)
	if time, found := strings.CutSuffix(text, "-*"); found {
		w.anySequence = true
		text = time + "-0"
	}
	w.ID, ok = collection.ParseID(text, 0)
	return w, ok
}

// choose returns the ID of a new entry. next is the lowest that the stream accepts. A generated ID is never below it, so
// neither a rerun nor the clock of another server can reorder entries.
func (w wantedID) choose(next collection.ID, now int64) collection.ID {
	if w.anyTime {
		w.Time = max(uint64(max(now, 0)), next.Time)
	}
	if w.anySequence && w.Time == next.Time {
		return next
	}
	return w.ID
}

func xadd(t *txn, args arguments) proto.Value {
	q, refusal := parseStreamWrite(args, true)
	switch {
	case refusal.IsError():
		return refusal
	case len(q.fields) == 0 || len(q.fields)%2 != 0:
		return wrongArity("xadd")
	case q.id == wantedID{}:
		return proto.Error("ERR The ID specified in XADD must be greater than 0-0")
	}
	stream := t.open(args[1], collection.Stream)
	switch {
	case stream.Exists():
	case q.onlyExisting || t.stopped():
		return proto.Null()
	case !t.s.cache.UsesFormat(base.Format060):
		return t.refuseNewStream()
	}
	next, ok := stream.Stream().LastID.Next()
	if !ok {
		return proto.Error("ERR The stream has exhausted the last possible ID, unable to add more items")
	}
	id := q.id.choose(next, t.clock().UnixMilli())
	if !stream.Append(collection.Entry{ID: id, Fields: q.fields}) {
		return proto.Error("ERR The ID specified in XADD is equal or smaller than the target stream top item")
	}
	t.trimStream(stream, q.trimming)
	t.appended(args[1])
	return proto.String(id.String())
}

// refuseNewStream has the effect that XADD has on the previous release: a script that has not written can continue, and any
// other transaction applies nothing.
func (t *txn) refuseNewStream() proto.Value {
	if !t.scripted {
		t.fail(errStreamsNotFinalized)
	}
	return t.lack("ERR " + errStreamsNotFinalized.Error())
}

func xdel(t *txn, args arguments) proto.Value {
	stream := t.open(args[1], collection.Stream)
	if !stream.Exists() {
		return proto.Int(0)
	}
	var ids []collection.ID
	for _, arg := range args[2:] {
		id, ok := parseID(arg)
		if !ok {
			return proto.Error(errStreamID)
		}
		ids = append(ids, id)
	}
	deleted := 0
	for _, id := range ids {
		if t.err == nil && stream.Delete(id) {
			deleted++
		}
	}
	return proto.Int(deleted)
}

// parseBound returns the first or last ID that one end of a range includes.
func parseBound(arg []byte, at end) (collection.ID, proto.Value) {
	switch string(arg) {
	case "-":
		return collection.ID{}, proto.Value{}
	case "+":
		return collection.ID{Time: math.MaxUint64, Sequence: math.MaxUint64}, proto.Value{}
	}
	name, sequence, inward := "start", uint64(0), collection.ID.Next
	if at == back {
		name, sequence, inward = "end", math.MaxUint64, collection.ID.Previous
	}
	text, excluded := strings.CutPrefix(string(arg), "(")
	id, ok := collection.ParseID(text, sequence)
	if !ok {
		return id, proto.Error(errStreamID)
	}
	if excluded {
		id, ok = inward(id)
	}
	if !ok {
		return id, proto.Errorf("ERR invalid %s ID for the interval", name)
	}
	return id, proto.Value{}
}

// parseRangeCount parses the options of XRANGE.
func parseRangeCount(options arguments) (count int, refusal proto.Value) {
	count = math.MaxInt
	for ; len(options) > 0; options = options[2:] {
		if len(options) < 2 || keyword(options[0]) != "count" {
			return 0, proto.Error(errSyntax)
		}
		n, ok := proto.ParseInt(options[1])
		if !ok {
			return 0, proto.Error(errNotInteger)
		}
		count = clampCount(n)
	}
	return count, refusal
}

// clampCount converts a number of entries. A negative one becomes 0.
func clampCount(n int64) int { return int(min(max(n, 0), math.MaxInt)) }

func xrange(reverse bool) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		low, high := args[2], args[3]
		if reverse {
			low, high = high, low
		}
		first, badFirst := parseBound(low, front)
		last, badLast := parseBound(high, back)
		count, badCount := parseRangeCount(args[4:])
		for _, refusal := range []proto.Value{badFirst, badLast, badCount} {
			if refusal.IsError() {
				return refusal
			}
		}
		stream := t.open(args[1], collection.Stream)
		if stream.Exists() && count == 0 {
			return proto.NullArray()
		}
		from, to := stream.CountBefore(first), stream.CountThrough(last)
		count = min(count, max(to-from, 0))
		if reverse {
			return t.entries(stream, to-count, to, true)
		}
		return t.entries(stream, from, from+count, false)
	}
}

// entries returns the ranks in [from, to) of a stream as a reply.
func (t *txn) entries(stream *opened, from, to int, reverse bool) proto.Value {
	var list []proto.Value
	for e := range stream.Entries(from, to, reverse) {
		if replyBytesOf(e) > t.budget {
			t.fail(fmt.Errorf("%w, or with COUNT for a stream", errReplyTooLarge))
		}
		if t.err != nil {
			break
		}
		list = append(list, t.entry(e))
	}
	return proto.Array(list...)
}

// replyBytesOf returns what an entry takes of a reply.
func replyBytesOf(e collection.Entry) int {
	const maxIDText = 41
	bytes := maxIDText + 3*itemOverhead // with its two arrays
	for _, field := range e.Fields {
		bytes += len(field) + itemOverhead
	}
	return bytes
}

// entry returns an entry as part of a reply. The caller has checked the budget.
func (t *txn) entry(e collection.Entry) proto.Value {
	bytes := replyBytesOf(e)
	t.budget -= bytes
	t.hold(bytes)
	fields := make([]proto.Value, len(e.Fields))
	for i, field := range e.Fields {
		fields[i] = proto.Bulk(field)
	}
	return proto.Array(proto.String(e.ID.String()), proto.Array(fields...))
}

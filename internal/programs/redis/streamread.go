package redis

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// streamRead is a parsed XREAD.
type streamRead struct {
	count   int // for each stream; 0 means all
	blocks  bool
	timeout time.Duration // 0 means no limit
	first   int           // index of the first key
	streams int           // the number of keys, and of the IDs that follow them
}

func parseStreamRead(args arguments) (q streamRead, refusal proto.Value) {
	for i := 1; i < len(args) && !refusal.IsError(); i += 2 {
		switch word, following := keyword(args[i]), len(args)-i-1; {
		case word == "noack", word == "group" && following > 1:
			refusal = proto.Errorf("ERR The %s option is only supported by XREADGROUP. You called XREAD instead.", strings.ToUpper(word))
		case following == 0:
			refusal = proto.Error(errSyntax)
		case word == "block":
			q.blocks = true
			q.timeout, refusal = parseMilliseconds(args[i+1])
		case word == "count":
			q.count, refusal = parseRangeCount(args[i : i+2])
		case word != "streams":
			refusal = proto.Error(errSyntax)
		case following%2 != 0:
			refusal = proto.Error("ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified.")
		default:
			q.first, q.streams = i+1, following/2
			return q, refusal
		}
	}
	if !refusal.IsError() {
		refusal = proto.Error(errSyntax)
	}
	return streamRead{}, refusal
}

func parseMilliseconds(arg []byte) (time.Duration, proto.Value) {
	ms, ok := proto.ParseInt(arg)
	switch {
	case !ok:
		return 0, proto.Error("ERR timeout is not an integer or out of range")
	case ms < 0:
		return 0, proto.Error("ERR timeout is negative")
	}
	return time.Duration(min(ms, maxTTL.Milliseconds())) * time.Millisecond, proto.Value{}
}

// xreadKeys finds the keys that follow the word STREAMS. A malformed command has none, and reads none.
func xreadKeys(args arguments) keySpec {
	q, _ := parseStreamRead(args)
	return keySpec{q.first, q.first + q.streams - 1, 1}
}

// parseReadID returns the ID after which XREAD reads a stream.
func parseReadID(arg []byte, stream *opened) (collection.ID, proto.Value) {
	switch string(arg) {
	case "$":
		return stream.Stream().LastID, proto.Value{}
	case ">":
		return collection.ID{}, proto.Error("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
	}
	id, ok := parseID(arg)
	if !ok {
		return id, proto.Error(errStreamID)
	}
	return id, proto.Value{}
}

// xread never waits. It leaves its positions in the call, for a client that will.
func xread(t *txn, args arguments) proto.Value {
	q, refusal := parseStreamRead(args)
	if refusal.IsError() {
		return refusal
	}
	keys, ids := args[q.first:][:q.streams], args[q.first+q.streams:]
	streams, positions := make([]*opened, q.streams), make([]collection.ID, q.streams)
	for i, key := range keys {
		streams[i] = t.open(key, collection.Stream)
		positions[i], refusal = parseReadID(ids[i], streams[i])
		if refusal.IsError() || t.stopped() {
			return refusal
		}
	}
	var found []proto.Value
	for i, stream := range streams {
		from := stream.CountThrough(positions[i])
		count := min(stream.Len()-from, cmp.Or(q.count, math.MaxInt))
		if entries := t.unreadEntries(stream, from, from+count, found == nil); len(entries.Items) > 0 {
			found = append(found, proto.Array(t.keyReply(keys[i]), entries))
		}
	}
	if found == nil {
		t.call.positions = positions
		return proto.NullArray()
	}
	return proto.PairMap(found...)
}

// unreadEntries returns as many of the ranks in [from, to) as fit the reply, and at least one if they start it. The reader continues
// from the last. If other commands need the budget too, it returns all or fails.
func (t *txn) unreadEntries(stream *opened, from, to int, startsReply bool) proto.Value {
	if t.grouped || t.call.compound() {
		return t.entries(stream, from, to, false)
	}
	var list []proto.Value
	for e := range stream.Entries(from, to, false) {
		required := startsReply && list == nil
		if t.err != nil {
			break
		}
		if replyBytesOf(e) > t.budget && !required {
			break
		}
		list = append(list, t.entry(e))
	}
	return proto.Array(list...)
}

// pinPositions replaces the IDs of an XREAD that has found nothing with those that it used. Otherwise each attempt would
// resolve $ again, and skip what has woken it. The call must own its arguments.
func (k *call) pinPositions() {
	ids := k.args[len(k.args)-len(k.positions):]
	for i, id := range k.positions {
		ids[i] = []byte(id.String())
	}
}

// readPositions returns, for each primary that a blocked XREAD waits for, the ID that a new entry must exceed.
func (k *call) readPositions() map[string]collection.ID {
	if !k.readsStreams() {
		return nil
	}
	first, positions := xreadKeys(k.args).first, map[string]collection.ID{}
	for i, id := range k.positions {
		primary := k.db.primary(k.args[first+i])
		if known, repeated := positions[primary]; !repeated || id.Compare(known) < 0 {
			positions[primary] = id
		}
	}
	return positions
}

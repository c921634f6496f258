package script

import (
	"math"
	"strings"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// maxReplyDepth bounds the nesting of a script's result, which may be a cyclic table.
	maxReplyDepth = 100
	// replyBytes is the size of a proto.Value.
	replyBytes = 80
)

// tagged returns the table that stands for a status or an error.
func (m *machine) tagged(field value, text string) *table {
	t := m.newTable(0, 1)
	t.set(m, field, text)
	return t
}

// newList returns a table for n items, of the size that appending them would give.
func (m *machine) newList(n int) *table { return m.newTable(powerOfTwo(n), 0) }

// fromReply converts a command's reply as Redis does for RESP2.
func (m *machine) fromReply(v *proto.Value) value {
	m.charge(len(v.Text) + len(v.Bytes))
	switch v.Kind {
	case proto.KindNull, proto.KindNullArray:
		return false
	case proto.KindStatus:
		return m.tagged("ok", v.Text)
	case proto.KindError:
		return m.tagged("err", v.Text)
	case proto.KindInt:
		return float64(v.Int)
	case proto.KindBulk, proto.KindVerbatim, proto.KindDouble, proto.KindBigNumber:
		return v.Text + string(v.Bytes)
	}
	t := m.newList(len(v.Items))
	for i := range v.Items {
		t.array[i] = m.fromReply(&v.Items[i])
	}
	return t
}

// toReply converts a script's result. Numbers are truncated.
func (m *machine) toReply(v value, depth int) proto.Value {
	m.step(1)
	m.charge(replyBytes)
	switch v := v.(type) {
	case string:
		m.charge(len(v))
		return proto.String(v)
	case float64:
		return proto.Int(toInteger(v))
	case bool:
		if v {
			return proto.Int(1)
		}
	case *table:
		if reply, ok := taggedReply(v); ok {
			m.charge(len(reply.Text))
			return reply
		}
		if depth == maxReplyDepth {
			return proto.Error("ERR reached lua stack limit")
		}
		return m.aggregateReply(v, depth+1)
	}
	return proto.Null()
}

// taggedReply converts a table that stands for a single value, such as {ok = "DONE"}.
func taggedReply(t *table) (proto.Value, bool) {
	if text, ok := t.get("err").(string); ok {
		return proto.Error(strings.TrimRight(beforeNUL(text), "\r\n")), true
	}
	if text, ok := t.get("ok").(string); ok {
		return proto.Status(beforeNUL(text)), true
	}
	if n, ok := t.get("double").(float64); ok {
		return proto.Value{Kind: proto.KindDouble, Text: formatDouble(n)}, true
	}
	if digits, ok := t.get("big_number").(string); ok {
		return proto.Value{Kind: proto.KindBigNumber, Text: strings.NewReplacer("\r", " ", "\n", " ").Replace(digits)}, true
	}
	if verbatim, ok := t.get("verbatim_string").(*table); ok {
		format, hasFormat := verbatim.get("format").(string)
		text, hasText := verbatim.get("string").(string)
		reply := proto.Value{Kind: proto.KindVerbatim, Format: [3]byte{' ', ' ', ' '}, Text: text}
		copy(reply.Format[:], beforeNUL(format))
		return reply, hasFormat && hasText
	}
	return proto.Value{}, false
}

func formatDouble(n float64) string {
	switch {
	case math.IsNaN(n):
		return "nan"
	case n == 0:
		return formatNumber(n) // with its sign
	}
	return formatExact(n)
}

// aggregateReply converts {map = ...}, {set = ...} or an array, which ends at its first nil.
func (m *machine) aggregateReply(t *table, depth int) proto.Value {
	var items []proto.Value
	if pairs, ok := t.get("map").(*table); ok {
		for key, v := pairs.next(m, nil); key != nil; key, v = pairs.next(m, key) {
			items = append(items, m.toReply(key, depth), m.toReply(v, depth))
		}
		return proto.Map(items...)
	}
	if members, ok := t.get("set").(*table); ok {
		for key, _ := members.next(m, nil); key != nil; key, _ = members.next(m, key) {
			items = append(items, m.toReply(key, depth))
		}
		return proto.Value{Kind: proto.KindSet, Items: items}
	}
	for i := 1; t.at(i) != nil; i++ {
		items = append(items, m.toReply(t.at(i), depth))
	}
	return proto.Array(items...)
}

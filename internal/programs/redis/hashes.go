package redis

import (
	"strconv"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

func (t *txn) field(args arguments) cache.Item { return t.get(fieldKey(string(args[1]), args[2])) }

func hget(t *txn, args arguments) proto.Value    { return valueOf(t.field(args)) }
func hexists(t *txn, args arguments) proto.Value { return proto.Bool(t.field(args).Exists()) }
func hstrlen(t *txn, args arguments) proto.Value { return proto.Int(len(t.field(args).Value)) }

func hmget(t *txn, args arguments) proto.Value {
	hash, keys := string(args[1]), make([]cache.Key, len(args)-2)
	for i := range keys {
		keys[i] = fieldKey(hash, args[i+2])
	}
	return valuesOf(t.getAll(keys))
}

// hlist implements HGETALL, HKEYS and HVALS.
func hlist(names, values bool) func(*txn, arguments) proto.Value {
	var opts []cache.ReadOption
	if !values {
		opts = append(opts, cache.KeysOnly())
	}
	return func(t *txn, args arguments) proto.Value {
		var list []proto.Value
		for item := range t.fields(string(args[1]), opts...) {
			t.charge(len(item.Key.Secondary) + len(item.Value))
			if names {
				list = append(list, proto.String(item.Key.Secondary))
			}
			if values {
				list = append(list, proto.Bulk(item.Value))
			}
		}
		if names && values {
			return proto.Map(list...)
		}
		return proto.Array(list...)
	}
}

func hlen(t *txn, args arguments) proto.Value {
	n := 0
	for range t.fields(string(args[1]), cache.KeysOnly()) {
		n++
	}
	return proto.Int(n)
}

// expiryProbes is how many fields at each end of a hash decide the expiry of a new field. Redis
// commands give all fields the same expiry, so reading more would only make large hashes slow.
const expiryProbes = 8

// inheritedExpiry returns the expiry of a new field: the one that the probed fields share, or none.
// It stops the command if the key is a collection.
func (t *txn) inheritedExpiry(hash string) (shared time.Time) {
	t.rejectCollection(hash)
	if !t.usable(cache.K(hash, "")) {
		return shared
	}
	fields, seen := cache.Primary(hash).Between("\x00", ""), 0
	agree := func(rest func(cache.Range) cache.Range, opts ...cache.ReadOption) bool {
		for item := range t.scanItems(fields, rest, append(opts, cache.KeysOnly(), cache.Limit(expiryProbes))...) {
			if seen == 0 {
				shared = item.ExpiresAt
			}
			seen++
			if shared.IsZero() || !item.ExpiresAt.Equal(shared) {
				return false
			}
		}
		return true
	}
	if agree(afterPages) && (seen < expiryProbes || agree(beforePages, cache.Reverse())) {
		return shared
	}
	return time.Time{}
}

// putField overwrites or creates the field that old was read from.
func (t *txn) putField(old cache.Item, value []byte) {
	if !old.Exists() {
		old.ExpiresAt = t.inheritedExpiry(old.Key.Primary)
	}
	t.put(old.Key, value, old.ExpiresAt)
}

func hset(t *txn, args arguments) proto.Value {
	if len(args)%2 != 0 {
		return wrongArity(keyword(args[0]))
	}
	hash, added := string(args[1]), 0
	var inherited time.Time
	for i := 2; i < len(args); i += 2 {
		old := t.get(fieldKey(hash, args[i]))
		if !old.Exists() {
			if added++; added == 1 {
				inherited = t.inheritedExpiry(hash)
			}
			old.ExpiresAt = inherited
		}
		t.put(old.Key, args[i+1], old.ExpiresAt)
	}
	return proto.Int(added)
}

func hmset(t *txn, args arguments) proto.Value {
	if reply := hset(t, args); reply.IsError() {
		return reply
	}
	return proto.OK()
}

func hsetNX(t *txn, args arguments) proto.Value {
	old := t.field(args)
	if !old.Exists() {
		t.putField(old, args[3])
	}
	return proto.Bool(!old.Exists())
}

func hdel(t *txn, args arguments) proto.Value {
	hash, removed := string(args[1]), 0
	for _, field := range args[2:] {
		if old := t.get(fieldKey(hash, field)); old.Exists() {
			t.remove(old.Key)
			removed++
		}
	}
	return proto.Int(removed)
}

func hincrBy(t *txn, args arguments) proto.Value {
	delta, ok := proto.ParseInt(args[3])
	if !ok {
		return proto.Error(errNotInteger)
	}
	old := t.field(args)
	reply := addInteger(old, delta, "ERR hash value is not an integer")
	if !reply.IsError() {
		t.putField(old, strconv.AppendInt(nil, reply.Int, 10))
	}
	return reply
}

func hincrByFloat(t *txn, args arguments) proto.Value {
	delta := parseFloat(args[3])
	if delta == nil {
		return proto.Error(errNotFloat)
	} else if delta.IsInf() {
		return proto.Error("ERR value is NaN or Infinity")
	}
	old := t.field(args)
	reply := addFloat(old, delta, "ERR hash value is not a float")
	if !reply.IsError() {
		t.putField(old, reply.Bytes)
	}
	return reply
}

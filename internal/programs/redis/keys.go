package redis

import (
	"math"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// maxTTL is the library's longest TTL. Longer ones are reduced to it.
const maxTTL = 100 * 365 * 24 * time.Hour

// parseExpiry converts an amount in the unit "ex", "px", "exat" or "pxat", which must be at least
// least, to a time. The result is never the zero Time.
func parseExpiry(command []byte, unit string, amount []byte, least int64, clock func() time.Time) (time.Time, proto.Value) {
	ms, ok := proto.ParseInt(amount)
	if !ok {
		return time.Time{}, proto.Error(errNotInteger)
	}
	ok = ms >= least
	if unit[0] == 'e' {
		ok = ok && ms <= math.MaxInt64/1000 && ms >= math.MinInt64/1000
		ms *= 1000
	}
	now := clock().UnixMilli()
	if len(unit) == len("ex") {
		ok = ok && ms <= math.MaxInt64-now
		ms += now
	}
	if !ok {
		return time.Time{}, proto.Errorf("ERR invalid expire time in '%s' command", keyword(command))
	}
	return time.UnixMilli(min(max(ms, 1), now+maxTTL.Milliseconds())), proto.Value{}
}

func del(t *txn, args arguments) proto.Value {
	n := 0
	for key := range t.readTogether(args[1:]) {
		if t.removeAll(key) {
			n++
		}
	}
	return proto.Int(n)
}

func exists(t *txn, args arguments) proto.Value {
	n := 0
	for key := range t.readTogether(args[1:]) {
		if t.first(key).Exists() {
			n++
		}
	}
	return proto.Int(n)
}

// typeOf returns the type of a key, as TYPE names it.
func (t *txn) typeOf(key string) string {
	for first := range t.items(key, cache.KeysOnly(), cache.Limit(1)) {
		switch {
		case first.Key.Secondary != "":
			return "hash"
		case !isHeader(first):
			return "string"
		}
		c, err := collection.Open(first.Value, collection.Options{})
		t.failKey(key, err)
		if err == nil {
			return c.Kind().String()
		}
	}
	return "none"
}

func keyType(t *txn, args arguments) proto.Value { return proto.Status(t.typeOf(string(args[1]))) }

// lifetime summarizes the items of a key.
type lifetime struct {
	items     int
	keys      []cache.Key // of the first maxTouches items
	permanent bool        // at least one item does not expire
	latest    time.Time   // zero if no item expires
}

func (t *txn) lifetime(key string) (l lifetime) {
	for item := range t.items(key, cache.KeysOnly()) {
		l.items++
		if l.items <= maxTouches {
			l.keys = append(l.keys, item.Key)
		}
		l.permanent = l.permanent || item.ExpiresAt.IsZero()
		if item.ExpiresAt.After(l.latest) {
			l.latest = item.ExpiresAt
		}
	}
	return l
}

// expireConditions are the options NX, XX, GT and LT.
type expireConditions map[string]bool

func parseExpireConditions(args arguments) (is expireConditions, refusal proto.Value) {
	for _, arg := range args {
		word := keyword(arg)
		if word != "nx" && word != "xx" && word != "gt" && word != "lt" {
			return nil, proto.Errorf("ERR Unsupported option %.128s", arg)
		}
		if is == nil {
			is = expireConditions{}
		}
		is[word] = true
	}
	if is["nx"] && len(is) > 1 {
		refusal = proto.Error("ERR NX and XX, GT or LT options at the same time are not compatible")
	} else if is["gt"] && is["lt"] {
		refusal = proto.Error("ERR GT and LT options at the same time are not compatible")
	}
	return is, refusal
}

func (is expireConditions) forbid(l lifetime, expires time.Time) bool {
	if l.permanent {
		return is["xx"] || is["gt"]
	}
	return is["nx"] || is["gt"] && !expires.After(l.latest) || is["lt"] && !expires.Before(l.latest)
}

func expire(unit string) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		conditions, refusal := parseExpireConditions(args[3:])
		if refusal.IsError() {
			return refusal
		}
		expires, refusal := parseExpiry(args[0], unit, args[2], math.MinInt64, t.clock)
		if refusal.IsError() {
			return refusal
		}
		key := string(args[1])
		l := t.lifetime(key)
		switch {
		case l.items == 0 || conditions.forbid(l, expires):
			return proto.Int(0)
		case expires.After(t.clock()):
			t.setExpiry(key, l, expires)
		default:
			t.removeAll(key)
		}
		return proto.Int(1)
	}
}

func persist(t *txn, args arguments) proto.Value {
	key := string(args[1])
	l := t.lifetime(key)
	if !l.latest.IsZero() {
		t.setExpiry(key, l, time.Time{})
	}
	return proto.Bool(!l.latest.IsZero())
}

// ttl implements TTL and PTTL, and with absolute EXPIRETIME and PEXPIRETIME.
func ttl(unit time.Duration, absolute bool) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		l := t.lifetime(string(args[1]))
		if l.items == 0 {
			return proto.Int(-2)
		} else if l.permanent {
			return proto.Int(-1)
		}
		ms, per := l.latest.UnixMilli(), unit.Milliseconds()
		if !absolute {
			ms = max(ms-t.clock().UnixMilli(), 0)
		}
		return proto.Int((ms + per/2) / per)
	}
}

// rename implements RENAME, which may overwrite, and RENAMENX.
func rename(overwrite bool) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		from, to := string(args[1]), string(args[2])
		if !t.first(from).Exists() {
			return proto.Error("ERR no such key")
		}
		if !overwrite && t.first(to).Exists() {
			return proto.Int(0)
		}
		if from != to {
			t.removeAll(to)
			for item := range t.items(from) {
				if item.Key.Secondary == "" && isHeader(item) {
					t.moveCollection(item, to)
					continue
				}
				t.put(cache.K(to, item.Key.Secondary), item.Value, item.ExpiresAt)
				t.remove(item.Key)
			}
		}
		if !overwrite {
			return proto.Int(1)
		}
		return proto.OK()
	}
}

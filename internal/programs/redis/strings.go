package redis

import (
	"errors"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// valueOf returns an item's value, or null if it does not exist or is a collection.
func valueOf(item cache.Item) proto.Value {
	if !item.Exists() || item.Key.Secondary == "" && isHeader(item) {
		return proto.Null()
	}
	return proto.Bulk(item.Value)
}

func valuesOf(items []cache.Item) proto.Value {
	values := make([]proto.Value, len(items))
	for i, item := range items {
		values[i] = valueOf(item)
	}
	return proto.Array(values...)
}

func get(t *txn, args arguments) proto.Value { return valueOf(t.getString(args[1])) }

func mget(t *txn, args arguments) proto.Value {
	keys := make([]cache.Key, len(args)-1)
	for i := range keys {
		keys[i] = stringKey(args[i+1])
	}
	return valuesOf(t.getAll(keys))
}

func strlen(t *txn, args arguments) proto.Value {
	return proto.Int(len(t.getString(args[1]).Value))
}

func getRange(t *txn, args arguments) proto.Value {
	start, startOK := proto.ParseInt(args[2])
	end, endOK := proto.ParseInt(args[3])
	if !startOK || !endOK {
		return proto.Error(errNotInteger)
	}
	value := t.getString(args[1]).Value
	if start < 0 && end < 0 && start > end {
		return proto.Bulk(nil)
	}
	size := int64(len(value))
	if start < 0 {
		start = max(start+size, 0)
	}
	if end < 0 {
		end = max(end+size, 0)
	}
	if end = min(end, size-1); start > end {
		return proto.Bulk(nil)
	}
	return proto.Bulk(value[start : end+1])
}

// setOptions are the options of SET and GETEX.
type setOptions struct {
	condition string // "", "nx" or "xx"
	get       bool
	expiry    string    // "", "keepttl", "persist", or a unit for parseExpiry
	expires   time.Time // zero unless expiry is a unit
}

// parseSetOptions parses args[from:], which may use the listed options besides an expiry time.
func parseSetOptions(args arguments, from int, clock func() time.Time, allowed ...string) (o setOptions, refusal proto.Value) {
	var amount []byte
	for i := from; i < len(args); i++ {
		word, slot := keyword(args[i]), &o.expiry
		switch {
		case (word == "ex" || word == "px" || word == "exat" || word == "pxat") && i+1 < len(args):
			i++
			amount = args[i]
		case !slices.Contains(allowed, word):
			return o, proto.Error(errSyntax)
		case word == "get":
			o.get = true
			continue
		case word == "nx" || word == "xx":
			slot = &o.condition
		}
		if *slot != "" && *slot != word {
			return o, proto.Error(errSyntax)
		}
		*slot = word
	}
	if amount != nil {
		o.expires, refusal = parseExpiry(args[0], o.expiry, amount, 1, clock)
	}
	return o, refusal
}

func parseSet(args arguments, clock func() time.Time) (setOptions, proto.Value) {
	return parseSetOptions(args, 3, clock, "nx", "xx", "get", "keepttl")
}

func set(t *txn, args arguments) proto.Value {
	o, refusal := parseSet(args, t.clock)
	if refusal.IsError() {
		return refusal
	}
	key, old, reply := stringKey(args[1]), cache.Item{}, proto.OK()
	if o.condition != "" || o.get || o.expiry == "keepttl" {
		old = t.get(key)
	}
	if o.expiry == "keepttl" {
		o.expires = old.ExpiresAt
	}
	hash := o.condition != "" && t.isHash(old)
	if (hash || isHeader(old)) && o.get { // after NX, nil would mean that the value was stored
		return proto.Error(errWrongType)
	}
	if exists := old.Exists() || hash; o.condition == "nx" && exists || o.condition == "xx" && !exists {
		reply = proto.Null()
	} else {
		t.put(key, args[2], o.expires)
	}
	if o.get {
		return valueOf(old)
	}
	return reply
}

func setEx(unit string) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		expires, refusal := parseExpiry(args[0], unit, args[2], 1, t.clock)
		if refusal.IsError() {
			return refusal
		}
		t.put(stringKey(args[1]), args[3], expires)
		return proto.OK()
	}
}

func getSet(t *txn, args arguments) proto.Value {
	old := t.getString(args[1])
	t.put(old.Key, args[2], time.Time{})
	return valueOf(old)
}

func getDel(t *txn, args arguments) proto.Value {
	old := t.getString(args[1])
	if old.Exists() {
		t.remove(old.Key)
	}
	return valueOf(old)
}

func getEx(t *txn, args arguments) proto.Value {
	o, refusal := parseSetOptions(args, 2, t.clock, "persist")
	if refusal.Text == errSyntax {
		return refusal
	}
	old := t.getString(args[1])
	switch {
	case !old.Exists(): // Redis checks the expiry only for a key that exists
	case refusal.IsError():
		return refusal
	case o.expiry != "" && !o.expires.Equal(old.ExpiresAt):
		t.put(old.Key, old.Value, o.expires)
	}
	return valueOf(old)
}

func mset(t *txn, args arguments) proto.Value {
	if len(args)%2 == 0 {
		return wrongArity("mset")
	}
	for i := 1; i < len(args); i += 2 {
		t.put(stringKey(args[i]), args[i+1], time.Time{})
	}
	return proto.OK()
}

func msetNX(t *txn, args arguments) proto.Value {
	if len(args)%2 == 0 {
		return wrongArity("msetnx")
	}
	for i := 1; i < len(args); i += 2 {
		if old := t.get(stringKey(args[i])); old.Exists() || t.isHash(old) {
			return proto.Int(0)
		}
	}
	mset(t, args)
	return proto.Int(1)
}

func appendString(t *txn, args arguments) proto.Value {
	old := t.getString(args[1])
	value := append(old.Value, args[2]...)
	t.put(old.Key, value, old.ExpiresAt)
	return proto.Int(len(value))
}

// parseDelta returns the amount that INCR, INCRBY, DECR or DECRBY adds.
func parseDelta(args arguments) (delta int64, refusal proto.Value) {
	delta, ok := 1, true
	if len(args) == 3 {
		delta, ok = proto.ParseInt(args[2])
	}
	switch {
	case !ok:
		return 0, proto.Error(errNotInteger)
	case args[0][0]|0x20 == 'i':
		return delta, refusal
	case delta == math.MinInt64:
		return 0, proto.Error("ERR decrement would overflow")
	}
	return -delta, refusal
}

func incr(t *txn, args arguments) proto.Value {
	delta, refusal := parseDelta(args)
	if refusal.IsError() {
		return refusal
	}
	old := t.getString(args[1])
	reply := addInteger(old, delta, errNotInteger)
	if !reply.IsError() {
		t.put(old.Key, strconv.AppendInt(nil, reply.Int, 10), old.ExpiresAt)
	}
	return reply
}

// addInteger returns the sum of an item and delta, or an error reply.
func addInteger(old cache.Item, delta int64, notInteger string) proto.Value {
	n, ok := proto.ParseInt(old.Value)
	switch {
	case old.Exists() && !ok:
		return proto.Error(notInteger)
	case delta > 0 && n > math.MaxInt64-delta || delta < 0 && n < math.MinInt64-delta:
		return proto.Error(errOverflow)
	}
	return proto.Int(n + delta)
}

func incrByFloat(t *txn, args arguments) proto.Value {
	delta, old := parseFloat(args[2]), t.getString(args[1])
	if delta == nil {
		return proto.Error(errNotFloat)
	}
	reply := addFloat(old, delta, errNotFloat)
	if !reply.IsError() {
		t.put(old.Key, reply.Bytes, old.ExpiresAt)
	}
	return reply
}

// Redis computes with the x86 long double, so 0.1 + 0.2 gives 0.3.
const (
	floatPrecision   = 64
	maxFloatExponent = 16384
	maxFloatBytes    = 5120
)

// floatSyntax bounds the exponent, which would otherwise make the conversion arbitrarily slow.
var floatSyntax = regexp.MustCompile(`^[+-]?((\d+\.?\d*|\.\d+)([eE][+-]?\d{1,4})?|[iI]nf)$`)

// parseFloat returns nil unless b is a number.
func parseFloat(b []byte) *big.Float {
	if len(b) >= maxFloatBytes || !floatSyntax.Match(b) {
		return nil
	}
	f, _, err := big.ParseFloat(string(b), 10, floatPrecision, big.ToNearestEven)
	if err != nil || f.MantExp(nil) > maxFloatExponent || f.MantExp(nil) < -maxFloatExponent {
		return nil
	}
	return f
}

// addFloat returns the sum of an item and delta as a bulk string, or an error reply.
func addFloat(old cache.Item, delta *big.Float, notFloat string) proto.Value {
	sum := new(big.Float).SetPrec(floatPrecision)
	if old.Exists() {
		if sum = parseFloat(old.Value); sum == nil {
			return proto.Error(notFloat)
		}
	}
	if sum.IsInf() || delta.IsInf() || sum.Add(sum, delta).MantExp(nil) > maxFloatExponent {
		return proto.Error("ERR increment would produce NaN or Infinity")
	}
	text := strings.TrimSuffix(strings.TrimRight(sum.Text('f', 17), "0"), ".")
	if text == "-0" {
		text = "0"
	}
	return proto.Bulk([]byte(text))
}

// runBlind executes a lone SET or increment as a single write. It reads nothing, so it cannot
// conflict. handled is false for other commands and for anything unusual, which take a transaction.
func (c *conn) runBlind(k *call) (handled bool, err error) {
	if !k.cmd.is(writes) || !k.db.accepts(k.args[1]) {
		return false, nil
	}
	if k.parsePut() {
		return true, c.putAlone(k.put)
	}
	switch k.cmd.name {
	case "incr", "incrby", "decr", "decrby":
		delta, refusal := parseDelta(k.args)
		if refusal.IsError() {
			return false, nil
		}
		return true, c.blindAdd(k, delta)
	}
	return false, nil
}

// blindPut is a SET that does not depend on what is stored.
type blindPut struct {
	key     cache.Key
	value   []byte
	expires time.Time // zero for never
}

func (p blindPut) options() []cache.WriteOption {
	if p.expires.IsZero() {
		return nil
	}
	return []cache.WriteOption{cache.ExpiresAt(p.expires)}
}

// parsePut reports whether the call is a blindPut. If so, it sets k.put and the reply.
func (k *call) parsePut() bool {
	var p blindPut
	var refusal proto.Value
	switch {
	case k.cmd == nil || k.multi != nil:
		return false
	case k.cmd.name == "set":
		var o setOptions
		if o, refusal = parseSet(k.args, time.Now); o.condition != "" || o.get || o.expiry == "keepttl" {
			return false
		}
		p.value, p.expires = k.args[2], o.expires
	case k.cmd.name == "setex":
		p.value = k.args[3]
		p.expires, refusal = parseExpiry(k.args[0], "ex", k.args[2], 1, time.Now)
	default:
		return false
	}
	if refusal.IsError() || !k.db.accepts(k.args[1]) {
		return false
	}
	p.key = k.stringKey()
	k.put, k.reply = p, proto.OK()
	return true
}

func (c *conn) putAlone(p blindPut) error {
	if collection.IsHeader(p.value) {
		return errMarker
	}
	_, err := c.store.Put(c.deadline.context(c.s), p.key, p.value, p.options()...)
	return err
}

func (c *conn) blindAdd(k *call, delta int64) error {
	ctx := c.deadline.context(c.s)
	sum, _, err := c.store.Add(ctx, k.stringKey(), delta)
	switch {
	case errors.Is(err, cache.ErrDecode):
		k.reply = proto.Error(errNotInteger)
		if item, err := c.store.Get(ctx, k.stringKey()); err == nil && isHeader(item) {
			k.reply = proto.Error(errWrongType)
		}
	case errors.Is(err, cache.ErrBounds):
		k.reply = proto.Error(errOverflow)
	default:
		k.reply = proto.Int(sum)
		return err
	}
	return nil
}

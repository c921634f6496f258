package redis

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
)

const releasedCommands = `
	append auth blmove blpop brpop brpoplpush bzpopmax bzpopmin client command config dbsize dc.batch dc.del dc.get
	dc.mget dc.outcome dc.put dc.scan decr decrby del discard echo eval eval_ro evalsha evalsha_ro exec exists expire
	expireat expiretime flushall flushdb get getdel getex getrange getset hdel hello hexists hget hgetall hincrby
	hincrbyfloat hkeys hlen hmget hmset hscan hset hsetnx hstrlen hvals incr incrby incrbyfloat info keys lindex linsert
	llen lmove lpop lpos lpush lpushx lrange lrem lset ltrim memory mget mset msetnx multi persist pexpire pexpireat
	pexpiretime ping psetex psubscribe pttl publish pubsub punsubscribe quit rename renamenx reset role rpop rpoplpush
	rpush rpushx sadd scan scard script sdiff sdiffstore select set setex setnx sinter sinterstore sismember smembers
	smismember smove spop srandmember srem sscan strlen subscribe sunion sunionstore time ttl type unlink unsubscribe
	unwatch wait watch xadd xdel xlen xrange xread xrevrange xtrim zadd zcard zcount zincrby zmscore zpopmax zpopmin
	zrange zrangebyscore zrank zrem zremrangebyrank zremrangebyscore zrevrange zrevrangebyscore zrevrank zscan zscore`

func TestReleasedCommands(t *testing.T) {
	s := start(t, Options{})
	c := s.dial()
	for name := range strings.FieldsSeq(releasedCommands) {
		c.check(name, c.call("COMMAND", "INFO", name), `[["`+name+`" ...`)
	}
	s.dialSentinel().run("SENTINEL get-master-addr-by-name unknown => nil...")
}

// releasedWrites stored releasedItems in 0.2.0.
const releasedWrites = `
	INCRBY count -30 => -30
	SET empty "" => +OK
	HSET profile name ann visits 2 => 2
	INCRBYFLOAT rate 1.5 => "1.5"
	HSET session:1 a 1 => 1
	EXPIREAT session:1 3786912000 => 1
	HSET session:1 b 2 => 1
	SET "token\x00\xff" "\x00\xfe" EXAT 3786912000 => +OK`

func releasedItems() []cache.Item {
	expiry := time.Unix(3786912000, 0)
	return []cache.Item{
		{Key: cache.K("count", ""), Value: []byte("-30")},
		{Key: cache.K("empty", "")},
		{Key: cache.K("profile", "name"), Value: []byte("ann")},
		{Key: cache.K("profile", "visits"), Value: []byte("2")},
		{Key: cache.K("rate", ""), Value: []byte("1.5")},
		{Key: cache.K("session:1", "a"), Value: []byte("1"), ExpiresAt: expiry},
		{Key: cache.K("session:1", "b"), Value: []byte("2"), ExpiresAt: expiry},
		{Key: cache.K("token\x00\xff", ""), Value: []byte("\x00\xfe"), ExpiresAt: expiry},
	}
}

func TestReleasedDataIsRead(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	for _, item := range releasedItems() {
		var opts []cache.WriteOption
		if !item.ExpiresAt.IsZero() {
			opts = append(opts, cache.ExpiresAt(item.ExpiresAt))
		}
		if _, err := c.Put(t.Context(), item.Key, item.Value, opts...); err != nil {
			t.Fatal(err)
		}
	}
	serve(t, c, Options{}).dial().run(`
		DBSIZE => 6
		KEYS * => ["count" "empty" "profile" "rate" "session:1" "token\x00\xff"]
		MGET empty rate "token\x00\xff" => ["" "1.5" "\x00\xfe"]
		INCR count => -29
		TYPE profile => +hash
		HGETALL profile => ["name" "ann" "visits" "2"]
		TTL profile => -1
		HSET session:1 c 3 => 1
		HDEL session:1 a b => 2
		EXPIRETIME session:1 => 3786912000
		EXPIRETIME "token\x00\xff" => 3786912000`)
}

// Go programs and servers of earlier releases read what Redis clients write.
func TestReleasedDataIsWritten(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	serve(t, c, Options{}).dial().run(releasedWrites)
	want := releasedItems()
	for got, err := range c.RangeScan(t.Context(), cache.All()) {
		if err != nil || len(want) == 0 {
			t.Fatalf("unexpected item %+v: %v", got, err)
		}
		if got.Key != want[0].Key || string(got.Value) != string(want[0].Value) || !got.ExpiresAt.Equal(want[0].ExpiresAt) {
			t.Errorf("got %+v, want %+v", got, want[0])
		}
		want = want[1:]
	}
	if len(want) > 0 {
		t.Errorf("missing: %+v", want)
	}
}

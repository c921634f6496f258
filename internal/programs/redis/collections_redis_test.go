package redis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// startPaged serves a new cache on which a few elements fill a page.
func startPaged(t testing.TB, opts Options) *testServer {
	s := start(t, opts)
	s.pageBytes = collection.MinPageBytes
	return s
}

// collectionTable holds for Redis too.
const collectionTable = `
	RPUSH l a "" c => 3
	SADD s a => 1
	ZADD z 1.5 a -inf b -0 c => 3
	HSET h f v => 1
	SET text v => +OK
	GET l => -WRONGTYPE ...
	GET s => -WRONGTYPE ...
	INCR z => -WRONGTYPE ...
	APPEND l x => -WRONGTYPE ...
	MGET l text => [nil "v"]
	HSET l f v => -WRONGTYPE ...
	HDEL l f => -WRONGTYPE ...
	HGETALL s => -WRONGTYPE ...
	LPUSH h a => -WRONGTYPE ...
	SCARD text => -WRONGTYPE ...
	BLPOP absent s 0 => -WRONGTYPE ...
	RPOPLPUSH l s => -WRONGTYPE ...
	SCAN 0 TYPE zset COUNT 100 => ["0" ["z"]]
	SMOVE s s b => 0
	SRANDMEMBER s -3 => ["a" "a" "a"]
	SRANDMEMBER s 3 => ["a"]
	SSCAN s 0 => ["0" ["a"]]
	ZSCAN z 0 MATCH a* => ["0" ["a" "1.5"]]
	ZADD z NX CH => -ERR syntax error
	ZINCRBY z inf b => -ERR resulting score is not a number (NaN)
	ZRANGEBYSCORE z -inf +inf LIMIT -1 5 => []
	ZCOUNT z 0 0 => 1
	BLPOP l -1 => -ERR timeout is negative
	BLPOP l soon => -ERR timeout is not a float or out of range
	BLPOP absent 0.01 => nil[]
	BRPOPLPUSH absent l 0.01 => nil[]
	BLMOVE l l LEFT RIGHT 0 => "a"
	BLPOP absent l 0 => ["l" ""]
	EXPIRE l 1000 => 1
	WATCH l => +OK
	LSET l 0 x => +OK
	MULTI => +OK
	EXEC => nil[]
	MULTI => +OK
	LPOP l 5 => +QUEUED
	BLPOP l 0 => +QUEUED
	BRPOPLPUSH l l 0 => +QUEUED
	RPUSH l again => +QUEUED
	TTL l => +QUEUED
	EXEC => [["x" "a"] nil[] nil 1 -1]
	SUNIONSTORE h s absent => 1
	SPOP h => "a"
	EXISTS h => 0
	SET l v => +OK
	TYPE l => +string
	HELLO 3 => {...}
	SPOP s 2 => ~["a"]
	ZRANGE z 0 0 WITHSCORES => [["b" ,-inf]]
	EVAL "return redis.call('zrange', 'z', 0, 0, 'withscores')" 0 => ["b" "-inf"]
	BZPOPMAX z 0 => ["z" "a" ,1.5]
	SUBSCRIBE news => >["subscribe" "news" 1]
	PSUBSCRIBE n* => >["psubscribe" "n*" 2]
	PUBSUB CHANNELS => ["news"]
	PUBSUB CHANNELS x* => []
	PUBSUB NUMSUB news other => ["news" 1 "other" 0]
	PUBSUB NUMPAT => 1
`

func TestCollectionTable(t *testing.T) {
	for _, db := range []string{"0", "15"} {
		lines := "SELECT " + db + " => +OK" + collectionTable
		start(t, Options{}).dial().run(lines)
		startPaged(t, Options{}).dial().pipeline(lines)
	}
}

// collectionTemplates leave out random replies, and string commands on hashes. Keys mostly have the right type.
const collectionTemplates = `
	LPUSH $l $v $v $v|RPUSH $l $v $v $v $v $v $v $v $v $v|LPUSHX $l $v|RPUSHX $l $v $v|LPOP $l|RPOP $l|LPOP $l $i|RPOP $l $i|LLEN $l
	LRANGE $l $i $i|LRANGE $l 0 -1|LINDEX $l $i|LSET $l $i $v|LINSERT $l $where $v $v|LREM $l $i $v|LTRIM $l $i -2|LTRIM $l 1 $i
	LPOS $l $v|LPOS $l $v $lpos $i $lpos $i|LMOVE $l $l $end $end|RPOPLPUSH $l $l|RENAME $l $l|RPUSH $l $v $v $v $v $v $v
	SADD $s $v $v $v $v $v $v $v $v|SADD $s $v $v $v|SREM $s $v $v|SMEMBERS $s|SISMEMBER $s $v|SMISMEMBER $s $v $v|SCARD $s|SMOVE $s $s $v
	SINTER $s $s|SUNION $s $s|SDIFF $s $s $s|SINTERSTORE $s $s $s|SUNIONSTORE $s $s $s|SDIFFSTORE $s $s $s|RENAMENX $s $s
	ZADD $z $n $v $n $v $n $v $n $v $n $v $n $v|ZADD $z $n $v $n $v $n $v|ZADD $z $add $add $f $v|ZADD $z $add $f $v $n $v|ZINCRBY $z $f $v
	ZREM $z $v $v|ZCARD $z|ZSCORE $z $v|ZMSCORE $z $v $v|ZCOUNT $z $b $b|ZRANK $z $v|ZREVRANK $z $v|ZRANGE $z 0 -1 WITHSCORES
	ZRANGE $z $i $i $range|ZRANGE $z $b $b BYSCORE $range LIMIT $i $i|ZREVRANGE $z $i $i $range|ZRANGEBYSCORE $z $b $b $range
	ZREVRANGEBYSCORE $z $b $b LIMIT $i $i|ZREMRANGEBYSCORE $z $b $b|ZREMRANGEBYRANK $z $i $i|ZPOPMIN $z|ZPOPMAX $z $i|RENAME $z $z
	DEL $k|EXISTS $k $k|TYPE $k|EXPIREAT $k $t|EXPIRETIME $k|EXPIRETIME $k|PERSIST $k|KEYS *|DBSIZE|MULTI|EXEC|EXEC|EXEC
	SET any $v $set|GET $k|STRLEN $k|GETDEL $k|GETEX $k PERSIST|MGET $k $k|INCR any|SETNX any 1|DEL any
	EVAL "if redis.call('type',KEYS[1]).ok~='string' then return redis.pcall(ARGV[1],KEYS[1],'f') end" 1 $k $hash
	EVAL "if redis.call('type',KEYS[1]).ok~=ARGV[1] then return redis.call('del',KEYS[1]) end" 1 $typed`

func collectionCommandSource() func(*rand.Rand) string {
	keys := func(a, b string) []string { return append(slices.Repeat([]string{a, a, b}, 8), "any") }
	long := strings.Repeat("p", 60)
	choices := map[string][]string{
		"$l": keys("l1", "l2"), "$s": keys("s1", "s2"), "$z": keys("z1", "z2"), "$k": {"l1", "l2", "s1", "s2", "z1", "z2", "any"},
		"$v":     slices.Concat(numbered(15, "m%d"), numbered(4, long+"%d"), []string{`""`, `"\x00\xff"`, "7", strings.Repeat(long, 40)}),
		"$i":     strings.Fields("0 0 1 2 3 7 40 -1 -1 -2 -5 -40 x 9223372036854775807"),
		"$n":     strings.Fields("0 1 1 2 3 -4 2.5 1e3 1700000000000"),
		"$f":     strings.Fields(`0 1 2 -0.25 +3 inf -Infinity nan x "" 1e999 1e-999 0x10 1_0 .5 5.`),
		"$b":     strings.Fields(`-inf +inf (-inf (inf 0 1 (1 2 (2.5 1000 ( x nan 1e999`),
		"$where": {"BEFORE", "after", "after", "x"}, "$end": {"LEFT", "left", "RIGHT", "right", "x"}, "$lpos": {"RANK", "COUNT", "MAXLEN"},
		"$add": {"", "", "NX", "XX", "GT", "LT", "CH", "INCR"}, "$range": {"", "", "WITHSCORES", "REV", "LIMIT 1 2", "LIMIT 1 -1"},
		"$t": {"4000000000", "4000000001", "4000000002", "1"}, "$set": {"", "NX", "XX", "GET", "KEEPTTL"},
		"$hash": {"hget", "hdel", "hmget", "hexists"}, "$typed": {"l1 list", "l2 list", "s1 set", "s2 set", "z1 zset", "z2 zset"},
	}
	templates := strings.FieldsFunc(collectionTemplates, func(c rune) bool { return c == '|' || c == '\n' })
	return func(r *rand.Rand) string { return fillTemplate(r, templates, choices) }
}

func TestCollectionsAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	compareCollections(t, collectionTable, collectionCommandSource())
}

// compareCollections checks a table on Redis, and then compares random commands with it.
func compareCollections(t *testing.T, table string, source func(*rand.Rand) string) {
	r, redis := testkit.Rand(t), startRedis(t)
	redis.run(table)
	for _, pageBytes := range []int{collection.MinPageBytes, collection.DefaultPageBytes} {
		for _, protocol := range []string{"2", "3"} {
			s := start(t, Options{})
			s.pageBytes = pageBytes
			var history []string
			pair := clientPair{redis: dial(t, redis.RemoteAddr().String()), ours: s.dial(), history: &history}
			redis.run("FLUSHALL => +OK")
			pair.redis.call("HELLO", protocol)
			pair.ours.call("HELLO", protocol)
			pair.compare(t, fmt.Sprint("SELECT ", r.IntN(2)))
			for turn := 0; len(history) < testkit.Sized(6000, 500); turn++ {
				pair.compare(t, randomBatch(r, source)...)
				if turn%100 == 0 {
					must(t, s.sweep())
				}
			}
		}
	}
}

// Redis 7.0, which the comparisons use, prints 17 digits, has no WITHSCORE, and rejects blocking commands in scripts.
func TestCollectionsAsInRedis72(t *testing.T) {
	c := start(t, Options{}).dial()
	for score := range strings.FieldsSeq("0.1 -3 1700000000.123456 1.7000000001234567e+9 1e-7 0.000001 1e+30 3.141592653589793 5e-324") {
		c.run(fmt.Sprintf("ZADD z %s m => ...\nZRANK z m WITHSCORE => [0 %q]", score, score))
	}
	c.run("ZREVRANK z absent WITHSCORE => nil[]")
	c.run(`EVAL "return {redis.call('brpop', 'l', 0), redis.call('bzpopmin', 'z', 0)[2]}" 0 => [nil "m"]`)
}

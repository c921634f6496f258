package redis

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// databaseTable holds for Redis too.
const databaseTable = `
	CONFIG GET databases => ["databases" "16"]
	SET k zero => +OK
	SELECT 1 => +OK
	GET k => nil
	MSET k one 0/k one => +OK
	SELECT 10 => +OK
	INCR k => 1
	HSET h f v => 1
	RENAME h g => +OK
	SCAN 0 TYPE hash => ["0" ["g"]]
	HSCAN g 0 => ["0" ["f" "v"]]
	SELECT 16 => -ERR DB index is out of range
	KEYS k* => ["k"]
	EVAL "redis.call('select', 1); return {KEYS[1], redis.call('get', KEYS[1])}" 1 k => ["k" "one"]
	GET k => "1"
	MULTI => +OK
	EVAL "redis.call('select', 1); error('x')" 0 => +QUEUED
	GET k => +QUEUED
	SELECT 0 => +QUEUED
	KEYS * => +QUEUED
	EXEC => [-ERR ... "1" +OK ["k"]]
	GET k => "zero"
	WATCH k => +OK
	SELECT 1 => +OK
	SET k other => +OK
	MULTI => +OK
	EXEC => []
	WATCH k => +OK
	SET k one => +OK
	SELECT 0 => +OK
	MULTI => +OK
	SELECT 1 => +QUEUED
	EXEC => nil[]
	DBSIZE => 1
	SELECT 1 => +OK
	FLUSHDB => +OK
	DBSIZE => 0
	RESET => +RESET
	GET k => "zero"
	FLUSHDB => +OK
	GET k => nil
	SELECT 10 => +OK
	DBSIZE => 2
	SET g v NX => nil
	SET g v NX GET => -WRONGTYPE ...
	SETNX g v => 0
	MSETNX new v g v => 0
	TYPE g => +hash
	SET g v XX => +OK
	SELECT 2 => +OK
	FLUSHALL => +OK
	SELECT 10 => +OK
	DBSIZE => 0
`

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// logIn returns a connection whose token has a new role with these rules.
func (s *testServer) logIn(t *testing.T, role string, rules ...cache.Rule) *client {
	admin := s.cache.Admin()
	must(t, admin.PutRole(t.Context(), cache.Role{Name: role, Rules: rules}))
	secret, _, err := admin.CreateToken(t.Context(), role, []string{role}, time.Minute)
	must(t, err)
	c := s.dial()
	c.run("AUTH " + secret + " => +OK")
	return c
}

func TestDatabases(t *testing.T) {
	t.Run("one by one", func(t *testing.T) { start(t, Options{AllowFlush: true}).dial().run(databaseTable) })
	t.Run("pipelined", func(t *testing.T) { start(t, Options{AllowFlush: true}).dial().pipeline(databaseTable) })
}

func TestDatabasesAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	startRedis(t).run(databaseTable)
}

func TestDatabaseLayout(t *testing.T) {
	s := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: 2}}), Options{})
	c, longest := s.dial(), strings.Repeat("k", cache.MaxPrimaryBytes-maxPrefixBytes)
	c.run(`
		MSET A 0 h 0 => +OK
		SELECT 15 => +OK
		SET "" v => -ERR ...at least 1 byte
		SET ` + longest + `k v => -ERR ...1024...
		SET ` + longest + ` v => +OK
		HSET h a 1 b 2 => 2
		DC.BATCH ADD h c 3 => [3]
		DC.GET h c => ["h" "c" "3" ...]
		DEL h ` + longest + ` => 2
		DC.PUT k "" v => ...
		DC.SCAN "" "" "" "" LIMIT 1 => ["" [["k" "" "v" ... 0]]]`)
	c.pipeline("GET k => \"v\"\nGET h => nil")
	c.run(`
		SELECT 0 => +OK
		DC.SCAN "" "" "" "" LIMIT 2 REVERSE => ["" [["h" ...] ["A" ...]]]
		KEYS _redisdb/* => []
		GET _redisdb/15/k => -ERR ...reserved
		SET _redisdb/15/k x => -ERR ...reserved
		RENAME h _redisdb/15/k => -ERR ...reserved
		DC.MGET _redisdb/15/k "" => -ERR ...reserved
		EVAL "return redis.call('del', '_redisdb/15/k')" 0 => -ERR ...reserved`)
	_, err := s.cache.Get(t.Context(), cache.K("_redisdb/15/k", ""))
	must(t, err)
}

func TestRefusedSelectLeavesDatabaseZero(t *testing.T) {
	s := start(t, Options{AllowFlush: true})
	s.dial().run(`
		SET k kept => +OK
		EVAL "redis.pcall('select', 16); return redis.pcall('del', 'k')" 0 => -ERR no database ...`)
	for _, refused := range []string{
		"SELECT 16 => -ERR ...",
		"SELECT -1 => -ERR ...",
		"SELECT cache => -ERR ...",
		"SELECT 1 1 => -ERR ...",
		"MULTI => +OK\nSELECT 16 => +QUEUED\nDEL k => +QUEUED\nEXEC => [-ERR ... -ERR no database ...]",
		"MULTI => +OK\nSELECT 1 => +QUEUED\nnosuch => -ERR ...\nEXEC => -EXECABORT ...",
		"MULTI => +OK\nSELECT 1 => +QUEUED\nSET \"\" v => +QUEUED\nEXEC => -ERR ...",
	} {
		s.dial().pipeline(refused + `
			GET k => -ERR no database ...
			SET k lost => -ERR no database ...
			DC.DEL k "" => -ERR no database ...
			WATCH k => -ERR no database ...
			FLUSHDB => -ERR no database ...
			PING => +PONG
			SELECT 0 => +OK
			GET k => "kept"`)
	}
}

func TestDatabaseRoles(t *testing.T) {
	if testkit.Simulate(t, TestDatabaseRoles) {
		return
	}
	const use = cache.MayRead | cache.MayWrite
	s := start(t, Options{Auth: true, AllowFlush: true})
	one := s.logIn(t, "one", cache.Rule{Range: cache.PrimaryPrefix(DatabasePrefix(1)), Allow: use})
	zero := s.logIn(t, "zero", cache.Rule{Allow: use | cache.MayOperate}, cache.Rule{Range: cache.PrimaryPrefix(reservedPrefix), Deny: use})
	zero.run("MSET A 0 k 0 => +OK")
	one.run(`
		GET k => -NOPERM ...
		FLUSHDB => -NOPERM ...
		SELECT 10 => +OK
		FLUSHDB => -NOPERM ...
		SELECT 1 => +OK
		SET k 1 => +OK
		FLUSHALL => -NOPERM ...
		INFO keyspace => "# Keyspace\r\ndb1:keys=1,expires=0,avg_ttl=0\r\n"
		EVAL "redis.call('select', 0); return redis.call('get', 'k')" 0 => -NOPERM ...`)
	zero.run(`
		INFO keyspace => "...db0:keys=2,...db1:keys=1,..."
		FLUSHALL => -NOPERM ...
		SCAN 0 => ["0" ["A" "k"]]
		FLUSHDB => +OK
		DBSIZE => 0
		SELECT 1 => +OK
		GET k => -NOPERM ...`)
	one.run("SCAN 0 => [\"0\" [\"k\"]]\nFLUSHDB => +OK\nDBSIZE => 0")

	secret, _, err := s.cache.Admin().CreateToken(t.Context(), "late", []string{"zero"}, time.Hour)
	must(t, err)
	s.dial().run("SELECT 1 => -NOAUTH ...\nAUTH " + secret + " => +OK\nGET k => -ERR no database ...")
}

func TestFlushKeepsLocks(t *testing.T) {
	s := start(t, Options{AllowFlush: true})
	lock, err := cache.TryLock(t.Context(), s.cache, "job", cache.LockOptions{TTL: testTimeout})
	must(t, err)
	s.dial().run(`
		MSET A 1 _m 2 z 3 => +OK
		KEYS * => ["A" "_m" "z"]
		FLUSHDB => +OK
		DBSIZE => 0
		FLUSHALL => +OK
		KEYS _lock/* => ["_lock/job"]`)
	_, err = s.cache.MultiPut(t.Context(), []cache.Op{lock.Guard(), cache.PutOp(cache.K("k", ""), nil)})
	must(t, err)
	must(t, lock.Release(t.Context()))
}

func TestEvictionRuleForADatabase(t *testing.T) {
	if testkit.Simulate(t, TestEvictionRuleForADatabase) {
		return
	}
	rules := []cache.EvictionRule{{Prefix: DatabasePrefix(1), MaxBytes: 20_000}}
	c := serve(t, cachetest.Open(t, cache.Options{Eviction: rules}), Options{}).dial()
	for _, db := range []string{"0", "10", "1"} {
		c.call("SELECT", db)
		c.call(append([]string{"MSET"}, numbered(100, "k%d "+strings.Repeat("v", 1000))...)...)
	}
	testkit.Eventually(t, testTimeout, "eviction", func() bool { return len(words(c.do("KEYS *"))) <= 20 })
	c.run(`INFO keyspace => "...db0:keys=100,...db10:keys=100,..."`)
	if info := c.do("INFO stats"); strings.Contains(info, "evicted_keys:0") {
		t.Error(info)
	}
}

func TestInfoShowsTheEvictionPolicyOfTheDatabase(t *testing.T) {
	s := start(t, Options{})
	c := s.dial()
	const none = `CONFIG GET maxmemory* => ["maxmemory" "0" "maxmemory-policy" "noeviction"]
		INFO memory => "...maxmemory:0...maxmemory_policy:noeviction..."`
	const lru = `CONFIG GET maxmemory* => ["maxmemory" "2097152" "maxmemory-policy" "allkeys-lru"]
		INFO memory => "...maxmemory:2097152...maxmemory_policy:allkeys-lru..."`
	c.run(none + `
		INFO server => "...\r\nos:...\r\narch_bits:` + strconv.Itoa(strconv.IntSize) + `\r\n...tcp_port:..."`)
	for rule, want := range map[cache.EvictionRule][2]string{
		{All: true}:                 {lru, lru},
		{Prefix: "queue:"}:          {lru, none},
		{Prefix: DatabasePrefix(1)}: {none, lru},
	} {
		rule.MaxBytes = 2 << 20
		s := serve(t, cachetest.Open(t, cache.Options{Eviction: []cache.EvictionRule{rule}}), Options{})
		s.dial().run(want[0] + "\nSELECT 1 => +OK\n" + want[1])
	}
}

func TestChannelDenialSaysWhatToGrant(t *testing.T) {
	s := start(t, Options{Auth: true})
	s.logIn(t, "app", cache.Rule{Range: cache.PrimaryPrefix(DatabasePrefix(1)), Allow: cache.MayRead | cache.MayWrite}).run(`
		SELECT 1 => +OK
		PUBLISH news hello => -NOPERM ...channel "news"...--prefix "news" --allow write --add
		PSUBSCRIBE jobs:* => -NOPERM ...channel "jobs:*"...--prefix "jobs:" --allow read --add`)
}

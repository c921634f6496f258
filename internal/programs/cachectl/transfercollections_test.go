package cachectl

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// redisServer starts a server, and returns functions that run cachectl against it and a command in its database 2.
func redisServer(t *testing.T, flags ...string) (func(string, ...string) result, func(string, ...any) string) {
	port := strconv.Itoa(testkit.Ports(t, 1)[0])
	ctl := standalone(t, append(flags, "--redis-port", port)...)
	var conn redis.Conn
	testkit.Eventually(t, testTimeout, "the Redis port", func() bool {
		var err error
		conn, err = redis.Dial("tcp", "127.0.0.1:"+port, redis.DialDatabase(2))
		return err == nil
	})
	t.Cleanup(func() { _ = conn.Close() })
	return ctl, func(command string, args ...any) string {
		t.Helper()
		reply, err := conn.Do(command, args...)
		if err != nil {
			t.Fatal(err)
		}
		if n, ok := reply.(int64); ok {
			return strconv.FormatInt(n, 10)
		}
		return fmt.Sprintf("%s", reply)
	}
}

const fillCollections = `
	for i = 1, 2000 do
		local member = i % 500 == 0 and string.rep("\255", 5000) .. i or "member" .. i
		redis.call("RPUSH", "list", member)
		redis.call("SADD", "set", member)
		redis.call("ZADD", "zset", i % 7 / 3, member)
	end
	redis.call("ZADD", "small", "-inf", "")
	redis.call("EXPIRE", "set", 5400)`

func TestCollectionsAreImportedAndExported(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	address, onRedis := startRedis(t, "secret")
	source, onSource := redisServer(t)
	target, onTarget := redisServer(t, "--max-batch-ops=10")
	contents := func(do func(string, ...any) string) string {
		return do("KEYS", "*") + do("EVAL", `return math.ceil(redis.call("TTL", "set") / 3600) .. redis.call("TTL", "list")`, 0) +
			do("ZSCORE", "small", "") + do("LRANGE", "list", 0, -1) + do("SMEMBERS", "set") + do("ZRANGE", "zset", 0, -1, "WITHSCORES")
	}
	onRedis("EVAL", fillCollections, 0)
	onSource("EVAL", fillCollections, 0)
	want, url := contents(onSource), "redis://:secret@"+address
	checkTarget := func() {
		t.Helper()
		if got := contents(onTarget); got != want {
			t.Errorf("got %.200q, want %.200q", got, want)
		}
		onTarget("DEL", "set", "small")
		onTarget("LPOP", "list")
	}
	target("", "import", "--from", url, "--to-db=2").want(t, exitOK, "imported 4 rows\n")
	checkTarget()

	onSource("SUNIONSTORE", "removed", "set")
	onSource("DEL", "removed")
	export := source("", "export").want(t, exitOK, "exported").out
	if strings.Contains(export, "removed") || source("", "export", "--consistent=false").out != export {
		t.Error("the export has leftover pages, or differs from a snapshot")
	}
	target(export, "import", "-").want(t, exitOK, fmt.Sprintf("imported %d rows\n", strings.Count(export, "\n")))
	checkTarget()
	target(export, "import", "-", "--if-absent").want(t, exitOK, "already present")
	onTarget("LPUSH", "list", "member1")
	checkTarget()

	standalone(t, "--hold-format")(export, "import", "-").want(t, exitOK, "imported")

	held := standalone(t, "--data-dir", cachetest.WithFormat(t, 4, cache.Options{Dir: t.TempDir(), NodeID: "node1"}).Dir)
	held(export, "import", "-").want(t, exitFailed, "upgrade finalize")
	held("", "import", "--from", url).want(t, exitOK, "upgrade finalize").want(t, exitOK, "skipping 4 keys")
	held("", "export").want(t, exitOK, "exported 0 rows")
}

const fillStreams = `
	for i = 1, 2000 do redis.call("XADD", "events", "7-*", "n", i, "", i % 500 == 0 and string.rep("\255", 5000) or "") end
	redis.call("XDEL", "events", "7-3", "7-1999")
	redis.call("EXPIRE", "events", 5400)
	redis.call("XADD", "empty", "MAXLEN", 0, "9-9", "f", "v")`

func TestStreamsAreImportedAndExported(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	address, onRedis := startRedis(t, "secret")
	first, onFirst := redisServer(t)
	second, onSecond := redisServer(t, "--max-batch-ops=10")
	onRedis("EVAL", fillStreams, 0)
	onRedis("XGROUP", "CREATE", "grouped", "workers", "$", "MKSTREAM")
	onRedis("XADD", "huge", "*", "f", strings.Repeat("x", 5<<20))
	url := "redis://:secret@" + address
	first("", "import", "--from", url, "--to-db=2").want(t, exitOK, "imported 3 rows, skipping 1 key").
		want(t, exitOK, `stream "grouped" is copied without its 1 consumer groups`).want(t, exitOK, "skipped stream huge")
	export := first("", "export").want(t, exitOK, "exported").out
	second(export, "import", "-").want(t, exitOK, "imported")

	const contents = `return {redis.call("XRANGE", "events", "-", "+"), math.ceil(redis.call("TTL", "events") / 3600),
		redis.call("TYPE", "grouped"), redis.call("XADD", "empty", "9-*", "f", "v"), redis.call("XADD", "events", "7-*", "f", "v")}`
	conn, err := redis.DialURL(url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	reply, err := conn.Do("EVAL", contents, 0)
	if err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("%s", reply)
	for _, do := range []func(string, ...any) string{onFirst, onSecond} {
		if got := do("EVAL", contents, 0); got != want {
			t.Errorf("got ...%q, want ...%q", got[max(len(got)-200, 0):], want[len(want)-200:])
		}
	}

	held := standalone(t, "--data-dir", cachetest.WithFormat(t, streamsFormat-1, cache.Options{Dir: t.TempDir(), NodeID: "node1"}).Dir)
	held(export, "import", "-").want(t, exitFailed, "streams need a finalized upgrade")
	onRedis("RPUSH", "list", "a")
	held("", "import", "--from", url).want(t, exitOK, "upgrade finalize").want(t, exitOK, "imported 1 row, skipping 4 keys")
}

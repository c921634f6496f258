package released

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/resp"
	"github.com/distributedcache/cache/internal/test/servertest"
)

// largeElements makes a collection large enough to have pages.
const largeElements = 300

func element(i int) string { return fmt.Sprintf("element-%04d-%s", i, strings.Repeat("x", 40)) }

// withRedis calls use with a connection to a Redis server for c.
func withRedis(t *testing.T, c *cache.Cache, use func(want func(reply string, command ...string))) {
	t.Helper()
	s, err := resp.New(c, resp.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Shutdown(context.Background()) }()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(l) }()
	redis := servertest.DialRedis(t, l.Addr().String())
	use(func(reply string, command ...string) {
		t.Helper()
		if got := redis.Do(command...); got != reply {
			t.Errorf("%.80q: got %.200s, want %.200s", command, got, reply)
		}
	})
}

// fillRedis writes small and large keys of each type into a database.
func fillRedis(t *testing.T, c *cache.Cache, database string) {
	t.Helper()
	withRedis(t, c, func(want func(string, ...string)) {
		want("+OK", "SELECT", database)
		want("+OK", "SET", "string", database)
		want("1", "HSET", "hash", "field", database)
		want("3", "RPUSH", "list", "a", "b", strings.Repeat("c", 5000))
		want("2", "SADD", "set", "a", "b")
		want("2", "ZADD", "zset", "-inf", "a", "1.5", "b")
		want("1", "EXPIREAT", "set", "3786912000")
		list, set, zset := []string{"RPUSH", "large-list"}, []string{"SADD", "large-set"}, []string{"ZADD", "large-zset"}
		for i := range largeElements {
			list, set, zset = append(list, element(i)), append(set, element(i)), append(zset, strconv.Itoa(-i), element(i))
		}
		for _, command := range [][]string{list, set, zset} {
			want(strconv.Itoa(largeElements), command...)
		}
	})
}

// checkRedis reads what fillRedis wrote, and creates a collection.
func checkRedis(t *testing.T, c *cache.Cache, database string) {
	t.Helper()
	all := make([]string, largeElements)
	for i := range all {
		all[i] = strconv.Quote(element(i))
	}
	large := "[" + strings.Join(all, " ") + "]"
	withRedis(t, c, func(want func(string, ...string)) {
		want("+OK", "SELECT", database)
		want(strconv.Quote(database), "GET", "string")
		want(strconv.Quote(database), "HGET", "hash", "field")
		want(`["a" "b" "`+strings.Repeat("c", 5000)+`"]`, "LRANGE", "list", "0", "-1")
		want(`["a" "b"]`, "SMEMBERS", "set")
		want("3786912000", "EXPIRETIME", "set")
		want(`["a" "-inf" "b" "1.5"]`, "ZRANGE", "zset", "0", "-1", "WITHSCORES")
		want(large, "LRANGE", "large-list", "0", "-1")
		want(large, "SMEMBERS", "large-set")
		want(large, "ZREVRANGE", "large-zset", "0", "-1")
		want(`"-7"`, "ZSCORE", "large-zset", element(7))
		want(all[0], "LMOVE", "large-list", "new-list", "LEFT", "RIGHT")
	})
}

// trimmedEntries is the number of entries that fillStreams removes from the start of the large stream.
const trimmedEntries = 10

// fillStreams writes a small stream, one with pages, and an empty one that remembers its last ID.
func fillStreams(t *testing.T, c *cache.Cache) {
	t.Helper()
	withRedis(t, c, func(want func(string, ...string)) {
		want(`"1-1"`, "XADD", "stream", "1-1", "a", "1", "b", "2")
		want(`"1-2"`, "XADD", "stream", "1-*", "a", "3")
		want(`"9-9"`, "XADD", "empty-stream", "9-9", "a", "1")
		want("1", "XDEL", "empty-stream", "9-9")
		// One transaction keeps the logs in the golden data small.
		const addEach = `for i, value in ipairs(ARGV) do redis.call("xadd", KEYS[1], i .. "-0", "field", value) end return #ARGV`
		large := []string{"EVAL", addEach, "1", "large-stream"}
		for i := range largeElements {
			large = append(large, element(i))
		}
		want(strconv.Itoa(largeElements), large...)
		want(strconv.Itoa(trimmedEntries), "XTRIM", "large-stream", "MAXLEN", strconv.Itoa(largeElements-trimmedEntries))
	})
}

// checkStreams reads what fillStreams wrote, and adds and removes an entry.
func checkStreams(t *testing.T, c *cache.Cache) {
	t.Helper()
	var large []string
	for i := trimmedEntries; i < largeElements; i++ {
		large = append(large, fmt.Sprintf(`["%d-0" ["field" %q]]`, i+1, element(i)))
	}
	withRedis(t, c, func(want func(string, ...string)) {
		want(`[["1-1" ["a" "1" "b" "2"]] ["1-2" ["a" "3"]]]`, "XRANGE", "stream", "-", "+")
		want("["+strings.Join(large, " ")+"]", "XRANGE", "large-stream", "-", "+")
		want("0", "XLEN", "empty-stream")
		want("-ERR The ID specified in XADD is equal or smaller than the target stream top item", "XADD", "empty-stream", "9-9", "a", "1")
		const addAndRemove = `return redis.call("xdel", KEYS[1], redis.call("xadd", KEYS[1], "*", "a", "1"))`
		want("1", "EVAL", addAndRemove, "1", "large-stream")
	})
}

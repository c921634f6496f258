package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// removeJobs has the reads and writes with which BullMQ removes the oldest ARGV[1] jobs.
const removeJobs = `local ids = redis.call('zrange', KEYS[1], 0, ARGV[1] - 1)
local removed = 0
for _, id in ipairs(ids) do
	local job = 'q:' .. id
	if redis.call('hmget', job, 'parent', 'f3')[2] ~= id then error('job ' .. id .. ' has other data') end
	removed = removed + redis.call('del', job, job .. ':logs', job .. ':dependencies', job .. ':processed', job .. ':failed', job .. ':unsuccessful')
end
for first = 1, #ids, 7000 do redis.call('zrem', KEYS[1], unpack(ids, first, math.min(first + 6999, #ids))) end
return removed`

// popJobs empties a queue as RQ does.
const popJobs = `local removed = 0
for id in function() return redis.call('lpop', KEYS[1]) or nil end do
	removed = removed + redis.call('del', 'q:' .. id) + redis.call('del', 'q:' .. id .. ':dependents')
end
return removed`

// keepJobs stores the jobs with IDs in [from, to) as hashes of 11 fields.
func (c *client) keepJobs(from, to int) {
	c.t.Helper()
	const add = `for id = tonumber(ARGV[1]), ARGV[2] - 1 do
		redis.call('hset', 'q:' .. id, 'f1', 1, 'f2', 2, 'f3', id, 'f4', 4, 'f5', 5, 'f6', 6, 'f7', 7, 'f8', 8, 'f9', 9, 'f10', 10, 'f11', 11)
		redis.call('zadd', 'done', id, id)
	end`
	for ; from < to; from += 80 {
		c.check("adding jobs", c.call("EVAL", add, "0", strconv.Itoa(from), strconv.Itoa(min(from+80, to))), "nil")
	}
}

func TestDeletedHashIsOneWrite(t *testing.T) {
	testkit.CITier(t)
	c := start(t, Options{}).dial() // it allows 1,000 writes
	c.keepJobs(0, 1100)
	c.check("too many jobs", c.call("EVAL", removeJobs, "1", "done", "1100"), "-ERR ...at most 1000...fewer items in each run...")
	c.run("HLEN q:0 => 11\nRPUSH q:7:logs line => 1")
	c.check("a script", c.call("EVAL", removeJobs, "1", "done", "600"), "601")
	c.run("MULTI => +OK")
	c.call(append([]string{"DEL"}, numbered(1100, "q:%d")...)...)
	c.run(`
		HSET q:1099 f1 new => +QUEUED
		HGETALL q:1099 => +QUEUED
		EXEC => [500 1 ["f1" "new"]]
		KEYS q:* => ["q:1099"]`)
}

func TestScriptGetsAdviceThatFits(t *testing.T) {
	c := start(t, Options{}).dial()
	for script, want := range map[string]string{
		"redis.call('set', 'k', string.rep('x', 2000000))": "-ERR ...value of 2000000 bytes, at most 1048576 are allowed",
		"return string.rep('x', 100000000)":                "-ERR ...memory limit of 64 MiB",
	} {
		c.check(script, c.call("EVAL", script, "0"), want)
	}
}

func TestScriptRemovesABacklog(t *testing.T) {
	testkit.RowOnly(t)
	c := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: cache.HardMaxBatchOps}}), Options{}).dial()
	c.keepJobs(0, 20_100)
	c.check("the script", c.call("EVAL", removeJobs, "1", "done", "20000"), "20000")
	c.run("DBSIZE => 101")
}

// startDistantGateway returns a gateway of a cluster of one server, and that server.
func startDistantGateway(t *testing.T) (_ *cachetest.Network, gateway, data *testServer) {
	network := cachetest.NewNetwork(t)
	limits := cache.LimitOptions{MaxBatchOps: cache.HardMaxBatchOps}
	alone := cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}
	member, err := network.OpenWith(testkit.Context(t), cache.Options{Dir: t.TempDir(), Shards: 12, Limits: limits, Cluster: alone})
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	must(t, member.Ready(testkit.Context(t)))
	return network, serve(t, network.WithoutReplicas(member, cache.Options{Limits: limits}), Options{}), serve(t, member, Options{})
}

func TestGatewayReadsKeysTogether(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestGatewayReadsKeysTogether) {
		return
	}
	network, gateway, data := startDistantGateway(t)
	c, near := gateway.dial(), data.dial()
	near.keepJobs(0, 1000)
	for from := 1000; from < 50_000; from += 1000 { // the members of the first jobs are spread over all pages
		words := []string{"ZADD", "done"}
		for id := from; id < from+1000; id++ {
			words = append(words, strconv.Itoa(id), strconv.Itoa(id))
		}
		near.call(words...)
	}
	want := func(what string, most int, call func()) {
		t.Helper()
		trips := network.RoundTrips(call)
		if t.Logf("%s: %d round trips", what, trips); trips > most {
			t.Errorf("%s takes more than %d", what, most)
		}
	}
	want("EXISTS", 4, func() { c.check("EXISTS", c.call(append([]string{"EXISTS"}, numbered(500, "q:%d")...)...), "500") })
	want("DEL", 4, func() { c.check("DEL", c.call(append([]string{"DEL"}, numbered(100, "absent:%d")...)...), "0") })
	want("EXEC", 4, func() {
		c.run("MULTI => +OK")
		for id := range 100 {
			c.call("HGET", fmt.Sprint("q:", id), "f1")
		}
		c.run("EXEC => [" + strings.Repeat(`"1" `, 99) + `"1"]`)
	})

	const roundTrip = 20 * time.Millisecond
	network.Memory.SetRoundTrip(cachetest.AddrOf(t, gateway.cache), cachetest.AddrOf(t, data.cache), roundTrip)
	remove := func(script, key string) {
		began := time.Now()
		c.check("the script", c.call("EVAL", script, "1", key, "1000"), "1000")
		trips := time.Since(began) / roundTrip
		if t.Logf("removing 1,000 jobs from %s: %d round trips", key, trips); trips < 2 || trips > 100 {
			t.Error("that is not within 2 to 100")
		}
		near.run("KEYS q:* => []")
	}
	remove(removeJobs, "done")
	near.run("ZCARD done => 49000")
	near.keepJobs(0, 1000)
	near.call(append([]string{"RPUSH", "waiting"}, numbered(1000, "%d")...)...)
	remove(popJobs, "waiting")
}

// More deletes than a log entry holds take two phases.
func TestBulkCallExceedsALogEntry(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBulkCallExceedsALogEntry) {
		return
	}
	_, gateway, data := startDistantGateway(t)
	const hashes, fields = 102, 1000
	for i := range hashes {
		ops := make([]cache.Op, fields)
		for f := range ops {
			ops[f] = cache.PutOp(cache.K(fmt.Sprint("h", i), strconv.Itoa(f)), nil)
		}
		_, err := data.cache.MultiPut(t.Context(), ops)
		must(t, err)
	}
	c := gateway.dial()
	c.run("MULTI => +OK")
	c.call(append([]string{"DEL"}, numbered(hashes, "h%d")...)...)
	c.run(fmt.Sprint("EXEC => [", hashes, "]"))
	data.dial().run("DBSIZE => 0")
}

// A bulk call outlasts the request timeout. The other writers of its keys neither time out nor keep it from finishing.
func TestWritersWaitForABulkCall(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestWritersWaitForABulkCall) {
		return
	}
	network, gateway, data := startDistantGateway(t)
	data.dial().keepJobs(0, 2000)
	gateway.opts.RequestTimeout = 5 * time.Second
	network.Memory.SetRoundTrip(cachetest.AddrOf(t, gateway.cache), cachetest.AddrOf(t, data.cache), 100*time.Millisecond)
	var writers sync.WaitGroup
	const count, writes = 4, 20
	for w := range count {
		c := gateway.dial()
		writers.Go(func() {
			for i := range writes {
				c.run(fmt.Sprintf("ZADD done inf late-%d-%d => 1", w, i))
				time.Sleep(time.Second)
			}
		})
	}
	c, began := gateway.dial(), time.Now()
	c.check("the script", c.call("EVAL", removeJobs, "1", "done", "2000"), "2000")
	if took := time.Since(began); took < gateway.opts.RequestTimeout {
		t.Errorf("the script took only %v", took)
	}
	writers.Wait()
	c.run(fmt.Sprint("ZCARD done => ", count*writes))
}

func TestForecastFindsTheIDInAKey(t *testing.T) {
	f := forecast{ids: []string{"1", "10", "repeat:a:5", "5", "last"}, positions: map[string]int{}, announced: map[keyPattern]span{}}
	for i, id := range f.ids {
		f.positions[id] = i
	}
	for _, c := range []struct{ key, want string }{
		{"q:meta", ""},
		{"q:100", ""},
		{"q:1:10:logs", "q:1:10:logs q:1:repeat:a:5:logs q:1:5:logs q:1:last:logs"},
		{"q:1:5:logs", ""}, // it was announced
		{"q:repeat:a:5", "q:repeat:a:5 q:5 q:last"},
		{"5", "5 last"},
	} {
		got := slices.Collect(f.expected(0, arguments{nil, []byte(c.key)}, keySpec{1, 1, 1}))
		if strings.Join(got, " ") != c.want {
			t.Errorf("after %s: got %q, want %q", c.key, got, c.want)
		}
	}
}

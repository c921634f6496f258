package redis

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestScriptThatUsesSomethingMissingAppliesNothing(t *testing.T) {
	c := start(t, Options{}).dial()
	c.run("RPUSH waiting job => 1")
	for rest, named := range map[string]string{
		`redis.call('pfadd', 'taken', job)`:                "'pfadd'",
		`redis.pcall('xack', 'taken', 'workers', job)`:     "'xack'...no consumer groups",
		`pcall(redis.call, 'BF.ADD', 'taken', job)`:        "'BF.ADD'",
		`redis.call('info')`:                               "'info'",
		`redis.call('zadd', 'taken', gcinfo(), job)`:       "'gcinfo'",
		`pcall(function() return loadstring(job) end)`:     "'loadstring'",
		`redis.setresp(3)`:                                 "'setresp'",
		`local function f() return 1 + f() end return f()`: "stack overflow",
	} {
		c.check(rest, c.call("EVAL", "local job = redis.call('lpop', 'waiting') "+rest, "0"), "-ERR script stopped, nothing was applied..."+named+"...")
		c.run("LLEN waiting => 1")
	}
	c.run(`
		EVAL "if redis.pcall('pfcount', 'q').err then return redis.call('llen', 'waiting') end" 0 => 1
		EVAL "local n = 0; for _ in pairs(redis) do n = n + 1 end; return n > 0" 0 => 1
		EVAL "redis.call('lpop', 'waiting'); error('as in Redis')" 0 => -ERR ...as in Redis...
		LLEN waiting => 0`)
}

// slowReader takes some time for each item, as on a node without a replica.
type slowReader struct {
	reader
	ctx context.Context
}

func (r slowReader) Get(key cache.Key) (cache.Item, error) {
	if time.Sleep(20 * time.Millisecond); r.ctx.Err() != nil {
		return cache.Item{}, &cache.Error{Op: "get", Key: key, Err: r.ctx.Err()}
	}
	return r.reader.Get(key)
}

// runSlowly executes a read-only command with a timeout of five seconds.
func (s *testServer) runSlowly(t *testing.T, words ...string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	var args arguments
	for _, word := range words {
		args = append(args, []byte(word))
	}
	run := txn{s: s.Server, ctx: ctx, r: slowReader{direct{t.Context(), s.cache}, ctx}, budget: maxReplyBytes}
	reply := run.execute(lookup(s.commands, args[0]), args)
	if run.err != nil {
		reply = s.errorReply(run.err)
	}
	return strings.TrimSpace(string(reply.Append(nil, false)))
}

func TestWaitingDoesNotCountAsTheTimeOfAScript(t *testing.T) {
	if testkit.Simulate(t, TestWaitingDoesNotCountAsTheTimeOfAScript) {
		return
	}
	s := start(t, Options{})
	const script = "for i = 1, ARGV[1] do redis.call('get', i) end return 7"
	s.dial().check("three seconds", s.runSlowly(t, "EVAL_RO", script, "0", "150"), ":7")
	s.dial().check("past the timeout", s.runSlowly(t, "EVAL_RO", script, "0", "1000"), "-ERR ...to finish in time...")
}

func TestSlowCollectionReadIsNotRetried(t *testing.T) {
	if testkit.Simulate(t, TestSlowCollectionReadIsNotRetried) {
		return
	}
	s := startPaged(t, Options{})
	c := s.dial()
	c.fill("", 1000)
	c.check("LRANGE", s.runSlowly(t, "LRANGE", "l", "0", "-1"), "-ERR ...to finish in time...")

	page := cache.K("jobs", collection.Generation(0x2020).Lease())
	for _, cause := range []error{cache.ErrUnavailable, cache.ErrPermission, cache.ErrConflict, cache.ErrTooLarge} {
		text := s.errorReply(&cache.Error{Op: "get", Key: page, Node: "n1", Err: cause}).Text
		c.check("a page in an error", text, "... cache: get jobs on n1: ...")
	}
}

package redis

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestLargeRequestsWaitForMemory(t *testing.T) {
	if testkit.Simulate(t, TestLargeRequestsWaitForMemory) {
		return
	}
	s := startTight(t)
	c, value := s.dial(), strings.Repeat("v", 500_000)
	for _, command := range [][]string{{"SET", "k"}, {"HSET", "h", "f"}, {"RPUSH", "l"}} {
		c.call(append(command, value)...)
	}
	time.Sleep(time.Millisecond)       // for the reply to be done with
	holder := s.opts.Memory.NewClaim() // a stalled client would be closed
	must(t, holder.Set(s.opts.Memory.MaxClaim()))
	for _, command := range []string{
		"GET k", "MGET k k", "HGETALL h", "RPOP l", "BLPOP l 0", "DC.GET h f", "DC.MGET h f", `DC.SCAN h "" i ""`, `EVAL "return #('x'):rep(500000)" 0`,
	} {
		c.run(command + " => -OOM ...--request-memory-mb...")
	}
	c.check("compilation", c.call("EVAL", "return "+strings.Repeat("(", 2000), "0"), "-OOM ...")
	c.pipeline("SET small 1 => +OK\nGET small => \"1\"\nMULTI => +OK\nLLEN l => +QUEUED\nEXEC => [1]")

	c.startBlocking("RPOP l")
	holder.Release()
	c.check("the job that waited", c.read(), fmt.Sprintf("%q", value))
	c.run("MGET k k k k k k k k => -ERR ...more memory than the server allows...")
}

func TestMessagesDoNotInterruptALargeReply(t *testing.T) {
	if testkit.Simulate(t, TestMessagesDoNotInterruptALargeReply) {
		return
	}
	s := start(t, Options{})
	c, value := s.dial(), strings.Repeat("v", 500_000)
	c.call("SET", "k", value)
	c.run("HELLO 3 => {...}\nSUBSCRIBE news => >[...]")
	c.startBlocking("GET k")
	s.channels.deliver(t.Context(), message{"news", []byte("x")}, cache.AnyVersion)
	c.expect(fmt.Sprintf("%q", value))
	c.expect(`>["message" "news" "x"]`)
}

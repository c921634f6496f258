//go:build linux

package clients

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

const slidingWindowScript = `local time = redis.call('time')
local now = time[1] * 1000000 + time[2]
redis.call('zremrangebyscore', KEYS[1], 0, now - 60000000)
if redis.call('zcard', KEYS[1]) >= 100 then return 0 end
redis.call('zadd', KEYS[1], now, now)
return redis.call('pexpire', KEYS[1], 60000)`

// fillScript adds the members ARGV[1] to ARGV[2], named as by redis-benchmark, to a list, a set and a sorted set.
const fillScript = `for i = ARGV[1], ARGV[2] do local m = string.format('m:%012d', i) ` +
	`redis.call('rpush', KEYS[1], m) redis.call('sadd', KEYS[2], m) redis.call('zadd', KEYS[3], i, m) end return 1`

// benchmark runs redis-benchmark, and returns the servers' CPU time per command in microseconds.
func (c *cluster) benchmark(requests int, args ...string) float64 {
	_, port, _ := net.SplitHostPort(c.nodes[0].redis)
	before, _ := c.usage()
	_, err := output("redis-benchmark", append([]string{"-h", "127.0.0.1", "-p", port, "-q", "-n", strconv.Itoa(requests)}, args...)...)
	must(c.t, err)
	after, _ := c.usage()
	return (after - before) * 1e6 / float64(requests)
}

// BenchmarkCollections is BenchmarkThroughput for lists, sets and sorted sets.
func BenchmarkCollections(b *testing.B) {
	push := []string{"LPUSH", "queue", strings.Repeat("v", 256)}
	fill := func(c *cluster) { // so that RPOP never finds the queue empty
		c.benchmark(1000, slices.Concat([]string{"-c", "4"}, push, slices.Repeat(push[2:], 99))...)
	}
	compareThroughput(b, fill, []workload{
		{"LPUSH, one key", push},
		{"LRANGE of 100", []string{"LRANGE", "queue", "0", "99"}},
		{"RPOP, one key", []string{"RPOP", "queue"}},
		{"SADD", []string{"SADD", "s:__rand_int__", "m:__rand_int__"}},
		{"SISMEMBER", []string{"SISMEMBER", "s:__rand_int__", "m:__rand_int__"}},
		{"ZADD", []string{"ZADD", "z:__rand_int__", "__rand_int__", "m:__rand_int__"}},
		{"ZSCORE", []string{"ZSCORE", "z:__rand_int__", "m:__rand_int__"}},
		{"sliding window", []string{"EVAL", slidingWindowScript, "1", "w:__rand_int__"}},
	})
}

// BenchmarkCollectionSizes prints the CPU time of commands from one connection, on a thousand and a million elements.
func BenchmarkCollectionSizes(b *testing.B) {
	server := buildServer(b)
	for _, size := range []int{1000, 1_000_000} {
		c := startCluster(b, server, 1, false)
		for first := 0; first < size; first += 1000 {
			if reply := c.ask(c.nodes[0].redis, fmt.Sprintf("EVAL %q 3 l s z %d %d", fillScript, first, first+999)); reply != ":1" {
				b.Fatal(reply)
			}
		}
		report := func(title string, commands ...string) {
			fmt.Printf("\n%d %s, CPU µs:", size, title)
			for _, command := range commands {
				words := strings.Fields(command)
				fmt.Printf(" %s %.0f", words[0], c.benchmark(1000, append([]string{"-c", "1", "-r", strconv.Itoa(size)}, words...)...))
			}
		}
		report("elements", "LPUSH l v", "RPOP l", "SADD s m:__rand_int__:__rand_int__", "SISMEMBER s m:__rand_int__",
			"ZINCRBY z 7 m:__rand_int__", "ZSCORE z m:__rand_int__", "ZRANK z m:__rand_int__", "EXPIRE z 3600")
		c.benchmark(size/500, "-c", "1", "LPOP", "l", "500")
		report("pops", "LPOP l", "DEL l", "LPUSH l v", "EXPIRE l 3600", "RPOP l")
		for _, key := range []string{"s", "z"} { // a key can be deleted only once, so this is elapsed time
			began := time.Now()
			reply := c.ask(c.nodes[0].redis, "DEL "+key)
			fmt.Printf("\n%d elements: DEL %s returned %s in %v", size, key, reply, time.Since(began))
		}
	}
	fmt.Println()
}

// BenchmarkAuditedQueue prints the CPU time of a push or pop with the audit log, from one machine and from forty.
func BenchmarkAuditedQueue(b *testing.B) {
	const connections, rounds = 40, 250
	c := startCluster(b, cmp.Or(*checkedServer, buildServer(b)), 1, false, "--auth", "--audit-dir", b.TempDir())
	for _, machines := range []int{1, connections, 1, connections} {
		before, _ := c.usage()
		var clients sync.WaitGroup
		for i := range connections {
			conn, err := c.dial(0, i%machines)
			must(b, err)
			clients.Go(func() {
				defer conn.Close()
				for range rounds {
					_, pushed := conn.Do("LPUSH", "queue", strings.Repeat("v", 256))
					if _, popped := conn.Do("RPOP", "queue"); pushed != nil || popped != nil {
						b.Error(pushed, popped)
					}
				}
			})
		}
		clients.Wait()
		after, _ := c.usage()
		fmt.Printf("%d machines: %.0f µs\n", machines, (after-before)*1e6/(2*connections*rounds))
	}
}

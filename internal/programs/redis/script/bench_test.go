package script

import (
	"testing"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// BenchmarkLimiters measures the interpreter alone: every command returns 1 at once.
func BenchmarkLimiters(b *testing.B) {
	for name, source := range map[string]string{
		"window": "local n = redis.call('incr', KEYS[1]); if n == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end; return n",
		"bucket": `local capacity, now = tonumber(ARGV[1]), tonumber(ARGV[2])
			local tokens, last = redis.call('hget', KEYS[1], 'tokens'), redis.call('hget', KEYS[1], 'time')
			tokens = math.min(capacity, tokens + math.max(0, now - last) / 1000)
			local allowed = tokens >= 1
			if allowed then tokens = tokens - 1 end
			redis.call('hset', KEYS[1], 'tokens', tokens, 'time', now)
			return {allowed and 1 or 0, tostring(tokens)}`,
	} {
		b.Run(name, func(b *testing.B) {
			p, err := Compile([]byte(source))
			if err != nil {
				b.Fatal(err)
			}
			e := newEngine()
			keys, args := [][]byte{[]byte("limit")}, [][]byte{[]byte("60000"), []byte("12345")}
			began := testkit.CPUTime()
			for b.Loop() {
				reply, err := e.Run(p, keys, args, Host{Call: func([][]byte) (proto.Value, error) { return proto.Int(1), nil }})
				if err != nil || reply.IsError() {
					b.Fatal(reply.Text, err)
				}
			}
			b.ReportMetric(float64(testkit.CPUTime()-began)/float64(b.N), "cpu-ns/op")
		})
	}
}

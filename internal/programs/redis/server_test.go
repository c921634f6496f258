package redis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestBadInput(t *testing.T) {
	s := start(t, Options{})
	bystander := s.dial()
	for input, want := range map[string]string{
		"*1\r\n$x\r\n":                      "-ERR Protocol error: invalid bulk length",
		"*1\r\n$-5\r\n":                     "-ERR Protocol error: invalid bulk length",
		"*1\r\n$99999999999\r\n":            "-ERR Protocol error: invalid bulk length",
		"*1\r\n$100000000\r\n":              "-ERR Protocol error: command exceeds the limit of 67108864 bytes",
		"*1\r\n$2\r\nPING\r\n":              "-ERR Protocol error: bulk string is longer than its declared length",
		"*9999999\r\n":                      "-ERR Protocol error: invalid multibulk length",
		"*1\r\n:1\r\n":                      "-ERR Protocol error: expected '$', got ':'",
		"GET \"open\r\n":                    "-ERR Protocol error: unbalanced quotes in request",
		strings.Repeat("x", 70_000):         "-ERR Protocol error: too big inline request",
		"POST / HTTP/1.1\r\nSET posted 1\n": "closed",
		"Host: a\r\nSET posted 1\r\n":       "closed",
	} {
		c := s.dial()
		c.write(input)
		c.check(input, c.read(), want)
		c.expect("closed")
		bystander.run("GET posted => nil")
	}
}

func TestStalledClientsTimeOut(t *testing.T) {
	if testkit.Simulate(t, TestStalledClientsTimeOut) {
		return
	}
	s := start(t, Options{})
	idle, half, deaf := s.dial(), s.dial(), s.dial()
	half.write("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$50000000\r\nonly this")
	deaf.write("PING\r\n")
	time.Sleep(time.Second)
	if held := s.opts.Memory.Used(); held != 0 {
		t.Errorf("a declared length reserved %d bytes", held)
	}
	half.expect("-ERR timeout: no complete command...")
	time.Sleep(stallTimeout)
	if n := s.connections(dataPort); n != 1 {
		t.Errorf("%d connections are left, want only the idle one", n)
	}
	idle.run("GET k => nil")
}

// A pipe has no buffer, so the server must keep reading while it cannot write.
func TestPipelineSentBeforeReading(t *testing.T) {
	if testkit.Simulate(t, TestPipelineSentBeforeReading) {
		return
	}
	const n = 100_000
	c := start(t, Options{}).dial()
	c.write(strings.Repeat(encode("INCR", "n"), n))
	for i := range n {
		if got := c.read(); got != fmt.Sprint(i+1) {
			t.Fatalf("reply %d is %s", i, got)
		}
	}
}

func TestClientThatNeverReadsIsDisconnected(t *testing.T) {
	s := start(t, Options{})
	c, bystander := s.dial(), s.dial()
	bystander.call("SET", "big", strings.Repeat("v", 1<<20))
	flood := strings.Repeat(encode("GET", "big")+encode("ECHO", strings.Repeat("x", 100_000)), 10)
	_ = c.SetWriteDeadline(time.Now().Add(testTimeout))
	for sent := 0; ; sent += len(flood) {
		if _, err := io.WriteString(c, flood); err != nil {
			break
		} else if sent > 2*maxRequestBytes {
			t.Fatalf("the server accepted %d bytes", sent)
		}
	}
	bystander.run("STRLEN big => 1048576")
	testkit.Eventually(t, testTimeout, "the connection to close", func() bool { return s.connections(dataPort) == 1 })
}

func TestConnectionLimit(t *testing.T) {
	registry := prometheus.NewRegistry()
	s := start(t, Options{MaxConnections: 1, Registerer: registry})
	first := s.dial()
	first.run("PING => +PONG\nnosuch => -ERR ...")
	second := s.dial()
	second.expect("-ERR max number of clients reached")
	second.expect("closed")
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sums := map[string]float64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			sums[family.GetName()] += m.GetCounter().GetValue()
		}
	}
	if sums["cache_redis_commands_total"] != 1 || sums["cache_redis_errors_total"] != 2 || sums["cache_redis_rejected_connections_total"] != 1 {
		t.Errorf("metrics: %v", sums)
	}
}

func TestInvalidOptions(t *testing.T) {
	for _, opts := range []Options{{MaxConnections: -1}, {SentinelName: "my master"}, {Advertise: "host:6379"}} {
		if _, err := New(nil, opts); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("%+v: %v", opts, err)
		}
	}
}

func TestShutdown(t *testing.T) {
	if testkit.Simulate(t, TestShutdown) {
		return
	}
	s := start(t, Options{})
	idle, busy, deaf := s.dial(), s.dial(), s.dial()
	idle.run(`SUBSCRIBE a => ["subscribe" "a" 1]`)
	busy.write("SET k v\r\n")
	deaf.write("PING\r\n")
	time.Sleep(time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	stopped := make(chan error)
	go func() { stopped <- s.Shutdown(ctx) }()
	time.Sleep(time.Second)
	busy.expect("+OK")
	busy.expect("closed")
	idle.expect("closed")
	if err := <-stopped; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Shutdown with a client that does not read: %v", err)
	}
}

func TestPermissions(t *testing.T) {
	s := start(t, Options{Auth: true, AllowFlush: true})
	admin, ctx := s.cache.Admin(), t.Context()
	role := cache.Role{Name: "app", Rules: []cache.Rule{
		{Range: cache.PrimaryPrefix("app:"), Allow: cache.MayRead | cache.MayWrite},
		{Range: cache.PrimaryPrefix("ro:"), Allow: cache.MayRead},
	}}
	if err := admin.PutRole(ctx, role); err != nil {
		t.Fatal(err)
	}
	secret, token, err := admin.CreateToken(ctx, "web", []string{"app"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	c, listener, stranger := s.dial(), s.dial(), s.dial()
	stranger.run("PING => -NOAUTH Authentication required.\nHELLO 3 => -NOAUTH HELLO ...\nAUTH wrong => -WRONGPASS ...\nGET app:a => -NOAUTH ...")
	stranger.check("large command", stranger.call("AUTH", strings.Repeat("x", 17<<10)), "-ERR Protocol error: ...16384 bytes")
	s.dialSentinel().run("PING => +PONG\nAUTH " + secret + " => +OK\nGET app:a => -ERR unknown command...")
	listener.run("HELLO 3 AUTH anyone " + secret + ` => {...}
		SUBSCRIBE other => -NOPERM ...
		PSUBSCRIBE * => -NOPERM ...
		PSUBSCRIBE app:* => >["psubscribe" "app:*" 1]`)
	c.pipeline("AUTH " + secret + ` => +OK
		SET app:big ` + strings.Repeat("x", 17<<10) + ` => +OK
		SET app:a 1 => +OK
		SET ro:a 1 => -NOPERM ...
		GET ro:a => nil
		GET other => -NOPERM ...
		MULTI => +OK
		INCR app:a => +QUEUED
		DEL other => +QUEUED
		EXEC => -NOPERM ...
		EVAL "redis.call('incr', 'app:a'); return redis.pcall('get', 'other')" 0 => -NOPERM ...
		GET app:a => "1"
		KEYS * => -NOPERM ...
		KEYS app:? => ["app:a"]
		FLUSHALL => -NOPERM ...perate...
		PUBLISH ro:news x => -NOPERM ...
		PUBLISH app:news x => 1
		WATCH other => -NOPERM ...
		MULTI => +OK
		EXEC => nil[]
		RESET => +RESET
		GET app:a => -NOAUTH ...
		AUTH ` + secret + ` => +OK`)
	listener.expect(`>["pmessage" "app:*" "app:news" "x"]`)
	if err := admin.RevokeToken(ctx, token.ID); err != nil {
		t.Fatal(err)
	}
	c.run("GET app:a => -NOAUTH ...revoked.")
	c.expect("closed")
	if err := s.broadcast([]message{{"app:news", []byte("confidential")}}); err != nil {
		t.Fatal(err)
	}
	listener.expect("-NOAUTH ...revoked.")
	listener.expect("closed")
}

func TestMessagesFollowTheCommit(t *testing.T) {
	s := start(t, Options{})
	c, listener := s.dial(), s.dial()
	c.run("PUBLISH a early => 0")
	listener.run(`SUBSCRIBE a => ["subscribe" "a" 1]`)
	c.pipeline(`
		EVAL "redis.call('publish', 'a', 'aborted'); redis.call('set', '', 'v')" 0 => -ERR ...
		MULTI => +OK
		PUBLISH a 1 => +QUEUED
		PUBLISH a 2 => +QUEUED
		EXEC => [1 1]
		EVAL "return redis.call('publish', 'a', '')" 0 => 1
		DBSIZE => 0`)
	for _, payload := range []string{"1", "2", ""} {
		listener.expect(`["message" "a" "` + payload + `"]`)
	}
}

func TestSlowSubscriberIsDisconnected(t *testing.T) {
	if testkit.Simulate(t, TestSlowSubscriberIsDisconnected) {
		return
	}
	s := start(t, Options{})
	slow, quick := s.dial(), s.dial()
	slow.run(`SUBSCRIBE big => ["subscribe" "big" 1]`)
	quick.run(`SUBSCRIBE small => ["subscribe" "small" 1]`)
	for range 2*maxBacklog>>20 + 1 {
		s.channels.deliver(t.Context(), message{"big", make([]byte, 1<<20)}, cache.AnyVersion)
	}
	time.Sleep(time.Second)
	s.dial().run("PUBLISH big x => 0\nPUBLISH small x => 1")
	quick.expect(`["message" "small" "x"]`)
}

func TestSentinelFailover(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSentinelFailover) {
		return
	}
	network := cachetest.NewNetwork(t)
	first, second, third := network.Three()
	a, b, c := serve(t, first, Options{Advertise: "a"}), serve(t, second, Options{Advertise: "b"}), serve(t, third, Options{Advertise: "c"})
	addrA := cachetest.AddrOf(t, first)
	time.Sleep(30 * time.Second)
	const ask = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster => "
	for _, s := range []*testServer{a, b, c} {
		s.dialSentinel().run(ask + `["a" "6379"]`)
	}
	events, listener, onA := c.dialSentinel(), c.dial(), a.dial()
	events.run(`
		SENTINEL MASTERS => [["name" "mymaster" "ip" "a" "port" "6379" ..."flags" "master" ..."num-other-sentinels" "2" ...]]
		SENTINEL SENTINELS mymaster => [[..."port" "26379" ...] [..."port" "26379" ...]]
		SENTINEL REPLICAS mymaster => []
		SENTINEL MASTER other => -ERR No such master with that name
		SENTINEL GET-MASTER-ADDR-BY-NAME other => nil[]
		INFO => "...redis_mode:sentinel...address=a:6379..."
		ROLE => ["sentinel" ["mymaster"]]
		SUBSCRIBE +switch-master => ["subscribe" "+switch-master" 1]`)
	listener.run(`SUBSCRIBE news => ["subscribe" "news" 1]`)
	onA.run("SET k v => +OK\nPUBLISH news hello => 0")
	listener.expect(`["message" "news" "hello"]`)

	network.Memory.Isolate(addrA)
	time.Sleep(3200 * time.Millisecond)
	c.dialSentinel().run(ask + `["b" "6379"]`)
	a.dialSentinel().run(ask + "nil[]\nSENTINEL MASTERS => []")
	onA.expect("closed")
	a.dial().expect("-CLUSTERDOWN ...")
	events.expect(`["message" "+switch-master" "mymaster a 6379 b 6379"]`)
	b.dial().run(`GET k => "v"`)

	network.Memory.Heal()
	events.expect(`["message" "+switch-master" "mymaster b 6379 a 6379"]`)
	time.Sleep(time.Second)
	a.dial().run(`GET k => "v"`)
	if err := a.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.dialSentinel().run(ask + `["b" "6379"]`) // already when Shutdown returns
	events.expect(`["message" "+switch-master" "mymaster a 6379 b 6379"]`)
}

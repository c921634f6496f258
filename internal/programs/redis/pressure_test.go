package redis

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// startTight serves with a budget of 4 MiB, and the server's default timeout.
func startTight(t *testing.T) *testServer {
	s := start(t, Options{Memory: memory.NewBudget(4 << 20)})
	s.opts.RequestTimeout = 5 * time.Second
	return s
}

// upload is call for a command that arrives gradually.
func (c *client) upload(args ...string) string {
	for part := range slices.Chunk([]byte(encode(args...)), 50_000) {
		c.write(string(part))
		time.Sleep(time.Millisecond)
	}
	return c.read()
}

// Together the uploads are three times the budget, and none is complete before all have begun.
func TestUploadsTakeTurns(t *testing.T) {
	value := strings.Repeat("v", 200_000)
	for name, commands := range map[string][][]string{
		"LPUSH": {{"LPUSH", "jobs", value + value}},
		"HSET":  {{"HSET", "h", "a", value, "b", value}},
		"MULTI": {{"MULTI"}, {"SET", "a", value}, {"SET", "b", value}, {"EXEC"}},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			s, began := startTight(t), time.Now()
			var clients sync.WaitGroup
			for range 30 {
				c := s.dial()
				clients.Go(func() {
					for _, command := range commands {
						if reply := c.upload(command...); strings.HasPrefix(reply, "-") || reply == "closed" {
							t.Errorf("%s: %s", command[0], reply)
						}
					}
				})
			}
			clients.Wait()
			if idled := time.Since(began); idled > time.Second {
				t.Errorf("the uploads took %v of simulated time", idled)
			}
		}))
	}
}

func TestBlockedClientsHoldNoBuffers(t *testing.T) {
	if testkit.Simulate(t, TestBlockedClientsHoldNoBuffers) {
		return
	}
	s, job := startTight(t), strings.Repeat("j", 400_000)
	var callers []*client
	for range 20 {
		c := s.dial()
		c.write(encode("LPUSH", "jobs", job) + "BRPOP answers 0\r\n")
		callers = append(callers, c)
		c.check("LPUSH", c.read(), fmt.Sprint(len(callers)))
		time.Sleep(time.Millisecond) // until it is blocked
	}
	if used := s.opts.Memory.Used(); used > awaitedKeyBytes {
		t.Errorf("the callers hold %d bytes", used)
	}
	worker := s.dial()
	for _, c := range callers {
		worker.run(`RPOP jobs => "jjj..."` + "\nLPUSH answers done => 1")
		c.expect(`["answers" "done"]`)
	}
}

// The memory of the push and that of the pop do not fit together.
func TestPushDoesNotWaitForAStarvedPop(t *testing.T) {
	if testkit.Simulate(t, TestPushDoesNotWaitForAStarvedPop) {
		return
	}
	s := startTight(t)
	worker, began := s.dial().startBlocking("BRPOP jobs 0"), time.Now()
	worker.check("LPUSH", s.dial().call("LPUSH", "jobs", strings.Repeat("j", 900_000)), "1")
	worker.expect(`["jobs" "jjj..."]`)
	if idled := time.Since(began); idled > time.Second {
		t.Errorf("the job took %v of simulated time", idled)
	}
}

// Each MGET is too large for one transaction, and only some of their replies fit together.
func TestReadsInPartsTakeTurns(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestReadsInPartsTakeTurns) {
		return
	}
	const keys = 12_000
	s := start(t, Options{Memory: memory.NewBudget(16 << 20)})
	c, value := s.dial(), strings.Repeat("v", 200)
	for pairs := range slices.Chunk(numbered(keys, "k%d "+value), 2000) {
		c.check("MSET", c.call(append([]string{"MSET"}, pairs...)...), "+OK")
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	for range 8 {
		c := s.dial()
		clients.Go(func() {
			if reply := c.call(append([]string{"MGET"}, numbered(keys, "k%d")...)...); strings.Count(reply, value) != keys {
				t.Errorf("MGET: %.200s", reply)
			}
		})
	}
}

func TestStalledHoldersAreClosedUnderPressure(t *testing.T) {
	value := strings.Repeat("v", 700_000)
	for name, stall := range map[string]func(*client){
		"a sender of single bytes": func(c *client) {
			c.write("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2400000\r\n" + value)
			go func() {
				for err := error(nil); err == nil; _, err = io.WriteString(c, "v") {
					time.Sleep(100 * time.Millisecond)
				}
			}()
		},
		"an idle MULTI": func(c *client) {
			c.run("MULTI => +OK")
			for range 4 {
				c.check("SET", c.call("SET", "k", value[:500_000]), "+QUEUED")
			}
		},
		"a client that does not read": func(c *client) { c.startBlocking("MGET large large large") },
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			s := startTight(t)
			c, small, stalled := s.dial(), s.dial(), s.dial()
			c.call("SET", "large", value)
			stall(stalled)
			time.Sleep(20 * time.Second)
			small.run("INFO memory => ...request_memory_closed:0...")

			done := make(chan string)
			go func() { done <- c.call("MSET", "a", value, "b", value) }()
			c.check("MSET", <-done, "+OK")
			small.run("INFO memory => ...request_memory_closed:1...")
			time.Sleep(time.Second) // for the sender to notice
		}))
	}
}

func TestSmallRequestsBypassTheQueue(t *testing.T) {
	if testkit.Simulate(t, TestSmallRequestsBypassTheQueue) {
		return
	}
	s := startTight(t)
	holder, value := s.opts.Memory.NewClaim(), strings.Repeat("v", 500_000)
	must(t, holder.Set(s.opts.Memory.MaxClaim()))
	var uploads sync.WaitGroup
	for range 5 {
		c := s.dial()
		uploads.Go(func() { c.check("a large SET", c.call("SET", "k", value), "+OK") })
	}
	time.Sleep(time.Second)
	c := s.dial()
	c.check("a small SET", c.call("SET", "k", value[:20_000]), "+OK")
	c.run("INFO memory => ...request_memory_limit:4194304...request_memory_waiting:5...")
	holder.Release()
	uploads.Wait()
}

// Each stalled subscriber has its own channel besides the common one.
func TestStalledSubscribersGoFirst(t *testing.T) {
	if testkit.Simulate(t, TestStalledSubscribersGoFirst) {
		return
	}
	const stalled, rounds = 20, 40
	s, payload := startTight(t), strings.Repeat("m", 100_000)
	for i := range stalled {
		s.dial().run(fmt.Sprintf("SUBSCRIBE news => [...]\nSUBSCRIBE own%d => [...]", i))
	}
	var listeners sync.WaitGroup
	for range 10 {
		c := s.dial()
		c.run("SUBSCRIBE news => [...]")
		listeners.Go(func() {
			for i := range rounds {
				c.expect(fmt.Sprintf(`["message" "news" "%d mmm...`, i))
			}
		})
	}
	publisher := s.dial()
	for i := range rounds {
		publisher.call("PUBLISH", "news", fmt.Sprint(i, " ", payload[:10_000]))
		publisher.call("PUBLISH", fmt.Sprint("own", i%stalled), payload)
		time.Sleep(10 * time.Millisecond)
		if used := s.opts.Memory.Used(); i == 0 && used > 2*len(payload) {
			t.Errorf("two messages take %d bytes", used)
		}
	}
	listeners.Wait()
	if left := s.channels.receivers("news"); left == 10+stalled {
		t.Error("no stalled subscriber was closed")
	}
}

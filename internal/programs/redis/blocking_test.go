package redis

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// startBlocking sends commands and, in simulated time, waits until they block.
func (c *client) startBlocking(lines string) *client {
	c.write(lines + "\r\n")
	time.Sleep(50 * time.Millisecond)
	return c
}

func TestBlockedClientsAreServedInOrder(t *testing.T) {
	if testkit.Simulate(t, TestBlockedClientsAreServedInOrder) {
		return
	}
	s := start(t, Options{})
	c := s.dial()
	gone := s.dial().startBlocking("BLPOP q 0")
	sorted := s.dial().startBlocking("BZPOPMIN q 0")
	wrong := s.dial().startBlocking("BRPOPLPUSH q text 0")
	first := s.dial().startBlocking("BLPOP other q q 0\r\nPING").startBlocking("ECHO later")
	second := s.dial().startBlocking("BLMOVE q moved LEFT LEFT 0")
	third := s.dial().startBlocking("BLPOP q 0")
	chained := s.dial().startBlocking("BRPOP moved 0")
	must(t, gone.Close())
	time.Sleep(testTimeout + time.Second) // the request timeout does not apply
	c.run(`
		SET q text => +OK
		RENAME q text => +OK
		EVAL "redis.call('rpush', 'q', 'never'); return redis.call('del', 'q')" 0 => 1
		INFO clients => "...blocked_clients:6..."
		RPUSH q a b => 2
		LLEN q => 0
		RPUSH other kept => 1
		RPUSH new c => 1
		RENAME new q => +OK
		ZADD q 1 d => 1
		KEYS [oq]* => ["other"]`)
	wrong.expect("-WRONGTYPE ...")
	first.expect(`["q" "a"]`)
	first.expect("+PONG")
	first.expect(`"later"`)
	second.expect(`"b"`)
	chained.expect(`["moved" "b"]`)
	third.expect(`["q" "c"]`)
	sorted.expect(`["q" "d" "1"]`)

	began := time.Now()
	c.run(`BLPOP q "" 1.5 => nil[]`)
	c.check("timeout", time.Since(began).String(), "1.5s")
	time.Sleep(2 * awaitedLinger)
	c.check("awaited keys", fmt.Sprint(s.blocked.awaitedKeys()), "0")
	c.startBlocking("BLPOP q 0")
	must(t, s.Shutdown(t.Context()))
	c.expect("closed")
}

func TestBlockedClientSeesOtherWriters(t *testing.T) {
	if testkit.Simulate(t, TestBlockedClientSeesOtherWriters) {
		return
	}
	for historyBytes, limit := range map[int64]time.Duration{0: pollInterval / 4, -1: pollInterval} {
		s := serve(t, cachetest.Open(t, cache.Options{History: cache.HistoryOptions{MaxBytes: historyBytes}}), Options{})
		c := s.dial().startBlocking("BLPOP q 0")
		list := collection.New(collection.List, 1, collection.Options{})
		list.Insert(0, []byte("job"))
		began := time.Now()
		_, err := s.cache.Put(t.Context(), cache.K("q", ""), list.Changes()[0].Value)
		must(t, err)
		c.expect(`["q" "job"]`)
		if took := time.Since(began); took > limit {
			t.Errorf("history of %d bytes: served after %v of simulated time", historyBytes, took)
		}
	}
}

// Half of the nodes have no replica of a given key, so they read each page at another moment.
func TestQueuesOnSixNodes(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestQueuesOnSixNodes) {
		return
	}
	network, rounds := cachetest.NewNetwork(t), testkit.Sized(4, 2)
	var servers []*testServer
	var peers []string
	for range 6 {
		s := serve(t, network.Open(t.TempDir(), peers...), Options{})
		s.pageBytes = collection.MinPageBytes
		peers = append(peers, cachetest.AddrOf(t, s.cache))
		servers = append(servers, s)
	}
	testkit.Eventually(t, testTimeout, "three replicas", func() bool {
		time.Sleep(20 * time.Second)
		return len(servers[0].cache.Nodes(cache.K("q0", ""))) == 3
	})
	var clients sync.WaitGroup
	for i, s := range servers {
		for _, pop := range []string{"BLPOP q0 q1 3", "BRPOP q1 q0 3", "BRPOPLPUSH q0 taken 3"} {
			c := s.dial()
			clients.Go(func() {
				for reply := c.do(pop); reply != "nil[]" && !t.Failed(); reply = c.do(pop) {
					c.check(pop, reply, `..."job...`)
					job := words(reply)
					c.run("ZADD done 1 " + job[len(job)-1] + " => 1")
				}
			})
		}
		c := s.dial()
		clients.Go(func() {
			for round := range rounds {
				queue := fmt.Sprint("q", round%2)
				c.call(append([]string{"RPUSH", queue}, numbered(8, fmt.Sprintf("job%d.%d.%%d", i, round))...)...)
				c.run("LRANGE " + queue + " 0 -1 => [...]")
				if err := s.sweep(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	clients.Wait()
	done := scanAround(t, "ZSCAN done %s COUNT 30", servers[0].dial(), servers[5].dial())
	if want := len(servers) * rounds * 8; len(done) != 2*want {
		t.Errorf("%d of %d jobs were done", len(done)/2, want)
	}
}

func TestBlockedClientPrefersItsFirstKey(t *testing.T) {
	if testkit.Simulate(t, TestBlockedClientPrefersItsFirstKey) {
		return
	}
	s := start(t, Options{})
	c := s.dial()
	for _, pushes := range slices.Repeat([]string{"'high', 'low'", "'low', 'high'"}, 10) {
		push := fmt.Sprintf(`EVAL "for _, key in ipairs{%s} do redis.call('lpush', key, 'job') end" 0 => nil`, pushes)
		both := s.dial().startBlocking("BRPOP high low 0")
		c.run(push + "\nRPOP low => \"job\"")
		both.expect(`["high" "job"]`)

		// A client that waits for one of the keys is not overtaken.
		earlier := s.dial().startBlocking("BRPOP high 0")
		both.startBlocking("BRPOP high low 0")
		c.run(push)
		earlier.expect(`["high" "job"]`)
		both.expect(`["low" "job"]`)
	}
}

func TestBlockingCommandsInAPipeline(t *testing.T) {
	if testkit.Simulate(t, TestBlockingCommandsInAPipeline) {
		return
	}
	s := start(t, Options{})
	c, worker := s.dial(), s.dial()
	worker.startBlocking("SELECT 2\r\nBLPOP q 0\r\nBRPOPLPUSH q taken 0\r\nLLEN taken")
	worker.expect("+OK") // before it blocks
	const push = `EVAL "redis.call('rpush', 'q', 'other'); redis.call('select', 2); return redis.call('rpush', 'q', 'job')" 0 => 1`
	c.run(push)
	worker.expect(`["q" "job"]`)
	c.run(push)
	worker.expect(`"job"`)
	worker.expect("1")
}

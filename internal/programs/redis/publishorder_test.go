package redis

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// lingering takes a second between each transaction and its messages.
type lingering struct{ store }

func (s lingering) Update(ctx context.Context, fn func(*cache.Tx) error, opts ...cache.TxOption) (cache.Version, error) {
	defer time.Sleep(time.Second)
	return s.store.Update(ctx, fn, opts...)
}

// The scripts do not declare their key, so nothing else orders them.
func TestMessagesArriveInCommitOrder(t *testing.T) {
	if testkit.Simulate(t, TestMessagesArriveInCommitOrder) {
		return
	}
	const (
		writes = `EVAL "return redis.call('publish', 'c', redis.call('incr', 'n'))" 0`
		reads  = `EVAL "return redis.call('publish', 'c', redis.call('get', 'n'))" 0`
	)
	s := start(t, Options{})
	listener, quick := s.dial(), s.dial()
	listener.run(`SUBSCRIBE c => ["subscribe" "c" 1]`)
	hear := func(payloads ...string) {
		for _, payload := range payloads {
			listener.expect(`["message" "c" "` + payload + `"]`)
		}
	}
	slow := s.dialWith(func(inner store) store { return lingering{inner} })
	slow.startBlocking(writes)
	quick.run(writes + " => 1")
	slow.expect("1")
	hear("1", "2")

	slow.startBlocking(reads)
	quick.run(writes + " => 1")
	slow.expect("1")
	hear("2", "3")

	slow.startBlocking(writes)
	quick.run(`EVAL "return redis.call('publish', 'c', redis.call('incr', 'other'))" 0 => 1`) // does not wait
	slow.expect("1")
	hear("1", "4")
	if len(s.order.queues) != 0 {
		t.Errorf("%d keys are still held", len(s.order.queues))
	}
}

// Scripts that only read publish between those that write. A subscriber never sees a number go back.
func TestConcurrentPublishersKeepTheirOrder(t *testing.T) {
	const publishers, rounds = 8, 100
	s := start(t, Options{})
	listener, seed := s.dial(), testkit.Rand(t)
	listener.run(`PSUBSCRIBE * => ["psubscribe" "*" 1]`)
	var running sync.WaitGroup
	defer running.Wait()
	for range publishers {
		c, r := s.dial(), testkit.Fork(seed)
		running.Go(func() {
			const script = `EVAL "redis.call('publish', ARGV[2], redis.call(ARGV[1], ARGV[2]) or 0)" 0 %s room%d => nil` + "\n"
			next := func() string { return fmt.Sprintf(script, []string{"get", "incr"}[r.IntN(2)], r.IntN(4)) }
			for range rounds {
				c.pipeline(next() + next())
			}
		})
	}
	latest := map[string]int{}
	for range 2 * publishers * rounds {
		message := words(listener.read())
		n, _ := strconv.Atoi(message[3])
		if room := message[2]; n < latest[room] {
			t.Fatalf("%d arrived after %d in %s", n, latest[room], room)
		}
		latest[message[2]] = n
	}
}

func testMessagesPrecedeUnsubscribe(t *testing.T, from, to *testServer) {
	publisher := from.dial()
	for i := range 30 {
		listener, ending := to.dial(), []string{"UNSUBSCRIBE", "RESET", "QUIT"}[i%3]
		listener.run(`SUBSCRIBE c => ["subscribe" "c" 1]`)
		publisher.call("PUBLISH", "c", fmt.Sprint(i))
		listener.check(ending, listener.do(ending), fmt.Sprintf(`["message" "c" "%d"]`, i))
		listener.read()
	}
}

func TestAcknowledgedMessagesPrecedeUnsubscribe(t *testing.T) {
	s := start(t, Options{})
	testMessagesPrecedeUnsubscribe(t, s, s)
}

func TestMessagesOfOtherServersPrecedeUnsubscribe(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestMessagesOfOtherServersPrecedeUnsubscribe) {
		return
	}
	a, b, _ := startThree(t, Options{})
	testMessagesPrecedeUnsubscribe(t, a, b)
}

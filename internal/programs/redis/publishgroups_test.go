package redis

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// View makes a transaction that only reads as slow as one that writes.
func (s lingering) View(ctx context.Context, fn func(*cache.Tx) error, opts ...cache.TxOption) error {
	err := s.store.View(ctx, fn, opts...)
	if err == nil {
		time.Sleep(time.Second)
	}
	return err
}

// committing is lingering only for a transaction that commits, so that the seconds count those.
type committing struct{ lingering }

func (s committing) Update(ctx context.Context, fn func(*cache.Tx) error, opts ...cache.TxOption) (cache.Version, error) {
	version, err := s.store.Update(ctx, fn, opts...)
	if err == nil {
		time.Sleep(time.Second)
	}
	return version, err
}

// publishTogether has many clients send a request at once, and returns how many transactions have run one after the other. With
// apart, no two of them may share a transaction.
func publishTogether(t *testing.T, request string, apart bool) int {
	const connections = 30
	s := start(t, Options{})
	listener := s.dial()
	listener.run("SET common 7 => +OK\nHSET limits 0 x => 1\nSUBSCRIBE c => [...]")
	clients := make([]*client, connections)
	for i := range clients {
		clients[i] = s.dialWith(func(inner store) store { return committing{lingering{inner}} })
	}
	for _, c := range s.allConns() {
		if apart {
			c.identity = fmt.Sprint(c.id)
		}
	}
	began := time.Now()
	var running sync.WaitGroup
	for i, c := range clients {
		running.Go(func() { c.run(strings.ReplaceAll(request, "$i", fmt.Sprint(i))) })
		synctest.Wait()
	}
	running.Wait()
	for range connections {
		listener.expect(`["message" "c" "m"]`)
	}
	if len(s.order.queues)+len(s.hotKeys.keys) != 0 {
		t.Errorf("%d keys are still ordered, and %d grouped", len(s.order.queues), len(s.hotKeys.keys))
	}
	return int(time.Since(began) / time.Second)
}

// inMulti returns a transaction of some commands and a PUBLISH.
func inMulti(commands ...string) string {
	return "MULTI => +OK\n" + strings.Join(append(commands, "PUBLISH c m"), " => +QUEUED\n") + " => +QUEUED\nEXEC => [...1]"
}

// inScript returns a script that stores an order, makes a call with an undeclared key, and publishes.
func inScript(arguments string) string {
	return `EVAL "redis.call('set', KEYS[1], 1) redis.call(` + arguments + `) return redis.call('publish', 'c', 'm')" 1 order$i => 1`
}

func TestPublishersWithACommonKeyShareCommits(t *testing.T) {
	for name, request := range map[string]string{
		"second SET":                  inMulti("SET order$i 1", "SET common $i"),
		"MSET":                        inMulti("SET order$i 1", "MSET other$i 1 common $i"),
		"own field":                   inMulti("SET order$i 1", "HGET limits $i"),
		"own field, only reading":     inMulti("HGET limits $i"),
		"undeclared SET":              inScript("'set', 'common', $i"),
		"undeclared counter":          inScript("'incr', 'common'"),
		"undeclared own field":        inScript("'hget', 'limits', $i"),
		"two undeclared keys":         inScript("'mset', 'common', $i, 'other', $i"),
		"undeclared key, within EXEC": "MULTI => +OK\n" + strings.Replace(inScript("'set', 'common', $i"), "=> 1", "=> +QUEUED\nEXEC => [1]", 1),
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			if turns := publishTogether(t, request, false); turns > 3 {
				t.Errorf("%d transactions ran one after the other", turns)
			}
		}))
	}
}

func TestPublishersThatReadTheSameDoNotWait(t *testing.T) {
	for name, request := range map[string]string{
		"GET":            inMulti("SET order$i 1", "GET common"),
		"only reading":   inMulti("GET common"),
		"undeclared GET": inScript("'get', 'common'"),
		"WATCH":          "WATCH common => +OK\n" + inMulti("SET order$i 1"),
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			if turns := publishTogether(t, request, true); turns != 1 {
				t.Errorf("%d transactions ran one after the other", turns)
			}
		}))
	}
}

// A write that publishes nothing comes between two readers. The newer value must be the last one that a subscriber hears.
func TestReadersOfDifferentValuesKeepTheirOrder(t *testing.T) {
	if testkit.Simulate(t, TestReadersOfDifferentValuesKeepTheirOrder) {
		return
	}
	s := start(t, Options{})
	listener, quick := s.dial(), s.dial()
	slow := s.dialWith(func(inner store) store { return lingering{inner} })
	listener.run(`SUBSCRIBE c => [...]`)
	const reads = `EVAL "return redis.call('publish', 'c', redis.call('get', 'n'))" 0`
	quick.run("SET n old => +OK")
	slow.startBlocking(reads)
	quick.run("SET n new => +OK\n" + reads + " => 1")
	slow.expect("1")
	listener.expect(`["message" "c" "old"]`)
	listener.expect(`["message" "c" "new"]`)
}

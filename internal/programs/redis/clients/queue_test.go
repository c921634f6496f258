//go:build linux

package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// queueRun is producers and BLMOVE consumers that move to the next server after an error.
type queueRun struct {
	*cluster
	lastJob atomic.Int64

	mu           sync.Mutex
	acknowledged []string
	delivered    []string
}

// repeat calls step until ctx ends. step reports whether its server still works.
func (q *queueRun) repeat(ctx context.Context, server int, step func(addr string) bool) {
	for ctx.Err() == nil {
		if !step(q.nodes[server%len(q.nodes)].redis) {
			server++
			time.Sleep(20 * time.Millisecond)
		}
	}
}

func (q *queueRun) note(list *[]string, jobs ...string) (total int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	*list = append(*list, jobs...)
	return len(*list)
}

func (q *queueRun) produce(addr string) bool {
	n := q.lastJob.Add(1)
	job := fmt.Sprint("job", n, strings.Repeat("x", int(n%4)*800))
	ok := strings.HasPrefix(q.ask(addr, "LPUSH queue "+job), ":")
	if ok {
		q.note(&q.acknowledged, job)
	}
	return ok
}

func (q *queueRun) consume(addr string) bool {
	reply := q.ask(addr, "BLMOVE queue taken RIGHT LEFT 1")
	ok := strings.HasPrefix(reply, "job")
	if ok {
		q.note(&q.delivered, reply)
	}
	return ok || reply == ""
}

func TestQueueLosesNothingWhenAServerIsKilled(t *testing.T) {
	testkit.CITier(t)
	q := &queueRun{cluster: startCluster(t, buildServer(t), 3, false)}
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for server := range q.nodes {
		for _, step := range []func(string) bool{q.produce, q.produce, q.consume, q.consume, q.consume} {
			clients.Go(func() { q.repeat(ctx, server, step) })
		}
	}
	awaitDeliveries := func() {
		want := q.note(&q.delivered) + 200
		testkit.Eventually(t, timeout, "deliveries", func() bool { return q.note(&q.delivered) >= want })
	}
	awaitDeliveries()
	q.nodes[0].stop(syscall.SIGKILL)
	awaitDeliveries()
	stop()
	clients.Wait()

	stored := map[string]int{}
	const both = `EVAL_RO "return {redis.call('lrange', 'queue', 0, -1), redis.call('lrange', 'taken', 0, -1)}" 0`
	for job := range strings.FieldsSeq(q.ask(q.nodes[1].redis, both)) {
		stored[job]++
	}
	for _, job := range slices.Concat(q.acknowledged, q.delivered) {
		if stored[job] != 1 {
			t.Fatalf("%.12s is stored %d times", job, stored[job])
		}
	}
	slices.Sort(q.delivered)
	if twice := len(q.delivered) - len(slices.Compact(q.delivered)); twice > 0 {
		t.Errorf("%d jobs were delivered twice", twice)
	}
}

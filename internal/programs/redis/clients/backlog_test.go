//go:build linux

package clients

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache/internal/test/testkit"
)

var queuedJobs = flag.Int("jobs", 200_000, "jobs that TestEveryJobArrivesOnce moves")

// moveDueJobs does what a Laravel worker does before each pop: it moves all jobs that are due in one script.
const moveDueJobs = `local due = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1])
if #due > 0 then redis.call('zremrangebyrank', KEYS[1], 0, #due - 1) end
for first = 1, #due, 100 do
	local last = math.min(first + 99, #due)
	redis.call('rpush', KEYS[2], unpack(due, first, last))
	for _ = first, last do redis.call('rpush', KEYS[3], 1) end
end
return due`

func TestBacklogsAreMovedAndRemoved(t *testing.T) {
	testkit.RowOnly(t)
	c := startCluster(t, buildServer(t), 1, false)
	conn, err := c.dial(0, 0)
	must(t, err)
	defer conn.Close()
	// fill adds elements of a size, in another order than that of their scores.
	fill := func(command, key string, n, size int) {
		for first := 0; first < n; first += 1000 {
			words := []string{command, key}
			for i := first; i < first+1000; i++ {
				if command == "ZADD" {
					words = append(words, strconv.Itoa(i))
				}
				words = append(words, fmt.Sprintf("%x%s", sha256.Sum256([]byte(strconv.Itoa(i))), strings.Repeat("x", size))[:size])
			}
			send(conn, words...)
			_, err := conn.Do("")
			must(t, err)
		}
	}
	want := func(reply string, words ...string) {
		t.Helper()
		began := time.Now()
		send(conn, words...)
		must(t, conn.Flush())
		got, err := conn.Receive()
		if list, ok := got.([]any); ok {
			got = len(list)
		}
		if t.Logf("%s took %v", words[0], time.Since(began)); err != nil || fmt.Sprint(got) != reply {
			t.Fatalf("%.80s: got %v, %v, want %s", words, got, err, reply)
		}
	}
	fill("ZADD", "delayed", 30_000, 1000)
	want("20000", "EVAL", moveDueJobs, "3", "delayed", "waiting", "notify", "19999")
	want("20000", "LRANGE", "waiting", "0", "-1")
	want("10000", "ZRANGE", "delayed", "0", "-1")

	fill("RPUSH", "log", 100_000, 1000)
	want("OK", "RENAME", "log", "old")
	want("100001", "RPUSH", "old", "last")
	want("1", "LREM", "old", "0", "last")
	fill("RPUSH", "old", 200_000, 1000)
	want("OK", "LTRIM", "old", "150000", "-1") // in parts
	want("150000", "LLEN", "old")
	want("OK", "LTRIM", "old", "-1000", "-1")
	want("1000", "LRANGE", "old", "0", "-1")

	fill("ZADD", "seen", 600_000, 36)
	want("24000", "ZREMRANGEBYSCORE", "seen", "-inf", "(24000")
	want("576000", "ZCARD", "seen")
	t.Logf("peak of %d MB", c.nodes[0].peakMB(t))
}

// jobRun is producers, workers and readers of large values on a healthy cluster.
type jobRun struct {
	*cluster
	pushed    atomic.Int64
	arrivals  []atomic.Int32 // by job number
	delivered atomic.Int64
	clients   sync.WaitGroup
}

func (r *jobRun) done() bool { return r.delivered.Load() >= int64(len(r.arrivals)) || r.t.Failed() }

// start repeats step on a new connection until it reports false or all jobs have arrived.
func (r *jobRun) start(machine int, step func(redis.Conn) bool) {
	conn, err := r.dial(machine, machine)
	must(r.t, err)
	r.clients.Go(func() {
		defer conn.Close()
		for !r.done() && step(conn) {
		}
	})
}

// do sends a command, and repeats it after a refusal that allows that.
func (r *jobRun) do(conn redis.Conn, name string, args ...any) any {
	for {
		reply, err := conn.Do(name, args...)
		if refusal, _ := errors.AsType[redis.Error](err); strings.HasPrefix(string(refusal), "TRYAGAIN ") {
			continue
		}
		if err != nil {
			r.t.Errorf("%s: %v", name, err)
		}
		return reply
	}
}

func (r *jobRun) produce(conn redis.Conn, batch int) bool {
	last := r.pushed.Add(int64(batch))
	args := []any{"queue"}
	for n := last - int64(batch); n < min(last, int64(len(r.arrivals))); n++ {
		args = append(args, valueOf(newValueID(n, 60+int(n%50/49)*3000)))
	}
	if len(args) > 1 {
		r.do(conn, "LPUSH", args...)
		r.do(conn, "SET", fmt.Sprint("card:", last%100), strings.Repeat("private ", 12))
	}
	return last < int64(len(r.arrivals))
}

func (r *jobRun) deliver(job any) {
	value, _ := job.([]byte)
	id, intact := idOf(string(value))
	if !intact {
		r.t.Errorf("a worker received %.60q", value)
		return
	}
	n, _ := strconv.Atoi(id[1:10])
	if r.arrivals[n].Add(1) > 1 {
		r.t.Errorf("job %d arrived twice", n)
	}
	r.delivered.Add(1)
}

func (r *jobRun) work(conn redis.Conn, blocking bool, batch int) bool {
	if blocking {
		if reply, _ := r.do(conn, "BRPOP", "queue", 0.2).([]any); len(reply) == 2 {
			r.deliver(reply[1])
		}
		return true
	}
	jobs, _ := r.do(conn, "RPOP", "queue", batch).([]any)
	for _, job := range jobs {
		r.deliver(job)
	}
	if len(jobs) == 0 {
		time.Sleep(5 * time.Millisecond)
	}
	return true
}

func TestEveryJobArrivesOnce(t *testing.T) {
	testkit.RowOnly(t)
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			r := &jobRun{cluster: startCluster(t, buildServer(t), size, false), arrivals: make([]atomic.Int32, *queuedJobs)}
			r.start(0, func(conn redis.Conn) bool { return r.do(conn, "SET", "large", valueOf(largeValue)) == nil })
			r.clients.Wait()
			defer r.clients.Wait()
			for i := range 20 { // like real clients, some handle one job at a time and some several
				r.start(i, func(conn redis.Conn) bool { return r.produce(conn, 1+i) })
				r.start(20+i, func(conn redis.Conn) bool { return r.work(conn, i%2 == 0, i) })
			}
			for i := range 3 {
				r.start(40+i, func(conn redis.Conn) bool {
					if value, _ := r.do(conn, "GET", "large").([]byte); string(value) != valueOf(largeValue) {
						t.Error("a reader received another value")
					}
					time.Sleep(50 * time.Millisecond)
					return true
				})
			}
			for !r.done() {
				before := r.delivered.Load()
				testkit.Eventually(t, timeout, fmt.Sprint("more than ", before, " jobs"), func() bool { return r.done() || r.delivered.Load() > before })
			}
			if left := r.ask(r.nodes[0].redis, "LLEN queue"); left != ":0" {
				t.Errorf("the queue still has %s jobs", left)
			}
		})
	}
}

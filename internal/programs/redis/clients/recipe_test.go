//go:build linux

package clients

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/test/testkit"
)

const (
	recipeJobs, recipeWorkers = 20_000, 6
	producers, callers        = 250, 200
)

// recipeRun has workers take jobs with WATCH, while large pushes and blocked callers compete for memory.
type recipeRun struct {
	*cluster
	ctx     context.Context
	clients *errgroup.Group
	started int

	taken     [recipeJobs]atomic.Int32
	delivered atomic.Int64
	retries   atomic.Int64
}

// errRetry says that a command has not been applied, because the disks or processors do not keep up.
var errRetry = errors.New("not applied")

// settle follows the manual's advice on errors. It returns nil if the command was applied, errRetry if it may be sent again, and any
// other error, such as OOM, as it is.
func (r *recipeRun) settle(err error) error {
	if err == nil {
		return nil
	}
	words := strings.Fields(err.Error())
	switch words[0] {
	case "TRYAGAIN", "CLUSTERDOWN":
	case "INDETERMINATE":
		if r.applied(words[1]) {
			return nil
		}
	default:
		return err
	}
	r.retries.Add(1)
	time.Sleep(retryDelay(err))
	return errRetry
}

// retryDelay returns the pause that an error asks for, and at least half a second.
func retryDelay(err error) time.Duration {
	_, asked, _ := strings.Cut(err.Error(), "(retry after ")
	delay, _ := time.ParseDuration(strings.TrimSuffix(asked, ")")) // 0 if there is none
	return max(delay, 500*time.Millisecond)
}

// applied waits for the outcome of a write.
func (r *recipeRun) applied(id string) bool {
	for r.ctx.Err() == nil {
		outcome, _, _ := strings.Cut(r.ask(r.nodes[0].redis, "DC.OUTCOME "+id), " ")
		if outcome == "applied" || outcome == "not_applied" {
			return outcome == "applied"
		}
		time.Sleep(500 * time.Millisecond)
	}
	return false
}

// do sends a command until it is applied. The reply of a write may be lost.
func (r *recipeRun) do(conn redis.Conn, name string, args ...any) (any, error) {
	for {
		reply, err := conn.Do(name, args...)
		if err = r.settle(err); !errors.Is(err, errRetry) {
			return reply, err
		}
	}
}

// start runs a client with its own connection, on the next server.
func (r *recipeRun) start(name string, run func(redis.Conn) error) {
	conn, err := redis.Dial("tcp", r.nodes[r.started%len(r.nodes)].redis)
	must(r.t, err)
	r.started++
	context.AfterFunc(r.ctx, func() { _ = conn.Close() })
	r.clients.Go(func() error {
		if err := run(conn); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	})
}

// schedule keeps the queue short, so that it often comes and goes.
func (r *recipeRun) schedule(conn redis.Conn) error {
	const batch = 4
	for job := 0; job < recipeJobs; {
		time.Sleep(time.Millisecond)
		length, err := redis.Int(r.do(conn, "ZCARD", "due"))
		if err == nil && length < batch {
			_, err = r.do(conn, "ZADD", "due", job, job, job+1, job+1, job+2, job+2, job+3, job+3)
			job += batch
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pop is the ZPOP of Redis' manual. It trusts EXEC, and ignores the reply of ZREM.
func (r *recipeRun) pop(conn redis.Conn) error {
	for r.delivered.Load() < recipeJobs {
		if _, err := r.do(conn, "WATCH", "due"); err != nil {
			return err
		}
		first, err := redis.Strings(r.do(conn, "ZRANGE", "due", 0, 0))
		if err != nil {
			return err
		}
		if len(first) == 0 {
			send(conn, "UNWATCH")
			continue
		}
		send(conn, "MULTI")
		send(conn, "ZREM", "due", first[0])
		_, err = redis.Values(conn.Do("EXEC"))
		if err = r.settle(err); errors.Is(err, redis.ErrNil) || errors.Is(err, errRetry) {
			continue
		} else if err != nil {
			return err
		}
		job, _ := strconv.Atoi(first[0]) // as schedule wrote it
		if r.taken[job].Add(1) > 1 {
			return fmt.Errorf("job %d was taken twice", job)
		}
		r.delivered.Add(1)
	}
	return nil
}

// call pushes a job and waits for its answer, in one pipeline.
func (r *recipeRun) call(conn redis.Conn, i int, payload []byte, pushed chan<- struct{}) error {
	queue, answer := fmt.Sprint("call", i), fmt.Sprint("answer", i)
	_ = conn.Send("LPUSH", queue, payload) // Flush reports a failure
	send(conn, "BRPOP", answer, "0")
	err := r.settle(errors.Join(conn.Flush(), receive(conn, "1")))
	if errors.Is(err, errRetry) { // conn is blocked by now
		var second redis.Conn
		if second, err = r.dial(i, 0); err == nil {
			_, err = r.do(second, "LPUSH", queue, payload)
			_ = second.Close()
		}
	}
	pushed <- struct{}{}
	if err != nil {
		return err
	}
	for {
		if err := r.settle(receive(conn, fmt.Sprint(answer, " ", jobBytes))); !errors.Is(err, errRetry) {
			return err
		}
		send(conn, "BRPOP", answer, "0")
		_ = conn.Flush() // receive reports a failure
	}
}

// compete starts the producers and the callers, and the worker that answers these.
func (r *recipeRun) compete() {
	payload := []byte(strings.Repeat("v", jobBytes))
	for i := range producers {
		r.start("a producer", func(conn redis.Conn) error {
			_, err := r.do(conn, "LPUSH", fmt.Sprint("uploads", i%10), payload)
			return err
		})
	}
	pushed := make(chan struct{}, callers)
	for i := range callers {
		r.start("a caller", func(conn redis.Conn) error { return r.call(conn, i, payload, pushed) })
	}
	r.start("the worker of the callers", func(conn redis.Conn) error {
		for range callers {
			<-pushed
		}
		for i := range callers {
			job, err := redis.Bytes(r.do(conn, "LINDEX", fmt.Sprint("call", i), 0))
			if err == nil {
				_, err = r.do(conn, "LPUSH", fmt.Sprint("answer", i), len(job))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func TestWatchRecipeUnderMemoryPressure(t *testing.T) {
	testkit.RowOnly(t)
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			r := &recipeRun{cluster: startCluster(t, serverUnderTest(t), size, false, "--request-timeout=5s")} // the default
			r.clients, r.ctx = errgroup.WithContext(t.Context())
			r.start("the scheduler", r.schedule)
			for range recipeWorkers {
				r.start("a worker", r.pop)
			}
			r.compete()
			if err := r.clients.Wait(); err != nil {
				t.Errorf("after %d jobs: %v", r.delivered.Load(), err)
			}
			t.Logf("%d commands were sent again", r.retries.Load())
			for _, n := range r.nodes {
				peak := n.peakMB(t)
				t.Logf("peak of %d MB", peak)
				if peak > maxPeakMB {
					t.Errorf("more than %d MB", maxPeakMB)
				}
			}
		})
	}
}

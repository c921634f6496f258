package redis

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// startNarrow serves a cache whose transactions take few pages. It stages up to the given number of bytes.
func startNarrow(t *testing.T, stagingBytes int) *testServer {
	s := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: 40}}), Options{})
	s.stagingBytes = stagingBytes
	s.pageBytes = collection.MinPageBytes
	return s
}

// storedPages counts the pages of a key, and how many of them its collection refers to.
func (s *testServer) storedPages(t *testing.T, key string) (stored, used int) {
	n, err := s.cache.Count(t.Context(), pagesOf(key))
	must(t, err)
	must(t, s.cache.View(t.Context(), func(tx *cache.Tx) error {
		run := txn{s: s.Server, r: tx}
		if header := run.lookup(cache.K(key, "")); isHeader(header) {
			used = -1 // for the header
			return errors.Join(run.decode(header).Copy(0, func(collection.Change) { used++ }), run.err)
		}
		return run.err
	}))
	return int(n), used
}

// A server without limits is the model for one whose commands must be staged or split.
func TestLargeChangesGiveTheSameResults(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLargeChangesGiveTheSameResults) {
		return
	}
	const n = 1300
	r := testkit.Rand(t)
	index := func() int { return pickOne(r.IntN, r.IntN(n), -r.IntN(n), r.IntN(50), -1-r.IntN(50), 2*n, -2*n) }
	for _, stagingBytes := range []int{maxStagedBytes, 0} {
		s := startNarrow(t, stagingBytes)
		model := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: cache.HardMaxBatchOps}}), Options{}).dial()
		c := s.dial()
		both := func(command string) {
			t.Helper()
			c.check(command, c.do(command), model.do(command))
		}
		for round := range testkit.Sized(6, 2) {
			both("DEL l z moved")
			for first := 0; first < n; first += 100 {
				var elements, members []string
				for i := first; i < first+100; i++ {
					elements = append(elements, fmt.Sprint("e", r.IntN(3)))
					members = append(members, strconv.Itoa(r.IntN(n)), fmt.Sprint("m", i))
				}
				for some := range slices.Chunk(elements, 25) {
					both("RPUSH l " + strings.Join(some, " "))
				}
				for some := range slices.Chunk(members, 6) {
					both("ZADD z " + strings.Join(some, " "))
				}
			}
			if stagingBytes == maxStagedBytes && round == 0 {
				both(`EVAL "redis.call('rename', 'z', 'moved'); redis.call('zpopmin', 'moved'); redis.call('expire', 'moved', 9999); return redis.call('zrange', 'moved', 0, -1)" 0`)
				both("RENAME moved z")
			}
			both(fmt.Sprint("LREM l ", pickOne(r.IntN, 0, 200, -200), " e0"))
			both(fmt.Sprint("LTRIM l ", index(), " ", index()))
			both(fmt.Sprint("ZREMRANGEBYSCORE z ", r.IntN(n/2), " ", r.IntN(n)))
			both(fmt.Sprint("ZREMRANGEBYRANK z ", index(), " ", index()))
			for first := 0; first < n; first += 300 {
				both(fmt.Sprint("LRANGE l ", first, " ", first+299))
				both(fmt.Sprint("ZRANGE z ", first, " ", first+299, " WITHSCORES"))
			}
		}
		awaitSweeps()
		for _, key := range []string{"l", "z", "moved"} {
			if stored, used := s.storedPages(t, key); stored != used {
				t.Errorf("%s has %d pages and uses %d", key, stored, used)
			}
		}
	}
}

func pickOne(intN func(int) int, values ...int) int { return values[intN(len(values))] }

// Scripts that move more jobs than fit a transaction conflict with each other and with workers.
func TestStagedScriptsLoseNoJob(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStagedScriptsLoseNoJob) {
		return
	}
	const move = `EVAL "local due = redis.call('zrange', 'delayed', 0, -1); redis.call('del', 'delayed')` +
		` for _, job in ipairs(due) do redis.call('rpush', 'ready', job) end return #due" 0`
	a, b, third := startThree(t, Options{})
	var clients sync.WaitGroup
	const rounds, jobs = 2, 1100 // each has its own page, and a transaction takes 1,000
	for i, s := range []*testServer{a, b} {
		s.pageBytes = collection.MinPageBytes
		c := s.dial()
		clients.Go(func() {
			for round := range rounds {
				members := numbered(jobs, fmt.Sprintf("0 job%d.%d.%%060d", i, round))
				c.check("ZADD", c.call(append([]string{"ZADD", "delayed"}, members...)...), strconv.Itoa(jobs))
				if reply := c.do(move); strings.HasPrefix(reply, "-") {
					t.Error(reply)
				}
			}
		})
	}
	third.pageBytes = collection.MinPageBytes
	worker, done := third.dial(), map[string]int{}
	for idle := 0; idle < 100 && !t.Failed(); idle++ {
		reply := worker.do("LPOP ready 200")
		for _, job := range words(strings.TrimPrefix(reply, "nil")) {
			done[job]++
			idle = 0
		}
		time.Sleep(50 * time.Millisecond)
	}
	clients.Wait()
	for job, times := range done {
		if times != 1 || !strings.HasPrefix(job, "job") {
			t.Fatalf("%s arrived %d times", job, times)
		}
	}
	if len(done) != 2*rounds*jobs {
		t.Errorf("%d jobs arrived", len(done))
	}
}

func TestRepeatedRefusalsRaiseAnAlert(t *testing.T) {
	if testkit.Simulate(t, TestRepeatedRefusalsRaiseAnAlert) {
		return
	}
	s := startNarrow(t, maxStagedBytes)
	c := s.dial()
	wantAlert := func(after time.Duration, want bool) {
		t.Helper()
		time.Sleep(after)
		alerts, err := s.cache.Admin().Alerts(t.Context())
		must(t, err)
		if got := slices.ContainsFunc(alerts, func(a cache.Alert) bool { return a.Name == refusalAlert }); got != want {
			t.Errorf("the alert is firing: %t", got)
		}
	}
	for range refusalsToFire {
		wantAlert(time.Minute, false)
		c.run(`EVAL "for i = 1, 50 do redis.call('set', i, i) end" 0 => -ERR ...at most 40...write less...fewer items in each run...`)
	}
	wantAlert(time.Second, true)
	wantAlert(refusalWindow, false)
}

package redis

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestNewFieldReadsFewFields(t *testing.T) {
	s := start(t, Options{})
	c := s.dial()
	c.call(append([]string{"HSET", "h"}, numbered(900, "f%d v")...)...)
	c.run("EXPIREAT h 4000000000 => 1")
	_, err := s.cache.Update(t.Context(), func(tx *cache.Tx) error {
		run := txn{r: tx, tx: tx}
		hset(&run, arguments{[]byte("hset"), []byte("h"), []byte("new"), nil})
		if run.found > 2*expiryProbes {
			t.Errorf("%d fields were read", run.found)
		}
		return run.err
	})
	must(t, err)
	c.run(`
		EXPIRETIME h => 4000000000
		DC.PUT h permanent v => ...
		HSET h next v => 1
		DC.GET h next => [... 0]`)
}

func TestLargeHashIsDeletedAsARange(t *testing.T) {
	s := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: cache.HardMaxBatchOps}}), Options{})
	c := s.dial()
	c.call(append([]string{"HSET", "h"}, numbered(maxFieldDeletes+1, "f%d v")...)...)
	c.run("EXPIRE h 3600 => 1\nRENAME h g => +OK")
	before := s.opStats(t, "update").Keys
	c.run("DEL g h => 1\nDBSIZE => 0")
	if n := s.opStats(t, "update").Keys - before; before == 0 || n != 0 {
		t.Errorf("transactions wrote %d keys before DEL and %d for it", before, n)
	}
}

func (s *testServer) opStats(t *testing.T, name string) cache.OpStats {
	stats, err := s.cache.Admin().Stats(t.Context())
	must(t, err)
	for _, op := range stats.Ops {
		if op.Op == name {
			return op
		}
	}
	return cache.OpStats{}
}

// slowStore takes some time for each primary that it lists.
type slowStore struct {
	store
	delay time.Duration
}

func (s slowStore) Primaries(ctx context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for primary, err := range s.store.Primaries(ctx, r, opts...) {
			time.Sleep(s.delay)
			if err == nil {
				err = ctx.Err()
			}
			if !yield(primary, err) {
				return
			}
		}
	}
}

func TestSlowListingOutlastsTheRequestTimeout(t *testing.T) {
	if testkit.Simulate(t, TestSlowListingOutlastsTheRequestTimeout) {
		return
	}
	s := start(t, Options{})
	s.opts.RequestTimeout = 5 * time.Second
	c := s.dial()
	c.call(append([]string{"MSET"}, numbered(100, "k%d v")...)...)
	for delay, want := range map[time.Duration]string{
		300 * time.Millisecond: ":100\r\n",
		2 * time.Second:        "-ERR ...too many keys...",
		time.Minute:            "-CLUSTERDOWN ...",
	} {
		run := txn{s: s.Server, r: direct{t.Context(), slowStore{s.cache, delay}}}
		reply := dbSize(&run, nil)
		if run.err != nil {
			reply = s.errorReply(run.err)
		}
		c.check(delay.String(), string(reply.Append(nil, false)), want)
	}
}

func TestInfoForExporters(t *testing.T) {
	if testkit.Simulate(t, TestInfoForExporters) {
		return
	}
	c := start(t, Options{}).dial()
	c.run("SET k v EX 100 => +OK\nHSET h a 1 b 2 => 2")
	c.pipeline("GET k => \"v\"\nGET absent => nil")
	c.run(`
		MGET k absent absent => ["v" nil nil]
		HGETALL h => [...]
		GET k => "v"
		INCR k => -ERR ...
		INCR => -ERR ...
		SELECT 3 => +OK
		SET k v => +OK
		INFO stats => "...keyspace_hits:4\r\nkeyspace_misses:3\r\ntotal_error_replies:2\r\n"
		INFO memory => "...mem_fragmentation_ratio:...total_system_memory:...total_system_memory_human:..."
		INFO all => "...cmdstat_incr:calls=1,usec=...,usec_per_call=...,rejected_calls=1,failed_calls=1\r\n...errorstat_ERR:count=2..."
		INFO => "...# Keyspace\r\ndb0:keys=2,expires=1,avg_ttl=...\r\ndb3:keys=1,expires=0,avg_ttl=0\r\n"`)
}

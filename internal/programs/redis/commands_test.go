package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestDataModel(t *testing.T) {
	s := start(t, Options{})
	c, long := s.dial(), strings.Repeat("k", cache.MaxPrimaryBytes+1)
	c.run(`
		HSET k f 1 => 1
		GET k => nil
		SET k text => +OK
		TYPE k => +string
		HGETALL k => ["f" "1"]
		HGET k "" => nil
		HDEL k "" => 0
		HSET k "" v => -ERR ...at least 1 byte
		SET "" v => -ERR ...at least 1 byte
		GET "" => nil
		DEL "" ` + long + ` => 0
		MGET k ` + long + ` => ["text" nil]
		KEYS ` + long + long + `* => []
		SET ` + long + ` v => -ERR ...1024...
		GET "\x00publish" => -ERR ...reserved...
		SET "\x00publish" v => -ERR ...reserved...
		DC.PUT "\x00publish" a v => -ERR ...reserved...
		PFADD l v => -ERR unknown command 'PFADD', with args beginning with: 'l' 'v'...
		CONFIG SET a b => -ERR unknown subcommand 'SET'. Try CONFIG HELP.
		CLIENT TRACKING on => -ERR unknown subcommand 'TRACKING'. Try CLIENT HELP.
		CLIENT SETINFO LIB-NAME test => +OK
		FLUSHALL => -ERR ...--redis-allow-flush...
		COMMAND INFO mset => [["mset" -3 [+write] 1 -1 2 [] [] [] []]]
		INFO => "# Server...redis_version:7.2.0...loading:0...role:master\r\nconnected_slaves:0..."
		INFO commandstats => "# Commandstats...cmdstat_hset:calls=2..."
		HELLO 3 SETNAME x => {"server" "redis" "version" "7.2.0" "proto" 3 "id" 1 "mode" "standalone" "role" "master" "modules" []}
		HGETALL k => {"f" "1"}
		INFO cluster => "txt:# Cluster...
	`)
	for key, want := range map[cache.Key]string{cache.K("k", ""): "text", cache.K("k", "f"): "1"} {
		if item, err := s.cache.Get(t.Context(), key); err != nil || string(item.Value) != want {
			t.Errorf("%v is %q, %v", key, item.Value, err)
		}
	}
	c.run("DEL k => 1\nDBSIZE => 0\nQUIT => +OK")
	c.expect("closed")
}

func TestExpiry(t *testing.T) {
	if testkit.Simulate(t, TestExpiry) {
		return
	}
	c := start(t, Options{}).dial()
	c.call(append([]string{"HSET", "large"}, numbered(maxTouches+1, "f%d v")...)...)
	c.run(`
		SET s 1 EX 10 => +OK
		INCR s => 2
		SET forever v EX 99999999999 => +OK
		TTL forever => 3153600000
		EXPIRE large 10 => 1
		HSET h a 1 => 1
		PEXPIRE h 10000 => 1
		HSET h a 2 b 2 => 1
		PTTL h => 10000
		HSET mixed a 1 => 1
		EXPIRE mixed 10 => 1
		DC.PUT mixed b 1 PX 20000 => ...
		TTL mixed => 20
		HSET mixed c 1 => 1
		TTL mixed => -1
		WATCH s => +OK
	`)
	time.Sleep(11 * time.Second)
	c.run("EXISTS s h large => 0\nHKEYS mixed => [\"b\" \"c\"]\nMULTI => +OK\nEXEC => nil[]")
}

func TestBatchLimits(t *testing.T) {
	c := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: 10, MaxValueBytes: 8}}), Options{}).dial()
	c.check("large MSET", c.call(append([]string{"MSET"}, numbered(11, "k%d v")...)...), "-ERR ...10...")
	c.pipeline(`
		SET a 1 => +OK
		SET b 123456789 => -ERR ...8...
		INCR a => 2
		PUBLISH channel 123456789 => -ERR ...8...
		MULTI => +OK
		INCR a => +QUEUED
		SET b 123456789 => +QUEUED
		EXEC => -ERR ...8...
		EVAL "redis.call('incr', 'a'); pcall(redis.pcall, 'set', 'b', '123456789'); return 1" 0 => -ERR ...8...
		GETDEL a => "2"
		DBSIZE => 0
	`)
	var lines strings.Builder
	for i := range 35 { // more writes than fit into one transaction
		fmt.Fprintf(&lines, "SET k%d v => +OK\nHSET hash f%d v => 1\n", i, i)
	}
	c.pipeline(lines.String())
	c.run("EXPIRE hash 100 => -ERR ...10...\nTTL hash => -1")
	c.run("MULTI => +OK\nDEL hash " + strings.Join(numbered(10, "k%d"), " ") + " => +QUEUED\nEXEC => -ERR ...10...\nHLEN hash => 35")
	c.check("large DEL", c.call(append([]string{"DEL", "hash"}, numbered(40, "k%d")...)...), "36")
	c.run("DBSIZE => 0")
}

func TestReadsBeyondTransactionLimits(t *testing.T) {
	testkit.CITier(t)
	c := start(t, Options{}).dial()
	c.run("SET k7 v => +OK\nSET k50999 w => +OK")
	c.check("EXISTS", c.call(append([]string{"EXISTS"}, numbered(51_000, "k%d")...)...), "2")
	c.check("MGET", c.call(append([]string{"MGET"}, numbered(51_000, "k%d")...)...), `[nil...nil "v" nil...nil "w"]`)
	c.check("DEL", c.call(append([]string{"DEL"}, numbered(51_000, "k%d")...)...), "2")
	for i := range 65 {
		c.call("HSET", "huge", strconv.Itoa(i), strings.Repeat("v", 1<<20))
	}
	c.run("HGETALL huge => -ERR ...64 MiB...\nHLEN huge => 65")
}

// Listing takes another path inside a transaction, where it also sees that transaction's writes.
func TestListingKeysOfBothTypes(t *testing.T) {
	c := start(t, Options{}).dial()
	c.call(append([]string{"HSET", "h"}, numbered(100, "f%03d v")...)...)
	c.run(`
		MSET a 1 z 2 => +OK
		DBSIZE => 3
		KEYS * => ["a" "h" "z"]
		SCAN 0 COUNT 3 TYPE hash => ["0" ["h"]]
		SCAN 0 TYPE string => ["0" ["a" "z"]]
		MULTI => +OK
		SET b 1 => +QUEUED
		DBSIZE => +QUEUED
		SCAN 0 TYPE string => +QUEUED
		EXEC => [+OK 4 ["0" ["a" "b" "z"]]]
	`)
}

func TestScanCursors(t *testing.T) {
	if testkit.Simulate(t, TestScanCursors) {
		return
	}
	s := start(t, Options{})
	c, other := s.dial(), s.dial()
	c.call(append([]string{"MSET", "other", "v"}, numbered(50, "k%02d v")...)...)
	c.call(append([]string{"HSET", "k10"}, numbered(100, "f%03d v")...)...)
	page := func(c *client, command string) (next string, rest []string) {
		all := words(c.do(command))
		return all[0], all[1:]
	}
	var last string
	for format, want := range map[string][]string{"SCAN %s MATCH k* COUNT 7": numbered(50, "k%02d"), "HSCAN k10 %s": numbered(100, "f%03d v")} {
		var got []string
		for cursor := "0"; ; {
			last = fmt.Sprintf(format, cursor)
			next, words := page(c, last)
			if _, again := page(other, last); !slices.Equal(again, words) {
				t.Errorf("%s gives %v and then %v", last, words, again)
			}
			if n, err := strconv.ParseUint(next, 10, 53); err != nil {
				t.Fatalf("%s: cursor %q", last, next)
			} else if got, cursor = append(got, words...), next; n == 0 {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v", format, got)
		}
	}
	time.Sleep(cursorLifetime + time.Second)
	c.run(last + " => -ERR invalid cursor\nSCAN 12345 => -ERR invalid cursor")
}

func TestBoundedMapEvictsLeastRecentlyUsed(t *testing.T) {
	m := newBoundedMap[int, int](2*entryOverhead, 0)
	m.put(1, 1, 0)
	m.put(2, 2, 0)
	m.get(1)
	m.put(3, 3, 0)
	for key, want := range map[int]bool{1: true, 2: false, 3: true} {
		if _, found := m.get(key); found != want {
			t.Errorf("entry %d: found = %v", key, found)
		}
	}
}

func TestOwnCommands(t *testing.T) {
	c := start(t, Options{}).dial()
	v := c.do("DC.PUT acct a 100 IFVERSION 0 ID first")
	c.run(strings.ReplaceAll(`
		DC.PUT acct a 100 IFVERSION 0 ID first => $v
		DC.PUT acct a 200 ID first => -ERR ...
		DC.OUTCOME first => ["applied" $v]
		DC.OUTCOME never => ["unknown" 0]
		DC.GET acct a => ["acct" "a" "100" $v 0]
		DC.MGET acct a acct x => [["acct" "a" "100" $v 0] nil]
		DC.PUT acct a 1 IFVERSION 0 => -MISMATCH 0 $v ...
		DC.DEL acct a IFVERSION 5 => -MISMATCH 0 $v ...
		DC.BATCH PUT acct x 1 CHECK acct a 5 => -MISMATCH 1 $v ...
		DC.BATCH ADD acct b 150 ADD acct a -150 MIN 0 => -BOUNDS 1 100 ...
		DC.GET acct b => nil
		DC.BATCH ID pay ADD acct a -30 MIN 0 ADD acct b 30 MAX 99 DEL acct x => [70 30 0]
		DC.BATCH ID pay ADD acct a -30 MIN 0 ADD acct b 30 MAX 99 DEL acct x => [70 30 0]
		HGETALL acct => ["a" "70" "b" "30"]
		DC.DEL acct x => 0
		DC.PUT acct a 1 PX 0 => -ERR ...PX must be from 1...
		DC.PUT acct a 1 IFVERSION -1 => -ERR ...version must be from 0...
		DC.PUT acct a 1 NX => -ERR ...unexpected argument "NX"
		DC.PUT acct a 1 ID "" => -ERR ...request id...
		DC.BATCH PUT acct a => -ERR ...missing value
		DC.BATCH GET acct a => -ERR ...unknown operation...
		DC.SCAN b "" a "" => -ERR ...after its end
		DC.SCAN "" "" "" "" CURSOR junk => -ERR ...
		DC.SCAN "" "" "" "" REVERSE => ["" [["acct" "b" ...] ["acct" "a" ...]]]
		DC.SCAN acct a acct b => ["" [["acct" "a" "70" ... 0]]]
		EVAL "return redis.pcall('dc.get', 'acct', 'a')" 0 => -ERR This Redis command is not allowed from script
		MULTI => +OK
		DC.GET acct a => -ERR Command not allowed inside a transaction
		EXEC => -EXECABORT ...
	`, "$v", v))
	cursor := strings.Split(c.do(`DC.SCAN "" "" "" "" LIMIT 1`), `"`)[1]
	c.run(`DC.SCAN "" "" "" "" LIMIT 1 CURSOR ` + cursor + ` => ["" [["acct" "b" "30" ... 0]]]`)
}

func TestErrorCodes(t *testing.T) {
	s, id := start(t, Options{}), cache.NewRequestID()
	for want, e := range map[string]cache.Error{
		"TRYAGAIN ...conflict...":                 {Err: fmt.Errorf("%w: conflict", cache.ErrConflict), Outcome: cache.OutcomeNotApplied},
		"TRYAGAIN ...":                            {Err: cache.ErrOverloaded, Outcome: cache.OutcomeNotApplied},
		"CLUSTERDOWN ...":                         {Err: cache.ErrUnavailable, Outcome: cache.OutcomeNotApplied},
		"OOM ...":                                 {Err: cache.ErrNoSpace, Outcome: cache.OutcomeNotApplied},
		"APPLIED ...":                             {Err: cache.ErrAuditUnavailable, Outcome: cache.OutcomeApplied},
		"INDETERMINATE " + id.String() + " ...":   {Err: fmt.Errorf("%w: %w", cache.ErrIndeterminate, cache.ErrUnavailable), RequestID: id},
		"ERR stored data is corrupt; see the ...": {Err: fmt.Errorf("%w: /secret/path", cache.ErrCorrupt)},
	} {
		if got := s.errorReply(&e).Text; !matches(got, want) {
			t.Errorf("%v: got %s, want %s", &e, got, want)
		}
	}
}

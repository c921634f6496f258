package redis

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/script"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// startThree serves the nodes of a new cluster in simulated time.
func startThree(t *testing.T, opts Options) (a, b, c *testServer) {
	first, second, third := cachetest.NewNetwork(t).Three()
	a, b, c = serve(t, first, opts), serve(t, second, opts), serve(t, third, opts)
	time.Sleep(10 * time.Second)
	return a, b, c
}

// words returns the strings in a reply.
func words(reply string) []string {
	return strings.Fields(strings.NewReplacer("[", "", "]", "", `"`, "").Replace(reply))
}

// scanAround runs a whole scan, with each page on the next connection.
func scanAround(t *testing.T, format string, pool ...*client) (found []string) {
	t.Helper()
	for turn, cursor := 0, "0"; turn == 0 || cursor != "0"; turn++ {
		reply := pool[turn%len(pool)].do(fmt.Sprintf(format, cursor))
		if reply[0] != '[' {
			t.Fatalf("%s: %s", format, reply)
		}
		page := words(reply)
		cursor = page[0]
		found = append(found, page[1:]...)
	}
	return found
}

func (s *testServer) wantStored(t *testing.T, prefix string, want int64) {
	t.Helper()
	n, err := s.cache.Count(t.Context(), cache.PrimaryPrefix(prefix))
	if err == nil && prefix != serverPrefix && strings.HasPrefix(serverPrefix, prefix) { // a wider range skips the servers' records
		var records int64
		records, err = s.cache.Count(t.Context(), cache.PrimaryPrefix(serverPrefix))
		n += records
	}
	if err != nil || n != want {
		t.Errorf("%d items under %s, want %d: %v", n, prefix, want, err)
	}
}

func TestCursorsWorkOnAnyServer(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCursorsWorkOnAnyServer) {
		return
	}
	a, b, c := startThree(t, Options{})
	pool := []*client{a.dial(), b.dial(), c.dial()}
	keys, fields := []string{"A", "B", "_m", "_z", "h", "x", "y"}, numbered(20, "f%02d v")
	for _, db := range []string{"1", "0"} {
		for _, c := range pool {
			c.call("SELECT", db)
		}
		pool[0].run("MSET A v B v _m v _z v x v y v => +OK")
		pool[0].call(append([]string{"HSET", "h"}, fields...)...)
		for format, want := range map[string][]string{
			"SCAN %s COUNT 2":    keys,
			"HSCAN h %s COUNT 3": fields,
			`EVAL "return redis.call('scan', ARGV[1], 'count', 1)" 0 %s`: keys,
		} {
			if got := scanAround(t, format, pool...); !slices.Equal(got, want) {
				t.Errorf("%s in database %s: %v", format, db, got)
			}
		}
	}

	old := words(pool[0].do("SCAN 0 COUNT 1"))[0]
	stored, err := a.cache.Count(t.Context(), cache.Primary(cursorPrimary))
	must(t, err)
	a.cursorCount.Add(cursorSlots - 1) // the next cursor reuses the slot
	latest := words(pool[0].do("SCAN 0 COUNT 5"))[0]
	a.wantStored(t, cursorPrimary, stored)
	must(t, a.Shutdown(t.Context()))
	pool[1].run("SCAN " + old + " => -ERR invalid cursor\nSCAN " + latest + ` => ["0" ["x" "y"]]`)
}

func TestScriptsWorkOnAnyServer(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestScriptsWorkOnAnyServer) {
		return
	}
	a, b, c := startThree(t, Options{Auth: true, AllowFlush: true})
	narrow := cache.Rule{Range: cache.PrimaryPrefix("app:"), Allow: cache.MayRead | cache.MayWrite}
	loader, user := a.logIn(t, "loader", narrow), b.logIn(t, "user", narrow)
	operator := c.logIn(t, "operator", cache.Rule{Allow: cache.MayOperate | cache.MayRead | cache.MayWrite})
	sha := loader.do(`SCRIPT LOAD "return 7"`)
	loader.run("SCRIPT FLUSH => +OK")
	operator.run("DBSIZE => 0\nFLUSHALL => +OK\nSCRIPT EXISTS " + sha + " => [1]")
	user.run("EVALSHA " + sha + " 0 => 7")
	operator.run("SCRIPT FLUSH => +OK")
	user.run("EVALSHA " + sha + " 0 => -NOSCRIPT ...")
	time.Sleep(time.Minute) // the tokens expire
	loader.run(`SCRIPT LOAD "return 8" => -NOAUTH ...`)
	a.wantStored(t, scriptPrimary, 0)
}

func TestStoredScriptsAreBounded(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStoredScriptsAreBounded) {
		return
	}
	a, b, _ := startThree(t, Options{})
	for size, want := range map[int]int64{1: maxStoredScripts, 1 << 20: maxStoredScriptBytes >> 20} {
		var older []cache.Op
		for i := range maxStoredScripts {
			older = append(older, cache.PutOp(cache.K(scriptPrimary, fmt.Sprint(i, "/", size)), nil))
		}
		_, err := a.cache.MultiPut(t.Context(), older)
		must(t, err)
		sha := a.dial().do(`SCRIPT LOAD "return 7"`)
		a.wantStored(t, scriptPrimary, want)
		b.dial().run("EVALSHA " + sha + " 0 => 7\nSCRIPT FLUSH => +OK")
	}
}

// writesToPublish returns how many writes carry a pipeline of n messages, and checks their delivery.
func writesToPublish(t *testing.T, from, to *testServer, n int) int64 {
	listener := to.dial()
	defer listener.Close()
	listener.run(`PSUBSCRIBE * => ["psubscribe" "*" 1]`)
	var lines strings.Builder
	for i := range n {
		fmt.Fprintf(&lines, "PUBLISH c%d %d => 0\n", i%3, i)
	}
	before := from.opStats(t, "put").Count
	from.dial().pipeline(lines.String())
	for i := range n {
		listener.expect(fmt.Sprintf(`["pmessage" "*" "c%d" "%d"]`, i%3, i))
	}
	return from.opStats(t, "put").Count - before
}

func TestPipelinedMessagesShareAWrite(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPipelinedMessagesShareAWrite) {
		return
	}
	a, b, _ := startThree(t, Options{})
	if n := writesToPublish(t, a, b, 30); n != 1 {
		t.Errorf("%d writes", n)
	}
	small := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxValueBytes: 8}}), Options{})
	small.dial().pipeline("PUBLISH c 1 => 0\nPUBLISH c 123456789 => -ERR ...8...\nINCR n => 1\nPUBLISH c 2 => 0")
}

func TestNothingNewIsStoredBeforeFinalization(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNothingNewIsStoredBeforeFinalization) {
		return
	}
	a, b, _ := startThree(t, Options{AllowFlush: true})
	var finalized atomic.Bool
	a.finalized = finalized.Load
	c := a.dial()
	c.run("MSET k 0 l 0 => +OK\nEVALSHA " + c.do(`SCRIPT LOAD "return 7"`) + " 0 => 7\nSCRIPT FLUSH => +OK")
	c.check("scan", fmt.Sprint(scanAround(t, "SCAN %s COUNT 1", c)), "[k l]")
	c.run("SELECT 1 => -ERR ...finalize'\nSET k 1 => -ERR ...finalize'\nFLUSHDB => -ERR ...finalize'")
	a.wantStored(t, reservedPrefix, 0)
	if n := writesToPublish(t, a, b, 5); n != 5 {
		t.Errorf("%d writes for 5 messages", n)
	}
	finalized.Store(true)
	c.run("SET k 1 => +OK\nSELECT 0 => +OK\nGET k => \"0\"")
}

func TestSubscribersOfAllServersCount(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSubscribersOfAllServersCount) {
		return
	}
	testSubscriberCounts(t, 0)
}

func TestSubscriberCountsAreRenewed(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestSubscriberCountsAreRenewed) {
		return
	}
	testSubscriberCounts(t, subscriberLifetime+time.Minute)
}

func testSubscriberCounts(t *testing.T, idle time.Duration) {
	a, b, third := startThree(t, Options{})
	c, first, second := third.dial(), a.dial(), b.dial()
	counts := func(subscribers, patterns int) {
		t.Helper()
		time.Sleep(4 * time.Second)
		c.run(fmt.Sprintf(`PUBSUB NUMSUB news new => ["news" %d "new" 0]`, subscribers))
		c.run(fmt.Sprintf("PUBSUB NUMPAT => %d\nPUBLISH news x => %d", patterns, subscribers+patterns))
	}
	first.run("SUBSCRIBE news => [...]")
	second.run("SUBSCRIBE news => [...]\nPSUBSCRIBE n* => [...]")
	third.dial().run("SUBSCRIBE news => [...]")
	time.Sleep(idle)
	counts(3, 1)
	c.run(`PUBSUB CHANNELS => ["news"]`)
	must(t, first.Close())
	counts(2, 1)
	must(t, b.cache.Close()) // its items stay behind
	counts(1, 0)
}

func FuzzSubscriberCount(f *testing.F) {
	golden := encodeCount(time.UnixMicro(1_800_000_000_000_000), 3)
	testkit.GoldenFile(f, "testdata/subscribers.hex", fmt.Appendf(nil, "%x %x\n", topic{name: "news"}.prefix()+"n1", golden))
	f.Add(golden)
	f.Fuzz(func(t *testing.T, value []byte) {
		if started, n, ok := decodeCount(value); ok && !bytes.Equal(encodeCount(started, n), value) {
			t.Errorf("%x does not survive a round trip", value)
		}
	})
}

func FuzzCursor(f *testing.F) {
	golden := cursor{id: 1<<53 - 1, hash: "hash", after: "field"}.encode()
	testkit.Golden(f, "cursor", golden)
	f.Add(golden)
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, ok := decodeCursor(b); ok && !bytes.Equal(c.encode(), b) {
			t.Errorf("%x is read as %+v", b, c)
		}
	})
}

func FuzzStoredScript(f *testing.F) {
	source := []byte("return 1")
	testkit.Golden(f, "script", encodeScript(source))
	f.Add(encodeScript(source))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, ok := decodeScript(b, script.Digest(source)); ok != bytes.Equal(b, encodeScript(source)) {
			t.Errorf("%x: accepted = %v", b, ok)
		}
	})
}

func FuzzBundle(f *testing.F) {
	name, golden := encodeMessages([]message{{"news", []byte("hello")}, {"", nil}})
	testkit.Golden(f, "bundle", golden)
	f.Add(golden)
	f.Fuzz(func(t *testing.T, b []byte) {
		messages, _ := decodeMessages(name, b)
		if _, again := encodeMessages(messages); len(messages) > 1 && !bytes.Equal(again, b) {
			t.Errorf("%x is read as %v", b, messages)
		}
	})
}

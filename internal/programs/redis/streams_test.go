package redis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// streamTable holds for Redis too.
const streamTable = `
	XADD x 0-0 f v => -ERR The ID specified in XADD must be greater than 0-0
	XADD x NOMKSTREAM * f v => nil
	XTRIM x MAXLEN 0 => 0
	EXISTS x => 0
	XADD x 0-* f v => "0-1"
	XADD x 5 a 1 a "" => "5-0"
	XADD x 5-* b 2 => "5-1"
	XADD x 4-* f v => -ERR The ID specified in XADD is equal or smaller than the target stream top item
	XADD x * f v f => -ERR wrong number of arguments for 'xadd' command
	XRANGE x (0-1 5 => [["5-0" ["a" "1" "a" ""]] ["5-1" ["b" "2"]]]
	XREVRANGE x + - COUNT 1 => [["5-1" ["b" "2"]]]
	XRANGE x - + COUNT 0 => nil[]
	XREAD COUNT 1 STREAMS absent x streams 0 0-1 $ => [["x" [["5-0" ["a" "1" "a" ""]]]]]
	XREAD STREAMS x x 5 $ => [["x" [["5-1" ["b" "2"]]]]]
	XREAD STREAMS x y 0 => -ERR Unbalanced ... list of streams: for each stream key an ID or '$' must be specified.
	XREAD BLOCK -1 STREAMS x 0 => -ERR timeout is negative
	XREAD BLOCK 0.5 STREAMS x 0 => -ERR timeout is not an integer or out of range
	XDEL x 5-1 5-1 9 => 1
	XREAD BLOCK 10 STREAMS x 5-0 => nil[]
	EXPIRE x 1000 => 1
	XTRIM x MINID 6 => 2
	TYPE x => +stream
	PERSIST x => 1
	SCAN 0 TYPE stream COUNT 100 => ["0" ["x"]]
	XREAD BLOCK 10 STREAMS x 0 => nil[]
	LPUSH x a => -WRONGTYPE ...
	GET x => -WRONGTYPE ...
	HSET x f v => -WRONGTYPE ...
	RENAME x y => +OK
	XADD y 5-1 f v => -ERR The ID specified in XADD is equal or smaller than the target stream top item
	XADD y 99999999999999-18446744073709551615 f v => "99999999999999-18446744073709551615"
	XADD y MAXLEN 0 * f v => "100000000000000-0"
	XADD y * f v => "100000000000000-1"
	XADD y MAXLEN = 1 18446744073709551615-18446744073709551615 f v => "18446744073709551615-18446744073709551615"
	XADD y * f v => -ERR The stream has exhausted the last possible ID, unable to add more items
	XREAD STREAMS y 18446744073709551615-18446744073709551615 => nil[]
	DEL y => 1
	HSET h f v => 1
	XADD h * f v => -WRONGTYPE ...
	XREAD BLOCK 0 STREAMS absent h $ $ => -WRONGTYPE ...
	WATCH z => +OK
	XADD z MAXLEN 0 1 f v => "1-0"
	MULTI => +OK
	EXEC => nil[]
	MULTI => +OK
	XREAD BLOCK 0 STREAMS z $ => +QUEUED
	XADD z 2 f v => +QUEUED
	EXEC => [nil[] "2-0"]
	EVAL "for i = 1, 350 do redis.call('xadd', 'long', i, 'f', 1) end" 0 => nil
	XTRIM long MAXLEN ~ 400 => 0
	XTRIM long MAXLEN ~ 0 LIMIT 0 => 350
	XLEN long => 0
	HELLO 3 => {...}
	XREAD STREAMS z 0 => {"z" [["2-0" ["f" "v"]]]}
	EVAL "return redis.call('xread', 'streams', 'z', 0)" 0 => [["z" [["2-0" ["f" "v"]]]]]
`

// approximateTable holds for Redis too, since its entries are small enough for 100 to fit a page.
const approximateTable = `
	EVAL "for i = 1, 10850 do redis.call('xadd', 'a', i, 'f', 1) end" 0 => nil
	XTRIM a MAXLEN ~ 10751 => 0
	XTRIM a MAXLEN ~ 10 LIMIT 99 => 0
	XTRIM a MAXLEN ~ 10 LIMIT 250 => 200
	XTRIM a MINID ~ 350 => 100
	XTRIM a MAXLEN ~ 10 => 10000
	XADD a MAXLEN ~ 10 20000 f 1 => "20000-0"
	XLEN a => 51
`

func TestStreamTable(t *testing.T) {
	for _, db := range []string{"0", "15"} {
		lines := "SELECT " + db + " => +OK" + streamTable
		start(t, Options{}).dial().run(lines)
		startPaged(t, Options{}).dial().pipeline(lines)
	}
	start(t, Options{}).dial().run(approximateTable)
}

// streamTemplates use no ID that depends on the clock, and trim with ~ only where both servers must agree.
const streamTemplates = `
	XADD $x $new f $v|XADD $x $new f $v g $v|XADD $x 3-* f $v|XADD $x 3-* f $v|XADD $x 3-* f $v|XADD $x 3-* $v $v|XADD $x 3-* f $v
	XADD $x 3-* f $v|XADD $x 3-* f $v|XADD $x $option $option 3-* f $v|XADD $x $trim $new f $v $v|XADD $x $trim 3-* f $v
	XTRIM $x $trim|XTRIM $x $option $option|XTRIM $x MINID $id|XDEL $x $id|XDEL $x $id $id $id|XLEN $x|XRANGE $x - +
	XRANGE $x $bound $bound|XRANGE $x $bound + $count|XREVRANGE $x $bound $bound $count|XREVRANGE $x + $bound $count
	XREAD $count STREAMS $x $read|XREAD $count $count STREAMS $x $x $read $read|XREAD $count NOACK STREAMS $x 0|XREAD GROUP a b STREAMS $x 0
	XREAD COUNT 1 STREAMS|RENAME $x $x|DEL $k|EXISTS $k|TYPE $k|EXPIREAT $k $t|EXPIRETIME $k|PERSIST $k|KEYS *|MULTI|EXEC|EXEC|EXEC
	RPUSH any a|LPOP any 9|SET any 1|GET $k|SCARD $k
	EVAL "return {redis.pcall('xadd',KEYS[1],'3-*','f',1),redis.pcall('xread','streams',KEYS[1],ARGV[1])}" 1 $x $read`

func streamCommandSource() func(*rand.Rand) string {
	ids := slices.Concat(numbered(25, "3-%d"), strings.Fields(`0 1-1 3 4 03-01 +3-+2 3- -3 3-1-1 x "" - + 3-* 18446744073709551616`))
	choices := map[string][]string{
		"$x": append(slices.Repeat([]string{"x1", "x1", "x2"}, 8), "any"), "$k": {"x1", "x2", "any", "any"},
		"$v":     {"a", "b", `""`, `"\x00\xff"`, strings.Repeat("p", 60), strings.Repeat("q", 2400)},
		"$id":    ids,
		"$new":   strings.Fields(`0 0-0 0-* 1-1 2-* 3 3-9 3-20 3-*x *-1 - + $ x`),
		"$read":  append(ids, "$", "$", ">", "0", "0"),
		"$bound": slices.Concat(ids, numbered(9, "(3-%d"), strings.Fields("- + ( (- (+ (3 (0-0 (18446744073709551615-18446744073709551615")),
		"$count": {"", "", "", "COUNT 1", "count 3", "COUNT 0", "COUNT -1", "COUNT x", "COUNT", "LIMIT 1"},
		"$trim":  {"MAXLEN 12", "MAXLEN = 5", "MAXLEN 20", "MAXLEN 0", "MINID 3-7", "minid = 3-2", "MAXLEN ~ 500", "MINID ~ 0 LIMIT 5"},
		"$option": {
			"NOMKSTREAM", "NOMKSTREAM", "MAXLEN 9", "MAXLEN -1", "MAXLEN x", "MAXLEN ~", "MAXLEN", "MINID 2", "MINID +", "MAXLEN ~ 500",
			"LIMIT 0", "LIMIT 3", "LIMIT -1", "LIMIT x",
		},
		"$t": {"4000000000", "4000000001", "4000000002", "1"},
	}
	templates := strings.FieldsFunc(streamTemplates, func(c rune) bool { return c == '|' || c == '\n' })
	return func(r *rand.Rand) string {
		for {
			command := fillTemplate(r, templates, choices)
			// Redis 7.2 has another message for an odd number of words after STREAMS than 7.0.
			if _, streams, _ := strings.Cut(command, "STREAMS"); len(strings.Fields(streams))%2 == 0 {
				return command
			}
		}
	}
}

func TestStreamsAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	compareCollections(t, approximateTable+"DEL a => 1"+streamTable, streamCommandSource())
}

func TestConsumerGroupsAreRefused(t *testing.T) {
	c := start(t, Options{}).dial()
	for _, command := range []string{"XGROUP CREATE x g $ MKSTREAM", "XREADGROUP GROUP g c STREAMS x >", "XACK x g 1", "XPENDING x g",
		"XCLAIM x g c 0 1", "XAUTOCLAIM x g c 0 0", "XINFO GROUPS x", "XINFO CONSUMERS x g"} {
		c.run(command + " => -ERR unknown command ...no consumer groups...")
	}
	c.run(`
		MULTI => +OK
		XADD x * f v => +QUEUED
		XACK x g 1 => -ERR ...no consumer groups...
		EXEC => -EXECABORT ...
		EXISTS x => 0`)
}

func TestStreamsWaitForFinalization(t *testing.T) {
	s := serve(t, cachetest.Open(t, cachetest.WithFormat(t, base.Format050, cache.Options{Dir: t.TempDir()})), Options{})
	c := s.dial()
	c.pipeline(`
		XADD x * f v => -ERR streams need a finalized upgrade...finalize'
		XADD x MAXLEN 0 * f v => -ERR ...finalize'
		MULTI => +OK
		SET k v => +QUEUED
		XADD x * f v => +QUEUED
		EXEC => -ERR ...finalize'
		EVAL "redis.call('set', 'k', 1); redis.pcall('xadd', 'x', '*', 'f', 1)" 0 => -ERR ...nothing was applied...finalize'
		EVAL "return redis.pcall('xadd', 'x', '*', 'f', 1).err and 'fallback'" 0 => "fallback"
		XTRIM x MAXLEN 0 => 0
		XREAD STREAMS x 0 => nil[]`)
	s.wantStored(t, "", 0)
	must(t, s.cache.Admin().FinalizeUpgrade(t.Context()))
	c.run(`XADD x 1 f v => "1-0"`)
}

func TestStreamKeysAreChecked(t *testing.T) {
	s := start(t, Options{Auth: true})
	secret, _ := s.tokenFor(t, "app",
		cache.Rule{Range: cache.PrimaryPrefix(DatabasePrefix(1) + "app:"), Allow: cache.MayRead | cache.MayWrite},
		cache.Rule{Range: cache.PrimaryPrefix(DatabasePrefix(1) + "ro:"), Allow: cache.MayRead})
	s.dial().run("AUTH " + secret + ` => +OK
		XREAD STREAMS _redisdb/1/app:x 0 => -ERR ...reserved
		XREAD STREAMS app:x 0 => -NOPERM ...
		SELECT 1 => +OK
		EVAL "for i = 1, 300 do redis.call('xadd', KEYS[1], i, 'f', 1) end" 1 app:x => nil
		XREAD COUNT 1 STREAMS ro:x app:x 0 299 => [["app:x" [["300-0" ["f" "1"]]]]]
		XREAD BLOCK 0 STREAMS app:x other $ $ => -NOPERM ...
		XADD ro:x * f v => -NOPERM ...
		XRANGE other - + => -NOPERM ...`)
}

func TestBlockedReadersAllGetTheEntry(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBlockedReadersAllGetTheEntry) {
		return
	}
	a, b, _ := startThree(t, Options{})
	block := func(s *testServer, command string) *client {
		c := s.dial()
		c.run("SELECT 2 => +OK")
		return c.startBlocking(command)
	}
	c := a.dial()
	c.run("SELECT 2 => +OK\nXADD x 1 f old => \"1-0\"")
	var readers []*client
	for _, s := range []*testServer{a, a, a, b, b} {
		readers = append(readers, block(s, "XREAD BLOCK 0 STREAMS absent x $ $"))
	}
	ahead, created := block(b, "XREAD BLOCK 0 COUNT 1 STREAMS x x 99 7"), block(b, "XREAD BLOCK 0 STREAMS new $")
	popper := block(a, "BLPOP x2 new 0")
	time.Sleep(testTimeout + time.Second) // the request timeout does not apply
	c.run(`
		EVAL "redis.call('xdel', 'x', redis.call('xadd', 'x', 2, 'f', 'gone'))" 0 => nil
		XTRIM x MAXLEN 0 => 1
		INFO clients => "...blocked_clients:4..."
		XADD x 3 f new => "3-0"`)
	for _, reader := range readers {
		reader.expect(`[["x" [["3-0" ["f" "new"]]]]]`)
	}
	c.pipeline("XADD x 8 f 8 => \"8-0\"\nXADD x 9 f 9 => \"9-0\"")
	ahead.expect(`[["x" [["8-0" ["f" "8"]]]]]`)
	c.run("RENAME x new => +OK\nRPUSH x2 job => 1")
	created.expect(`[["new" [["3-0" ...] ["9-0" ["f" "9"]]]]]`)
	popper.expect(`["x2" "job"]`)
}

func TestBlockedReaderNeedsNoWatch(t *testing.T) {
	if testkit.Simulate(t, TestBlockedReaderNeedsNoWatch) {
		return
	}
	s := serve(t, cachetest.Open(t, cache.Options{History: cache.HistoryOptions{MaxBytes: -1}}), Options{})
	c, began := s.dial(), time.Now()
	c.run("XREAD BLOCK 1500 STREAMS x $ => nil[]")
	c.check("timeout", time.Since(began).String(), "1.5s")
	reader := s.dial().startBlocking("XREAD BLOCK 0 STREAMS y $")
	began = time.Now()
	id := c.do("XADD y * f v")
	c.check("ID", id, fmt.Sprintf(`"%d-0"`, began.UnixMilli()))
	reader.expect(`[["y" [[` + id + ` ["f" "v"]]]]]`)
	if took := time.Since(began); took > pollInterval/4 {
		t.Errorf("served after %v of simulated time", took)
	}
}

func TestLargeTrimsAddOneEntry(t *testing.T) {
	if testkit.Simulate(t, TestLargeTrimsAddOneEntry) {
		return
	}
	for _, stagingBytes := range []int{maxStagedBytes, 0} {
		s := startNarrow(t, stagingBytes)
		c := s.dial()
		for range 90 {
			c.run(`EVAL "for i = 1, 10 do redis.call('xadd', 'x', '1-*', 'f', 1) end" 0 => nil`)
		}
		c.run(`
			XADD x MAXLEN 700 1-* f last => "1-900"
			XLEN x => 700
			XREVRANGE x + - COUNT 2 => [["1-900" ["f" "last"]] ["1-899" ["f" "1"]]]
			XTRIM x MAXLEN ~ 0 LIMIT 200 => 199
			XTRIM x MINID 1-600 => 200
			XRANGE x - + COUNT 1 => [["1-600" ["f" "1"]]]
			XTRIM x MAXLEN 0 => 301
			XADD x 1-* f v => "1-901"`)
		awaitSweeps()
		if stored, used := s.storedPages(t, "x"); stored != used {
			t.Errorf("the stream has %d pages and uses %d", stored, used)
		}
	}
}

func TestStreamLimits(t *testing.T) {
	testkit.CITier(t)
	c := start(t, Options{}).dial()
	field := strings.Repeat("x", 700_000)
	c.check("a large entry", c.call("XADD", "x", "*", "a", field, "b", field), "-ERR ...1048576...")
	c.check("a marker", c.call("XADD", "x", "1", collection.Marker, collection.Marker), `"1-0"`)
	for i := range 100 {
		c.check("XADD", c.call("XADD", "x", "2-*", "a", field), fmt.Sprintf(`"2-%d"`, i))
	}
	c.run(`
		XRANGE x - + => -ERR ...64 MiB...COUNT for a stream
		XADD "" * f v => -ERR ...at least 1 byte
		XLEN x => 101
		MULTI => +OK
		XREAD STREAMS x 0 => +QUEUED
		EXEC => -ERR ...64 MiB...COUNT for a stream`)

	// A reader that is too far behind for one reply catches up in two. Its pipeline changes nothing.
	c.run("XADD y 1 f v => ...")
	c.write("XREAD STREAMS x y 1 0\r\nPING\r\n")
	reply := c.read()
	c.expect("+PONG")
	fitting := strings.Count(reply, field)
	if last := fmt.Sprintf(`"2-%d"`, fitting-1); fitting != maxReplyBytes/len(field) || !strings.Contains(reply, last) {
		t.Errorf("the first reply has %d entries", fitting)
	}
	if rest := strings.Count(c.do(fmt.Sprint("XREAD BLOCK 0 STREAMS x 2-", fitting-1)), field); fitting+rest != 100 {
		t.Errorf("the second reply has %d entries", rest)
	}
}

func TestApproximateTrimIsBoundedByEntries(t *testing.T) {
	testkit.CITier(t)
	c := start(t, Options{}).dial()
	for range 110 {
		c.run(`EVAL "for i = 1, 100 do redis.call('xadd', 'x', '*', 'f', string.rep('x', 1500)) end" 0 => nil`)
	}
	c.run("XTRIM x MAXLEN ~ 100 => 10000\nXTRIM x MAXLEN ~ 100 => 900")
}

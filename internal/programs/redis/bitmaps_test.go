package redis

import (
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// bitmapTable holds for Redis too.
const bitmapTable = `
	SETBIT b 7 1 => 0
	SETBIT b 7 1 => 1
	SETBIT b 17 0 => 0
	GET b => "\x01\x00\x00"
	GETBIT b 7 => 1
	GETBIT b 4294967295 => 0
	GETBIT b 4294967296 => -ERR bit offset is not an integer or out of range
	SETBIT b 4294967296 1 => -ERR bit offset is not an integer or out of range
	SETBIT b 0 2 => -ERR bit is not an integer or out of range
	SET b foobar EXAT 4000000000 => +OK
	BITCOUNT b => 26
	BITCOUNT b 1 1 => 6
	BITCOUNT b 5 30 BIT => 17
	BITCOUNT b 1 => -ERR syntax error
	BITFIELD b SET u8 #1 65 GET i4 0 => [111 6]
	GET b => "fAobar"
	EXPIRETIME b => 4000000000
	BITFIELD n OVERFLOW SAT INCRBY u16 #25 70000 INCRBY u16 #25 -1 => [65535 65534]
	BITFIELD n OVERFLOW FAIL INCRBY u16 #25 2 OVERFLOW WRAP INCRBY u16 #25 2 => [nil 0]
	STRLEN n => 52
	BITFIELD n OVERFLOW SAT SET i64 0 -2 INCRBY i64 0 -9223372036854775807 => [0 -9223372036854775808]
	BITFIELD absent GET u8 0 => [0]
	EXISTS absent => 0
	BITFIELD n GET u64 0 => -ERR Invalid bitfield type...
	BITFIELD_RO n SET u8 0 1 => -ERR BITFIELD_RO only supports the GET subcommand
	ZADD lex 0 a 0 b 0 c 0 d => 4
	SETBIT lex 0 1 => -WRONGTYPE ...
	BITFIELD lex GET u8 0 => -WRONGTYPE ...
	ZRANGEBYLEX lex (a [c => ["b" "c"]
	ZREVRANGEBYLEX lex + - LIMIT 1 2 => ["c" "b"]
	ZRANGE lex [b + BYLEX => ["b" "c" "d"]
	ZLEXCOUNT lex - (c => 2
	ZLEXCOUNT lex a c => -ERR min or max not valid string range item
	ZRANGEBYLEX lex - + WITHSCORES => -ERR syntax error, WITHSCORES not supported in combination with BYLEX
	ZREMRANGEBYLEX lex [b (d => 2
	ZRANGE lex 0 -1 => ["a" "d"]
`

func TestBitmapsAndLexRanges(t *testing.T) {
	start(t, Options{}).dial().run(bitmapTable)
	startPaged(t, Options{}).dial().pipeline(bitmapTable)
}

const bitmapTemplates = `
	SETBIT $b $at $bit|GETBIT $b $at|GET $b|GET $b|BITCOUNT $b|BITCOUNT $b $i $i $unit|BITCOUNT $b $i $i $unit|BITCOUNT $b $i|DEL $b
	BITFIELD $b $overflow $write $type $at $n|BITFIELD $b $overflow $write $type $at $n GET $type $at $overflow $write $type $at $n
	BITFIELD $b $overflow $write $type $at $n|BITFIELD $b|BITFIELD $b $write $type $at|BITFIELD_RO $b $overflow GET $type $at
	BITFIELD_RO $b $write $type $at $n|EXPIREAT $b 4000000000|EXPIRETIME $b|MULTI|EXEC|EXEC|EXEC
	ZADD z 0 $m 0 $m 0 $m 0 $m 0 $m|ZADD z 0 $m 0 $m|ZRANGEBYLEX $z $lex $lex $range|ZREVRANGEBYLEX $z $lex $lex $range
	ZLEXCOUNT $z $lex $lex|ZRANGE $z $lex $lex BYLEX $range|ZREMRANGEBYLEX $z $lex $lex`

// Values near the lowest integer are left out. Redis saturates them to the highest value of a narrower signed field.
func TestBitmapsAndLexRangesAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	long := strings.Repeat("p", 3000)
	choices := map[string][]string{
		"$b": strings.Fields("b1 b1 b1 b2 b2 b2 b2 z"), "$z": strings.Fields("z z z z z z z b1 absent"),
		"$at":    strings.Fields("0 0 0 1 3 7 8 13 63 64 100 #0 #1 #2 -1 x #x 4294967296 #4294967296"),
		"$bit":   strings.Fields("0 1 1 1 2 -1 x"),
		"$i":     strings.Fields("0 0 1 2 5 9 30 1000 -1 -1 -2 -9 -1000 x"),
		"$unit":  {"", "BYTE", "BIT", "bit", "x", "BIT x"},
		"$type":  strings.Fields("u1 u2 u8 u8 u16 u63 i1 i5 i8 i8 i63 i64 i64 u64 i0 x8"),
		"$n":     strings.Fields("0 1 1 -1 -1 100 127 128 -128 -129 255 256 70000 4611686018427387904 9223372036854775807 -4611686018427387904 x"),
		"$write": {"SET", "incrby"}, "$overflow": {"", "OVERFLOW WRAP", "OVERFLOW SAT", "overflow sat", "OVERFLOW FAIL", "OVERFLOW x"},
		"$m":     append(numbered(30, "m%d"), `""`, "m", long, long+"a", `"\xff"`),
		"$lex":   append(strings.Fields(`- - - + + + [ ( [m (m [m1 (m1 [m15 (m2 [m25 [m7 (m7 [n m -x ""`), "["+long, "("+long),
		"$range": {"", "", "", "LIMIT 1 2", "LIMIT 2 -1", "LIMIT 0 0", "LIMIT x 1", "REV", "WITHSCORES", "BYSCORE"},
	}
	templates := strings.FieldsFunc(bitmapTemplates, func(c rune) bool { return c == '|' || c == '\n' })
	compareCollections(t, bitmapTable, func(r *rand.Rand) string { return fillTemplate(r, templates, choices) })
}

func TestBitBeyondTheValueLimitAllocatesNothing(t *testing.T) {
	c := start(t, Options{}).dial()
	c.run("SETBIT b 0 1 => 0")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 20 {
		c.run(`
			SETBIT b 4294967295 1 => -ERR ...536870912 bytes, at most 1048576...
			SETBIT b 8388608 1 => -ERR ...1048577 bytes, at most 1048576...
			BITFIELD b SET u8 0 7 INCRBY u8 8388601 1 => -ERR ...1048577 bytes, at most 1048576...`)
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 10<<20 {
		t.Errorf("60 refusals allocated %d bytes", allocated)
	}
	c.run(`
		GET b => "\x80"
		SETBIT b 8388607 1 => 0
		STRLEN b => 1048576`)
}

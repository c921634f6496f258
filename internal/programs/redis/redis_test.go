package redis

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

const tableFile = "testdata/commands.txt"

func table(t *testing.T) string {
	data, err := os.ReadFile(tableFile)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestTable(t *testing.T) {
	t.Run("one by one", func(t *testing.T) { start(t, Options{AllowFlush: true}).dial().run(table(t)) })
	t.Run("pipelined", func(t *testing.T) { start(t, Options{AllowFlush: true}).dial().pipeline(table(t)) })
}

// startRedis runs redis-server on loopback for the duration of the test.
func startRedis(t *testing.T) *client {
	path, err := exec.LookPath("../../../bin/redis-server")
	if err != nil {
		path, err = exec.LookPath("redis-server")
	}
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("%v; run .ci/redis-tools", err)
	} else if err != nil {
		testkit.Missing(t, "%v; run .ci/redis-tools", err)
	}
	port := strconv.Itoa(testkit.Ports(t, 1)[0])
	server := exec.Command(path, "--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", t.TempDir())
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	var nc net.Conn
	testkit.Eventually(t, testTimeout, "redis-server", func() bool {
		nc, err = net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil
	})
	return newClient(t, nc)
}

func TestTableAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	redis := startRedis(t)
	if !testkit.Updating() {
		redis.run(table(t))
		return
	}
	lines := strings.Split(table(t), "\n")
	for i, line := range lines {
		if line != "" && line[0] != '#' {
			command, _, _ := strings.Cut(line, " => ")
			if lines[i] = command + " => " + redis.do(command); strings.HasSuffix(lines[i], " ") {
				lines[i] += "..." // editors remove trailing spaces
			}
		}
	}
	if err := os.WriteFile(tableFile, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
}

// randomCommand keeps strings and hashes apart, since there is no WRONGTYPE, and uses only absolute expiry times.
func randomCommand(r *rand.Rand) string {
	words := map[string][]string{
		"$s": {"s1", "s2", "s3"}, "$h": {"h1", "h2"}, "$k": {"s1", "s2", "s3", "h1", "h2"}, "$f": {"a", "b", "c"},
		"$v": {"0", "7", "-3", "1.5", "x", `""`, "9223372036854775807", "01", `"\x00\xff"`}, "$i": {"0", "1", "-1", "2", "-7", "x"},
		"$t": {"4000000000", "4000000001", "4000000002", "1"}, "$c": {"", "NX", "XX", "GT", "LT"}, "$o": {"", "", "NX", "XX", "GET", "KEEPTTL"},
		"$g": {"*", "s*", "?1", "[hs][^1]", "*[1-2]", "h\\1", "x*"},
	}
	templates := strings.Split("GET $s|SET $s $v $o $o|SET $s $v $o EXAT 4000000000|SETNX $s $v|GETSET $s $v|GETDEL $s|GETEX $s EXAT $t|GETEX $s PERSIST|"+
		"MGET $s $s|MSET $s $v $s $v|MSETNX $s $v $s $v|APPEND $s 5|STRLEN $s|GETRANGE $s $i $i|INCR $s|DECRBY $s $v|INCRBYFLOAT $s $v|"+
		"HGET $h $f|HSET $h $f $v $f $v|HSETNX $h $f $v|HMGET $h $f $f|HGETALL $h|HDEL $h $f $f|HEXISTS $h $f|HLEN $h|HKEYS $h|HVALS $h|"+
		"HSTRLEN $h $f|HINCRBY $h $f $v|HINCRBYFLOAT $h $f $v|DEL $k $k|EXISTS $k $k|TYPE $k|EXPIREAT $k $t $c|EXPIRETIME $k|PERSIST $k|"+
		"RENAME $s $s|RENAMENX $h $h|RENAME $h $h|KEYS $g|DBSIZE|MULTI|EXEC|EXEC|DISCARD|"+
		`EVAL "return {redis.pcall('incr',KEYS[1]),redis.call('hdel',KEYS[2],ARGV[1])}" 2 $s $h $f`, "|")
	return fillTemplate(r, templates, words)
}

// fillTemplate picks a template, and one of the words for each of its variables.
func fillTemplate(r *rand.Rand, templates []string, words map[string][]string) string {
	parts := strings.Fields(templates[r.IntN(len(templates))])
	for i, part := range parts {
		if choices := words[part]; choices != nil {
			parts[i] = choices[r.IntN(len(choices))]
		}
	}
	return strings.Join(parts, " ")
}

// unordered sorts the words of a reply, for commands whose order Redis does not define.
func unordered(reply string) string {
	return fmt.Sprint(slices.Sorted(slices.Values(strings.Fields(strings.NewReplacer("[", " ", "]", " ").Replace(reply)))))
}

// randomBatch returns a lone command or a pipeline.
func randomBatch(r *rand.Rand, command func(*rand.Rand) string) []string {
	batch := make([]string, 1+r.IntN(2)*r.IntN(20))
	for i := range batch {
		batch[i] = command(r)
	}
	return batch
}

// clientPair is two connections that get the same commands.
type clientPair struct {
	ours    *client
	redis   *client
	history *[]string // of all pairs
	inMulti bool
	sloppy  bool // the reply has no defined order
}

func (p *clientPair) compare(t *testing.T, batch ...string) {
	for _, c := range []*client{p.redis, p.ours} {
		c.write(strings.Join(batch, "\r\n") + "\r\n")
	}
	for _, command := range batch {
		name, _, _ := strings.Cut(command, " ")
		p.sloppy = p.inMulti && p.sloppy || slices.Contains([]string{"KEYS", "HGETALL", "HKEYS", "HVALS", "SMEMBERS", "SINTER", "SUNION", "SDIFF"}, name)
		p.inMulti = name == "MULTI" || p.inMulti && name != "EXEC" && name != "DISCARD"
		got, want := p.ours.read(), p.redis.read()
		*p.history = append(*p.history, fmt.Sprintf("%v: %s => %s", p.ours.RemoteAddr(), command, want))
		if history := *p.history; got != want && (!p.sloppy || unordered(got) != unordered(want)) {
			t.Fatalf("%s\nbut we replied %s", strings.Join(history[max(len(history)-30, 0):], "\n"), got)
		}
	}
}

func TestRandomSequencesAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	var history []string
	r := testkit.Rand(t)
	pair := clientPair{redis: startRedis(t), ours: start(t, Options{}).dial(), history: &history}
	for len(history) < 10_000 {
		pair.compare(t, randomBatch(r, randomCommand)...)
	}
}

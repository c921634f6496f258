package script

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var programCount = flag.Int("programs", 20_000, "how many programs TestManyGeneratedProgramsAgainstRedis compares")

const (
	scriptsFile  = "testdata/scripts.txt"
	testKey      = "account:1"
	testArgument = "0042"
	// testTimeout is reached only by a failing test.
	testTimeout = 2 * time.Minute
)

// reference is a connection to redis-server.
type reference struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func startReference(t *testing.T) *reference {
	if runtime.GOARCH != "amd64" {
		t.Skip("Redis converts numbers that are out of range differently on this processor")
	}
	port := strconv.Itoa(testkit.Ports(t, 1)[0])
	server := exec.CommandContext(t.Context(), "../../../../bin/redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", t.TempDir())
	server.Env = []string{"LC_ALL=C"} // Redis compares strings by its locale
	err := server.Start()
	if err != nil && os.Getenv("CI") != "true" {
		testkit.Missing(t, "%v; run .ci/redis-tools", err)
	}
	r := &reference{t: t}
	r.check(err)
	t.Cleanup(func() { _ = server.Wait() })
	testkit.Eventually(t, testTimeout, "redis-server", func() bool {
		r.conn, err = net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil
	})
	t.Cleanup(func() { _ = r.conn.Close() })
	r.in = bufio.NewReader(r.conn)
	return r
}

func (r *reference) check(err error) {
	if err != nil {
		r.t.Fatalf("redis-server: %v", err)
	}
}

func (r *reference) send(words ...string) {
	command := proto.Array(proto.Strings(words...)...)
	r.check(r.conn.SetDeadline(time.Now().Add(testTimeout)))
	_, err := r.conn.Write(command.Append(nil, false))
	r.check(err)
}

// copyReply copies the encoding of the next reply.
func (r *reference) copyReply(out io.Writer) {
	header, err := r.in.ReadString('\n')
	r.check(err)
	fmt.Fprint(out, header)
	n, _ := strconv.Atoi(strings.TrimSpace(header[1:]))
	switch header[0] {
	case '$', '=':
		if n >= 0 {
			_, err = io.CopyN(out, r.in, int64(n)+2)
			r.check(err)
		}
	case '%':
		n *= 2
		fallthrough
	case '*', '~':
		for range n {
			r.copyReply(out)
		}
	}
}

// replies runs scripts in a new Lua state, and returns their encoded replies.
func (r *reference) replies(protocol int, sources ...string) []string {
	r.send("HELLO", strconv.Itoa(protocol))
	r.send("SCRIPT", "FLUSH")
	for _, source := range sources {
		r.send("EVAL", source, "1", testKey, testArgument)
	}
	r.copyReply(io.Discard)
	r.copyReply(io.Discard)
	replies := make([]string, len(sources))
	for i := range replies {
		var reply strings.Builder
		r.copyReply(&reply)
		replies[i] = reply.String()
	}
	return replies
}

// ourReply runs a script whose only command is ECHO, and returns its encoded reply.
func ourReply(e *Engine, protocol int, source string) string {
	p, err := Compile([]byte(source))
	if err != nil {
		return err.Error()
	}
	echo := func(args [][]byte) (proto.Value, error) { return proto.Bulk(args[1]), nil }
	reply, err := e.Run(p, [][]byte{[]byte(testKey)}, [][]byte{[]byte(testArgument)}, Host{Call: echo})
	if err != nil {
		return err.Error()
	}
	return string(reply.Append(nil, protocol == 3))
}

// recordScripts returns scriptsFile with the replies of run.
func recordScripts(t *testing.T, run func(source string) string) string {
	lines := strings.Split(readFile(t, scriptsFile), "\n")
	for i, line := range lines {
		if source, _, _ := strings.Cut(line, " => "); source != "" && source[0] != '#' {
			lines[i] = source + " => " + strings.TrimSpace(strings.ReplaceAll(run(source), "\r\n", " "))
		}
	}
	return strings.Join(lines, "\n")
}

// difference shows the surroundings of the first byte that differs.
func difference(got, want string) string {
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	from := max(at-100, 0)
	return fmt.Sprintf(" got %.200q\nwant %.200q", got[from:], want[from:])
}

func TestScripts(t *testing.T) {
	e := newEngine()
	got := recordScripts(t, func(source string) string { return ourReply(e, 3, source) })
	if want := readFile(t, scriptsFile); got != want {
		t.Error(difference(got, want))
	}
}

func TestScriptsAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	redis := startReference(t)
	got := recordScripts(t, func(source string) string { return redis.replies(3, source)[0] })
	if testkit.Updating() {
		redis.check(os.WriteFile(scriptsFile, []byte(got), 0o644))
	} else if want := readFile(t, scriptsFile); got != want {
		t.Error(difference(got, want))
	}
}

func TestGeneratedProgramsAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	compareGenerated(t, 500)
}

func TestManyGeneratedProgramsAgainstRedis(t *testing.T) {
	testkit.RowOnly(t)
	compareGenerated(t, testkit.Sized(*programCount, 1000))
}

func TestGeneratedSyntaxAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	redis := startReference(t)
	g, r := readGrammar(t), testkit.Rand(t)
	sources := make([]string, 200)
	for i := range sources {
		var source strings.Builder
		g.expand(&source, r, "syntax", 5)
		sources[i] = source.String()
	}
	for _, n := range []int{60, 61, 196, 197, 200, 201} {
		names := "v0"
		for i := 1; i < n; i++ {
			names += ", v" + strconv.Itoa(i)
		}
		for _, use := range []string{"", " for i = 1, 2 do end", " return function() return " + names + " end"} {
			sources = append(sources, "local "+names+use)
		}
	}
	for i, reply := range redis.replies(2, sources...) {
		_, err := Compile([]byte(sources[i]))
		expectNoPanic(t, err)
		if (err != nil) != strings.HasPrefix(reply, "-ERR Error compiling") {
			t.Errorf("%q: %v; Redis replies %q", sources[i], err, reply)
		}
	}
}

// compareGenerated requires the same bytes as from Redis, including all error messages.
func compareGenerated(t *testing.T, programs int) {
	const maxFailures = 10
	redis, e := startReference(t), newEngine()
	g, r := readGrammar(t), testkit.Rand(t)
	if redis.replies(2, "return redis.REDIS_VERSION_NUM >= 0x070200")[0] != ":1\r\n" {
		g["spelling"] = g["spelling"][:1]
	}
	sources := make([]string, 100)
	failures := 0
	for batch := range programs / len(sources) {
		for i := range sources {
			sources[i] = g.program(r)
		}
		protocol := 2 + batch%2
		for i, want := range redis.replies(protocol, sources...) {
			// A program catches its errors, so anything but an array means that it tested nothing.
			if got := ourReply(e, protocol, sources[i]); got != want || want[0] != '*' {
				t.Errorf("RESP%d:\n%s\n%s", protocol, sources[i], difference(got, want))
				failures++
			}
			if failures == maxFailures {
				return
			}
		}
	}
}

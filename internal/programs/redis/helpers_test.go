package redis

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// testTimeout is reached only by a failing test.
const testTimeout = 2 * time.Minute

// pipeListener is a listener without sockets, for simulated time.
type pipeListener struct {
	addr   net.Addr
	conns  chan net.Conn
	ctx    context.Context
	cancel func()
}

func (l *pipeListener) Addr() net.Addr { return l.addr }
func (l *pipeListener) Close() error   { l.cancel(); return nil }
func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.conns:
		return nc, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// listen returns a listener and a way to dial it: on loopback, or through pipes in simulated time.
func listen(t testing.TB, port int) (net.Listener, func() *client) {
	if testkit.Simulated() {
		l := &pipeListener{addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}, conns: make(chan net.Conn)}
		l.ctx, l.cancel = context.WithCancel(context.Background())
		return l, func() *client {
			near, far := net.Pipe()
			l.conns <- far
			return newClient(t, near)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l, func() *client { return dial(t, l.Addr().String()) }
}

type testServer struct {
	*Server
	dial, dialSentinel func() *client
}

// start serves a new in-memory cache.
func start(t testing.TB, opts Options) *testServer {
	return serve(t, cachetest.Open(t, cache.Options{Storage: cache.StorageOptions{MemTableBytes: 8 << 20}}), opts)
}

func serve(t testing.TB, c *cache.Cache, opts Options) *testServer {
	opts.RequestTimeout = testTimeout
	s, err := New(c, opts)
	if err != nil {
		t.Fatal(err)
	}
	data, dialData := listen(t, 6379)
	sentinel, dialSentinel := listen(t, 26379)
	done := make(chan error, 2)
	go func() { done <- s.Serve(data) }()
	go func() { done <- s.ServeSentinel(sentinel) }()
	t.Cleanup(func() {
		if err := s.Shutdown(context.Background()); err != nil {
			t.Errorf("Shutdown: %v", err)
		}
		for range 2 {
			if err := <-done; !errors.Is(err, ErrServerClosed) {
				t.Errorf("Serve: %v", err)
			}
		}
		if held := s.opts.Memory.Used(); held != 0 {
			t.Errorf("%d bytes are still reserved", held)
		}
	})
	return &testServer{s, dialData, dialSentinel}
}

// client shows replies as text: +OK, -ERR x, 1, "bulk", nil, nil[], [array], {map}, ~[set] and >[push].
type client struct {
	t testing.TB
	net.Conn
	in *bufio.Reader
}

func dial(t testing.TB, addr string) *client {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return newClient(t, nc)
}

func newClient(t testing.TB, nc net.Conn) *client {
	t.Cleanup(func() { _ = nc.Close() })
	return &client{t, nc, bufio.NewReaderSize(nc, 256)}
}

func (c *client) write(raw string) {
	c.t.Helper()
	_ = c.SetWriteDeadline(time.Now().Add(testTimeout))
	if _, err := io.WriteString(c, raw); err != nil {
		c.t.Errorf("write: %v", err)
	}
}

func encode(args ...string) string {
	command := proto.Array(proto.Strings(args...)...)
	return string(command.Append(nil, false))
}

// do sends an inline command.
func (c *client) do(line string) string {
	c.t.Helper()
	c.write(line + "\r\n")
	return c.read()
}

// call sends a command as an array.
func (c *client) call(args ...string) string {
	c.t.Helper()
	c.write(encode(args...))
	return c.read()
}

// read returns the next reply, or "closed".
func (c *client) read() string {
	_ = c.SetReadDeadline(time.Now().Add(testTimeout))
	line, err := c.in.ReadString('\n')
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return "timeout"
	} else if err != nil {
		return "closed"
	}
	line = strings.TrimSuffix(line, "\r\n")
	n, _ := strconv.Atoi(line[1:])
	switch kind := line[0]; {
	case kind == ':':
		return line[1:]
	case kind == '_' || line == "$-1":
		return "nil"
	case line == "*-1":
		return "nil[]"
	case kind == '$' || kind == '=':
		body := make([]byte, n+2)
		if _, err := io.ReadFull(c.in, body); err != nil {
			return "closed"
		}
		return strconv.QuoteToASCII(string(body[:n]))
	case kind == '%':
		return "{" + c.readList(2*n) + "}"
	case kind == '*' || kind == '>' || kind == '~':
		return strings.TrimPrefix(line[:1], "*") + "[" + c.readList(n) + "]"
	}
	return line
}

func (c *client) readList(n int) string {
	items := make([]string, n)
	for i := range items {
		items[i] = c.read()
	}
	return strings.Join(items, " ")
}

// matches compares a reply with want, in which "..." stands for any text.
func matches(got, want string) bool {
	escaped := strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "...", "*").Replace(want)
	return glob(escaped).matches(got)
}

func (c *client) check(what, got, want string) {
	c.t.Helper()
	if !matches(got, want) {
		c.t.Errorf("%.200s\n got %.400s\nwant %.400s", what, got, want)
	}
}

func (c *client) expect(want string) {
	c.t.Helper()
	c.check("next reply", c.read(), want)
}

// run executes lines of the form "command => reply".
func (c *client) run(lines string) {
	c.t.Helper()
	for line := range strings.Lines(lines) {
		if command, want, ok := strings.Cut(strings.TrimSpace(line), " => "); ok && command[0] != '#' {
			c.check(command, c.do(command), want)
		}
	}
}

// pipeline is run with all commands sent at once.
func (c *client) pipeline(lines string) {
	c.t.Helper()
	var commands, replies []string
	for line := range strings.Lines(lines) {
		if command, want, ok := strings.Cut(strings.TrimSpace(line), " => "); ok && command[0] != '#' {
			commands, replies = append(commands, command), append(replies, want)
		}
	}
	c.write(strings.Join(commands, "\r\n") + "\r\n")
	for i, want := range replies {
		c.check(commands[i], c.read(), want)
	}
}

// numbered returns format applied to 0 to n-1, as words.
func numbered(n int, format string) (words []string) {
	for i := range n {
		words = append(words, strings.Fields(fmt.Sprintf(format, i))...)
	}
	return words
}

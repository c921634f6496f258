//go:build linux

package clients

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// These are the clients of the checker of the memory budget.

const (
	jobBytes     = 1_100_000
	newsMessages = 40
)

// generate returns the clients of a crowd. The stalled ones return when the run ends.
func (r *budgetRun) generate(who crowd, seed *rand.Rand) (wellBehaved, stalled []func()) {
	filler := strings.Repeat("v", 4<<20)
	newClient := func() *crowdClient {
		key := fmt.Sprint("c", len(wellBehaved)+len(stalled))
		return &crowdClient{budgetRun: r, rand: testkit.Fork(seed), key: key, filler: filler}
	}
	for range who.uploaders {
		wellBehaved = append(wellBehaved, newClient().upload)
	}
	for range who.mixed {
		wellBehaved = append(wellBehaved, newClient().mix)
	}
	var calls callQueue
	calls.pushed.Add(who.callers)
	for range who.callers {
		c := newClient()
		wellBehaved = append(wellBehaved, func() { c.call(&calls) })
	}
	worker := newClient()
	wellBehaved = append(wellBehaved, func() { worker.answer(&calls, who.callers) })
	for range who.subscribers {
		wellBehaved = append(wellBehaved, newClient().subscribe())
	}
	if who.subscribers > 0 {
		wellBehaved = append(wellBehaved, newClient().publish)
	}
	worker.want(worker.connect(), "OK", "SET", "large", filler[:1_000_000])
	for i := range who.stalled {
		c := newClient()
		stalled = append(stalled, func() { c.stall(i) })
	}
	return wellBehaved, stalled
}

// crowdClient is one client, with its own keys.
type crowdClient struct {
	*budgetRun
	rand   *rand.Rand
	key    string
	filler string
}

// pacedConn sends at about 6 MB/s, so that uploads overlap.
type pacedConn struct{ net.Conn }

func (c pacedConn) Write(b []byte) (written int, _ error) {
	for part := range slices.Chunk(b, 128<<10) {
		if written > 0 {
			time.Sleep(20 * time.Millisecond)
		}
		n, err := c.Conn.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// open returns a connection that ends with the run.
func (c *crowdClient) open(addr string) net.Conn {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		c.require("connecting", err)
		conn, _ = net.Pipe()
	}
	context.AfterFunc(c.ctx, func() { _ = conn.Close() })
	return conn
}

func (c *crowdClient) connect() redis.Conn {
	return redis.NewConn(pacedConn{c.open(c.nodes[0].redis)}, timeout, timeout)
}

// value returns a value that names its client.
func (c *crowdClient) value(least, most int) string {
	return c.key + c.filler[:least+c.rand.IntN(most-least+1)]
}

// receive reads a reply, and compares its text. The elements of an array are separated by spaces.
func receive(conn redis.Conn, want string) error {
	reply, err := conn.Receive()
	if got := replyText(reply); err == nil && got != want {
		return fmt.Errorf("got %d bytes, %.40q, want %d bytes, %.40q", len(got), got, len(want), want)
	}
	return err
}

func replyText(reply any) string {
	switch reply := reply.(type) {
	case []byte:
		return string(reply)
	case []any:
		var words []string
		for _, element := range reply {
			words = append(words, replyText(element))
		}
		return strings.Join(words, " ")
	}
	return fmt.Sprint(reply)
}

// exchange sends the queued commands, and checks their replies.
func (c *crowdClient) exchange(conn redis.Conn, name string, replies ...string) {
	c.request(name, func() error {
		err := conn.Flush()
		for i := 0; i < len(replies) && err == nil; i++ {
			err = receive(conn, replies[i])
		}
		return err
	})
}

func (c *crowdClient) want(conn redis.Conn, reply string, command ...string) {
	c.request(command[0], func() error {
		send(conn, command...) // a large one is written at once
		if err := conn.Flush(); err != nil {
			return err
		}
		return receive(conn, reply)
	})
}

func (c *crowdClient) upload() {
	conn, job := c.connect(), c.value(jobBytes, jobBytes)
	c.want(conn, "1", "LPUSH", c.key, job)
	c.want(conn, job, "RPOP", c.key)
}

// mix makes a few requests of any kind.
func (c *crowdClient) mix() {
	conn := c.connect()
	for i := range 2 {
		key, large, small := fmt.Sprint(c.key, ".", i), c.value(100_000, 700_000), c.value(1, 5000)
		switch c.rand.IntN(7) {
		case 0:
			c.want(conn, "OK", "SET", key, small)
			c.want(conn, small, "GET", key)
		case 1:
			c.want(conn, "2", "HSET", key, "a", large, "b", large)
			c.want(conn, large+" "+large, "HVALS", key)
		case 2:
			c.want(conn, "OK", "MULTI")
			c.want(conn, "QUEUED", "SET", key, large)
			c.want(conn, "QUEUED", "APPEND", key, small)
			c.want(conn, "QUEUED", "GETDEL", key)
			c.want(conn, fmt.Sprint("OK ", len(large+small), " ", large+small), "EXEC")
		case 3:
			send(conn, "SET", key, large)
			send(conn, "GET", key)
			send(conn, "GETSET", key, small)
			send(conn, "GET", key)
			c.exchange(conn, "a pipeline", "OK", large, large, small)
		case 4:
			c.wantHTTP("PUT", "/api/kv/"+key+"/s", large, "version")
			c.wantHTTP("GET", "/api/kv/"+key+"/s", "", large)
		case 5:
			c.wantHTTP("POST", "/api/multiput", fmt.Sprintf(`{"ops":[{"op":"put","key":"%s:s","value":"%s"}]}`, key, large), "results")
			c.wantHTTP("POST", "/api/multiget", fmt.Sprintf(`{"keys":["%s:s"]}`, key), large)
		default:
			c.want(conn, "1", "HSET", key, "s", large)
			c.wantHTTP("GET", "/api/kv/"+key, "", large)
			c.wantHTTP("GET", "/api/watch?snapshot=true&wait=0s&primary="+key, "", large)
		}
	}
}

// wantHTTP requires a successful response that contains some text.
func (c *crowdClient) wantHTTP(method, path, body, text string) {
	c.request(method+" "+path, func() error {
		request, err := http.NewRequestWithContext(c.ctx, method, "http://"+c.nodes[0].api+path, strings.NewReader(body))
		if err != nil {
			return err
		}
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		got, err := io.ReadAll(response.Body)
		if err == nil && (response.StatusCode != http.StatusOK || !strings.Contains(string(got), text)) {
			err = fmt.Errorf("%s: %.200s", response.Status, got)
		}
		return err
	})
}

// callQueue has callers push their jobs one at a time. The worker begins once all of them are blocked.
type callQueue struct {
	turn   sync.Mutex
	pushed sync.WaitGroup
}

func (c *crowdClient) call(q *callQueue) {
	conn := c.connect()
	q.turn.Lock()
	c.request("LPUSH of a caller", func() error {
		send(conn, "LPUSH", "jobs", c.value(jobBytes, jobBytes))
		send(conn, "BRPOP", "answer/"+c.key, "0")
		if err := conn.Flush(); err != nil {
			return err
		}
		_, err := conn.Receive()
		return err
	})
	q.turn.Unlock()
	q.pushed.Done()
	c.require("BRPOP of a caller", receive(conn, "answer/"+c.key+" done"))
}

func (c *crowdClient) answer(q *callQueue, calls int) {
	conn := c.connect()
	q.pushed.Wait()
	for range calls {
		var job string
		c.request("RPOP of the worker", func() (err error) {
			job, err = redis.String(conn.Do("RPOP", "jobs"))
			return err
		})
		c.want(conn, "1", "LPUSH", "answer/"+strings.TrimRight(job, "v"), "done")
	}
}

func (c *crowdClient) news(i int) string { return fmt.Sprint(i, c.filler[:150_000]) }

// subscribe returns the rest of a subscriber, once it has subscribed.
func (c *crowdClient) subscribe() func() {
	conn := c.connect()
	c.want(conn, "subscribe news 1", "SUBSCRIBE", "news")
	return func() {
		for i := range newsMessages {
			c.require("a subscriber", receive(conn, "message news "+c.news(i)))
		}
	}
}

func (c *crowdClient) publish() {
	conn := c.connect()
	for i := range newsMessages {
		c.request("PUBLISH", func() error {
			_, err := conn.Do("PUBLISH", "news", c.news(i))
			return err
		})
	}
}

// stall takes memory in one of several ways, and reads nothing. Those that owe input keep sending single bytes.
func (c *crowdClient) stall(kind int) {
	n, part := c.nodes[0], c.filler[:600_000]
	ways := []struct {
		addr, request string
		owesInput     bool
	}{
		{n.redis, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$3000000\r\n" + part, true},
		{n.redis, "MULTI\r\n" + strings.Repeat(encode("SET", "k", part), 4), false},
		{n.redis, "MGET" + strings.Repeat(" large", 6) + "\r\n", false},
		{n.redis, "SUBSCRIBE news\r\n", false},
		{n.api, "PUT /api/kv/p/s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n" + part, true},
		{n.api, strings.Repeat("GET /api/kv/large/?encoding=base64 HTTP/1.1\r\nHost: localhost\r\n\r\n", 6), false},
	}
	way := ways[kind%len(ways)]
	conn := c.open(way.addr)
	_, err := io.WriteString(conn, way.request)
	for way.owesInput && err == nil {
		time.Sleep(200 * time.Millisecond)
		_, err = io.WriteString(conn, "v")
	}
	<-c.ctx.Done()
}

//go:build linux

package clients

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// startBalancer returns the address of a TCP proxy that gives each connection to the next backend.
func startBalancer(t *testing.T, backends []string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var running sync.WaitGroup
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // either side may be stopped
		_ = to.Close()
	}
	running.Go(func() {
		for turn := 0; ; turn++ {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", backends[turn%len(backends)])
			if err != nil {
				_ = client.Close()
				continue
			}
			running.Go(func() { forward(server, client) })
			running.Go(func() { forward(client, server) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		running.Wait()
	})
	return l.Addr().String()
}

// balancedClient sends each command on a new connection, and so to another server.
type balancedClient struct {
	t    *testing.T
	addr string
	db   int
}

// do retries an idempotent command after a lost connection and after the errors that permit it.
func (c balancedClient) do(command string) (reply string) {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		reply = c.try(command)
		switch code, _, _ := strings.Cut(reply, " "); code {
		case "-LOST", "-LOADING", "-CLUSTERDOWN", "-TRYAGAIN", "-INDETERMINATE":
		default:
			return reply
		}
	}
	return reply
}

func (c balancedClient) try(command string) string {
	conn, err := net.Dial("tcp", c.addr)
	if err != nil {
		return "-LOST " + err.Error()
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout))
	_, _ = fmt.Fprintf(conn, "SELECT %d\r\n%s\r\nQUIT\r\n", c.db, command) // a failure shows in the replies
	in := bufio.NewReader(conn)
	readReply(in) // like ioredis and phpredis, it ignores the reply to SELECT
	reply := readReply(in)
	if last := readReply(in); last != "+OK" {
		return "-LOST " + last
	}
	return reply
}

func (c balancedClient) want(reply, command string) {
	c.t.Helper()
	if got := c.do(command); got != reply {
		c.t.Errorf("%.60s: got %.200s, want %s", command, got, reply)
	}
}

// restartDuring stops a server while work begins, and starts it again when work has ended.
func (c *cluster) restartDuring(n *node, work func()) {
	must(c.t, n.Process.Signal(syscall.SIGTERM))
	work()
	<-n.ended
	cmd := exec.Command(n.Path, n.Args[1:]...)
	cmd.Dir, cmd.Env = n.Dir, n.Env
	n.process = startProcess(c.t, cmd)
	testkit.Eventually(c.t, timeout, "the restarted server", func() bool { return c.ask(n.redis, "GET ready") == "1" })
}

// keepLoggingIn creates sessions and reads older ones until stop is called, which returns their number.
func keepLoggingIn(c balancedClient) (stop func() int) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	count := 0
	logIn := func() {
		c.want("+OK", fmt.Sprintf("SET key:%d user%d EX 3600", count, count))
		c.want(fmt.Sprint("user", count/2), fmt.Sprint("GET key:", count/2))
		count++
	}
	for range 100 {
		logIn()
	}
	running.Go(func() {
		for !stopped.Load() && !c.t.Failed() {
			logIn()
			time.Sleep(20 * time.Millisecond)
		}
	})
	return func() int {
		stopped.Store(true)
		running.Wait()
		return count
	}
}

// The sessions and the cache use the same key names. The test needs real processes and sockets.
func TestCacheIsFlushedDuringARollingRestart(t *testing.T) {
	testkit.RowOnly(t)
	const cached, page = 200_000, 1000
	c := startCluster(t, buildServer(t), 3, false, "--redis-allow-flush", "--archive=file://"+t.TempDir(), "--evict=_redisdb/1/=64MiB")
	backends, _ := c.addresses()
	balancer := startBalancer(t, backends)
	sessions, pages := balancedClient{t, balancer, 0}, balancedClient{t, balancer, 1}
	for first := 0; first < cached; first += page {
		command := []byte("MSET")
		for i := range page {
			command = fmt.Appendf(command, " key:%d cached", first+i)
		}
		pages.want("+OK", string(command))
	}
	stopLogins := keepLoggingIn(sessions)
	defer stopLogins()

	cursor, found := "0", map[string]bool{}
	scanHalf := func() {
		for range cached / page / 2 {
			reply := strings.Fields(pages.do(fmt.Sprintf("SCAN %s COUNT %d", cursor, page)))
			if len(reply) != 1+page {
				t.Fatalf("SCAN %s: %.200s", cursor, fmt.Sprint(reply))
			}
			cursor = reply[0]
			for _, key := range reply[1:] {
				found[key] = true
			}
		}
	}
	c.restartDuring(c.nodes[0], scanHalf)
	c.restartDuring(c.nodes[1], scanHalf)
	if cursor != "0" || len(found) != cached {
		t.Errorf("the scan found %d keys and ended at %s", len(found), cursor)
	}
	c.restartDuring(c.nodes[2], func() {
		began := time.Now()
		pages.want("+OK", "FLUSHDB")
		t.Logf("FLUSHDB took %v", time.Since(began))
	})

	count := stopLogins()
	for i := range count {
		sessions.want(fmt.Sprint("user", i), fmt.Sprint("GET key:", i))
	}
	for range c.nodes {
		pages.want(":0", "DBSIZE")
		sessions.want(fmt.Sprint(":", count+1), "DBSIZE") // with the key of startCluster
	}
}

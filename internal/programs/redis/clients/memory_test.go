//go:build linux

package clients

import (
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache/internal/test/testkit"
)

const maxPeakMB = 1500

func (n *node) peakMB(t *testing.T) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Process.Pid))
	must(t, err)
	kB, err := strconv.Atoi(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindStringSubmatch(string(status))[1])
	must(t, err)
	return kB >> 10
}

// flood sends a request on many connections at once. They read their replies only if drain is set, and stay open until the test ends.
func flood(t *testing.T, addr string, connections int, drain bool, request func(i int) string) {
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for i := range connections {
		conn, err := net.Dial("tcp", addr)
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		clients.Go(func() {
			// The LimitReader makes it copy in small parts.
			if _, err := io.Copy(conn, io.LimitReader(strings.NewReader(request(i)), math.MaxInt64)); err == nil && drain {
				_, _ = io.Copy(io.Discard, conn) // until it is closed
			}
		})
	}
}

func encode(words ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(words))
	for _, word := range words {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(word), word)
	}
	return b.String()
}

// Each of these workloads is within the limits of one request, and needs over 2 GB without a limit on their sum.
func TestMemoryStaysBounded(t *testing.T) {
	testkit.RowOnly(t)
	large := strings.Repeat("v", 4_000_000)
	keys := strings.Fields("k0 k1 k2 k3 k4 k5 k6 k7 k8 k9 k10 k11 k12 k13 k14")
	same := func(request string) func(int) string { return func(int) string { return request } }
	post := func(path, body string) string {
		return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
	}
	for _, w := range []struct {
		name        string
		http        bool
		connections int
		drain       bool
		request     func(int) string
	}{
		{"slow readers of a hash", false, 60, false, same(encode("HGETALL", "hash"))},
		{"MGET", false, 40, true, same(encode(append([]string{"MGET"}, keys...)...))},
		{"pipelined GETs", false, 100, false, same("GET " + strings.Join(keys, "\r\nGET ") + "\r\n")},
		{"nested scripts", false, 40, true, func(i int) string {
			return encode("EVAL", "return "+strings.Repeat("{", 130_000-i)+strings.Repeat("}", 130_000-i), "0")
		}},
		{"unfinished commands", false, 100, false, same("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$60000000\r\n" + strings.Repeat(large, 10))},
		{"unfinished uploads", true, 600, false, same("PUT /api/kv/p/s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4194304\r\n\r\n" + large)},
		{"slow HTTP readers", true, 600, false, same("GET /api/kv/k0/?encoding=base64 HTTP/1.1\r\nHost: localhost\r\n\r\n")},
		{"HTTP multigets", true, 100, false, same(post("/api/multiget", `{"keys":["`+strings.Join(keys, `:","`)+`:"]}`))},
	} {
		t.Run(w.name, func(t *testing.T) {
			c := startCluster(t, buildServer(t), 1, false)
			conn, err := c.dial(0, 0)
			must(t, err)
			defer conn.Close()
			for _, key := range keys {
				send(conn, "SET", key, large)
				for part := range 3 {
					send(conn, "HSET", "hash", fmt.Sprint(key, "/", part), large[:1_070_000])
				}
				_, err := conn.Do("")
				must(t, err)
			}
			n := c.nodes[0]
			flood(t, map[bool]string{false: n.redis, true: n.api}[w.http], w.connections, w.drain, w.request)
			for range 16 { // real processes need real time to take the requests in
				time.Sleep(500 * time.Millisecond)
				wantSmallRequestsServed(t, conn, n)
			}
			peak := n.peakMB(t)
			if t.Logf("peak of %d MB", peak); peak > maxPeakMB {
				t.Errorf("more than %d MB", maxPeakMB)
			}
		})
	}
}

func wantSmallRequestsServed(t *testing.T, conn redis.Conn, n *node) {
	if reply, err := redis.String(conn.Do("GET", "ready")); reply != "1" {
		t.Fatalf("a small GET: %q, %v", reply, err)
	}
	request, err := http.NewRequest(http.MethodGet, "http://"+n.api+"/api/kv/ready/", nil)
	must(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	if must(t, response.Body.Close()); response.StatusCode != http.StatusOK {
		t.Fatalf("a small HTTP request: %s", response.Status)
	}
}

//go:build linux

package clients

import (
	"bufio"
	"encoding/csv"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/distributedcache/cache/internal/test/testkit"
)

const limiterScript = "local n = redis.call('incr', KEYS[1]); if n == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end; return n"

const twoLimitsScript = "return {redis.call('incr', KEYS[1]), redis.call('incr', KEYS[2])}"

type workload struct {
	name string
	args []string // for redis-benchmark
}

func workloads() []workload {
	value := strings.Repeat("v", 256)
	set, get := []string{"SET", "k:__rand_int__", value}, []string{"GET", "k:__rand_int__"}
	limiter := func(key string) []string { return []string{"EVAL", limiterScript, "1", key, "3600000"} }
	return []workload{
		{"SET -P 16", append([]string{"-P", "16"}, set...)}, // first, since it fills the keys
		{"SET", set},
		{"GET", get},
		{"GET -P 16", append([]string{"-P", "16"}, get...)},
		{"INCR, one key", []string{"INCR", "counter"}},
		{"script, one key", limiter("limit")},
		{"HSET", []string{"HSET", "h:__rand_int__", "field", value}},
		{"HGETALL", []string{"HGETALL", "h:__rand_int__"}},
		{"script, many keys", limiter("limit:__rand_int__")},
		{"script, hot key first", []string{"EVAL", twoLimitsScript, "2", "total", "limit:__rand_int__"}},
		{"script, hot key second", []string{"EVAL", twoLimitsScript, "2", "limit:__rand_int__", "total"}},
		{"script, -c 1 -P 64", append([]string{"-c", "1", "-P", "64"}, limiter("limit:__rand_int__")...)},
	}
}

func (c *cluster) usage() (cpuSeconds float64, residentBytes int) {
	for _, n := range c.nodes {
		p, err := procfs.NewProc(n.Process.Pid)
		must(c.t, err)
		stat, err := p.Stat()
		must(c.t, err)
		cpuSeconds, residentBytes = cpuSeconds+stat.CPUTime(), residentBytes+stat.ResidentMemory()
	}
	return cpuSeconds, residentBytes
}

// measure returns commands per second and the servers' CPU time per command in microseconds. A short
// first run warms up and sizes the second one to about two seconds. With -short, only the first one runs.
func (c *cluster) measure(w workload) (rate, cpu float64) {
	_, port, _ := net.SplitHostPort(c.nodes[0].redis)
	for requests := 6400; ; requests = max(int(2*rate), 6400) {
		before, _ := c.usage()
		cmd := exec.Command("redis-benchmark", slices.Concat([]string{"-h", "127.0.0.1", "-p", port, "--csv", "-c", "50", "-r", "10000", "-n", strconv.Itoa(requests)}, w.args)...)
		out, err := cmd.Output()
		must(c.t, err)
		after, _ := c.usage()
		rows, err := csv.NewReader(strings.NewReader(string(out))).ReadAll()
		must(c.t, err)
		warm := rate > 0 || testing.Short()
		rate, err = strconv.ParseFloat(rows[len(rows)-1][1], 64)
		if must(c.t, err); warm {
			return rate, (after - before) * 1e6 / float64(requests)
		}
	}
}

func startRedis(b *testing.B) *cluster {
	port := strconv.Itoa(testkit.Ports(b, 1)[0])
	cmd := exec.Command(root+"/bin/redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", b.TempDir(), "--save", "", "--appendonly", "yes", "--appendfsync", "always")
	c := &cluster{t: b, nodes: []*node{{process: startProcess(b, cmd), redis: "127.0.0.1:" + port}}}
	testkit.Eventually(b, timeout, "redis-server", func() bool { return c.ask(c.nodes[0].redis, "PING") == "+PONG" })
	return c
}

// BenchmarkThroughput compares the servers with redis-server. ONLY=GET selects the rows whose name contains GET.
func BenchmarkThroughput(b *testing.B) { compareThroughput(b, func(*cluster) {}, workloads()) }

func compareThroughput(b *testing.B, prepare func(*cluster), rows []workload) {
	_, err := exec.LookPath(root + "/bin/redis-server")
	need(b, err)
	server := buildServer(b)
	redis, systems := startRedis(b), []*cluster{startCluster(b, server, 1, false), startCluster(b, server, 3, false)}
	fmt.Printf("\n%-20s %16s %23s %23s\n", "per second, CPU µs", "redis-server", "one node", "three nodes")
	for _, c := range append(systems, redis) {
		prepare(c)
	}
	for i, w := range rows {
		if i > 0 && !strings.Contains(w.name, os.Getenv("ONLY")) {
			continue
		}
		base, cpu := redis.measure(w)
		fmt.Printf("%-20s %9.0f %6.1f", w.name, base, cpu)
		for _, c := range systems {
			rate, cpu := c.measure(w)
			fmt.Printf(" %9.0f %6.1f %5.2fx", rate, cpu, rate/base)
		}
		fmt.Println()
	}
}

// BenchmarkFailover prints the time from kill -9 of the master to the next write of a client that polls Sentinel.
func BenchmarkFailover(b *testing.B) {
	server := buildServer(b)
	for range 5 {
		c := startCluster(b, server, 3, false)
		time.Sleep(2 * time.Second) // for the leaders to settle
		killed := time.Now()
		c.nodes[0].stop(syscall.SIGKILL)
		testkit.Eventually(b, timeout, "a write", func() bool {
			master := c.masterBy(c.nodes[1])
			return master != nil && c.ask(master.redis, "SET k v") == "+OK"
		})
		fmt.Printf("failover: %v\n", time.Since(killed).Round(time.Millisecond))
		for _, n := range c.nodes {
			n.stop(syscall.SIGKILL)
		}
	}
}

// openIdle opens connections that each send one write, and returns the growth of the server's resident memory.
func (c *cluster) openIdle(count int) (bytes int) {
	_, before := c.usage()
	for batch := range slices.Chunk(make([]net.Conn, count), 100) {
		for i := range batch {
			conn, err := net.Dial("tcp", c.nodes[0].redis)
			must(c.t, err)
			c.t.Cleanup(func() { _ = conn.Close() })
			_, err = io.WriteString(conn, "SET k v\r\n")
			must(c.t, err)
			batch[i] = conn
		}
		for _, conn := range batch {
			if reply := readReply(bufio.NewReaderSize(conn, 16)); reply != "+OK" {
				c.t.Fatalf("SET: %s", reply)
			}
		}
	}
	_, after := c.usage()
	return after - before
}

func BenchmarkIdleConnections(b *testing.B) {
	c := startCluster(b, buildServer(b), 1, false, "--redis-max-connections=10001")
	fmt.Printf("10,000 idle connections: %d MB\n", c.openIdle(10_000)/1e6)
}

func TestTenThousandIdleConnections(t *testing.T) {
	testkit.CITier(t)
	c := startCluster(t, buildServer(t), 1, false, "--redis-max-connections=11000")
	if grown := c.openIdle(10_000); grown > 200e6 {
		t.Errorf("they take %d MB", grown/1e6)
	}
	if reply := c.ask(c.nodes[0].redis, "GET k"); reply != "v" {
		t.Errorf("GET on one more connection: %s", reply)
	}
	if c.nodes[0].stop(syscall.SIGTERM); !c.nodes[0].ProcessState.Success() {
		t.Errorf("graceful stop: %v", c.nodes[0].ProcessState)
	}
}

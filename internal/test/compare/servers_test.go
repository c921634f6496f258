//go:build linux

package compare

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// timeout ends a wait for a node that hangs.
const timeout = time.Minute

// client is one caller of a server.
type client interface {
	exchange(step string) []answer
	close()
}

// servers is a system of server processes. They have the default limits and timeouts, since a slow call must show as a refusal.
type servers struct {
	t         *testing.T
	processes []*servertest.Process
	redis     []string // addresses
	token     string   // empty without --auth
	connect   func(s *servers, node int) client
}

func loopbackAddresses(t *testing.T, n int) (addresses []string) {
	for _, port := range testkit.Ports(t, n) {
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", port))
	}
	return addresses
}

func startServers(t *testing.T, binary string, f family, nodes int, connect func(*servers, int) client) *servers {
	s, cluster := &servers{t: t, connect: connect}, servertest.NewCluster(t, nodes, "--log-dir=", "--metrics-port=0", "--redis-port=0")
	cluster.Binary = binary
	if nodes > 1 {
		cluster.Flags = append(cluster.Flags, "--insecure", fmt.Sprint("--expect=", nodes), "--seeds", cluster.Seeds())
	}
	if f.descriptors > 0 {
		cluster.Wrapper = []string{"sh", "-c", `ulimit -n "$0" && exec "$@"`, strconv.Itoa(f.descriptors)}
	}
	for i := range nodes {
		s.processes = append(s.processes, cluster.Start(i, f.flags...))
	}
	for _, p := range s.processes {
		s.redis = append(s.redis, p.Redis())
	}
	for node := range nodes {
		testkit.Eventually(t, timeout, "a server that accepts writes", func() bool {
			s.token = adminToken(cluster.Dir)
			c := connectRedis(s, node)
			defer c.close()
			return c.exchange("SET ready 1")[0].Text == "+OK"
		})
	}
	return s
}

// adminToken returns "" unless a server has written one.
func adminToken(dir string) string {
	files, _ := filepath.Glob(filepath.Join(dir, "*", "data", "admin.token")) // the pattern is valid
	if len(files) == 0 {
		return ""
	}
	token, _ := os.ReadFile(files[0]) // if it fails, so does the request
	return strings.TrimSpace(string(token))
}

// cpu returns the CPU time of all servers. The files in /proc have it only in steps of 10 ms.
func (s *servers) cpu() (sum time.Duration) {
	for _, p := range s.processes {
		const schedulerClock = 2 // as in clock_getcpuclockid(3)
		var used unix.Timespec
		if err := unix.ClockGettime(int32(^p.PID()<<3|schedulerClock), &used); err != nil {
			s.t.Fatalf("read the CPU time of a server: %v\n%s", err, p.Log())
		}
		sum += time.Duration(used.Nano())
	}
	return sum
}

func (s *servers) run(r round) (o outcome) {
	clients := make([]client, r.clients())
	for i := range clients {
		clients[i] = s.connect(s, r.nodeOf(i))
		defer clients[i].close()
	}
	for phase, scripts := range r.phases {
		answers := make([][]answer, len(scripts))
		before, began := s.cpu(), time.Now()
		var running sync.WaitGroup
		for i, script := range scripts {
			running.Go(func() { answers[i] = runScript(clients[i], script) })
		}
		running.Wait()
		if phase == measuredPhase {
			o.cpu = s.cpu() - before
			o.elapsed = time.Since(began)
		}
		o.answers = append(o.answers, slices.Concat(answers...)...)
	}
	return o
}

// runScript stops at a refusal, because the next step may wait for what the refused one was to do.
func runScript(c client, script []string) (all []answer) {
	for _, step := range script {
		answers := c.exchange(step)
		all = append(all, answers...)
		if slices.ContainsFunc(answers, func(a answer) bool { return a.Failed }) {
			break
		}
	}
	return all
}

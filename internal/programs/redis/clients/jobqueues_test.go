//go:build linux

package clients

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// needNodeModule lets Node find the installed libraries, one of which must be the given one.
func needNodeModule(t testing.TB, name string) {
	modules, err := filepath.Abs(root + "/bin/redis-clients/node_modules")
	must(t, err)
	t.Setenv("NODE_PATH", modules)
	_, err = output("node", "-e", fmt.Sprintf("require.resolve(%q)", name))
	need(t, err)
}

func TestLibrariesOnStreams(t *testing.T) {
	testkit.RowOnly(t)
	needNodeModule(t, "bullmq")
	needFramework(t, "/usr/bin/python3", "-c", "import rq")
	c := startCluster(t, buildServer(t), 3, false, "--auth")
	for _, name := range []string{"bullmq", "bull", "socketio"} {
		t.Run(name, func(t *testing.T) { c.runChecks(t, "node", "testdata/frameworks/"+name+".js") })
	}
	t.Run("rq", func(t *testing.T) { c.runChecks(t, "/usr/bin/python3", "-B", "testdata/frameworks/rq_client.py") })
}

// bullMQLoad is a run of bullmq_load.js.
type bullMQLoad struct {
	*process
	t     testing.TB
	input io.WriteCloser
	added int
}

func (c *cluster) startBullMQ(concurrency, maxEvents int) *bullMQLoad {
	cmd := c.command("node", "testdata/frameworks/bullmq_load.js")
	cmd.Env = append(cmd.Env, fmt.Sprint("CONCURRENCY=", concurrency), fmt.Sprint("MAX_EVENTS=", maxEvents))
	input, err := cmd.StdinPipe()
	must(c.t, err)
	return &bullMQLoad{process: startProcess(c.t, cmd), t: c.t, input: input}
}

func (l *bullMQLoad) add(jobs int) {
	_, err := fmt.Fprintln(l.input, jobs)
	must(l.t, err)
	l.added += jobs
}

func (l *bullMQLoad) completed() int { return strings.Count("\n"+l.output(), "\nack") }

func (l *bullMQLoad) await(jobs int) {
	testkit.Eventually(l.t, timeout, fmt.Sprint(jobs, " completed jobs"), func() bool {
		select {
		case <-l.ended:
			l.t.Fatal("BullMQ ended early")
		default:
		}
		return l.completed() >= jobs
	})
}

// verify waits for all jobs, and for the program's own checks.
func (l *bullMQLoad) verify() {
	l.await(l.added)
	must(l.t, l.input.Close())
	l.wantOutput(l.t, fmt.Sprintf("verified %d\n", l.added))
}

func TestBullMQSurvivesEachServerBeingKilled(t *testing.T) {
	testkit.RowOnly(t)
	needNodeModule(t, "bullmq")
	c := startCluster(t, buildServer(t), 3, false, "--auth")
	load, spared := c.startBullMQ(20, 1_000_000), slices.Clone(c.nodes)
	for _, jobs := range []int{3000, 3500, 3500} {
		// The master is the server that started first, so the role passes to each of them.
		var master *node
		testkit.Eventually(t, timeout, "a master that was not killed yet", func() bool {
			master = c.masterBy(spared[0])
			return slices.Contains(spared, master)
		})
		spared = slices.DeleteFunc(spared, func(n *node) bool { return n == master })
		load.add(jobs)
		load.await(load.added - jobs + 500)
		master.stop(syscall.SIGKILL)
		completed := load.completed()
		if t.Logf("killed %s after %d of %d jobs", master.redis, completed, load.added); completed >= load.added {
			t.Error("no job was running")
		}
		load.await(min(completed+500, load.added)) // on two servers
		master.process = startProcess(t, master.again())
		testkit.Eventually(t, timeout, "a restarted server", func() bool { return c.ask(master.redis, "SET ready 1") == "+OK" })
	}
	load.verify()
	t.Log(strings.ReplaceAll(load.output(), "ack\n", ""))
}

// BenchmarkBullMQ prints the CPU time of all servers for adding, running and reporting one job.
func BenchmarkBullMQ(b *testing.B) {
	const defaultMaxEvents, warmUp, jobs = 10_000, 3000, 3000 // the stream is full after the warm-up
	needNodeModule(b, "bullmq")
	server := buildServer(b)
	for _, size := range []int{1, 3} {
		for _, concurrency := range []int{1, 20} {
			c := startCluster(b, server, size, false)
			load := c.startBullMQ(concurrency, defaultMaxEvents)
			load.add(warmUp)
			load.await(load.added)
			before, _ := c.usage()
			load.add(jobs)
			load.await(load.added)
			after, _ := c.usage()
			load.verify()
			fmt.Printf("%d servers, concurrency %d: %.2f ms per job\n", size, concurrency, (after-before)*1e3/jobs)
			for _, n := range c.nodes {
				n.stop(syscall.SIGKILL)
			}
		}
	}
}

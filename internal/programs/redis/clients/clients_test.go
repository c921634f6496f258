//go:build linux

// Package clients tests real client libraries against server processes. .ci/redis-tools installs them.
//
// Each client is a program in testdata or examples/cpp. It reads SERVERS, SENTINELS, TOKEN and
// CA_FILE from the environment and checks some features. Then it writes until its standard input
// ends, and prints "ack" for each acknowledged write. Finally it checks that all of these writes are
// there, prints "verified" with their number and exits with status 0.
package clients

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// programs builds the clients, and returns their command lines and the directory of the C++ programs.
func programs(t *testing.T) (clients [][]string, cpp string) {
	modules, err := filepath.Abs(root + "/bin/redis-clients/node_modules")
	must(t, err)
	t.Setenv("NODE_PATH", modules)
	t.Setenv("GOWORK", "off")
	for _, probe := range [][]string{
		{"node", "-e", "require.resolve('express-session')"},
		{"/usr/bin/python3", "-c", "import django_redis, limits"},
		{"pkg-config", "hiredis"},
		{"cmake", "--version"},
		{"go", "-C", "testdata/go", "mod", "download"},
	} {
		_, err := output(probe[0], probe[1:]...)
		need(t, err)
	}
	cpp, goClient := t.TempDir(), filepath.Join(t.TempDir(), "go-client")
	for _, build := range [][]string{
		{"go", "build", "-C", "testdata/go", "-o", goClient, "."},
		{"cmake", "-S", root + "/examples/cpp", "-B", cpp, "-DCMAKE_CXX_FLAGS=-Werror"},
		{"cmake", "--build", cpp, "--parallel", "2", "--target", "example", "failover"},
	} {
		_, err := output(build[0], build[1:]...)
		must(t, err)
	}
	return [][]string{{goClient}, {"/usr/bin/python3", "-B", "testdata/django_client.py"}, {"node", "testdata/node/express.js"}}, cpp
}

func (c *cluster) command(line ...string) *exec.Cmd {
	redis, sentinels := c.addresses()
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), "SERVERS="+strings.Join(redis, ","), "SENTINELS="+strings.Join(sentinels, ","), "TOKEN="+c.token, "CA_FILE="+c.caFile)
	return cmd
}

// runThroughFailure stops the master with a signal while the clients write to it.
func runThroughFailure(t *testing.T, c *cluster, signal os.Signal, clients [][]string) {
	runThrough(t, c, clients, func() {
		c.nodes[0].stop(signal)
		if state := c.nodes[0].ProcessState; signal == syscall.SIGTERM && !state.Success() {
			t.Errorf("graceful stop: %v", state)
		}
	})
}

// runThrough checks that the clients keep writing after each event, and lose nothing.
func runThrough(t *testing.T, c *cluster, clients [][]string, events ...func()) {
	var running []*process
	var inputs []io.Closer
	for _, line := range clients {
		cmd := c.command(line...)
		input, err := cmd.StdinPipe()
		must(t, err)
		running, inputs = append(running, startProcess(t, cmd)), append(inputs, input)
	}
	ackLine := regexp.MustCompile(`(?m)^ack$`)
	acks := func(p *process) int { return len(ackLine.FindAllString(p.output(), -1)) }
	awaitWrites := func() {
		for _, p := range running {
			want := acks(p) + 20
			testkit.Eventually(t, timeout, fmt.Sprint("writes of ", p.Args), func() bool {
				select {
				case <-p.ended:
					t.Fatalf("%s ended early", p.Args)
				default:
				}
				return acks(p) >= want
			})
		}
	}
	awaitWrites()
	for _, event := range events {
		event()
		awaitWrites()
	}
	for i, p := range running {
		must(t, inputs[i].Close())
		select {
		case <-p.ended:
		case <-testkit.Context(t).Done():
			t.Fatalf("%s did not end", p.Args)
		}
		if !p.ProcessState.Success() || !strings.Contains(p.output(), fmt.Sprintf("verified %d\n", acks(p))) {
			t.Errorf("%s did not find its %d acknowledged writes: %v", p.Args, acks(p), p.ProcessState)
		}
	}
}

const cppExampleOutput = `get: 100
put_if_version_match 90: stored
put_if_version_match 80: mismatch
multi_get: 50
multi_get: 40
multi_get: absent
range_scan: checking = 50
range_scan: savings = 40
remove checking: removed
remove savings: removed
remove savings: absent
`

func TestClientsSurviveAFailedServer(t *testing.T) {
	testkit.CITier(t)
	clients, cpp := programs(t)
	server := buildServer(t)
	withCPP := func(c *cluster) [][]string {
		redis, _ := c.addresses()
		out, err := c.command(append([]string{filepath.Join(cpp, "example")}, redis...)...).CombinedOutput()
		if err != nil || string(out) != cppExampleOutput {
			c.t.Errorf("the C++ example: %v\n%s", err, out)
		}
		return append(slices.Clone(clients), append([]string{filepath.Join(cpp, "failover")}, redis...))
	}
	t.Run("token without TLS", func(t *testing.T) {
		// This name is not a loopback address, but a connection to it stays on this machine.
		example := exec.Command(filepath.Join(cpp, "example"), fmt.Sprint("0.0.0.0:", testkit.Ports(t, 1)[0]))
		example.Env = append(os.Environ(), "TOKEN=secret")
		if out, err := example.CombinedOutput(); err == nil || !strings.Contains(string(out), "refusing to send the token") {
			t.Errorf("the C++ example: %v\n%s", err, out)
		}
	})
	t.Run("switchover", func(t *testing.T) { runThroughSwitchovers(t, server, clients) })
	t.Run("killed", func(t *testing.T) {
		c := startCluster(t, server, 3, false)
		runThroughFailure(t, c, syscall.SIGKILL, withCPP(c))
	})
	t.Run("killed, with AUTH and TLS", func(t *testing.T) {
		runThroughFailure(t, startCluster(t, server, 3, true, "--auth"), syscall.SIGKILL, clients)
	})
	t.Run("stopped, with AUTH and audit log", func(t *testing.T) {
		audit := t.TempDir()
		c := startCluster(t, server, 3, false, "--auth", "--audit-dir", audit)
		runThroughFailure(t, c, syscall.SIGTERM, withCPP(c))
		if out, err := output("grep", "-rh", "-m1", "go:hash\\|go%3Ahash", audit); err != nil || !strings.Contains(out, "127.0.0.1") {
			t.Errorf("the audit log lacks a write or its source: %s%v", out, err)
		}
	})
}

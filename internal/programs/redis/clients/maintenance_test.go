//go:build linux

package clients

import (
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

var keptJobs = flag.Int("kept", 15_000, "jobs on which the tests of maintenance run each call")

// defaultTimeout undoes the longer timeout of startCluster.
const defaultTimeout = "--request-timeout=5s"

// addGateway starts a server without replicas, and makes it the first node.
func (c *cluster) addGateway() {
	ports := testkit.Ports(c.t, 2)
	cmd := exec.Command(c.nodes[0].Path, "--log-dir=", "--monitoring=false", "--no-replicas", "--seeds", c.nodes[0].api,
		fmt.Sprint("--port=", ports[0]), fmt.Sprint("--redis-port=", ports[1]))
	cmd.Dir, cmd.Env = c.t.TempDir(), c.nodes[0].Env
	gateway := &node{process: startProcess(c.t, cmd), redis: fmt.Sprint("127.0.0.1:", ports[1]), sentinel: c.nodes[0].sentinel}
	testkit.Eventually(c.t, timeout, "a ready gateway", func() bool { return c.ask(gateway.redis, "SET ready 1") == "+OK" })
	c.nodes = slices.Insert(c.nodes, 0, gateway)
}

func TestMaintenanceOfBullMQ(t *testing.T) {
	testkit.RowOnly(t)
	needNodeModule(t, "bullmq")
	runMaintenance(t, "node", "testdata/frameworks/maintenance.js", "bullmq")
}

func TestMaintenanceOfBull(t *testing.T) {
	testkit.RowOnly(t)
	needNodeModule(t, "bull")
	runMaintenance(t, "node", "testdata/frameworks/maintenance.js", "bull")
}

func TestMaintenanceOfRQ(t *testing.T) {
	testkit.RowOnly(t)
	needFramework(t, "/usr/bin/python3", "-c", "import rq")
	runMaintenance(t, "/usr/bin/python3", "-B", "testdata/frameworks/rq_maintenance.py")
}

func TestMaintenanceOfSidekiq(t *testing.T) {
	testkit.RowOnly(t)
	needFramework(t, "ruby", "-e", "gem 'sidekiq'")
	runMaintenance(t, "ruby", "testdata/frameworks/sidekiq_maintenance.rb")
}

// runMaintenance runs a program on one server, on five, and through a gateway of three.
func runMaintenance(t *testing.T, line ...string) {
	t.Setenv("JOBS", fmt.Sprint(*keptJobs))
	server := buildServer(t)
	for setup, servers := range map[string]int{"one": 1, "five": 5, "gateway": 3} {
		t.Run(setup, func(t *testing.T) {
			c := startCluster(t, server, servers, false, defaultTimeout)
			if setup == "gateway" {
				c.addGateway()
			}
			p := startProcess(t, c.command(line...))
			select {
			case <-p.ended:
			case <-time.After(10 * timeout):
			}
			p.wantOutput(t, "verified\n")
			cpu, _ := c.usage()
			t.Logf("%s%.0f s of CPU time, and a peak of %d MB", strings.TrimSuffix(p.output(), "verified\n"), cpu, c.nodes[0].peakMB(t))
		})
	}
}

package endtoend

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/machinetest"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// These tests need real processes: simulated time has no resolver, no TLS, no packets and no descriptors.

// site is three servers with TLS and authentication on machines of their own, and a machine for their clients.
type site struct {
	t        *testing.T
	network  *machinetest.Network
	machines []*machinetest.Machine
	servers  []*servertest.Process
	client   *machinetest.Machine
	certs    string
	token    string
}

func newSite(t *testing.T) *site {
	s := &site{t: t, network: machinetest.NewNetwork(t), certs: filepath.Join(t.TempDir(), "certs"), servers: make([]*servertest.Process, 3)}
	ca, err := security.NewDevCA(s.certs, "default")
	must(t, err)
	for i := range s.servers {
		s.machines = append(s.machines, s.network.Add(fmt.Sprint("node", i+1)))
		_, err := ca.Issue(s.machines[i].Name, s.machines[i].Name, "localhost")
		must(t, err)
	}
	s.client = s.network.Add("client")
	for i := range s.servers {
		s.start(i)
	}
	testkit.Eventually(t, 2*time.Minute, "the administrator token", func() bool {
		token, _ := os.ReadFile(filepath.Join(s.machines[0].Dir, "data", "admin.token"))
		s.token = strings.TrimSpace(string(token))
		return s.token != ""
	})
	s.awaitHealthy()
	return s
}

func (s *site) start(i int) {
	m, in := s.machines[i], func(name string) string { return filepath.Join(s.certs, name) }
	s.servers[i] = m.Start(servertest.Binary(s.t, "server"), "--node-id", m.Name, "--listen-address=0.0.0.0", "--advertise", m.Name, "--auth", "--shards=6",
		"--expect=3", "--seeds=node1:8080,node2:8080,node3:8080", "--tls-cert", in(m.Name+".pem"), "--tls-key", in(m.Name+".key"), "--tls-ca", in("ca.pem"),
		"--api-tls-cert", in(m.Name+".pem"), "--api-tls-key", in(m.Name+".key"), "--log-dir=", "--alert-slow-syncs=1m")
}

// ctl runs cachectl on the machine of a server, with the token of that server, which also works without a quorum.
func (s *site) ctl(i int, args ...string) (out []byte, ok bool) {
	cmd := s.machines[i].Command(servertest.Binary(s.t, "cachectl"), args...)
	cmd.Env = append(os.Environ(), "CACHECTL_SERVER=https://localhost:8080", "CACHECTL_CA="+filepath.Join(s.certs, "ca.pem"), "CACHECTL_TOKEN_FILE=data/admin.token")
	out, err := cmd.CombinedOutput()
	return out, err == nil
}

func (s *site) awaitHealthy() {
	s.t.Helper()
	for i := range s.servers {
		var out []byte
		defer func() {
			if s.t.Failed() {
				s.t.Logf("%s", out)
			}
		}()
		testkit.Eventually(s.t, 2*time.Minute, "a healthy status", func() (ok bool) {
			out, ok = s.ctl(i, "status", "--json")
			return ok
		})
	}
}

func (s *site) problems(i int) []cache.Problem {
	out, _ := s.ctl(i, "doctor", "--json")
	var d cache.Diagnosis
	if err := json.Unmarshal(out, &d); err != nil {
		s.t.Fatalf("doctor on %s: %s", s.machines[i].Name, out)
	}
	return d.Problems
}

// wantFirstProblem requires that doctor on a server begins with a problem of a node that mentions a cause, and that status fails.
func (s *site) wantFirstProblem(asked int, node, cause string) {
	s.t.Helper()
	problems := s.problems(asked)
	if len(problems) == 0 || problems[0].Node != node || !strings.Contains(problems[0].Message+problems[0].Do, cause) {
		s.t.Errorf("doctor on %s does not begin with %q on %s: %+v", s.machines[asked].Name, cause, node, problems)
		return
	}
	s.t.Logf("doctor on %s: %s; fix: %s", s.machines[asked].Name, problems[0].Message, problems[0].Do)
	if out, ok := s.ctl(asked, "status"); ok {
		s.t.Errorf("status passes on %s: %s", s.machines[asked].Name, out)
	}
}

// limitDescriptors sets the limit of a running server.
func limitDescriptors(t *testing.T, server *servertest.Process, limit uint64) {
	server.API()
	pid, err := strconv.Atoi(regexp.MustCompile(`pid=(\d+)`).FindStringSubmatch(server.Log())[1])
	must(t, err)
	var now unix.Rlimit
	must(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &now))
	must(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: limit, Max: now.Max}, nil))
}

// lead makes a server the leader of all shards.
func (s *site) lead(i int) {
	testkit.Eventually(s.t, time.Minute, "the transfer of the leadership", func() bool {
		_, ok := s.ctl(i, "leader", "0", s.machines[i].Name)
		return ok
	})
}

// failureWindow is for how long after the begin of a fault clients may see failures.
const failureWindow = 20 * time.Second

// TestLoadBalancerLeavesOutABrokenServer has one of three servers restart without DNS, lose its egress, and run out of descriptors.
func TestLoadBalancerLeavesOutABrokenServer(t *testing.T) {
	testkit.RowOnly(t)
	s, all := newSite(t), []string{"node1", "node2", "node3"}
	victim := s.machines[2]
	b := startBalancer(t, s.client, balancerConfig{Servers: all, CAFile: filepath.Join(s.certs, "ca.pem"), Token: s.token})
	egress := func(verb string) func() {
		return func() { victim.Run("ip", "rule", verb, "ipproto", "tcp", "dport", "9080", "unreachable") }
	}
	withoutDNS := func() {
		s.servers[2].Stop(syscall.SIGTERM)
		victim.SetHosts(victim.Addr + " node3")
		s.start(2)
	}
	withDNS := func() {
		victim.SetHosts(s.machines[0].Addr+" node1", s.machines[1].Addr+" node2", victim.Addr+" node3")
	}
	for _, fault := range []struct {
		cause      string
		begin, end func()
	}{
		{"DNS", withoutDNS, withDNS},
		{"firewall", egress("add"), egress("del")},
		{"descriptors", func() { limitDescriptors(t, s.servers[2], 8) }, func() { limitDescriptors(t, s.servers[2], 4096) }},
	} {
		s.lead(2)
		time.Sleep(3 * checkInterval)
		began := time.Now()
		fault.begin()
		time.Sleep(time.Until(began.Add(failureWindow + 10*time.Second)))
		s.wantFirstProblem(0, "node3", fault.cause)
		s.wantFirstProblem(1, "node3", fault.cause)
		if failed := b.since(began.Add(failureWindow), "failed"); len(failed) > 0 || len(b.since(began.Add(failureWindow), "ok")) == 0 {
			t.Errorf("%s: clients fail, or make no calls: %+v", fault.cause, failed[:min(len(failed), 3)])
		}
		down, ended := b.since(began, "down"), time.Now()
		if len(down) == 0 || slices.ContainsFunc(down, func(e balancerEvent) bool { return e.Server != "node3" }) {
			t.Fatalf("%s: the balancer has removed %+v", fault.cause, down)
		}
		fault.end()
		testkit.Eventually(t, time.Minute, "the return of the server", func() bool { return len(b.since(ended, "up")) > 0 })
		t.Logf("%s: node3 left the balancer after %v and returned after %v; %d calls failed", fault.cause,
			down[len(down)-1].At.Sub(began).Round(100*time.Millisecond), b.since(ended, "up")[0].At.Sub(ended).Round(100*time.Millisecond), len(b.since(began, "failed")))
		s.awaitHealthy()
	}
	if wrong := b.since(time.Time{}, "wrong"); len(wrong) > 0 {
		t.Errorf("%+v", wrong)
	}
	for _, server := range s.servers {
		if blamed := regexp.MustCompile(`alert firing.*node_silent:node[12].*`).FindString(server.Log()); blamed != "" {
			t.Error(blamed)
		}
	}
}

// TestLostLargePacketsAreNamed gives the port of one server a smaller MTU. TLS handshakes then stall too.
func TestLostLargePacketsAreNamed(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	s := newSite(t)
	for _, m := range s.machines {
		m.Run("ip", "link", "set", "eth0", "gso_max_segs", "1") // or the bridge passes on packets of any size
	}
	s.servers[2].Stop(syscall.SIGTERM)
	s.network.Run("ip", "link", "set", s.machines[2].Port(), "mtu", "1400")
	s.start(2)
	began := time.Now()
	for _, server := range s.servers {
		testkit.Eventually(t, 3*time.Minute, "an alert about the MTU", func() bool {
			return regexp.MustCompile(`alert firing.*(slow_node:mtu|link_mtu:node3)`).MatchString(server.Log())
		})
	}
	t.Logf("all servers have named the MTU after %v", time.Since(began).Round(time.Second))
	for i := range s.servers {
		s.wantFirstProblem(i, "node3", "MTU")
	}
	if problems := fmt.Sprint(s.problems(2)); strings.Contains(problems, "--recover") {
		t.Error(problems)
	}
}

// TestStaleRecordsAreNamed has the name of each of two servers lead to the other one, which has a good certificate for its own name.
func TestStaleRecordsAreNamed(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	s := newSite(t)
	for _, m := range s.machines {
		m.SetHosts(s.machines[0].Addr+" node1", s.machines[2].Addr+" node2", s.machines[1].Addr+" node3")
	}
	var problems []cache.Problem
	testkit.Eventually(t, time.Minute, "both records to be named", func() bool {
		problems = s.problems(0)
		return len(problems) == 2 && problems[0].Node == "node2" && problems[1].Node == "node3"
	})
	for _, p := range problems {
		if !strings.Contains(p.Do, "DNS record") || strings.Contains(p.Do, "certificate") {
			t.Errorf("%+v", p)
		}
	}
	if out, ok := s.ctl(0, "can-stop", "node1"); ok {
		t.Errorf("the other two cannot connect, but can-stop says: %s", out)
	}
}

// TestCanStopKnowsTheFilesOfTheServer takes the key of the API away, which only the next start would miss.
func TestCanStopKnowsTheFilesOfTheServer(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	s := newSite(t)
	approves := func(args ...string) func() bool {
		return func() bool {
			_, ok := s.ctl(0, append([]string{"can-stop"}, args...)...)
			return ok
		}
	}
	testkit.Eventually(t, time.Minute, "an approval", approves("node2"))
	must(t, os.Remove(filepath.Join(s.certs, "node2.key")))
	testkit.Eventually(t, time.Minute, "a refusal", func() bool {
		out, ok := s.ctl(0, "can-stop", "node2")
		return !ok && strings.Contains(string(out), "node2 would not start again") && strings.Contains(string(out), "API certificate")
	})
	testkit.Eventually(t, time.Minute, "the override", approves("node2", "--permanently"))
	testkit.Eventually(t, time.Minute, "the approval for another node", approves("node3"))
}

// TestLeakedConnectionsLeaveDescriptors opens more Redis connections than the server has descriptors.
func TestLeakedConnectionsLeaveDescriptors(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	const limit = 512
	server := servertest.Standalone(t, servertest.Binary(t, "server"), t.TempDir(), "--redis-port=0", "--memtable-mb=1")
	first := servertest.DialRedis(t, server.Redis())
	limitDescriptors(t, server, limit)
	for range limit {
		conn, err := net.Dial("tcp", server.Redis())
		must(t, err)
		defer conn.Close()
	}
	if got := servertest.DialRedis(t, server.Redis()).Receive(); got != "-ERR max number of clients reached" {
		t.Errorf("a further client gets %s", got)
	}
	for i := range 20 { // enough for new files
		if got := first.Do("SET", fmt.Sprint(i), strings.Repeat("v", 300_000)); got != "+OK" {
			t.Fatalf("write %d: %s", i, got)
		}
	}
	out, _ := exec.Command(servertest.Binary(t, "cachectl"), "doctor", "--server", server.API()).CombinedOutput()
	if said := string(out); !strings.Contains(said, "new client connections are refused") || strings.Contains(said, "delete data") {
		t.Errorf("doctor says: %s", out)
	}
}

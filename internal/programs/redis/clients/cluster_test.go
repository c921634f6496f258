//go:build linux

package clients

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

const (
	root = "../../../.."
	// timeout is reached only by a failing test.
	timeout = 3 * time.Minute
)

// need fails in CI, and skips elsewhere, if a tool is missing.
func need(t testing.TB, err error) {
	t.Helper()
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("%v; run .ci/redis-tools", err)
	} else if err != nil {
		testkit.Missing(t, "%v; run .ci/redis-tools", err)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// output runs a command and returns what it printed.
func output(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out), err
}

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func buildServer(t testing.TB) string { return servertest.Binary(t, "server") }

// process is a program that ends with the test. What it prints is shown if the test fails.
type process struct {
	*exec.Cmd
	ended chan struct{}

	mu      sync.Mutex
	printed bytes.Buffer
}

func (p *process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.printed.Write(b)
}

func (p *process) output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.printed.String()
}

func startProcess(t testing.TB, cmd *exec.Cmd) *process {
	p := &process{Cmd: cmd, ended: make(chan struct{})}
	p.Stdout, p.Stderr = p, p
	must(t, p.Start())
	go func() {
		defer close(p.ended)
		_ = p.Wait() // ProcessState has the result
	}()
	t.Cleanup(func() {
		if p.stop(syscall.SIGKILL); t.Failed() {
			text := strings.ReplaceAll(p.output(), "ack\n", "")
			t.Logf("%s printed:\n%s", cmd.Args, text[max(len(text)-4000, 0):])
		}
	})
	return p
}

func (p *process) stop(signal os.Signal) {
	_ = p.Process.Signal(signal) // it may have ended
	<-p.ended
}

// again returns a command that starts the same program once more.
func (p *process) again() *exec.Cmd {
	cmd := exec.Command(p.Path, p.Args[1:]...)
	cmd.Dir, cmd.Env = p.Dir, p.Env
	return cmd
}

type node struct {
	*process
	redis, sentinel string
	api             string
}

// cluster is some server processes on loopback.
type cluster struct {
	t             testing.TB
	nodes         []*node
	token, caFile string
	tls           *tls.Config
}

// startCluster starts servers with further flags, and waits until they agree on a master.
func startCluster(t testing.TB, server string, size int, withTLS bool, flags ...string) *cluster {
	c, dir, ports := &cluster{t: t}, t.TempDir(), testkit.Ports(t, 3*size)
	if withTLS {
		ca, err := security.NewDevCA(filepath.Join(dir, "certs"), "default")
		must(t, err)
		files, err := ca.Issue("api", "127.0.0.1")
		must(t, err)
		c.caFile, c.tls = files.CAFile, &tls.Config{RootCAs: x509.NewCertPool()}
		c.tls.RootCAs.AddCert(ca.Certificate())
		flags = append(flags, "--api-tls-cert", files.CertFile, "--api-tls-key", files.KeyFile)
	}
	address := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
	if size > 1 {
		flags = append(flags, "--expect=3", "--seeds", address(0)+","+address(3)+","+address(6))
	}
	for i := range size {
		cmd := exec.Command(server, slices.Concat([]string{
			"--log-dir=", "--monitoring=false", "--request-timeout=1m", fmt.Sprint("--data-dir=data", i),
			fmt.Sprint("--port=", ports[3*i]), fmt.Sprint("--redis-port=", ports[3*i+1]), fmt.Sprint("--redis-sentinel-port=", ports[3*i+2]),
		}, flags)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOGC=", "GOMEMLIMIT=") // as deployed, whatever the build uses
		c.nodes = append(c.nodes, &node{startProcess(t, cmd), address(3*i + 1), address(3*i + 2), address(3 * i)})
	}
	testkit.Eventually(t, timeout, "a ready cluster", func() bool {
		if slices.Contains(flags, "--auth") {
			secret, _ := os.ReadFile(filepath.Join(dir, "data0", "admin.token")) // it appears during the start
			c.token = strings.TrimSpace(string(secret))
		}
		return !slices.ContainsFunc(c.nodes, func(n *node) bool {
			if slices.Contains(flags, "--standby") {
				return strings.Fields(c.ask(n.redis, "SET ready 1"))[0] != "-READONLY"
			}
			return c.ask(n.redis, "SET ready 1") != "+OK" || c.masterBy(n) == nil || c.masterBy(n) != c.masterBy(c.nodes[0])
		})
	})
	master := c.masterBy(c.nodes[0])
	if at := slices.Index(c.nodes, master); at > 0 {
		c.nodes[0], c.nodes[at] = master, c.nodes[0]
	}
	return c
}

// ask sends one command on a new connection and returns the words of the reply, without lengths.
func (c *cluster) ask(addr, command string) string {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if c.tls != nil {
		config := c.tls.Clone()
		config.ServerName = "127.0.0.1"
		conn = tls.Client(conn, config)
	}
	in := bufio.NewReader(conn)
	if c.token != "" {
		_, _ = fmt.Fprintf(conn, "AUTH %s\r\n", c.token)
		readReply(in)
	}
	_, _ = io.WriteString(conn, command+"\r\n") // a failure shows in the reply
	return readReply(in)
}

func readReply(in *bufio.Reader) string {
	line, err := in.ReadString('\n')
	if err != nil {
		return err.Error()
	}
	line = strings.TrimSpace(line)
	n, _ := strconv.Atoi(line[1:])
	var words []string
	switch {
	case line[0] == '$' && n >= 0:
		text, _ := in.ReadString('\n')
		return strings.TrimSpace(text)
	case line[0] != '*':
		return line
	}
	for range n {
		words = append(words, readReply(in))
	}
	return strings.Join(words, " ")
}

// masterBy returns the master that a node's Sentinel port names, or nil.
func (c *cluster) masterBy(n *node) *node {
	addr := strings.Replace(c.ask(n.sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"), " ", ":", 1)
	if at := slices.IndexFunc(c.nodes, func(n *node) bool { return n.redis == addr }); at >= 0 {
		return c.nodes[at]
	}
	return nil
}

// addresses returns the Redis and the Sentinel addresses, the master's first.
func (c *cluster) addresses() (redis, sentinels []string) {
	for _, n := range c.nodes {
		redis, sentinels = append(redis, n.redis), append(sentinels, n.sentinel)
	}
	return redis, sentinels
}

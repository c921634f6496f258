//go:build unix

// Package machinetest gives a test several machines on one Linux host.
//
// A machine has its own network, host name, /etc/hosts and working directory, and shares all other files with the host. A
// bridge connects the machines of a Network, and nothing else: they cannot reach the host or its name server. So a test can
// use host names and default ports, and tests with different networks can run in parallel.
//
// It needs unshare, nsenter and ip, and either root or user namespaces. The namespaces have no names, and end with their
// processes, so a killed test leaves no configuration behind.
package machinetest

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// subnet begins the address of every machine. It is reserved for benchmarks (RFC 2544), so it names no real host.
const subnet = "198.18.0."

// Network is a bridge with machines. Add must not be called concurrently.
type Network struct {
	t        testing.TB
	bridge   namespaces
	machines []*Machine
}

// NewNetwork returns a network without machines. Where namespaces are not available, it skips the test, or fails it in CI.
func NewNetwork(t testing.TB) *Network {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("network namespaces need Linux")
	}
	unshare := []string{"unshare", "--net", "--mount", "--uts"}
	if os.Getuid() != 0 {
		unshare = append(unshare, "--map-root-user")
	}
	const setup = "ip link add bridge0 type bridge && ip link set bridge0 up"
	bridge, err := hold(t, unshare, setup)
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("cannot create network namespaces; install iproute2, and give a container --privileged: %v", err)
	}
	if err != nil {
		testkit.Missing(t, "cannot create network namespaces: %v", err)
	}
	return &Network{t: t, bridge: bridge}
}

// Machine is a host on a Network. Its processes run as root, and are killed at the end of the test.
type Machine struct {
	Name string // the host name
	Addr string // the IP address of its interface eth0
	Dir  string // the working directory of its commands, initially empty

	network    *Network
	namespaces namespaces
	port       string // its interface on the bridge
	hostsFile  string
	ownHosts   bool // SetHosts was called
}

// Add adds a machine. Its name resolves on all machines, except those on which SetHosts was called.
func (n *Network) Add(name string) *Machine {
	n.t.Helper()
	number := strconv.Itoa(len(n.machines) + 1)
	etc := n.t.TempDir()
	m := &Machine{
		Name: name, Addr: subnet + number, Dir: n.t.TempDir(),
		network: n, port: "port" + number, hostsFile: filepath.Join(etc, "hosts"),
	}
	n.machines = append(n.machines, m)
	for _, each := range n.machines {
		if !each.ownHosts {
			each.writeHosts(n.hosts())
		}
	}
	resolver := filepath.Join(etc, "resolv.conf")
	n.check(os.WriteFile(resolver, []byte("nameserver 127.0.0.1\n"), 0o644))

	const setup = `mount --bind "$1" /etc/hosts && mount --bind "$2" /etc/resolv.conf && hostname "$3" && ip link set lo up`
	var err error
	m.namespaces, err = hold(n.t, n.bridge.enter("unshare", "--net", "--mount", "--uts"), setup, m.hostsFile, resolver, name)
	n.check(err)
	n.Run("ip", "link", "add", m.port, "type", "veth", "peer", "name", "eth0", "netns", strconv.Itoa(m.namespaces.pid))
	n.Run("ip", "link", "set", m.port, "master", "bridge0", "up")
	m.Run("sh", "-c", `ip address add "$0/24" dev eth0 && ip link set eth0 up`, m.Addr)
	return m
}

// hosts returns a line of /etc/hosts for each machine.
func (n *Network) hosts() (lines []string) {
	for _, m := range n.machines {
		lines = append(lines, m.Addr+" "+m.Name)
	}
	return lines
}

// Run runs a command, which must succeed, in the namespaces of the bridge. See Machine.Port.
func (n *Network) Run(name string, args ...string) string {
	n.t.Helper()
	return n.output(command(n.bridge.enter(name, args...)))
}

func (n *Network) output(cmd *exec.Cmd) string {
	n.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		n.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func (n *Network) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// Port returns the name of the bridge's interface that leads to the machine. Setting it down unplugs the machine.
func (m *Machine) Port() string { return m.port }

// SetHosts replaces the machine's /etc/hosts with localhost and these lines. Running Go programs notice it within five seconds.
func (m *Machine) SetHosts(lines ...string) {
	m.network.t.Helper()
	m.ownHosts = true
	m.writeHosts(lines)
}

// writeHosts writes in place, because a mount refers to the file and not to its name.
func (m *Machine) writeHosts(lines []string) {
	m.network.t.Helper()
	text := "127.0.0.1 localhost\n" + strings.Join(lines, "\n") + "\n"
	m.network.check(os.WriteFile(m.hostsFile, []byte(text), 0o644))
}

// Command returns a command that runs on the machine, in Dir. The program keeps the process ID of the command, so signals
// reach it.
func (m *Machine) Command(name string, args ...string) *exec.Cmd {
	return command(m.enter(name, args))
}

// Run runs a command, which must succeed, and returns its standard output and error.
func (m *Machine) Run(name string, args ...string) string {
	m.network.t.Helper()
	return m.network.output(m.Command(name, args...))
}

// Start starts a server on the machine, as servertest.Start does.
func (m *Machine) Start(binary string, args ...string) *servertest.Process {
	m.network.t.Helper()
	words := m.enter(binary, args)
	return servertest.Start(m.network.t, words[0], m.Dir, words[1:]...)
}

// enter returns the command line that runs a program in Dir. Entering a mount namespace resets the working directory.
func (m *Machine) enter(name string, args []string) []string {
	return m.namespaces.enter("env", slices.Concat([]string{"--chdir", m.Dir, name}, args)...)
}

func command(words []string) *exec.Cmd { return exec.Command(words[0], words[1:]...) }

// namespaces are those of a process that only keeps them alive.
type namespaces struct{ pid int }

// hold creates namespaces with the command line unshare, and runs the shell script setup in them.
func hold(t testing.TB, unshare []string, setup string, args ...string) (namespaces, error) {
	script := setup + " && echo ready && exec cat"
	cmd := command(slices.Concat(unshare, []string{"sh", "-c", script, "setup"}, args))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	input, err := cmd.StdinPipe() // cat ends when this closes, also if the test is killed
	if err != nil {
		return namespaces{}, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return namespaces{}, err
	}
	if err := cmd.Start(); err != nil {
		return namespaces{}, err
	}
	if !bufio.NewScanner(output).Scan() {
		err := cmd.Wait()
		return namespaces{}, fmt.Errorf("%s: %w: %s", cmd, err, &stderr)
	}
	held := namespaces{cmd.Process.Pid}
	t.Cleanup(func() {
		held.killOthers()
		_ = input.Close()
		_ = cmd.Wait()
	})
	return held, nil
}

// enter returns the command line that runs a program in the namespaces.
func (ns namespaces) enter(name string, args ...string) []string {
	words := []string{"nsenter", "--target", strconv.Itoa(ns.pid), "--net", "--mount", "--uts"}
	if os.Getuid() != 0 {
		words = append(words, "--user", "--preserve-credentials")
	}
	return slices.Concat(words, []string{"--", name}, args)
}

// killOthers kills what the test has left running in the network namespace, such as the background jobs of a shell.
func (ns namespaces) killOthers() {
	own, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", ns.pid))
	if err != nil {
		return
	}
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == ns.pid {
			continue
		}
		if other, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)); other == own {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

package servertest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// Cluster is a set of server processes on loopback. Each keeps its port and its directory across restarts. Tests may change
// the fields between starts.
type Cluster struct {
	Binary  string     // the server; empty for the one of this checkout
	Wrapper []string   // a command that runs the server, such as a shell that sets a limit
	Dir     string     // the working directory, with one folder for each server
	Flags   []string   // of every server
	Addrs   []string   // host and port of each API
	Running []*Process // the latest process of each server; nil before its first start

	t testing.TB
}

// NewCluster reserves the ports for n servers, and starts none.
func NewCluster(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, Dir: t.TempDir(), Flags: flags}
	for range n {
		c.Add()
	}
	return c
}

// Add reserves the port for one more server.
func (c *Cluster) Add() {
	c.Addrs = append(c.Addrs, fmt.Sprint("127.0.0.1:", testkit.Ports(c.t, 1)[0]))
	c.Running = append(c.Running, nil)
}

// URL returns the base URL of a server's API.
func (c *Cluster) URL(i int) string { return "http://" + c.Addrs[i] }

// Port returns the port of a server's API.
func (c *Cluster) Port(i int) string { return strings.TrimPrefix(c.Addrs[i], "127.0.0.1:") }

// Seeds returns the addresses of all servers, as --seeds and --server take them.
func (c *Cluster) Seeds() string { return strings.Join(c.Addrs, ",") }

// DataDir returns the data directory of a server.
func (c *Cluster) DataDir(i int) string { return filepath.Join(c.Dir, strconv.Itoa(i), "data") }

// Start starts or restarts a server, which is named node1 for index 0. Later flags override earlier ones. It does not wait for
// the server, which may need the others before it can serve.
func (c *Cluster) Start(i int, flags ...string) *Process {
	c.t.Helper()
	binary := c.Binary
	if binary == "" {
		binary = Binary(c.t, "server")
	}
	own := []string{
		binary, "--port", c.Port(i), "--node-id", fmt.Sprint("node", i+1),
		"--data-dir", c.DataDir(i), "--backup-root", filepath.Join(c.Dir, strconv.Itoa(i), "backups"),
	}
	command := slices.Concat(c.Wrapper, own, c.Flags, flags)
	c.Running[i] = Start(c.t, command[0], c.Dir, command[1:]...)
	return c.Running[i]
}

package sites

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// timeout is reached only by a failing test.
const timeout = 2 * time.Minute

// site is a cluster of three server processes with authentication.
type site struct {
	*servertest.Cluster
	t    testing.TB
	name string
}

// newSites returns two sites that archive below a URL and follow each other. They are not started yet.
func newSites(t testing.TB, archive string, flags ...string) (a, b *site) {
	create := func(name, other string) *site {
		s := &site{t: t, name: name, Cluster: servertest.NewCluster(t, 3)}
		s.Flags = append(slices.Clone(flags), "--archive", archive+"/"+name, "--standby-source", archive+"/"+other,
			"--standby-reads", "--auth", "--zone", name, "--log-dir=", "--slow-op=0", "--monitoring=false")
		return s
	}
	return create("a", "b"), create("b", "a")
}

// start starts all servers, the first without seeds, and waits until the cluster is healthy.
func (s *site) start(flags ...string) {
	s.t.Helper()
	s.launch(flags...)
	s.await("", "status", "--json")
}

// startServer starts or restarts one server.
func (s *site) startServer(i int, flags ...string) {
	args := append([]string{"--node-id", fmt.Sprint(s.name, i)}, flags...)
	if i > 0 {
		args = append(args, "--seeds", s.Addrs[0])
	}
	s.Start(i, args...)
}

// wipe kills the servers, and empties their disks.
func (s *site) wipe() {
	s.kill()
	s.Dir = s.t.TempDir()
}

// launch starts all servers, and waits until they serve.
func (s *site) launch(flags ...string) {
	s.Running = make([]*servertest.Process, len(s.Addrs))
	for i := range s.Addrs {
		s.startServer(i, flags...)
	}
	for _, server := range s.Running {
		server.API()
	}
}

func (s *site) kill() {
	for _, server := range s.Running {
		server.Stop(os.Kill)
	}
}

// command returns cachectl with the site's own administrator token.
func (s *site) command(args ...string) *exec.Cmd {
	global := []string{"--server", strings.Join(s.Addrs, ","), "--token-file", filepath.Join(s.DataDir(0), "admin.token"), "--timeout", timeout.String()}
	return exec.Command(servertest.Binary(s.t, "cachectl"), append(global, args...)...)
}

// try runs cachectl.
func (s *site) try(args ...string) (string, error) {
	out, err := s.command(args...).Output()
	if exit, ok := err.(*exec.ExitError); ok {
		out = append(out, exit.Stderr...)
	}
	return string(out), err
}

// switchTo switches over with the command of the manual.
func (s *site) switchTo(other *site) {
	s.t.Helper()
	s.run("standby", "switchover", "--target", strings.Join(other.Addrs, ","))
}

func (s *site) run(args ...string) string {
	s.t.Helper()
	out, err := s.try(args...)
	if err != nil {
		s.t.Fatalf("cachectl %v at site %s: %v\n%s", args, s.name, err, out)
	}
	return out
}

// refuses checks that a command fails with a text.
func (s *site) refuses(text string, args ...string) {
	s.t.Helper()
	if out, err := s.try(args...); err == nil || !strings.Contains(out, text) {
		s.t.Fatalf("cachectl %v at site %s: got %v, want a failure with %q:\n%s", args, s.name, err, text, out)
	}
}

// await repeats a command until it succeeds and prints a text.
func (s *site) await(text string, args ...string) {
	s.t.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		out, err := s.try(args...)
		if err == nil && strings.Contains(out, text) {
			return
		}
		if time.Since(began) > timeout {
			s.t.Fatalf("cachectl %v at site %s does not print %q: %v\n%s", args, s.name, text, err, out)
		}
	}
}

// standby runs cachectl standby.
func (s *site) standby(args ...string) (status cache.StandbyStatus) {
	s.t.Helper()
	must(s.t, json.Unmarshal([]byte(s.run(append([]string{"standby", "--json"}, args...)...)), &status))
	return status
}

// awaitProbe waits until all servers respond to a path with a status.
func (s *site) awaitProbe(path string, status int) {
	s.t.Helper()
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: timeout}
	for _, addr := range s.Addrs {
		testkit.Eventually(s.t, timeout, fmt.Sprint(status, " from ", path, " at site ", s.name), func() bool {
			resp, err := web.Get("http://" + addr + path)
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == status
		})
	}
}

// startSites starts a as the primary and b as its standby. It returns a token for the keys of payments, created afterwards.
func startSites(a, b *site) (token string) {
	a.start()
	a.await("restorable", "archive", "status")
	b.start("--standby")
	a.run("role", "teller", "--prefix", "pay/", "--allow", "read,write")
	return a.run("token", "payments", "--roles", "teller")
}

func connect(t testing.TB, opts client.Options, sites ...*site) *client.Client {
	var addrs []string
	for _, s := range sites {
		addrs = append(addrs, s.Addrs...)
	}
	opts.Timeout = timeout
	c, err := client.Open(addrs, opts)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

package sites

// These tests take the bound on loss and the archive away from real servers, by the steps of docs/sites.md and in other orders.

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// share is the path through which only the primary reaches the archives.
type share struct {
	t      *testing.T
	link   string
	stores string
}

func (s share) pointTo(target string) {
	_ = os.Remove(s.link) // it is missing at first
	must(s.t, os.Symlink(target, s.link))
}

func (s share) unmount() { s.pointTo(s.stores + "-missing") }

func (s share) mount() { s.pointTo(s.stores) }

// newBoundedSites returns two sites with a bound. They are not started yet.
func newBoundedSites(t *testing.T, bound string) (a, b *site, _ share) {
	s := share{t: t, link: filepath.Join(t.TempDir(), "share"), stores: t.TempDir()}
	s.mount()
	a, _ = newSites(t, "file://"+s.link, "--archive-max-lag", bound)
	_, b = newSites(t, "file://"+s.stores, "--archive-max-lag", bound)
	return a, b, s
}

// startBounded starts both sites, and waits until the bound is in force.
func startBounded(a, b *site) *payments {
	token := startSites(a, b)
	b.await("payments", "tokens")
	a.await("Max lag:", "standby", "status")
	return &payments{t: a.t, client: connect(a.t, client.Options{Token: token}, a)}
}

// dropFlags removes flags, with their values, from the next start of each server.
func (s *site) dropFlags(names ...string) {
	for _, name := range names {
		at := slices.Index(s.Flags, name)
		end := at + 1
		if end < len(s.Flags) && !strings.HasPrefix(s.Flags[end], "--") {
			end++
		}
		s.Flags = slices.Delete(slices.Clone(s.Flags), at, end)
	}
}

func (s *site) dropStores() {
	s.dropFlags("--archive", "--archive-max-lag", "--standby-source", "--standby-reads")
}

// restartEach restarts the servers one by one, each once can-stop allows it.
func (s *site) restartEach() {
	s.t.Helper()
	for i := range s.Addrs {
		s.restartOne(i)
	}
}

func (s *site) restartOne(i int) {
	s.t.Helper()
	s.await("yes", "can-stop", fmt.Sprint(s.name, i))
	s.Running[i].Stop(os.Interrupt)
	s.startServer(i)
	s.Running[i].API()
}

// awaitRefusal repeats a command until it fails and prints a text.
func (s *site) awaitRefusal(text string, args ...string) {
	s.t.Helper()
	testkit.Eventually(s.t, timeout, fmt.Sprintf("cachectl %v to fail with %q", args, text), func() bool {
		out, err := s.try(args...)
		return err != nil && strings.Contains(out, text)
	})
}

// awaitNoBound waits until no server has a bound, a suspension or an alert about them.
func (s *site) awaitNoBound() {
	s.t.Helper()
	testkit.Eventually(s.t, timeout, "the end of the bound", func() bool {
		status, statusErr := s.try("standby", "status")
		alerts, alertsErr := s.try("alerts")
		return statusErr == nil && alertsErr == nil && !strings.Contains(status, "Max lag") && !strings.Contains(alerts, "archive_lag")
	})
	s.await("writes ok", "status")
}

func (s *site) awaitSuspended() {
	s.t.Helper()
	s.await("Max lag:     suspended", "standby", "status")
	s.await("max lag: suspended", "status")
	s.await("archive_lag_unbounded", "alerts")
	s.run("put", "key", "", "value")
}

func TestBoundIsRemovedByTheManual(t *testing.T) {
	testkit.RowOnly(t)
	a, b, _ := newBoundedSites(t, "60s")
	p := startBounded(a, b)
	p.during(24, 200*time.Millisecond, func() {
		a.dropFlags("--archive-max-lag")
		a.restartEach()
		a.awaitNoBound()
	})
	p.verify("after the bound was removed")
	if fence := b.standby("promote", "--force").Fence; strings.Contains(fence, "has passed") {
		t.Errorf("the promotion has relied on the removed bound: %s", fence)
	}
}

func TestArchiveIsGivenUpByTheManual(t *testing.T) {
	testkit.RowOnly(t)
	a, b, share := newBoundedSites(t, "10s")
	a.Add()
	p := startBounded(a, b)
	share.unmount()
	a.awaitRefusal("writes STOPPED", "status")
	a.awaitRefusal("the bound on loss has stopped the writes", "put", "key", "", "value")
	if out, _ := a.try("put", "key", "", "value"); strings.Contains(out, "not the primary") || strings.Count(out, "cache: put") > 1 {
		t.Errorf("a put: %s", out)
	}
	a.Running[3].Stop(os.Kill)
	a.Addrs = a.Addrs[:3]
	a.Running = a.Running[:3]

	a.run("archive", "max-lag", "suspend")
	b.wipe()
	a.await("done", "remove", "a3")
	p.during(24, 200*time.Millisecond, func() {
		a.dropStores()
		a.restartEach()
		a.awaitNoBound()
	})
	p.verify("after the archive was given up")
	a.kill()
	a.start()
	a.run("put", "key", "", "value")
}

// TestRemovalInTheWrongOrder neither suspends the bound nor retires the standby, and then changes its mind.
func TestRemovalInTheWrongOrder(t *testing.T) {
	testkit.RowOnly(t)
	a, b, share := newBoundedSites(t, "10s")
	startBounded(a, b)
	usual := a.Flags
	share.unmount()
	a.awaitRefusal("writes STOPPED", "status")
	a.run("archive", "max-lag", "suspend")
	if out := a.run("archive", "max-lag", "resume", "--timeout", "6s"); !strings.Contains(out, "exceeded") {
		t.Errorf("resuming during the outage: %s", out)
	}

	a.dropFlags("--archive-max-lag")
	a.restartEach()
	a.awaitSuspended()
	a.refuses("was removed", "archive", "max-lag", "resume")
	a.dropFlags("--archive")
	a.restartEach()
	a.await("without both --archive and --standby-source", "alerts")
	a.awaitSuspended()

	a.Flags = usual
	a.restartEach()
	a.awaitRefusal("writes STOPPED", "status")
	out, err := b.command("standby", "promote", "--force").CombinedOutput()
	must(t, err)
	if !strings.Contains(string(out), "until its bound of 10s has passed") {
		t.Errorf("the promotion does not explain its wait: %s", out)
	}
	a.refuses("has stopped the writes", "put", "key", "", "value")
}

// TestRemovalWithTheLastRelease removes a bound during an outage, and runs the last release on the stored result.
func TestRemovalWithTheLastRelease(t *testing.T) {
	if *earlier == "" {
		t.Skip("needs -earlier: make upgrade builds the released servers")
	}
	a, b, share := newBoundedSites(t, "30s")
	a.Binary, b.Binary = *earlier, *earlier
	p := startBounded(a, b)
	usual := a.Flags
	a.Binary = ""
	a.restartEach()
	share.unmount()
	a.run("archive", "max-lag", "suspend")
	p.during(8, 200*time.Millisecond, func() {
		a.dropFlags("--archive-max-lag")
		a.restartEach()
		a.await("was removed", "alerts")
		a.Binary = *earlier
		a.restartEach()
		if status := a.standby("status"); status.MaxLag != 0 {
			t.Errorf("the last release reports a bound that it does not enforce: %+v", status)
		}
		share.mount()
		a.awaitNoBound()

		a.Flags = usual
		for i, binary := range []string{"", *earlier, ""} {
			a.Binary = binary
			a.restartOne(i)
		}
		a.await("Max lag:     30s", "standby", "status")
	})
	share.unmount()
	a.awaitRefusal("writes STOPPED", "status")
	a.run("archive", "max-lag", "suspend")
	p.during(8, 200*time.Millisecond, func() {
		a.dropStores()
		a.restartEach()
		a.awaitNoBound()
		a.Binary = *earlier
		a.restartEach()
	})
	p.verify("after the rollbacks")
}

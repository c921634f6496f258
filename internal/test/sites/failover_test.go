package sites

import (
	"encoding/json"
	"errors"
	"flag"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/s3test"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var earlier = flag.String("earlier", "", "`path` of the server of the previous release, for the tests of upgrades")

// cutLink returns the flag for a site's link to S3, and the switch that cuts it.
func cutLink(t *testing.T, server s3test.Server) (flag string, cut *atomic.Bool) {
	cut = new(atomic.Bool)
	proxy := server.Proxy(t, func(*http.Request) s3test.Fault {
		if cut.Load() {
			return s3test.SlowDown
		}
		return s3test.None
	})
	return "--s3-endpoint=" + proxy.Endpoint, cut
}

// wantOnlyPrimary checks the readiness of every server.
func wantOnlyPrimary(primary *site, others ...*site) {
	primary.t.Helper()
	primary.awaitProbe("/readyz", http.StatusOK)
	for _, s := range others {
		s.refuses(cache.ErrStandby.Error(), "put", "pay/stray", "", "1")
		s.awaitProbe("/readyz", http.StatusServiceUnavailable)
	}
}

// TestRunbooksWithS3 follows docs/sites.md on two encrypted clusters: a drill, a failover that loses payments, their
// reconciliation, and the return of the old site with empty disks.
func TestRunbooksWithS3(t *testing.T) {
	testkit.RowOnly(t)
	const payers, interval, archive = 24, 200 * time.Millisecond, "s3://" + s3test.Bucket
	s3test.Setenv(t)
	server, key := s3test.Start(t), keyFlag(t)
	a, b := newSites(t, archive, key)
	linkA, cutA := cutLink(t, server)
	linkB, cutB := cutLink(t, server)
	a.Flags, b.Flags = append(a.Flags, linkA), append(b.Flags, linkB)
	token := startSites(a, b)
	b.await("payments", "tokens")
	p := &payments{t: t, client: connect(t, client.Options{Token: token}, b, a)}

	p.during(payers, interval, func() {
		cutB.Store(true)
		b.standby("promote", "--drill")
		b.run("add", "pay/merchant", "merchant", "1000000", "--drill")
		a.refuses("belongs to a drill", "add", "pay/merchant", "merchant", "1000000", "--drill")
		cutB.Store(false)
		time.Sleep(10 * time.Second) // the primary would have seen a marker by then
		wantOnlyPrimary(a, b)
	})
	p.verify("after the drill")
	if alerts := a.run("alerts"); strings.Contains(alerts, "site_") || strings.Contains(alerts, "standby_") {
		t.Errorf("production has noticed the drill:\n%s", alerts)
	}
	b.wipe()
	b.start("--standby")

	p.during(payers, interval, func() {
		cutA.Store(true)
		p.awaitMore()
		a.kill()
		b.standby("promote", "--force")
	})
	cutA.Store(false)
	a.start()
	wantOnlyPrimary(b, a)
	listLost := []string{"standby", "lost", archive + "/a", archive + "/b", "--json", key, "--s3-endpoint", server.Endpoint}
	retried := p.retryListed(b, listLost)
	t.Logf("%d of %d payments were lost, listed and retried", retried, p.count())
	p.verify("after the retries")
	b.await("", listLost...)

	a.wipe()
	p.during(payers, interval, func() {
		a.launch()
		wantOnlyPrimary(b, a)
		testkit.Eventually(t, timeout, "the way out", func() bool {
			out, _ := a.try("doctor")
			return strings.Contains(out, "--standby and empty data directories")
		})
		a.wipe()
		a.start("--standby")
		wantOnlyPrimary(b, a)
		b.switchTo(a)
	})
	wantOnlyPrimary(a, b)
	p.verify("after the return of the old site")
}

// retryListed waits for the complete list of lost transactions, retries those that are not applied, and returns their number.
func (p *payments) retryListed(s *site, command []string) (retried int) {
	var out string
	testkit.Eventually(p.t, timeout, "a complete list", func() bool {
		out, _ = s.try(command...)
		return !strings.Contains(out, `{"error"`)
	})
	for line := range strings.Lines(out) {
		var lost struct {
			ID      cache.RequestID `json:"request_id"`
			Applied bool
		}
		must(p.t, json.Unmarshal([]byte(line), &lost))
		if !lost.Applied {
			_, err := p.pay(lost.ID)
			must(p.t, err)
			retried++
		}
	}
	if retried == 0 {
		p.t.Fatal("no payment was lost")
	}
	return retried
}

func TestStandbyStillNeedsTheOldKey(t *testing.T) {
	testkit.CITier(t)
	oldKey := keyFlag(t)
	a, b := newSites(t, directoryURL(t))
	a.Addrs, b.Addrs = a.Addrs[:1], b.Addrs[:1]
	a.launch(oldKey)
	a.await("restorable", "archive", "status")
	b.launch(keyFlag(t)+","+strings.TrimPrefix(oldKey, "--key-file="), "--standby")
	b.await("standby", "standby", "status")
	b.refuses("needs the old key for replay", "rotate-keys")
}

// restartWith restarts the servers one by one with another binary. An empty path is this version.
func (s *site) restartWith(binary string) {
	s.Binary = binary
	for i, server := range s.Running {
		server.Stop(os.Interrupt)
		s.startServer(i)
		s.Running[i].API()
		s.await("", "status", "--json")
	}
}

// TestUpgradeOfAPair upgrades the standby first, and changes roles in both directions while the sites run different versions.
// It also rolls each role back before it finalizes.
func TestUpgradeOfAPair(t *testing.T) {
	if *earlier == "" {
		t.Skip("needs -earlier: make upgrade builds the released servers")
	}
	const payers, interval = 8, 100 * time.Millisecond
	a, b := newSites(t, directoryURL(t), keyFlag(t))
	a.Binary, b.Binary = *earlier, *earlier
	token := startSites(a, b)
	b.await("payments", "tokens")
	p := &payments{t: t, client: connect(t, client.Options{Token: token}, a, b)}
	p.during(payers, interval, func() {
		b.restartWith("")
		a.switchTo(b)
		p.awaitMore()
		b.await("runs an older release", "upgrade", "status")
		b.restartWith(*earlier) // the rollback of a primary that this version has promoted
		p.awaitMore()
		b.restartWith("")
		b.switchTo(a)
	})
	p.verify("after switchovers between the versions")

	for _, way := range [][2]*site{{a, b}, {b, a}} { // each version stops the other, and is then rebuilt from it
		old, next := way[0], way[1]
		promoted := next.standby("promote", "--force")
		testkit.Eventually(t, timeout, "the old primary to stop", func() bool {
			_, err := connect(t, client.Options{Token: token, StandbyReads: true}, old).Put(t.Context(), cache.K("pay/stray", ""), []byte("0"))
			return errors.Is(err, cache.ErrStandby)
		})
		old.wipe()
		p.retryAll(promoted.Version)
		next.await("restorable", "archive", "status")
		old.start("--standby")
	}

	p.during(payers, interval, func() {
		a.restartWith("")
		a.restartWith(*earlier)
		b.restartWith(*earlier)
		p.awaitMore()
		b.restartWith("")
		a.restartWith("")
		b.run("upgrade", "finalize")
		a.run("upgrade", "finalize")
		p.awaitMore()
		a.switchTo(b)
	})
	p.verify("after the upgrade")
	a.standby("promote", "--force")
	wantOnlyPrimary(a, b)
}

// TestSwitchoverSaysWhatItKnows tries a target without a way back, and one that refuses its promotion.
func TestSwitchoverSaysWhatItKnows(t *testing.T) {
	testkit.CITier(t)
	a, b := newSites(t, directoryURL(t))
	a.Addrs, b.Addrs = a.Addrs[:1], b.Addrs[:1]
	a.launch()
	a.await("restorable", "archive", "status")
	for archive, refusal := range map[string]string{directoryURL(t): "is the primary's --standby-source", "": "it has no --archive"} {
		b.launch("--standby", "--archive="+archive)
		b.await("standby", "standby", "status")
		a.refuses(refusal, "standby", "switchover", "--target", b.Addrs[0])
		a.run("put", "key", "", "value")
		b.kill()
	}
	b.launch()
	a.run("role", "viewer", "--allow", "monitor")
	viewer := filepath.Join(t.TempDir(), "viewer.token")
	must(t, os.WriteFile(viewer, []byte(a.run("token", "viewer", "--roles", "viewer")), 0o600))
	b.await("viewer", "tokens")
	a.standby("demote")
	a.refuses("cachectl: no site accepts writes; repeat this command", "standby", "switchover", "--target", b.Addrs[0], "--target-token-file", viewer)
	a.switchTo(b)
	wantOnlyPrimary(b, a)
}

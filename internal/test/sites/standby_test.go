package sites

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/s3test"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// These tests need real processes, to kill them and to cover the flags, cachectl and the client.

func TestSwitchoverWithDirectory(t *testing.T) {
	testkit.CITier(t)
	switchAndFailOver(t, directoryURL(t))
}

func TestSwitchoverWithDirectoryEncrypted(t *testing.T) {
	testkit.RowOnly(t)
	switchAndFailOver(t, directoryURL(t), keyFlag(t))
}

func TestSwitchoverWithS3(t *testing.T) {
	testkit.RowOnly(t)
	switchAndFailOver(t, "s3://"+s3test.Bucket, s3Flag(t))
}

func TestSwitchoverWithS3Encrypted(t *testing.T) {
	testkit.RowOnly(t)
	switchAndFailOver(t, "s3://"+s3test.Bucket, s3Flag(t), keyFlag(t))
}

func directoryURL(t testing.TB) string {
	return "file:///" + strings.TrimPrefix(filepath.ToSlash(t.TempDir()), "/")
}

func keyFlag(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "master.key")
	must(t, cache.NewKeyFile(file))
	return "--key-file=" + file
}

func s3Flag(t *testing.T) string {
	s3test.Setenv(t)
	return "--s3-endpoint=" + s3test.Start(t).Endpoint
}

// switchAndFailOver switches over and back under hot payments, then kills the primary and promotes the standby by force.
func switchAndFailOver(t *testing.T, archive string, flags ...string) {
	const payers, interval = 8, 50 * time.Millisecond
	a, b := newSites(t, archive, flags...)
	token := startSites(a, b)
	p := &payments{t: t, client: connect(t, client.Options{Token: token}, b, a)}
	b.await("role: standby, lag ", "status")
	b.refuses("--force", "standby", "promote")
	checkRefusedSwitchovers(a, b)

	for _, way := range [][2]*site{{a, b}, {b, a}} {
		from, to := way[0], way[1]
		p.during(payers, interval, func() {
			from.switchTo(to)
		})
		p.verify("after the switch to " + to.name)
		to.awaitProbe("/readyz", http.StatusOK)
		from.awaitProbe("/readyz", http.StatusServiceUnavailable)
		from.awaitProbe("/readyz?standby=ok", http.StatusOK)
		if out, _ := from.try("put", "key", "", "value"); !strings.Contains(out, "it is a standby") || strings.Contains(out, "the server reports") {
			t.Errorf("a put at the standby: %s", out)
		}
		from.await(strconv.Itoa(p.count()), "get", "pay/merchant", "merchant")
	}

	var promoted cache.StandbyStatus
	p.during(payers, interval, func() {
		a.kill()
		promoted = b.standby("promote", "--force")
	})
	t.Logf("%d of %d payments had not reached the archive", p.retryAll(promoted.Version), p.count())
	p.verify("after the forced promotion")

	a.start()
	old := connect(t, client.Options{Token: token, StandbyReads: true}, a)
	if _, err := old.Put(t.Context(), cache.K("pay/late", ""), nil); !errors.Is(err, cache.ErrStandby) {
		t.Errorf("a write to the old primary: %v", err)
	}
	a.refuses("superseded", "standby", "status")
	a.awaitProbe("/readyz", http.StatusServiceUnavailable)
	p.client = connect(t, client.Options{Token: token}, a, b)
	p.verify("with the old primary running")
}

// checkRefusedSwitchovers expects that the primary keeps its role if the target is not ready, or the token does not suffice there.
func checkRefusedSwitchovers(a, b *site) {
	a.run("role", "viewer", "--allow", "monitor")
	viewer := filepath.Join(a.t.TempDir(), "viewer.token")
	must(a.t, os.WriteFile(viewer, []byte(a.run("token", "viewer", "--roles", "viewer")), 0o600))
	b.await("viewer", "tokens")
	a.refuses("permission", "standby", "switchover", "--target", b.Addrs[0], "--target-token-file", viewer)
	a.refuses("its role is primary", "standby", "switchover", "--target", a.Addrs[1])
	a.refuses("applies only to standby promote", "standby", "switchover", "--target", b.Addrs[0], "--force")
	a.awaitProbe("/readyz", http.StatusOK)
}

// BenchmarkStandby measures the lag at 2,000 payments per second, and how long each change of role takes under that load.
// Run it with -benchtime 1x.
func BenchmarkStandby(b *testing.B) {
	const payers, interval, loadTime = 100, 50 * time.Millisecond, 20 * time.Second
	first, second := newSites(b, directoryURL(b))
	token := startSites(first, second)
	second.await("payments", "tokens")
	p := &payments{t: b, client: connect(b, client.Options{Token: token}, first, second)}
	reader := connect(b, client.Options{Token: token, StandbyReads: true}, second)
	timed := func(unit string, do func()) {
		began := time.Now()
		do()
		p.awaitMore()
		b.ReportMetric(time.Since(began).Seconds(), unit)
	}
	p.during(payers, interval, func() {
		began, before, worst := time.Now(), p.count(), time.Duration(0)
		for ; time.Since(began) < loadTime; time.Sleep(100 * time.Millisecond) {
			newest := began
			if item, err := reader.Get(b.Context(), cache.K("pay/merchant", "merchant")); err == nil {
				newest = item.Version.Time()
			}
			worst = max(worst, time.Since(newest))
		}
		b.ReportMetric(float64(p.count()-before)/time.Since(began).Seconds(), "payments/s")
		b.ReportMetric(worst.Seconds(), "max-lag-s")
		timed("switchover-s", func() {
			first.standby("demote")
			second.standby("promote")
		})
		time.Sleep(5 * time.Second)
		second.kill()
		timed("forced-promotion-s", func() { first.standby("promote", "--force") })
	})
}

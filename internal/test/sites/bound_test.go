package sites

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/s3test"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestBoundWithS3 runs a restore test beside production. It then cuts production off from its store, and forces the standby while
// the old primary keeps running and keeps its clients.
func TestBoundWithS3(t *testing.T) {
	testkit.RowOnly(t)
	const payers, interval, archive = 24, 200 * time.Millisecond, "s3://" + s3test.Bucket
	s3test.Setenv(t)
	server, key := s3test.Start(t), keyFlag(t)
	direct := "--s3-endpoint=" + server.Endpoint
	a, b := newSites(t, archive, key, "--archive-max-lag", usualMaxLag.String())
	linkA, cutA := cutLink(t, server)
	a.Flags, b.Flags = append(a.Flags, linkA), append(b.Flags, direct)
	token := startSites(a, b)
	b.await("payments", "tokens")
	a.await("Max lag:     30s", "standby", "status")
	p := &payments{t: t, client: connect(t, client.Options{Token: token}, a, b)}

	p.during(payers, interval, func() {
		spare, _ := newSites(t, archive, key, direct)
		spare.Addrs = spare.Addrs[:1]
		spare.launch("--restore", archive+"/a", "--archive", archive+"/test")
		spare.await("", "add", "pay/merchant", "merchant", "1000000")
		time.Sleep(10 * time.Second) // the primary would have seen a claim by then
		spare.kill()
	})
	wantOnlyPrimary(a, b)
	p.verify("after the restore test")
	if alerts := a.run("alerts") + b.run("alerts"); strings.Contains(alerts, "site_") || strings.Contains(alerts, "standby_") {
		t.Errorf("production has noticed the restore test:\n%s", alerts)
	}

	stay := &payments{t: t, client: connect(t, client.Options{Token: token, StandbyReads: true}, a)}
	var promoted cache.StandbyStatus
	var opened cache.Version
	successor := connect(t, client.Options{Token: token}, b)
	stop := stay.payUntilStopped(8, interval)
	p.during(payers, interval, func() {
		cutA.Store(true)
		p.awaitMore()
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { // the client waits for the promotion
			var err error
			if opened, err = successor.Put(t.Context(), cache.K("pay/opened", ""), []byte("0")); err != nil {
				t.Error(err)
			}
		})
		promoted = b.standby("promote", "--force")
	})
	a.awaitProbe("/readyz", http.StatusServiceUnavailable)
	a.awaitProbe("/readyz?standby=ok", http.StatusOK)
	a.refuses("exceeded", "standby", "status")
	failed := stop()
	stay.wantWithinBound(promoted.Version, opened)

	cutA.Store(false)
	listLost := []string{"standby", "lost", archive + "/a", archive + "/b", "--json", key, direct}
	p.client = successor
	retried := p.retryListed(b, listLost)
	p.paid = append(p.paid, stay.paid...)
	for _, id := range failed {
		version, err := p.pay(id)
		must(t, err)
		p.paid = append(p.paid, payment{id, version})
	}
	t.Logf("%d of %d payments were lost, listed and retried", retried, p.count())
	p.verify("after the retries")
	b.await("", listLost...)
	wantOnlyPrimary(b, a)
}

// payUntilStopped keeps paying although payments fail. stop returns those that have.
func (p *payments) payUntilStopped(payers int, interval time.Duration) (stop func() (failed []cache.RequestID)) {
	done := make(chan struct{})
	var failed []cache.RequestID
	var all sync.WaitGroup
	for range payers {
		all.Go(func() {
			for ticks := time.Tick(interval); ; {
				select {
				case <-done:
					return
				case <-ticks:
				}
				id := cache.NewRequestID()
				version, err := p.payWithin(id, 2*time.Second)
				p.mu.Lock()
				if err == nil {
					p.paid = append(p.paid, payment{id, version})
				} else {
					failed = append(failed, id)
				}
				p.mu.Unlock()
			}
		})
	}
	stop = sync.OnceValue(func() []cache.RequestID {
		close(done)
		all.Wait()
		return failed
	})
	p.t.Cleanup(func() { stop() })
	return stop
}

// wantWithinBound checks the payments of the old site against the first write of the new one. The servers share a clock, so
// versions order them.
func (p *payments) wantWithinBound(fork, opened cache.Version) {
	lost := slices.DeleteFunc(slices.Clone(p.paid), func(paid payment) bool { return paid.version <= fork })
	if len(lost) == 0 {
		p.t.Fatal("the old site has lost no payment")
	}
	slices.SortFunc(lost, byVersion)
	first, last := lost[0].version.Time(), lost[len(lost)-1].version.Time()
	p.t.Logf("the lost payments span %v, and end %v before the new site's first write", last.Sub(first), opened.Time().Sub(last))
	if last.Sub(first) > usualMaxLag || last.After(opened.Time()) {
		p.t.Fail()
	}
}

// BenchmarkSwitchover reports the longest time without a commit during a switchover between two clusters with a
// bound. Run it with -benchtime 6x.
func BenchmarkSwitchover(b *testing.B) {
	from, to := newSites(b, directoryURL(b), "--archive-max-lag", usualMaxLag.String())
	token := startSites(from, to)
	to.await("payments", "tokens")
	p := &payments{t: b, client: connect(b, client.Options{Token: token}, from, to)}
	var pauses []time.Duration
	for b.Loop() {
		from.await("Max lag:", "standby", "status")
		p.paid = nil
		p.during(8, 10*time.Millisecond, func() { from.switchTo(to) })
		slices.SortFunc(p.paid, byVersion)
		var longest time.Duration
		for i, paid := range p.paid[1:] {
			longest = max(longest, paid.version.Time().Sub(p.paid[i].version.Time()))
		}
		pauses = append(pauses, longest)
		from, to = to, from
	}
	slices.Sort(pauses)
	b.ReportMetric(pauses[len(pauses)/2].Seconds(), "median-pause-s")
	b.ReportMetric(pauses[len(pauses)-1].Seconds(), "max-pause-s")
}

func byVersion(a, b payment) int { return cmp.Compare(a.version, b.version) }

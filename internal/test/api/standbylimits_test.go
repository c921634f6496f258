package api_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestStandbyMemoryIsBounded replays 300 MB that compress well, and many tiny changes. It measures the heap of the process, so
// it runs alone and in real time.
func TestStandbyMemoryIsBounded(t *testing.T) {
	testkit.RowOnly(t)
	ctx := t.Context()
	a, b := twoSites(t, nil)
	check(b.Close())
	for i := range testkit.Sized(3000, 100) {
		a.put(fmt.Sprint("large/", i%20), strings.Repeat("x", 100_000))
	}
	var ops []cache.Op
	for i := range 1000 {
		ops = append(ops, cache.PutOp(cache.K(fmt.Sprint(i), ""), nil))
	}
	for range testkit.Sized(200, 5) {
		must(a.MultiPut(ctx, ops))
	}
	last := a.put("last", "1")
	for must(a.Admin().ArchiveStatus(ctx)).Version < last {
		time.Sleep(time.Second)
	}
	check(a.Close())
	heap := func() int { return int(liveHeapBytes() >> 20) }
	before, peak := heap(), 0
	for status := b.restart().status(); status.Version < last; status = b.status() {
		if status.Error != "" {
			t.Fatal(status.Error)
		}
		peak = max(peak, heap()-before)
		time.Sleep(30 * time.Millisecond)
	}
	t.Logf("the live heap grew by up to %d MiB", peak)
	if peak > 50 { // the collector doubles it
		t.Fail()
	}
}

// TestStandbyReplaysAnOversizedTransaction also gives the standby smaller limits than the primary's.
func TestStandbyReplaysAnOversizedTransaction(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyReplaysAnOversizedTransaction) {
		return
	}
	a, b := twoSites(t, nil)
	b.opts.Limits.MaxValueBytes = 1024
	b.opts.Limits.MaxBatchOps = 2
	b.restart()
	var ops []cache.Op
	for i := range 24 {
		a.put(fmt.Sprint(i), strings.Repeat("x", 1_000_000))
		ops = append(ops, cache.TouchOp(cache.K(fmt.Sprint(i), ""), cache.TTL(time.Hour)))
	}
	must(a.MultiPut(t.Context(), ops))
	b.wantCopyOf(a)
}

func TestStandbyNamesASlowLink(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyNamesASlowLink) {
		return
	}
	a, b := twoSites(t, nil)
	rng := testkit.Rand(t)
	for want, link := range map[string]*wanStore{"upload": a.archive, "download": b.source} {
		link.rate.Store(map[string]int64{"upload": 1500, "download": 100}[want])
		named := map[string]bool{}
		for range 60 {
			a.put("key", incompressible(rng, 2000))
			time.Sleep(time.Second)
			named[b.status().Bottleneck] = true
		}
		delete(named, "")
		if !named[want] || len(named) != 1 {
			t.Errorf("a slow %s is reported as %v", want, named)
		}
		link.rate.Store(0)
		time.Sleep(time.Minute)
		b.wantCopyOf(a)
	}
}

func TestStandbyKeepsLocks(t *testing.T) {
	if testkit.Simulate(t, TestStandbyKeepsLocks) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, nil)
	held := must(cache.AcquireLock(ctx, a.Cache, "job", cache.LockOptions{TTL: 10 * time.Second}))
	a.switchTo(b)
	next := must(cache.AcquireLock(ctx, b.Cache, "job", cache.LockOptions{}))
	select {
	case <-held.Lost():
	default:
		t.Error("the lock has a holder on each site")
	}
	if next.Token() <= held.Token() {
		t.Errorf("token %d follows %d", next.Token(), held.Token())
	}
	wantSiteError(t, second(b.MultiPut(ctx, []cache.Op{held.Guard()})), cache.ErrVersionMismatch, "")
	check(next.Release(ctx))
}

func TestStandbyStopsAtAClonedPrimary(t *testing.T) {
	if testkit.Simulate(t, TestStandbyStopsAtAClonedPrimary) {
		return
	}
	a, b := twoSites(t, nil)
	check(a.Close())
	clone := newSoloSite(t, a.archive.ObjectStore, a.source.ObjectStore, nil)
	check(os.CopyFS(clone.opts.Dir, os.DirFS(a.opts.Dir)))
	a.restart()
	time.Sleep(time.Second)
	clone.restart()
	for _, s := range []*soloSite{a, clone, a, clone} {
		time.Sleep(2 * time.Second)
		s.put("writer/"+filepath.Base(s.opts.Dir), "1")
	}
	time.Sleep(3 * time.Second)
	if writers := must(b.Count(t.Context(), cache.PrimaryPrefix("writer/"))); writers > 1 || !strings.Contains(b.status().Error, "two histories") {
		t.Errorf("the standby has the keys of %d writers: %+v", writers, b.status())
	}
}

package api_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// These tests cover the removal and the resumption of the bound on loss, and what a site reports about it.

// stoppedSites returns a pair whose primary has lost its archive for longer than the bound.
func stoppedSites(t *testing.T) (a, b *soloSite) {
	a, b = twoSites(t, bounded)
	time.Sleep(10 * time.Second)
	a.archive.down.Store(true)
	time.Sleep(testMaxLag + time.Second)
	a.wantStoppedByBound()
	return a, b
}

func (s *soloSite) restartWithMaxLag(bound time.Duration) {
	s.opts.Archive.MaxLag = bound
	s.restart()
}

func (s *soloSite) wantSuspended(want bool) {
	s.t.Helper()
	s.wantRole(cache.SitePrimary)
	if got := s.status(); got.MaxLagSuspended != want {
		s.t.Fatalf("want suspended: %v, got %+v", want, got)
	}
}

func TestRemovedBoundIsSuspendedUntilItIsWithdrawn(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRemovedBoundIsSuspendedUntilItIsWithdrawn) {
		return
	}
	a, b := stoppedSites(t)
	a.restartWithMaxLag(0)
	a.wantSuspended(true)
	a.wantProblem("archive_lag_unbounded", "was removed")
	wantSiteError(t, second(a.Admin().ResumeMaxLag(t.Context())), cache.ErrInvalid, "was removed")
	must(a.Admin().SuspendMaxLag(t.Context()))
	a.archive.readOnly.Store(true)
	a.archive.down.Store(false)
	time.Sleep(2 * testMaxLag)
	a.restart().wantSuspended(true)

	unmounted := &wanStore{ObjectStore: must(cache.DirStore(t.TempDir()))}
	unmounted.readOnly.Store(true)
	a.opts.Archive.Store = unmounted
	a.restart()
	time.Sleep(testMaxLag)
	a.wantSuspended(true)
	a.opts.Archive.Store = a.archive
	a.restart()

	a.archive.readOnly.Store(false)
	time.Sleep(15 * time.Second)
	a.wantSuspended(false)
	a.wantAlerts()
	check(a.Close())
	if b.force(); !strings.Contains(b.status().Fence, "no bound") {
		t.Errorf("the promotion: %+v", b.status())
	}
}

func TestRemovedBoundReturnsDuringTheOutage(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRemovedBoundReturnsDuringTheOutage) {
		return
	}
	a, _ := stoppedSites(t)
	a.restartWithMaxLag(0)
	a.wantSuspended(true)
	a.restartWithMaxLag(2 * testMaxLag)
	time.Sleep(11 * time.Second)
	a.wantStoppedByBound()
	a.archive.down.Store(false)
	time.Sleep(20 * time.Second)
	a.wantSuspended(false)
	a.wantMaxLag(2 * testMaxLag)
}

// TestBoundThatWasLeftBehindIsFound returns to an archive that it has given up, and cannot write there at first.
func TestBoundThatWasLeftBehindIsFound(t *testing.T) {
	if testkit.Simulate(t, TestBoundThatWasLeftBehindIsFound) {
		return
	}
	a, _ := stoppedSites(t)
	a.opts.Archive = cache.ArchiveOptions{}
	a.restart().wantSuspended(true)
	a.wantProblem("archive_lag_unbounded", "without both")
	a.opts.Standby = cache.StandbyOptions{}
	a.restart()
	time.Sleep(2 * time.Second)
	a.wantSuspended(false)
	a.wantAlerts()

	a.archive.readOnly.Store(true)
	a.archive.down.Store(false)
	a.opts.Archive.Store = a.archive
	a.restart()
	time.Sleep(time.Second)
	a.wantSuspended(true)
	a.archive.readOnly.Store(false)
	time.Sleep(10 * time.Second)
	a.wantSuspended(false)
}

func TestStoppedWritesAreReported(t *testing.T) {
	if testkit.Simulate(t, TestStoppedWritesAreReported) {
		return
	}
	a, _ := stoppedSites(t)
	wantSiteError(t, second(a.Put(t.Context(), cache.K("refused", ""), nil)), cache.ErrUnavailable, "unavailable: the bound on loss has stopped the writes")
	time.Sleep(time.Minute)
	if health := must(a.Admin().Health(t.Context())); health.OK || health.Writes || !health.Reads {
		t.Errorf("%+v", health)
	}
	found := must(a.Admin().Diagnose(t.Context()))
	if found.OK || found.Problems[0].Name != "archive_lag_bound" || found.Problems[1].Name != "archive_behind" {
		t.Errorf("%+v", found)
	}
	for _, p := range found.Problems {
		if p.Name == "not_serving" {
			t.Errorf("a symptom is listed as a problem: %+v", p)
		}
	}
}

func TestResumeWaitsForALease(t *testing.T) {
	if testkit.Simulate(t, TestResumeWaitsForALease) {
		return
	}
	a, _ := stoppedSites(t)
	resume := func(ctx context.Context, wantWait time.Duration) {
		t.Helper()
		must(a.Admin().SuspendMaxLag(t.Context()))
		began := time.Now()
		status := must(a.Admin().ResumeMaxLag(ctx))
		if waited := time.Since(began).Round(time.Second); waited != wantWait || !status.LagExceeded || status.MaxLagSuspended {
			t.Errorf("after %v instead of %v: %+v", waited, wantWait, status)
		}
	}
	resume(t.Context(), 30*time.Second)
	hurried, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	resume(hurried, 5*time.Second)
	abandoned, abandon := context.WithCancel(t.Context())
	time.AfterFunc(3*time.Second, abandon)
	resume(abandoned, 3*time.Second)

	must(a.Admin().SuspendMaxLag(t.Context()))
	var later sync.WaitGroup
	later.Go(func() {
		time.Sleep(time.Second)
		must(a.Admin().SuspendMaxLag(t.Context()))
	})
	if _, err := a.Admin().ResumeMaxLag(t.Context()); !errors.Is(err, cache.ErrConflict) {
		t.Errorf("after a later suspension: %v", err)
	}
	later.Wait()

	a.archive.down.Store(false)
	must(a.Admin().ResumeMaxLag(t.Context()))
	a.wantSuspended(false)
}

func TestPromotionReportsItsWait(t *testing.T) {
	if testkit.Simulate(t, TestPromotionReportsItsWait) {
		return
	}
	_, b := stoppedSites(t)
	var promotion sync.WaitGroup
	promotion.Go(b.force)
	time.Sleep(10 * time.Second)
	const want = "waiting up to 20s more, because the old primary may acknowledge writes until its bound of 30s has passed"
	if got := b.status(); got.Transition != "promoting" || got.Fence != want {
		t.Errorf("during the wait: %+v", got)
	}
	promotion.Wait()
	if got := b.status(); !strings.HasPrefix(got.Fence, "the old primary's bound of 30s has passed") {
		t.Errorf("afterward: %+v", got)
	}
}

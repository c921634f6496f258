package api_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestForcedPromotionOfADelayedStandbyDemandsATarget(t *testing.T) {
	if testkit.Simulate(t, TestForcedPromotionOfADelayedStandbyDemandsATarget) {
		return
	}
	a, b := twoSites(t, func(o *cache.Options) { o.Standby.Delay = time.Hour })
	awaitArchived(t, a.Cache)
	b.source.down.Store(true)
	position := b.status().Version
	wantSiteError(t, second(b.promote(cache.PromoteOptions{Force: true})), cache.ErrUnavailable, fmt.Sprint("--force --to ", position))
	b.wantRole(cache.SiteStandby)
	must(b.promote(cache.PromoteOptions{Force: true, ToVersion: position}))
}

func TestStandbyStoresItsDelay(t *testing.T) {
	if testkit.Simulate(t, TestStandbyStoresItsDelay) {
		return
	}
	a, b := twoSites(t, func(o *cache.Options) { o.Standby.Delay = time.Hour })
	mistake := a.put("mistake", "1")
	for _, step := range []struct{ option, want time.Duration }{{0, time.Hour}, {2 * time.Hour, 2 * time.Hour}, {time.Minute, time.Minute}, {0, time.Minute}} {
		b.opts.Standby.Delay = step.option
		b.restart()
		time.Sleep(3 * time.Second)
		if status := b.status(); status.Delay != step.want || status.Version >= mistake {
			t.Errorf("with the option %v: %+v", step.option, status)
		}
	}
}

func TestPromotedStandbyKeepsRequestIDsAsLongAsThePrimary(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPromotedStandbyKeepsRequestIDsAsLongAsThePrimary) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, func(o *cache.Options) { o.Requests.Retention = 5 * time.Minute })
	b.opts.Requests = cache.RequestOptions{Retention: time.Minute}
	calls := makeRetriedCalls(ctx, a.Cache, 0, 10)
	b.restart().wantCopyOf(a)
	check(a.Close())
	b.source.down.Store(true)
	b.force()
	calls = append(calls, makeRetriedCalls(ctx, b.restart().Cache, 10, 10)...)
	time.Sleep(4 * time.Minute)
	wantRetriesIgnored(t, b.Cache, calls)

	for _, retention := range []time.Duration{5 * time.Minute, time.Minute} { // once the option has met it, the option decides
		b.opts.Requests.Retention = retention
		b.restart()
		time.Sleep(30 * time.Second)
	}
	time.Sleep(2 * time.Minute)
	wantForgotten(t, b.Cache, calls)
}

// TestStandbyLearnsTheRetentionUnderALifecycleRule expires the summaries that are older than two bases.
func TestStandbyLearnsTheRetentionUnderALifecycleRule(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyLearnsTheRetentionUnderALifecycleRule) {
		return
	}
	ctx := t.Context()
	a := newSoloSite(t, must(cache.DirStore(t.TempDir())), must(cache.DirStore(t.TempDir())), func(o *cache.Options) {
		o.Requests.Retention = 30 * time.Minute
		o.Archive.BaseEvery = 2 * time.Minute
	}).restart()
	calls := makeRetriedCalls(ctx, a.Cache, 0, 10)
	time.Sleep(time.Minute)
	var expired []string
	for object, err := range a.archive.List(ctx, "") {
		check(err)
		if strings.Contains(object.Name, "/about/") {
			expired = append(expired, object.Name)
		}
	}
	if len(expired) == 0 {
		t.Fatal("the archive has no summary")
	}
	time.Sleep(4 * time.Minute)
	check(a.Close())
	for _, name := range expired {
		check(a.archive.Delete(ctx, name))
	}

	b := a.newStandby(func(o *cache.Options) { o.Requests.Retention = time.Minute }).restart()
	b.force()
	time.Sleep(4 * time.Minute)
	wantRetriesIgnored(t, b.Cache, calls)
}

func (s *soloSite) wantProblem(name, text string) {
	s.t.Helper()
	problems := must(s.Admin().Diagnose(s.t.Context())).Problems
	if !slices.ContainsFunc(problems, func(p cache.Problem) bool { return p.Name == name && strings.Contains(p.Message+p.Do, text) }) {
		s.t.Errorf("want %s with %q, got %+v", name, text, problems)
	}
}

func TestStandbyProvesItsWriteAccess(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyProvesItsWriteAccess) {
		return
	}
	_, b := twoSites(t, nil)
	for _, store := range []*wanStore{b.archive, b.source} {
		time.Sleep(15 * time.Second)
		b.wantAlerts()
		store.readOnly.Store(true)
		b.wantProblem("standby_unready", "credentials")
		store.readOnly.Store(false)
	}
	time.Sleep(15 * time.Second)
	b.archive.readOnly.Store(true)
	time.Sleep(10*time.Minute + 5*time.Second)
	b.wantAlerts("standby_unready")
}

func TestEachSiteReportsThatTheOtherIsMissing(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEachSiteReportsThatTheOtherIsMissing) {
		return
	}
	a, b := twoSites(t, nil)
	time.Sleep(5 * time.Minute)
	a.wantAlerts()
	check(b.Close())
	time.Sleep(4*time.Minute + 5*time.Second)
	a.wantAlerts("standby_silent")
	b.restart()
	time.Sleep(65 * time.Second)
	a.wantAlerts()
	must(a.Admin().Demote(t.Context()))
	time.Sleep(65 * time.Second)
	a.wantProblem("standby_behind", "standby promote")
	b.wantProblem("standby_behind", "no site has been promoted")
}

// TestStandbyShowsOnlyWholeTransactions runs in real time, because simulated time stands still between the pieces.
func TestStandbyShowsOnlyWholeTransactions(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	const timeout = 10 * time.Minute // under the race detector, a write of 24 MB can exceed the default call timeout
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	a, b := twoSites(t, nil)
	debit, credit := cache.K("a", ""), cache.K("z", "")
	ops := []cache.Op{cache.AddOp(debit, -10), cache.AddOp(credit, 10)}
	for i := range 24 {
		a.put(fmt.Sprint("m", i), strings.Repeat("x", 1_000_000))
		ops = append(ops, cache.TouchOp(cache.K(fmt.Sprint("m", i), ""), cache.TTL(time.Hour)))
	}
	must(a.MultiPut(ctx, ops))
	testkit.Eventually(t, timeout, "the credit", func() (whole bool) {
		for began := time.Now(); !whole && time.Since(began) < time.Second; {
			_, debitErr := b.Get(ctx, debit)
			_, creditErr := b.Get(ctx, credit)
			if debitErr == nil && errors.Is(creditErr, cache.ErrNotFound) {
				t.Fatal("the standby shows the debit without the credit")
			}
			whole = creditErr == nil
		}
		return whole
	})
}

// seekingStore is a wanStore that can start a listing in the middle, as the built-in stores can.
type seekingStore struct{ *wanStore }

func (s seekingStore) ListAfter(ctx context.Context, prefix, after string) iter.Seq2[cache.ObjectInfo, error] {
	return func(yield func(cache.ObjectInfo, error) bool) {
		for o, err := range s.List(ctx, prefix) {
			if (err != nil || o.Name > after) && !yield(o, err) {
				return
			}
		}
	}
}

func TestIdleStandbyListsOnceInTwoSeconds(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestIdleStandbyListsOnceInTwoSeconds) {
		return
	}
	ctx := t.Context()
	for _, delay := range []time.Duration{0, 2 * time.Minute} {
		a, b := twoSites(t, func(o *cache.Options) {
			encrypted(o)
			o.Standby.Delay = delay
		})
		b.opts.Standby.Source = seekingStore{b.source}
		b.restart()
		time.Sleep(delay + 30*time.Second)
		before := b.source.listings.Load() + b.archive.listings.Load()
		time.Sleep(10 * time.Minute)
		listings := b.source.listings.Load() + b.archive.listings.Load() - before
		t.Logf("delay %v: %d listings in 600 s", delay, listings)
		if listings > 300 {
			t.Fail()
		}
		b.wantAlerts()

		check(a.Admin().PutRole(ctx, cache.Role{Name: "reader", Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayRead}}}))
		time.Sleep(time.Minute)
		secret, _, err := a.Admin().CreateToken(ctx, "app", []string{"reader"}, 0)
		check(err)
		time.Sleep(5 * time.Second)
		must(b.As(ctx, secret))
		check(errors.Join(a.Close(), b.Close()))
	}
}

func TestInspectGivesUpOnAStoreThatHangs(t *testing.T) {
	if testkit.Simulate(t, TestInspectGivesUpOnAStoreThatHangs) {
		return
	}
	store := &wanStore{ObjectStore: must(cache.DirStore(t.TempDir()))}
	store.hangs.Store(true)
	began := time.Now()
	wantSiteError(t, second(cache.InspectArchive(t.Context(), store)), cache.ErrUnavailable, "did not respond")
	if took := time.Since(began); took > 11*time.Second {
		t.Errorf("it took %v of simulated time", took)
	}
}

func TestStoppingNodeResolvesNoAlert(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStoppingNodeResolvesNoAlert) {
		return
	}
	told := make(chan string, 10)
	s := &soloSite{t: t, opts: restoreOptions(t, nil)}
	s.opts.Observe.OnAlert = func(a cache.Alert) { told <- fmt.Sprint(a.Name, " ", a.Active) }
	wantTold := func(want ...string) {
		t.Helper()
		time.Sleep(time.Second)
		var got []string
		for len(told) > 0 {
			got = append(got, <-told)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	s.restart()
	check(errors.Join(s.SetAlert("lasting", "x"), s.SetAlert("passing", "x")))
	s.restart().restart()
	wantTold("lasting true", "passing true")
	check(s.SetAlert("lasting", "x"))
	time.Sleep(5 * time.Minute)
	wantTold("lasting true", "passing false")
}

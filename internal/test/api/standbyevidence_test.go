package api_test

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// These tests cover what a pair keeps of a takeover, and what it says about it.

func shortRetention(o *cache.Options) { o.Archive.Retention = 2 * time.Minute }

// outliveRetention lets a primary prune everything that it may.
func (s *soloSite) outliveRetention() {
	for range 2 {
		time.Sleep(3 * time.Minute)
		must(s.Admin().ArchiveBase(s.t.Context()))
	}
	time.Sleep(time.Second)
}

// pay adds 1 to the balance.
func (s *soloSite) pay(id cache.RequestID) {
	must(s.MultiPut(s.t.Context(), []cache.Op{cache.AddOp(cache.K("balance", ""), 1)}, cache.WithRequestID(id)))
}

// payArchived makes some payments, and waits until the archive has them.
func (s *soloSite) payArchived(n int) (ids []cache.RequestID) {
	for range n {
		ids = append(ids, cache.NewRequestID())
		s.pay(ids[len(ids)-1])
	}
	time.Sleep(3 * time.Second)
	return ids
}

// restoreInPlace replaces the site with a point of its archive.
func (s *soloSite) restoreInPlace(to cache.Version) {
	must(cache.RestoreArchive(s.t.Context(), s.archive, s.wipe().opts, cache.ArchiveRestoreOptions{ToVersion: to}))
	s.restart()
}

func TestFenceOutlastsPruningAndKeyRotation(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFenceOutlastsPruningAndKeyRotation) {
		return
	}
	oldKey, newKey := masterKeyFile(t), masterKeyFile(t)
	withKeys := func(current string, old ...string) func(*cache.Options) {
		return func(o *cache.Options) {
			shortRetention(o)
			o.Security.Encryption.Keys = cache.KeyFile(current, old...)
		}
	}
	repaired, b := twoSites(t, withKeys(oldKey))
	b.wantCopyOf(repaired)
	check(repaired.Close())
	b.force()
	withKeys(newKey, oldKey)(&b.opts)
	awaitArchived(t, b.restart().Cache)
	runToEnd(b.Admin().RotateKeys(t.Context()))
	withKeys(newKey)(&b.opts)
	must(b.restart().Admin().ArchiveBase(t.Context()))
	a := b.newStandby(withKeys(newKey)).restart()
	b.switchTo(a)
	a.outliveRetention()

	repaired.restart().wantRole(cache.SiteSuperseded)
	time.Sleep(2 * time.Minute)
	a.wantRole(cache.SitePrimary)
	a.wantAlerts()
}

func TestLostListDoubtsUnconnectedLineages(t *testing.T) {
	if testkit.Simulate(t, TestLostListDoubtsUnconnectedLineages) {
		return
	}
	a, b := twoSites(t, encrypted)
	check(b.Close())
	point := a.put("balance", "100")
	a.payArchived(3)
	a.opts.Standby = cache.StandbyOptions{}
	a.restoreInPlace(point)
	awaitArchived(t, a.Cache)
	wantSiteError(t, second(lostTransactions(a)), cache.ErrIndeterminate, "cannot tell")
}

func TestUnretriedPaymentsAreNotPruned(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestUnretriedPaymentsAreNotPruned) {
		return
	}
	a, b := twoSites(t, func(o *cache.Options) {
		encrypted(o)
		shortRetention(o)
	})
	first, point := a.lineage(), a.put("balance", "100")
	b.wantCopyOf(a)
	b.source.down.Store(true)
	ids := a.payArchived(2)
	must(b.promote(cache.PromoteOptions{Force: true, ToVersion: max(point, b.status().Version)}))
	b.source.down.Store(false)
	time.Sleep(20 * time.Second)
	check(a.Close()) // it has uploaded its end, and would keep extending its log
	for retried, id := range ids {
		b.outliveRetention()
		if got, want := archiveStatus(t, b.Cache).Unretried, fmt.Sprint(len(ids)-retried, " of them"); !strings.Contains(got, want) {
			t.Errorf("the status is %q, want %q", got, want)
		}
		list, err := lostTransactions(b)
		if err != nil { // the new log is pruned where it has no retry
			wantSiteError(t, err, cache.ErrIndeterminate, "retries may not be shown")
		}
		if len(list) != len(ids) || list[0].Applied != (retried == 1) || list[1].Applied {
			t.Fatalf("after %d retries, the list is %+v", retried, list)
		}
		b.pay(id)
	}
	b.outliveRetention()
	if got := archiveStatus(t, b.Cache).Unretried; got != "" {
		t.Errorf("after all retries, the status is %q", got)
	}
	for o := range a.archive.List(t.Context(), first+"/log/") {
		t.Errorf("%s is left", o.Name)
	}
}

func TestTakeoverAlertsAboutDiscardedPayments(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestTakeoverAlertsAboutDiscardedPayments) {
		return
	}
	a, b := twoSites(t, encrypted)
	check(b.Close())
	point := a.put("balance", "100")
	ids := a.payArchived(3)
	a.restoreInPlace(point)
	a.wantRole(cache.SitePrimary)
	time.Sleep(70 * time.Second)
	a.wantProblem("site_lost_writes", "3 of them")
	a.wantProblem("site_lost_writes", "cachectl standby lost")
	for _, id := range ids {
		a.pay(id)
	}
	time.Sleep(70 * time.Second)
	a.wantAlerts()
}

func TestEveryPointSurvivesARestore(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEveryPointSurvivesARestore) {
		return
	}
	a, b := twoSites(t, encrypted)
	check(b.Close())
	points := map[string]cache.Version{}
	pay := func(balance string) {
		awaitArchived(t, a.Cache) // a restored lineage begins with its first base
		points[balance] = a.put("balance", balance)
		awaitArchived(t, a.Cache)
	}
	pay("1")
	pay("2")
	pay("3")
	a.restoreInPlace(points["2"])
	pay("4")
	a.restoreInPlace(points["1"])
	pay("5")
	check(a.Close())
	for balance, point := range points {
		wantBalance(t, balance, a.archive, a.source, cache.ArchiveRestoreOptions{ToVersion: point})
	}
}

func TestRestoreNamesWhatATakeoverLeftOut(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreNamesWhatATakeoverLeftOut) {
		return
	}
	a, b := twoSites(t, encrypted)
	old := a.lineage()
	a.put("balance", "100")
	b.wantCopyOf(a)
	a.archive.down.Store(true)
	a.payArchived(3)
	b.force()
	a.archive.down.Store(false)
	time.Sleep(20 * time.Second)
	check(errors.Join(a.Close(), b.Close()))

	got := wantBalance(t, "100", a.archive, a.source, cache.ArchiveRestoreOptions{Lineage: old})
	advice := regexp.MustCompile(`3 in all.*--restore-lineage (\w+) --restore-to (\d+)`).FindStringSubmatch(got.Warning)
	if advice == nil {
		t.Fatalf("the warning is %q", got.Warning)
	}
	wantBalance(t, "103", a.archive, a.source, cache.ArchiveRestoreOptions{Lineage: advice[1], ToVersion: cache.Version(must(strconv.ParseUint(advice[2], 10, 64)))})
}

func TestPrimaryChecksTheWayBack(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPrimaryChecksTheWayBack) {
		return
	}
	a, b := twoSites(t, nil)
	wantStandby := func(canBeFollowed bool) {
		t.Helper()
		time.Sleep(5 * time.Second)
		if got := must(a.Admin().Standbys(t.Context())); len(got) != 1 || got[0].Site != b.status().Site || got[0].CanBeFollowed != canBeFollowed {
			t.Errorf("the standbys are %+v, and the standby has %+v", got, b.status())
		}
	}
	wantStandby(true)
	for _, mistyped := range []cache.ObjectStore{must(cache.DirStore(t.TempDir())), nil} {
		b.opts.Archive.Store = mistyped
		b.restart()
		wantStandby(false)
		a.wantProblem("standby_unready", "could not follow")
	}
	b.opts.Archive.Store = b.archive
	b.restart()
	wantStandby(true)
	if problems := must(a.Admin().Diagnose(t.Context())).Problems; len(problems) > 0 {
		t.Errorf("got %+v", problems)
	}
}

func TestSecondStandbyFollowsASwitchover(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSecondStandbyFollowsASwitchover) {
		return
	}
	a, b := twoSites(t, encrypted)
	third := a.newStandby(encrypted)
	third.opts.Archive.Store = must(cache.DirStore(t.TempDir()))
	third.restart()
	a.switchTo(b)
	b.put("after", "1")
	time.Sleep(3 * time.Minute)
	third.wantProblem("standby_behind", "set that as --standby-source")
	third.opts.Standby.Source = b.archive
	third.restart().wantCopyOf(b)
}

// TestClaimOfAnEarlierRestoreTest forces a spare machine, which leaves the claim that version 0.4.0 wrote without a command.
func TestClaimOfAnEarlierRestoreTest(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestClaimOfAnEarlierRestoreTest) {
		return
	}
	a, b := twoSites(t, nil)
	spare := a.restoreTest(must(cache.DirStore(t.TempDir())), b.archive.ObjectStore)
	spare.force()
	check(spare.Close())
	time.Sleep(4 * time.Minute)
	a.wantRole(cache.SiteSuperseded)
	a.wantProblem("site_superseded", "promote --force here")

	var message string
	for _, alert := range must(a.Admin().Alerts(t.Context())) {
		message += alert.Message + " "
	}
	a.force()
	objects := regexp.MustCompile(`\S+/site/[^\s,]+`).FindAllString(message, -1)
	for _, name := range objects {
		check(b.archive.Delete(t.Context(), name))
	}
	time.Sleep(3 * time.Minute)
	if len(objects) != 2 {
		t.Errorf("the alert is %q", message)
	}
	a.wantRole(cache.SitePrimary)
	a.wantAlerts()
	b.wantCopyOf(a)
	a.switchTo(b)
	b.wantRole(cache.SitePrimary)
}

package api_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// These tests cover the procedures that could leave two primaries, or none. internal/test/sites combines them at random.

func encrypted(o *cache.Options) { o.Security.Encryption.Keys = testkit.Keys(1) }

// wipe stops a site, and gives it an empty directory.
func (s *soloSite) wipe() *soloSite {
	check(s.Close())
	s.opts.Dir = filepath.Join(s.t.TempDir(), "data")
	return s
}

func (s *soloSite) lineage() string { return archiveStatus(s.t, s.Cache).Lineage }

func (s *soloSite) force() { must(s.promote(cache.PromoteOptions{Force: true})) }

func deleteObjects(t *testing.T, store cache.ObjectStore, prefix string) {
	for o, err := range store.List(t.Context(), prefix) {
		check(err)
		check(store.Delete(t.Context(), o.Name))
	}
}

func TestEmptySiteIsNoSecondPrimary(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEmptySiteIsNoSecondPrimary) {
		return
	}
	a, b := twoSites(t, nil)
	a.wipe().restart().wantRole(cache.SiteSuperseded) // before the failover too
	b.force()
	b.put("new", "1")
	deleteObjects(t, a.archive, "")
	a.wipe().restart().wantRole(cache.SiteSuperseded)
	wantSiteError(t, second(a.Put(t.Context(), cache.K("late", ""), nil)), cache.ErrStandby, "--standby")
	wantSiteError(t, second(a.promote(cache.PromoteOptions{Force: true})), cache.ErrInvalid, "is running")
	time.Sleep(2 * time.Second)
	a.wantAlerts("site_superseded")

	a.source.down.Store(true)
	a.archive.down.Store(true)
	a.wipe().restart().wantRole(cache.SiteStandby)
	wantSiteError(t, second(a.Put(t.Context(), cache.K("late", ""), nil)), cache.ErrStandby, "cannot tell")
	a.source.down.Store(false)
	time.Sleep(5 * time.Second)
	a.archive.down.Store(false)
	a.wantRole(cache.SiteSuperseded)

	a.opts.Standby.Bootstrap = true
	a.wipe().restart().wantCopyOf(b)
	b.wantRole(cache.SitePrimary)
}

// A node may join a new cluster before that has recorded its format.
func TestNoNodeOfAnEmptyClusterAcceptsWrites(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNoNodeOfAnEmptyClusterAcceptsWrites) {
		return
	}
	a, _ := twoSites(t, nil)
	network := cachetest.NewNetwork(t)
	network.Memory.SetLatency(5 * time.Millisecond)
	founders := []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}
	var all sync.WaitGroup
	for i := range 8 {
		s := newSoloSite(t, a.source.ObjectStore, a.archive.ObjectStore, nil)
		s.opts.Cluster = cache.ClusterOptions{Addr: fmt.Sprint("127.0.0.1:", 1+i), Peers: founders, Insecure: true}
		if i < len(founders) {
			s.opts.Cluster.Expect = len(founders)
			s.source.hangs.Store(true) // so that they take a while to find out
		}
		all.Go(func() {
			c := must(network.OpenWith(t.Context(), s.opts))
			t.Cleanup(func() { check(c.Close()) })
			if _, err := c.Put(t.Context(), cache.K(fmt.Sprint("stray", i), ""), nil); !errors.Is(err, cache.ErrStandby) {
				t.Errorf("a put on node %d: %v", i, err)
			}
		})
	}
	all.Wait()
}

func TestFirstPrimaryWaitsForBothArchives(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFirstPrimaryWaitsForBothArchives) {
		return
	}
	for _, forced := range []bool{false, true} {
		a := newSoloSite(t, must(cache.DirStore(t.TempDir())), must(cache.DirStore(t.TempDir())), nil)
		a.source.down.Store(true)
		a.restart().wantRole(cache.SiteStandby)
		if forced {
			a.force()
			a.wantRole(cache.SitePrimary)
		}
		a.source.down.Store(false)
		time.Sleep(10 * time.Second)
		awaitArchived(t, a.Cache)
		a.newStandby(nil).restart().wantCopyOf(a)
		a.wantAlerts()
	}
}

func TestEmptySitesThatStartTogetherAreNotBothPrimaries(t *testing.T) {
	if testkit.Simulate(t, TestEmptySitesThatStartTogetherAreNotBothPrimaries) {
		return
	}
	a := newSoloSite(t, must(cache.DirStore(t.TempDir())), must(cache.DirStore(t.TempDir())), nil)
	b := newSoloSite(t, a.source.ObjectStore, a.archive.ObjectStore, nil)
	var both sync.WaitGroup
	for _, s := range []*soloSite{a, b} {
		s.archive.rate.Store(100) // so that both have looked before either has written
		both.Go(func() { s.restart() })
	}
	both.Wait()
	if a.SiteRole() == cache.SitePrimary && b.SiteRole() == cache.SitePrimary {
		t.Error("both sites are primaries")
	}
}

func TestOldPrimaryStopsAlthoughItsLineageWasDeleted(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestOldPrimaryStopsAlthoughItsLineageWasDeleted) {
		return
	}
	for _, tune := range []func(*cache.Options){nil, encrypted} {
		a, b := twoSites(t, tune)
		check(a.Close())
		b.force()
		awaitArchived(t, b.Cache)
		time.Sleep(2 * time.Second)
		deleteObjects(t, a.archive, "")
		a.restart().wantRole(cache.SiteSuperseded)
	}
}

func TestOldPrimaryStopsWithoutItsKeysAndItsSource(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestOldPrimaryStopsWithoutItsKeysAndItsSource) {
		return
	}
	a, b := twoSites(t, encrypted)
	b.wantCopyOf(a)
	lineage := a.lineage()
	a.source.down.Store(true)
	a.archive.down.Store(true)
	deleteObjects(t, a.archive.ObjectStore, lineage)
	b.force()
	time.Sleep(10 * time.Second)
	a.archive.down.Store(false)
	time.Sleep(10 * time.Second)
	a.wantRole(cache.SiteSuperseded)
}

func TestRestoredPrimaryReplacesOnlyAStoppedOne(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoredPrimaryReplacesOnlyAStoppedOne) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, nil)
	backup := filepath.Join(t.TempDir(), "backup")
	runToEnd(a.Admin().Backup(ctx, backup))
	point := awaitArchived(t, a.Cache)
	restore := func(what cache.ArchiveRestoreOptions) *soloSite {
		s := newSoloSite(t, a.archive.ObjectStore, a.source.ObjectStore, nil)
		must(cache.RestoreArchive(ctx, s.archive, s.opts, what))
		return s.restart()
	}
	restore(cache.ArchiveRestoreOptions{ToVersion: point}).wantRole(cache.SiteSuperseded)
	latest := restore(cache.ArchiveRestoreOptions{})
	latest.wantRole(cache.SiteStandby)
	a.wantRole(cache.SitePrimary)
	latest.wantCopyOf(a)
	check(latest.Close())

	check(a.Close())
	restored := restore(cache.ArchiveRestoreOptions{})
	restored.wantRole(cache.SitePrimary)
	a.restart().wantRole(cache.SiteSuperseded)
	time.Sleep(35 * time.Second)
	wantSiteError(t, second(b.Get(ctx, cache.K("first", ""))), cache.ErrStandby, "rebuild")
	wantSiteError(t, second(b.promote(cache.PromoteOptions{Force: true})), cache.ErrInvalid, "--force --to")

	check(cache.Restore(ctx, backup, restored.wipe().opts))
	restored.restart().wantRole(cache.SitePrimary)
	awaitArchived(t, restored.Cache)
	must(b.promote(cache.PromoteOptions{Force: true, ToVersion: b.status().Version}))
	restored.wantRole(cache.SiteSuperseded)
}

// TestPromotionFindsAPrimaryThatMadeNoClaim has a primary without Standby.Source, which does not know of its standby.
func TestPromotionFindsAPrimaryThatMadeNoClaim(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPromotionFindsAPrimaryThatMadeNoClaim) {
		return
	}
	a, b := twoSites(t, nil)
	a.wipe().opts.Standby = cache.StandbyOptions{}
	time.Sleep(time.Second)
	must(cache.RestoreArchive(t.Context(), a.archive, a.opts, cache.ArchiveRestoreOptions{}))
	awaitArchived(t, a.restart().Cache)
	time.Sleep(2 * time.Minute)
	if status := b.status(); !strings.Contains(status.Error, a.lineage()) {
		t.Errorf("the standby does not name the new lineage: %+v", status)
	}
	wantSiteError(t, second(b.promote(cache.PromoteOptions{Force: true})), cache.ErrInvalid, "--force --to")
	must(b.promote(cache.PromoteOptions{Force: true, ToVersion: b.status().Version}))
	a.wantRole(cache.SiteSuperseded)
}

func TestRestoredStandbyStaysAStandby(t *testing.T) {
	if testkit.Simulate(t, TestRestoredStandbyStaysAStandby) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, nil)
	backup := filepath.Join(t.TempDir(), "backup")
	runToEnd(b.Admin().Backup(ctx, backup))
	for _, fill := range []func() error{
		func() error { return cache.Restore(ctx, backup, b.opts) },
		func() error {
			return second(cache.RestoreArchive(ctx, b.source, b.opts, cache.ArchiveRestoreOptions{}))
		},
	} {
		b.wipe()
		check(a.Close()) // which must not make the copy the primary
		check(fill())
		b.restart().wantRole(cache.SiteStandby)
		a.restart().put("key", fmt.Sprint(time.Now()))
		b.wantCopyOf(a)
	}
}

func TestStrayLineageOnlyAlerts(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStrayLineageOnlyAlerts) {
		return
	}
	a, b := twoSites(t, nil)
	drill := restoreOptions(t, nil)
	must(cache.RestoreArchive(t.Context(), a.archive, drill, cache.ArchiveRestoreOptions{}))
	drill.Archive.Store = a.archive.ObjectStore
	stray := cachetest.Open(t, drill)
	awaitArchived(t, stray)
	time.Sleep(time.Second)
	a.restart().wantRole(cache.SitePrimary)
	time.Sleep(130 * time.Second)
	a.wantAlerts("site_conflict")
	a.switchTo(b)
	awaitArchived(t, stray)
	check(stray.Close())
	time.Sleep(200 * time.Second)
	b.wantAlerts()
}

func TestForcedPromotionAlertsUntilItsMarkerIsWritten(t *testing.T) {
	if testkit.Simulate(t, TestForcedPromotionAlertsUntilItsMarkerIsWritten) {
		return
	}
	a, b := twoSites(t, nil)
	check(a.Close())
	b.source.down.Store(true)
	b.force()
	time.Sleep(time.Minute)
	b.wantAlerts("site_conflict")
	deleteObjects(t, a.archive, "") // the lost bucket is created again
	b.source.down.Store(false)
	time.Sleep(10 * time.Second)
	b.wantAlerts()
}

func TestDrillStopsNobody(t *testing.T) {
	if testkit.Simulate(t, TestDrillStopsNobody) {
		return
	}
	ctx, key := t.Context(), cache.K("test", "")
	a, b := twoSites(t, nil)
	wantSiteError(t, second(a.promote(cache.PromoteOptions{Drill: true})), cache.ErrInvalid, "only a standby")
	for range 2 {
		must(b.promote(cache.PromoteOptions{Drill: true}))
	}
	must(b.Put(cache.InDrill(ctx), key, nil))
	b.restart().wantRole(cache.SiteDrill)
	must(b.Get(cache.InDrill(ctx), key))
	wantSiteError(t, second(b.Get(ctx, key)), cache.ErrStandby, "drill")
	wantSiteError(t, second(b.promote(cache.PromoteOptions{Force: true})), cache.ErrInvalid, "empty data directories")
	wantSiteError(t, second(b.Admin().Demote(ctx)), cache.ErrInvalid, "empty data directories")
	time.Sleep(time.Minute)
	a.wantRole(cache.SitePrimary)
	a.wantAlerts()
	b.wantAlerts("standby_unready")
	if lineages := must(cache.InspectArchive(ctx, a.archive)); lineages[0].Successor != "" || len(must(cache.InspectArchive(ctx, b.archive))) > 0 {
		t.Errorf("the drill has changed an archive: %+v", lineages)
	}
	b.wipe().restart().wantCopyOf(a)
}

func TestSupersededSiteTakesOverFromADemotedSuccessor(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSupersededSiteTakesOverFromADemotedSuccessor) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, nil)
	b.source.down.Store(true)
	b.force()
	b.put("test", "1")
	must(b.Admin().Demote(ctx))
	a.put("production", "1")
	b.source.down.Store(false)
	time.Sleep(10 * time.Second)
	a.wantRole(cache.SiteSuperseded)
	wantSiteError(t, second(a.Get(ctx, cache.K("production", ""))), cache.ErrStandby, "")
	wantSiteError(t, second(a.promote(cache.PromoteOptions{})), cache.ErrInvalid, "--force")
	a.force()
	must(a.Get(ctx, cache.K("production", "")))
	wantSiteError(t, second(b.promote(cache.PromoteOptions{})), cache.ErrInvalid, "another site")
	a.restart().wantRole(cache.SitePrimary)
	awaitArchived(t, a.Cache)
	b.wipe().restart().wantCopyOf(a) // although its own archive has the abandoned lineage
	latest := &soloSite{t: t, opts: restoreOptions(t, nil)}
	must(cache.RestoreArchive(ctx, a.archive, latest.opts, cache.ArchiveRestoreOptions{}))
	latest.restart().wantCopyOf(a)
}

func TestInterruptedPromotionContinues(t *testing.T) {
	if testkit.Simulate(t, TestInterruptedPromotionContinues) {
		return
	}
	a, b := twoSites(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	wantSiteError(t, second(b.Admin().Promote(ctx, cache.PromoteOptions{Force: true})), context.DeadlineExceeded, "continues in the background")
	b.restart()
	time.Sleep(10 * time.Second)
	a.wantRole(cache.SiteSuperseded)
	b.wantRole(cache.SitePrimary)
	if lineages := must(cache.InspectArchive(t.Context(), a.archive)); lineages[0].Successor != b.lineage() {
		t.Errorf("the primary writes %s, but the archive has %+v", b.lineage(), lineages)
	}
}

func TestPrimaryIsRestoredToSeveralPointsInARow(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPrimaryIsRestoredToSeveralPointsInARow) {
		return
	}
	ctx := t.Context()
	a, _ := twoSites(t, encrypted)
	first := a.lineage()
	points := []cache.Version{a.put("balance", "0"), a.put("balance", "1"), a.put("balance", "2")}
	for _, i := range []int{0, 2, 1} {
		awaitArchived(t, a.Cache)
		must(cache.RestoreArchive(ctx, a.archive, a.wipe().opts, cache.ArchiveRestoreOptions{Lineage: first, ToVersion: points[i]}))
		a.restart().wantRole(cache.SitePrimary)
	}
	awaitArchived(t, a.Cache)
	wantBalance(t, "1", a.archive, nil, cache.ArchiveRestoreOptions{Lineage: first})
	lost, _ := lostTransactions(a) // the wiped directories cannot confirm their ends
	if len(lost) == 0 || lost[0].Version != points[2] {
		t.Errorf("want the first loss at %d, got %+v", points[2], lost)
	}
}

func TestForgedMarkersOnlyAlert(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestForgedMarkersOnlyAlert) {
		return
	}
	ctx := t.Context()
	a, b := twoSites(t, encrypted)
	names := []string{fmt.Sprintf("%s/site/%016d-%016d-0badf00d-successor", a.lineage(), 1, 1), fmt.Sprintf("%s/site/%016d-%016d-00000000-end", a.lineage(), 0, 1)}
	for i, name := range append(names, "sites/"+names[0]) {
		store := []*wanStore{a.archive, a.archive, a.source}[i]
		for _, data := range [][]byte{nil, plainMarker(name)} {
			check(store.Put(ctx, name, data))
			a.put("key", name)
			time.Sleep(7 * time.Second)
			a.wantAlerts("site_conflict")
			a.restart().wantRole(cache.SitePrimary)
			b.wantCopyOf(a)
		}
		check(store.Delete(ctx, name))
	}
	time.Sleep(7 * time.Second)
	a.wantAlerts()
	b.force()
	a.wantRole(cache.SiteSuperseded)
}

// plainMarker returns a marker as someone without the master key can write it.
func plainMarker(name string) []byte {
	emptyFrame := "\x28\xb5\x2f\xfd\x20\x00\x01\x00\x00"
	data := "DCAR\x02" + strings.Repeat("\x00", 24) + emptyFrame
	return binary.BigEndian.AppendUint64([]byte(data), xxhash.Sum64String(name+data))
}

package api_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// copyOfStore returns a new store with the same objects.
func copyOfStore(t *testing.T, from cache.ObjectStore) cache.ObjectStore {
	to := must(cache.DirStore(t.TempDir()))
	for o, err := range from.List(t.Context(), "") {
		check(err)
		check(to.Put(t.Context(), o.Name, must(from.Get(t.Context(), o.Name))))
	}
	return to
}

// restoreTest restores a site's archive on a spare machine, and starts that with other archives.
func (s *soloSite) restoreTest(archive, source cache.ObjectStore) *soloSite {
	spare := newSoloSite(s.t, archive, source, func(o *cache.Options) { o.Security = s.opts.Security })
	if archive == nil {
		spare.opts.Archive.Store = nil
	}
	must(cache.RestoreArchive(s.t.Context(), s.archive, spare.opts, cache.ArchiveRestoreOptions{}))
	return spare.restart()
}

func (s *soloSite) wantSourceUntouched() {
	s.t.Helper()
	if n := s.source.changes.Load(); n != 0 {
		s.t.Errorf("the restored site has changed the other site's archive %d times", n)
	}
}

func TestRestoreTestWritesOnlyToItsOwnArchive(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreTestWritesOnlyToItsOwnArchive) {
		return
	}
	for _, tune := range []func(*cache.Options){nil, encrypted} {
		a, b := twoSites(t, tune)
		empty := func() cache.ObjectStore { return must(cache.DirStore(t.TempDir())) }
		backup := filepath.Join(t.TempDir(), "backup")
		runToEnd(a.Admin().Backup(t.Context(), backup))
		fromBackup := newSoloSite(t, empty(), b.archive.ObjectStore, tune)
		check(cache.Restore(t.Context(), backup, fromBackup.opts))
		for _, c := range []struct {
			spare  *soloSite
			role   cache.SiteRole
			alerts bool
		}{
			{a.restoreTest(empty(), b.archive.ObjectStore), cache.SitePrimary, true},
			{fromBackup.restart(), cache.SitePrimary, true},
			{a.restoreTest(nil, b.archive.ObjectStore), cache.SitePrimary, true},
			{a.restoreTest(copyOfStore(t, a.archive), b.archive.ObjectStore), cache.SitePrimary, false},
			{a.restoreTest(copyOfStore(t, a.archive), a.archive.ObjectStore), cache.SitePrimary, false},
			{a.restoreTest(empty(), a.archive.ObjectStore), cache.SiteStandby, false},
		} {
			c.spare.wantRole(c.role)
			if c.role == cache.SitePrimary && c.spare.opts.Archive.Store != nil {
				awaitArchived(t, c.spare.Cache)
				c.spare.switchTo(c.spare)
			}
			time.Sleep(7 * time.Second)
			if warning := c.spare.status().Warning; strings.Contains(warning, "promote --force") != c.alerts {
				t.Errorf("the warning is %q", warning)
			}
			check(c.spare.Close())
			c.spare.wantSourceUntouched()
		}
		a.wantRole(cache.SitePrimary)
		a.wantAlerts()
		a.switchTo(b)
		b.wantRole(cache.SitePrimary)
		a.wantCopyOf(b)
	}
}

func TestForcePublishesTheClaimOfARestoredSite(t *testing.T) {
	if testkit.Simulate(t, TestForcePublishesTheClaimOfARestoredSite) {
		return
	}
	a, b := twoSites(t, nil)
	restored := a.restoreTest(must(cache.DirStore(t.TempDir())), b.archive.ObjectStore)
	time.Sleep(7 * time.Second)
	restored.wantAlerts("site_conflict")
	a.wantRole(cache.SitePrimary)
	restored.force()
	time.Sleep(7 * time.Second)
	a.wantRole(cache.SiteSuperseded)
	restored.wantRole(cache.SitePrimary)
	restored.wantAlerts()
}

func TestSecondRestoreIntoAnArchiveAlertsToo(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSecondRestoreIntoAnArchiveAlertsToo) {
		return
	}
	for _, tune := range []func(*cache.Options){nil, encrypted} {
		a, b := twoSites(t, tune)
		own := must(cache.DirStore(t.TempDir()))
		first := a.restoreTest(own, b.archive.ObjectStore)
		awaitArchived(t, first.Cache)
		check(first.Close())
		again := a.restoreTest(own, b.archive.ObjectStore)
		time.Sleep(7 * time.Second)
		again.wantAlerts("site_conflict")
		again.wantSourceUntouched()
		a.wantRole(cache.SitePrimary)
		again.force()
		time.Sleep(7 * time.Second)
		a.wantRole(cache.SiteSuperseded)
		again.wantRole(cache.SitePrimary)
		again.wantAlerts()
	}
}

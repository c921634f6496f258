package released

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// writeSites adds the directories and archives of two sites, with Redis data:
//
//	go test ./internal/test/released -run TestWriteSites -sites "$(git rev-parse --short HEAD)"
var writeSites = flag.String("sites", "", "the name under which to write two sites, into "+sitesDir)

// sitesDir has one directory for each release, and an encrypted one beside it.
const sitesDir = "testdata/sites"

// siteOptions returns the options of site "a" or "b". Their directories and archives are in root.
func siteOptions(t *testing.T, release, root, site string) cache.Options {
	t.Helper()
	o := options(t, release, filepath.Join(root, site))
	other := map[string]string{"a": "b", "b": "a"}[site]
	for name, store := range map[string]*cache.ObjectStore{site: &o.Archive.Store, other: &o.Standby.Source} {
		dir := filepath.Join(root, "archive-"+name)
		err := os.MkdirAll(dir, 0o755)
		if err == nil {
			*store, err = cache.DirStore(dir)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	o.Standby.Reads = true
	return o
}

// awaitCopy writes a key on the primary, and waits until the standby has it.
func awaitCopy(t *testing.T, primary, standby *cache.Cache) {
	t.Helper()
	ctx := testkit.Context(t)
	version, err := primary.Put(ctx, cache.K("copied", ""), nil)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the standby to catch up", func() bool {
		item, err := standby.Get(ctx, cache.K("copied", ""))
		return err == nil && item.Version == version
	})
}

func awaitBase(t *testing.T, c *cache.Cache) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "a base backup", func() bool {
		status, err := c.Admin().ArchiveStatus(t.Context())
		return err == nil && !status.LastBase.IsZero()
	})
}

func TestWriteSites(t *testing.T) {
	if *writeSites == "" {
		t.Skip("-sites is not set")
	}
	plain := filepath.Join(sitesDir, *writeSites)
	for _, to := range []string{plain, plain + "-encrypted"} {
		err := errors.Join(os.MkdirAll(sitesDir, 0o755), os.Mkdir(to, 0o755))
		if err == nil && to != plain {
			err = cache.NewKeyFile(filepath.Join(to, masterKey))
		}
		if err != nil {
			t.Fatal(err)
		}
		writeTwoSites(t, to)
	}
}

// writeTwoSites switches over from a to b, and leaves a as a standby that has not replayed the last changes of b.
func writeTwoSites(t *testing.T, to string) {
	t.Helper()
	ctx, root := testkit.Context(t), t.TempDir()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	a := cachetest.Open(t, siteOptions(t, to, root, "a"))
	fill(t, a)
	fillRedis(t, a, "0")
	awaitBase(t, a)
	o := siteOptions(t, to, root, "b")
	o.Standby.Bootstrap = true
	b := cachetest.Open(t, o)
	awaitCopy(t, a, b)
	must(a.Admin().Demote(ctx))
	must(b.Admin().Promote(ctx, cache.PromoteOptions{}))
	awaitBase(t, b)
	awaitCopy(t, b, a)
	must(nil, a.Close())

	fillRedis(t, b, "15")
	fillTablesAndStreams(t, b)
	fillLog(t, b)
	last, err := b.Put(ctx, cache.K("step", ""), nil)
	must(nil, err)
	save(t, to, "latest", read(t, b))
	testkit.Eventually(t, time.Minute, "the last put", func() bool {
		status, err := b.Admin().ArchiveStatus(ctx)
		return err == nil && status.Version >= last
	})
	for _, err := range b.Admin().Backup(ctx, filepath.Join(root, "backup")) {
		must(nil, err)
	}
	must(nil, b.Close())
	pack(t, root, filepath.Join(to, "sites.tar.gz"))
}

// Both sites keep their roles and all features without another finalization. They can be finalized in the wrong order.
func TestReleasedSitesSwitchOver(t *testing.T) {
	testkit.CITier(t)
	eachPairOfSites(t, func(t *testing.T, release, root string) {
		ctx := testkit.Context(t)
		stored := clusterFormat(t, filepath.Join(root, "a"))
		a, b := cachetest.Open(t, siteOptions(t, release, root, "a")), cachetest.Open(t, siteOptions(t, release, root, "b"))
		if _, err := a.Put(ctx, cache.K("refused", ""), nil); !errors.Is(err, cache.ErrStandby) {
			t.Errorf("a write on the standby: %v", err)
		}
		_, err := b.Admin().Demote(ctx)
		if err == nil {
			_, err = a.Admin().Promote(ctx, cache.PromoteOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		checkSite(t, release, a)
		checkLog(t, a)
		awaitCopy(t, a, b)
		checkFinalization(t, a, stored)
		checkTablesAndStreams(t, a)
		awaitCopy(t, a, b)
		checkFinalization(t, b, stored)
		awaitCopy(t, a, b)
	})
}

func TestReleasedSitesAreRestored(t *testing.T) {
	testkit.CITier(t)
	eachPairOfSites(t, func(t *testing.T, release, root string) {
		ctx, archive := testkit.Context(t), siteOptions(t, release, root, "b").Archive.Store
		fromArchive, fromBackup := options(t, release, t.TempDir()), options(t, release, t.TempDir())
		_, err := cache.RestoreArchive(ctx, archive, fromArchive, cache.ArchiveRestoreOptions{})
		if err = errors.Join(err, cache.Restore(ctx, filepath.Join(root, "backup"), fromBackup)); err != nil {
			t.Fatal(err)
		}
		for _, o := range []cache.Options{fromArchive, fromBackup} {
			c := cachetest.Open(t, o)
			checkSite(t, release, c)
			checkFinalization(t, c, clusterFormat(t, filepath.Join(root, "b")))
		}
	})
}

func eachPairOfSites(t *testing.T, test func(t *testing.T, release, root string)) {
	all, err := filepath.Glob(filepath.Join(sitesDir, "*"))
	if err != nil || len(all) < 2 {
		t.Fatalf("sites %v: %v", all, err)
	}
	for _, release := range all {
		t.Run(filepath.Base(release), func(t *testing.T) {
			t.Parallel()
			test(t, release, unpack(t, filepath.Join(release, "sites.tar.gz")))
		})
	}
}

func checkSite(t *testing.T, release string, c *cache.Cache) {
	t.Helper()
	compare(t, release, "latest", c)
	checkRedis(t, c, "0")
	checkRedis(t, c, "15")
}

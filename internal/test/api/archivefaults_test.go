package api_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const smallHistory = 1 << 20

// overflowHistory makes more changes than smallHistory holds, and leaves no key behind.
func overflowHistory(t *testing.T, c *cache.Cache) {
	rng := testkit.Rand(t)
	for range 8 {
		must(c.Put(t.Context(), cache.K("large", ""), testkit.Bytes(rng, smallHistory/4), cache.TTL(time.Second)))
	}
	check(c.Admin().Flush(t.Context()))
}

func TestArchiveNoticesLostObjectsAndTakesABase(t *testing.T) {
	testkit.CITier(t)
	for name, lost := range map[string]func(*faultyBucket) []string{
		"everything":       func(b *faultyBucket) []string { return b.names("") },
		"the manifest":     func(b *faultyBucket) []string { return b.names("/bases/") },
		"a part":           func(b *faultyBucket) []string { return b.names("/parts/") },
		"the keyring":      func(b *faultyBucket) []string { return b.names("/keys/") },
		"a segment":        func(b *faultyBucket) []string { return b.names("/log/")[3:4] },
		"the last segment": func(b *faultyBucket) []string { return []string{slices.Max(b.names("/log/"))} },
	} {
		for _, when := range []string{"regularly", "on request", "at start"} {
			if name == "the last segment" && when == "at start" || name == "the keyring" && when == "at start" {
				continue // see TestArchiveReplacesObjectsLostWhileItWasDown
			}
			t.Run(name+"/"+when, testkit.Bubble(func(t *testing.T) {
				keys := cache.KeyFile(masterKeyFile(t))
				o, store := archiveOptions(t, keys)
				c := cachetest.Open(t, o)
				writeFor(t, c, 8*time.Second, 2*time.Second)
				if when == "at start" {
					check(c.Close())
				}
				for _, object := range lost(store) {
					check(store.Delete(t.Context(), object))
				}
				switch when {
				case "regularly":
					time.Sleep(25 * time.Second)
				case "on request":
					if s := archiveStatus(t, c); s.Damage == "" {
						t.Errorf("%+v", s)
					}
				case "at start":
					c = cachetest.Open(t, o)
				}
				time.Sleep(4 * time.Second)
				wantArchiveAlerts(t, c, "archive_damaged")
				wantRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{}, everyItem(t, c))
				must(c.Admin().ArchiveBase(t.Context()))
				time.Sleep(time.Minute)
				wantArchiveAlerts(t, c)
			}))
		}
	}
}

func TestArchiveReplacesObjectsLostWhileItWasDown(t *testing.T) {
	for _, dir := range []string{"log", "keys"} {
		t.Run(dir, testkit.Bubble(func(t *testing.T) {
			keys := cache.KeyFile(masterKeyFile(t))
			o, store := archiveOptions(t, keys)
			c := cachetest.Open(t, o)
			writeFor(t, c, 8*time.Second, 2*time.Second)
			check(c.Close())
			check(store.Delete(t.Context(), slices.Max(store.names("/"+dir+"/"))))
			wantArchived(t, cachetest.Open(t, o), store, keys)
		}))
	}
}

func TestArchiveFindsAnOlderHoleAtBoundedCost(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveFindsAnOlderHoleAtBoundedCost) {
		return
	}
	o, store := archiveOptions(t, nil)
	c := cachetest.Open(t, o)
	writeFor(t, c, 50*time.Minute, time.Minute)
	store.inject(func(_ context.Context, op, name string, do func() error) error {
		if op == "list" && (len(name) <= len("0a1b2c3d/") || strings.HasSuffix(name, "/log/")) {
			t.Errorf("a check lists all of %q", name)
		}
		return do()
	})
	time.Sleep(2 * time.Minute)
	store.inject(nil)
	check(store.Delete(t.Context(), store.names("/log/")[25]))
	time.Sleep(2 * time.Minute)
	wantArchiveAlerts(t, c, "archive_damaged")
	wantRestored(t, store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{}, everyItem(t, c))
}

func TestArchiveDoesNotRecreateAnUnmountedShare(t *testing.T) {
	if testkit.Simulate(t, TestArchiveDoesNotRecreateAnUnmountedShare) {
		return
	}
	o, _ := archiveOptions(t, nil)
	dir := filepath.Join(t.TempDir(), "share")
	o.Archive.Store = must(cache.DirStore(dir))
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	check(os.Rename(dir, dir+".away"))
	for range 2 {
		writeFor(t, c, 40*time.Second, 10*time.Second)
		wantArchiveAlerts(t, c, "archive_behind")
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("the directory was created again: %v", err)
		}
		check(c.Close())
		o.Archive.Store = must(cache.DirStore(dir))
		c = cachetest.Open(t, o)
	}
	check(os.Rename(dir+".away", dir))
	if l := wantArchived(t, c, o.Archive.Store, nil); l.Bases != 1 || len(l.Gaps) > 0 {
		t.Errorf("%+v", l)
	}
}

func TestArchiveNeverMixesACloneWithItsOriginal(t *testing.T) {
	for _, age := range []time.Duration{0, 3 * time.Second} {
		t.Run(fmt.Sprint("copied ", age, " earlier"), testkit.Bubble(func(t *testing.T) {
			o, store := archiveOptions(t, nil)
			original := cachetest.Open(t, o)
			awaitArchived(t, original)
			common, before := awaitArchived(t, original), everyItem(t, original)
			check(original.Close())
			copied := o
			copied.Dir = filepath.Join(t.TempDir(), "clone")
			check(os.CopyFS(copied.Dir, os.DirFS(o.Dir)))
			original = cachetest.Open(t, o)
			writeFor(t, original, age, time.Second)
			time.Sleep(1234 * time.Millisecond)
			clone := cachetest.Open(t, copied)
			for range 10 {
				writeFor(t, original, time.Second, 1500*time.Millisecond)
				writeFor(t, clone, time.Second, 1500*time.Millisecond)
			}
			wantArchiveAlerts(t, original, "archive_conflict")
			if _, err := cache.VerifyArchive(t.Context(), store, cache.ArchiveVerifyOptions{}); !errors.Is(err, cache.ErrCorrupt) {
				t.Errorf("verify: %v", err)
			}
			_, err := cache.RestoreArchive(t.Context(), store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{})
			branches := regexp.MustCompile(`\w+@\d+`).FindAllString(fmt.Sprint(err), -1)
			if !errors.Is(err, cache.ErrCorrupt) || len(branches) != 2 {
				t.Fatalf("restore: %v", err)
			}
			for i, c := range []*cache.Cache{clone, original} {
				wantRestored(t, store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{Lineage: branches[i]}, everyItem(t, c))
			}
			wantRestored(t, store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{ToVersion: common}, before)

			check(clone.Close())
			time.Sleep(time.Second)
			writeFor(t, original, 2*time.Second, time.Second)
			check(original.Close())
			original = cachetest.Open(t, o)
			time.Sleep(3 * time.Second)
			wantArchiveAlerts(t, original, "archive_conflict")
			must(original.Admin().ArchiveBase(t.Context()))
			time.Sleep(time.Minute)
			wantArchiveAlerts(t, original)
			wantArchived(t, original, store, nil)
		}))
	}
}

// The clone's empty segments cover a change that the original could not upload.
func TestArchiveDoesNotContinueTheLogOfAnIdleClone(t *testing.T) {
	if testkit.Simulate(t, TestArchiveDoesNotContinueTheLogOfAnIdleClone) {
		return
	}
	o, store := archiveOptions(t, nil)
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	check(c.Close())
	copied := o
	copied.Dir = filepath.Join(t.TempDir(), "clone")
	check(os.CopyFS(copied.Dir, os.DirFS(o.Dir)))
	store.fail("", errStoreAway)
	c = cachetest.Open(t, o)
	writeFor(t, c, 3*time.Second, time.Second)
	check(c.Close())
	store.inject(nil)
	clone := cachetest.Open(t, copied)
	time.Sleep(3 * time.Second)
	check(clone.Close())
	time.Sleep(time.Second)
	wantArchived(t, cachetest.Open(t, o), store, nil)
}

func TestArchiveTellsADrillFromProduction(t *testing.T) {
	if testkit.Simulate(t, TestArchiveTellsADrillFromProduction) {
		return
	}
	o, store := archiveOptions(t, cache.KeyFile(masterKeyFile(t)))
	o.NodeID = "production"
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	log := must(os.Create(filepath.Join(t.TempDir(), "log")))
	defer log.Close()
	o.Dir, o.NodeID, o.Observe.Logger = filepath.Join(t.TempDir(), "drill"), "drill", slog.New(slog.NewTextHandler(log, nil))
	id := must(cache.RestoreArchive(t.Context(), store, o, cache.ArchiveRestoreOptions{})).Lineage
	drill := cachetest.Open(t, o)
	writeFor(t, c, 4*time.Second, time.Second)
	time.Sleep(30 * time.Second)
	awaitArchived(t, drill)
	all := must(cache.InspectArchive(t.Context(), store))
	for i, want := range []string{"[production] 5 original data", "[drill] 1 restored from archive lineage " + id} {
		if got := fmt.Sprintln(all[i].Nodes, all[i].Keys, all[i].Origin); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	wantNotRestored(t, store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{}, cache.ErrInvalid, "nodes production; 5 keys", "nodes drill")
	if text := string(must(os.ReadFile(log.Name()))); !strings.Contains(text, "other_lineage="+id) {
		t.Errorf("no warning:\n%s", text)
	}
}

func TestUnarchivedChangesAndTheirLagOutlastRetentionAndRestarts(t *testing.T) {
	if testkit.Simulate(t, TestUnarchivedChangesAndTheirLagOutlastRetentionAndRestarts) {
		return
	}
	o, store := archiveOptions(t, nil)
	o.History.Retention = time.Minute
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	time.Sleep(20 * time.Second)
	began := time.Now()
	for _, failing := range []string{"put", ""} {
		store.fail(failing, errStoreAway)
		writeFor(t, c, 4*time.Minute, 20*time.Second)
		check(c.Close())
		time.Sleep(5 * time.Minute)
		c = cachetest.Open(t, o)
		time.Sleep(4 * time.Second)
		wantArchiveAlerts(t, c, "archive_behind")
		if s := archiveStatus(t, c); (s.Lag - time.Since(began)).Abs() > 2*time.Second {
			t.Errorf("after %v: %+v", time.Since(began), s)
		}
	}
	store.inject(nil)
	if l := wantArchived(t, c, store, nil); l.Bases != 1 || len(l.Gaps) > 0 {
		t.Errorf("%+v", l)
	}

	// Archived changes expire as usual.
	var cursor string
	for e, err := range c.Watch(t.Context(), cache.All()) {
		check(err)
		cursor = e.Cursor()
		break
	}
	writeFor(t, c, 2*time.Minute, 20*time.Second)
	for _, err := range c.Watch(t.Context(), cache.All(), cache.From(cursor)) {
		if !errors.Is(err, cache.ErrTooOld) {
			t.Errorf("an old cursor: %v", err)
		}
		break
	}
}

func TestArchiveHandsOverWhenOneNodeLosesTheStore(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveHandsOverWhenOneNodeLosesTheStore) {
		return
	}
	c := openArchivingCluster(t)
	stop := c.pay(c.nodes[0])
	for _, fault := range []string{"refused", "hanging", "read-only", "idle"} {
		old := c.archiver()
		switch fault {
		case "hanging":
			c.stores[old].inject(func(ctx context.Context, _, _ string, _ func() error) error { <-ctx.Done(); return ctx.Err() })
		case "read-only":
			c.stores[old].fail("put", fs.ErrPermission)
			c.stores[(old+1)%3].fail("put", fs.ErrPermission)
		case "idle":
			stop()
			time.Sleep(2 * time.Second)
			fallthrough
		default:
			c.stores[old].fail("", errStoreAway)
		}
		time.Sleep(40 * time.Second)
		if s := archiveStatus(t, c.nodes[old]); c.archiver() == old || s.Node == "" || s.LastError != "" || s.Lag > 3*time.Second {
			t.Fatalf("%s: %+v", fault, s)
		}
		for _, store := range c.stores {
			store.inject(nil)
		}
		time.Sleep(70 * time.Second)
	}
	last := c.archiver()
	other := c.nodes[(last+1)%3]
	check(c.nodes[last].Close())
	asked := time.Now()
	if s := must(other.Admin().ArchiveBase(t.Context())); s.LastBase.Before(asked) || time.Since(asked) > 40*time.Second {
		t.Errorf("%v after the archiving node has stopped: %+v", time.Since(asked), s)
	}
	if l := wantArchived(t, other, c.bucket, c.keys[0]); len(l.Intervals) != 1 {
		t.Errorf("%+v", l)
	}
	must(cache.VerifyArchive(t.Context(), c.bucket, cache.ArchiveVerifyOptions{Keys: c.keys[0]}))
	wantArchiveAlerts(t, other)
}

func TestKeylessLeaderUploadsNoPlaintext(t *testing.T) {
	testkit.CITier(t)
	for _, archivedAlone := range []bool{false, true} {
		t.Run(fmt.Sprint("archived alone: ", archivedAlone), testkit.Bubble(func(t *testing.T) {
			net, store, keys := cachetest.NewNetwork(t), newFaultyBucket(t, newBucket()), cache.KeyFile(masterKeyFile(t))
			if !archivedAlone {
				store.fail("", errStoreAway)
			}
			var nodes []*cache.Cache
			for i, k := range []cache.KeyProvider{nil, keys, keys} {
				o := restoreOptions(t, k)
				o.Shards, o.Archive.Store, o.Cluster = 3, store, cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}
				if i > 0 {
					o.Cluster.Peers = []string{cachetest.AddrOf(t, nodes[0])}
				}
				nodes = append(nodes, openOn(t, net, o))
				time.Sleep(2 * time.Second)
			}
			store.inject(nil)
			writeFor(t, nodes[0], 40*time.Second, 5*time.Second)
			wantRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{}, everyItem(t, nodes[0]))
			for name, data := range store.clone().objects {
				if strings.Contains(string(data), "secret") {
					t.Errorf("%s is not encrypted", name)
				}
			}
		}))
	}
}

func TestArchiveBaseReportsWhyItFails(t *testing.T) {
	if testkit.Simulate(t, TestArchiveBaseReportsWhyItFails) {
		return
	}
	if _, err := cachetest.Open(t, cache.Options{}).Admin().ArchiveBase(t.Context()); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("without an archive: %v", err)
	}
	o, store := archiveOptions(t, nil)
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	must(c.Admin().ArchiveBase(t.Context()))
	time.Sleep(5 * time.Second)
	if bases := store.names("/bases/"); len(bases) != 2 {
		t.Errorf("bases %q", bases)
	}
	store.fail("put", errStoreAway)
	if _, err := c.Admin().ArchiveBase(t.Context()); !errors.Is(err, cache.ErrUnavailable) || !strings.Contains(err.Error(), errStoreAway.Error()) {
		t.Errorf("without the store: %v", err)
	}
}

func TestBackupReportsItsSizeOnDisk(t *testing.T) {
	c, dir := cachetest.Open(t, restoreOptions(t, cache.KeyFile(masterKeyFile(t)))), filepath.Join(t.TempDir(), "backup")
	var reported, size int64
	for p, err := range c.Admin().Backup(t.Context(), dir) {
		check(err)
		reported = p.DoneBytes
	}
	for _, file := range must(os.ReadDir(dir)) {
		size += must(file.Info()).Size()
	}
	if reported != size {
		t.Errorf("%d bytes are reported, and the files have %d", reported, size)
	}
}

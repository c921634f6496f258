package api_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// storeFault decides the fate of one call of a store: "put", "list" or "delete". do performs the call.
type storeFault func(ctx context.Context, op, name string, do func() error) error

// faultyBucket is a bucket with faults. It fails the test if an object is overwritten with other contents.
type faultyBucket struct {
	*bucket
	t     *testing.T
	fault atomic.Pointer[storeFault]
	puts  atomic.Int64
}

func newFaultyBucket(t *testing.T, b *bucket) *faultyBucket { return &faultyBucket{bucket: b, t: t} }

func (b *faultyBucket) inject(f storeFault) { b.fault.Store(&f) }

// fail fails the calls whose operation and name, joined by a space, contain text.
func (b *faultyBucket) fail(text string, err error) {
	b.inject(func(_ context.Context, op, name string, do func() error) error {
		if strings.Contains(op+" "+name, text) {
			return err
		}
		return do()
	})
}

func (b *faultyBucket) call(ctx context.Context, op, name string, do func() error) error {
	if f := b.fault.Load(); f != nil && *f != nil {
		return (*f)(ctx, op, name, do)
	}
	return do()
}

func (b *faultyBucket) Put(ctx context.Context, name string, data []byte) error {
	b.puts.Add(1)
	return b.call(ctx, "put", name, func() error {
		if old, err := b.Get(ctx, name); err == nil && !bytes.Equal(old, data) {
			b.t.Errorf("%s is overwritten", name)
		}
		return b.bucket.Put(ctx, name, data)
	})
}

func (b *faultyBucket) Delete(ctx context.Context, name string) error {
	return b.call(ctx, "delete", name, func() error { return b.bucket.Delete(ctx, name) })
}

func (b *faultyBucket) List(ctx context.Context, prefix string) iter.Seq2[cache.ObjectInfo, error] {
	if err := b.call(ctx, "list", prefix, func() error { return nil }); err != nil {
		return func(yield func(cache.ObjectInfo, error) bool) { yield(cache.ObjectInfo{}, err) }
	}
	return b.bucket.List(ctx, prefix)
}

var errStoreAway = errors.New("connection refused")

func archiveOptions(t *testing.T, keys cache.KeyProvider) (cache.Options, *faultyBucket) {
	o, store := restoreOptions(t, keys), newFaultyBucket(t, newBucket())
	o.Shards, o.Archive.Store = 4, store
	return o, store
}

func archiveStatus(t *testing.T, c *cache.Cache) cache.ArchiveStatus {
	return must(c.Admin().ArchiveStatus(testkit.Context(t)))
}

// awaitArchived writes a key, and waits until the archive can restore it.
func awaitArchived(t *testing.T, c *cache.Cache) cache.Version {
	t.Helper()
	v := must(c.Put(testkit.Context(t), cache.K("marker", ""), nil))
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		s := archiveStatus(t, c)
		if s.Version >= v && !s.LastBase.IsZero() {
			return v
		}
		if time.Since(began) > 10*time.Minute {
			t.Fatalf("version %d is not archived: %+v", v, s)
		}
	}
}

// wantArchived compares the latest point of the cache's lineage with the cache.
func wantArchived(t *testing.T, c *cache.Cache, store cache.ObjectStore, keys cache.KeyProvider) cache.ArchiveLineage {
	t.Helper()
	awaitArchived(t, c)
	id := archiveStatus(t, c).Lineage
	wantRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{Lineage: id}, everyItem(t, c))
	all := must(cache.InspectArchive(testkit.Context(t), store))
	l := all[slices.IndexFunc(all, func(l cache.ArchiveLineage) bool { return l.ID == id })]
	if len(l.Missing) > 0 {
		t.Errorf("missing objects: %+v", l)
	}
	return l
}

func wantArchiveAlerts(t *testing.T, c *cache.Cache, want ...string) {
	t.Helper()
	var got []string
	for _, a := range must(c.Admin().Alerts(testkit.Context(t))) {
		if a.Active && strings.HasPrefix(a.Name, "archive_") {
			got = append(got, a.Name)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("alerts %q, want %q; status %+v", got, want, archiveStatus(t, c))
	}
}

// writeFor writes a new key at each interval.
func writeFor(t *testing.T, c *cache.Cache, total, interval time.Duration) {
	for began := time.Now(); time.Since(began) < total; time.Sleep(interval) {
		must(c.Put(testkit.Context(t), cache.K(fmt.Sprint("key ", time.Now().UnixMilli()), ""), []byte("a secret value")))
	}
}

func TestArchiveUploadsOftenWhenBusyAndRarelyWhenIdle(t *testing.T) {
	if testkit.Simulate(t, TestArchiveUploadsOftenWhenBusyAndRarelyWhenIdle) {
		return
	}
	o, store := archiveOptions(t, nil)
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	before := store.puts.Load()
	for range 100 {
		writeFor(t, c, 100*time.Millisecond, 100*time.Millisecond)
		if s := archiveStatus(t, c); s.Lag > time.Second || time.Since(s.Time) > 1200*time.Millisecond {
			t.Fatalf("busy: %+v", s)
		}
	}
	if n := store.puts.Load() - before; n > 11 {
		t.Errorf("%d uploads in 10 busy seconds", n)
	}
	time.Sleep(2 * time.Second)
	before = store.puts.Load()
	time.Sleep(10 * time.Minute)
	if n, s := store.puts.Load()-before, archiveStatus(t, c); n > 10 || s.Lag != 0 || time.Since(s.Time) > 70*time.Second {
		t.Errorf("%d uploads in 10 idle minutes: %+v", n, s)
	}
	v := must(c.Put(t.Context(), cache.K("first", ""), nil))
	if time.Sleep(100 * time.Millisecond); archiveStatus(t, c).Version < v {
		t.Error("the first write after an idle time waits")
	}
	wantArchiveAlerts(t, c)
}

func TestArchiveHasTheLastWritesAfterCloseAndContinues(t *testing.T) {
	if testkit.Simulate(t, TestArchiveHasTheLastWritesAfterCloseAndContinues) {
		return
	}
	o, _ := archiveOptions(t, nil)
	o.Archive.Store = must(cache.DirStore(t.TempDir()))
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	must(c.Put(t.Context(), cache.K("last", ""), nil))
	items := everyItem(t, c)
	check(c.Close())
	wantRestored(t, o.Archive.Store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{}, items)
	time.Sleep(50 * time.Minute) // so that the newest segment is in an old directory
	c = cachetest.Open(t, o)
	if l := wantArchived(t, c, o.Archive.Store, nil); l.Bases != 1 || len(l.Gaps) > 0 {
		t.Errorf("after a restart: %+v", l)
	}
}

func TestArchiveSurvivesLostResponsesAndThrottling(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveSurvivesLostResponsesAndThrottling) {
		return
	}
	keys := cache.KeyFile(masterKeyFile(t))
	o, store := archiveOptions(t, keys)
	o.Archive.BaseEvery = time.Minute
	var mu sync.Mutex
	rng := testkit.Rand(t)
	store.inject(func(_ context.Context, _, _ string, do func() error) error {
		mu.Lock()
		fate := rng.IntN(10)
		mu.Unlock()
		switch {
		case fate < 3:
			return do()
		case fate < 6:
			return errors.Join(do(), errors.New("connection reset"))
		case fate == 6:
			panic("a bug in the store")
		}
		return errors.New("503 SlowDown")
	})
	c := cachetest.Open(t, o)
	writeFor(t, c, 5*time.Minute, time.Second)
	if l := wantArchived(t, c, store.bucket, keys); len(l.Intervals) != 1 || l.Bases < 2 || !l.Encrypted {
		t.Errorf("%+v", l)
	}
	for name, data := range store.clone().objects {
		if bytes.Contains(data, []byte("secret")) {
			t.Errorf("%s is not encrypted", name)
		}
	}
}

func TestArchiveAlertsBeforeAGapAndRecovers(t *testing.T) {
	testkit.CITier(t)
	for name, fault := range map[string]storeFault{
		"refused": func(context.Context, string, string, func() error) error { return errStoreAway },
		"hanging": func(ctx context.Context, _, _ string, _ func() error) error { <-ctx.Done(); return ctx.Err() },
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			o, store := archiveOptions(t, nil)
			o.History.MaxBytes = smallHistory
			c := cachetest.Open(t, o)
			awaitArchived(t, c)
			store.inject(fault)
			writeFor(t, c, 40*time.Second, time.Second)
			wantArchiveAlerts(t, c, "archive_behind")
			if s := archiveStatus(t, c); s.LastError == "" {
				t.Errorf("the status has no reason: %+v", s)
			}
			store.inject(nil)
			if l := wantArchived(t, c, store, nil); len(l.Gaps) > 0 || l.Bases != 1 {
				t.Errorf("after a short outage: %+v", l)
			}
			time.Sleep(3 * time.Second)
			wantArchiveAlerts(t, c)

			store.inject(fault)
			overflowHistory(t, c)
			writeFor(t, c, 15*time.Minute, 10*time.Second)
			if s := archiveStatus(t, c); s.Lag < 14*time.Minute || s.LastError == "" {
				t.Errorf("during a long outage: %+v", s)
			}
			store.inject(nil)
			l := wantArchived(t, c, store, nil)
			if s := archiveStatus(t, c); len(l.Gaps) != 1 || len(l.Intervals) != 2 || s.LastGap == nil || s.LastGap.To != l.Gaps[0].To || s.LastError != "" {
				t.Errorf("after a long outage: %+v, %+v", l, s)
			}
			time.Sleep(3 * time.Second)
			wantArchiveAlerts(t, c, "archive_gap")
			time.Sleep(61 * time.Minute)
			wantArchiveAlerts(t, c)
		}))
	}
}

func TestArchiveAlertsWithoutABase(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveAlertsWithoutABase) {
		return
	}
	o, store := archiveOptions(t, nil)
	store.fail("/bases/0", errStoreAway)
	c := cachetest.Open(t, o)
	writeFor(t, c, 12*time.Minute, 10*time.Second)
	wantArchiveAlerts(t, c, "archive_behind")
	store.inject(nil)
	wantArchived(t, c, store, nil)
	if time.Sleep(2 * time.Second); len(store.names("/parts/")) > 2 {
		t.Errorf("the parts of abandoned bases remain: %q", store.names("/parts/"))
	}
	wantArchiveAlerts(t, c)
}

func TestArchiveWithRejectedCredentials(t *testing.T) {
	if testkit.Simulate(t, TestArchiveWithRejectedCredentials) {
		return
	}
	o, store := archiveOptions(t, nil)
	store.fail("", fs.ErrPermission)
	if _, err := cache.Open(o); !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), "check the credentials") {
		t.Fatalf("first start: %v", err)
	}
	store.fail("", errStoreAway)
	check(cachetest.Open(t, o).Close())
	store.fail("", fs.ErrPermission)
	c := cachetest.Open(t, o) // a node with data must start
	writeFor(t, c, 2*time.Second, time.Second)
	wantArchiveAlerts(t, c, "archive_behind")
	if s := archiveStatus(t, c); !strings.Contains(s.LastError, "check the credentials") {
		t.Errorf("%+v", s)
	}
	store.inject(nil)
	wantArchived(t, c, store, nil)
}

func TestArchiveOptionsAreChecked(t *testing.T) {
	for want, change := range map[string]func(*cache.Options){
		"inside the data directory": func(o *cache.Options) { o.Archive.Store = must(cache.DirStore(filepath.Join(o.Dir, "archive"))) },
		"requires the history":      func(o *cache.Options) { o.History.MaxBytes = -1 },
		"Archive.Interval":          func(o *cache.Options) { o.Archive.Interval, o.History.Retention = time.Minute, time.Minute },
		"Archive.Retention":         func(o *cache.Options) { o.Archive.Retention = -time.Hour },
	} {
		o, _ := archiveOptions(t, nil)
		change(&o)
		if _, err := cache.Open(o); !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	if s := archiveStatus(t, cachetest.Open(t, cache.Options{})); s != (cache.ArchiveStatus{}) {
		t.Errorf("without an archive: %+v", s)
	}
}

func TestArchivePruningAlertClearsAfterAShortOutage(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchivePruningAlertClearsAfterAShortOutage) {
		return
	}
	o, store := archiveOptions(t, nil)
	o.Archive.Retention = time.Minute
	c := cachetest.Open(t, o)
	store.fail("delete", fs.ErrPermission)
	for range 2 { // the second base makes the first one obsolete
		writeFor(t, c, 3*time.Minute, 30*time.Second)
		must(c.Admin().ArchiveBase(t.Context()))
	}
	time.Sleep(10 * time.Second)
	wantArchiveAlerts(t, c, "archive_pruning")
	store.inject(nil)
	time.Sleep(10 * time.Minute)
	wantArchiveAlerts(t, c)
}

func TestArchivePruningKeepsTheRetentionAndOtherLineages(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchivePruningKeepsTheRetentionAndOtherLineages) {
		return
	}
	keys := cache.KeyFile(masterKeyFile(t))
	o, store := archiveOptions(t, keys)
	o.Archive.BaseEvery, o.Archive.Retention = 4*time.Minute, 5*time.Minute
	first := cachetest.Open(t, o)
	awaitArchived(t, first)
	check(first.Close())
	foreign := store.clone().objects
	o.Dir = filepath.Join(t.TempDir(), "restored")
	must(cache.RestoreArchive(t.Context(), store, o, cache.ArchiveRestoreOptions{}))

	c := cachetest.Open(t, o)
	store.fail("delete", fs.ErrPermission)
	writeFor(t, c, 20*time.Minute, 30*time.Second)
	wantArchiveAlerts(t, c, "archive_pruning")
	if l, s := wantArchived(t, c, store, keys), archiveStatus(t, c); l.Bases < 5 || s.PruneError == "" || s.LastError != "" {
		t.Errorf("while deletes are forbidden: %+v, %+v", l, s)
	}
	store.inject(nil)
	check(drain(c.Admin().RotateKeys(t.Context())))
	id, states := archiveStatus(t, c).Lineage, map[time.Time][]cache.Item{}
	for range 20 {
		writeFor(t, c, time.Minute, 20*time.Second)
		states[time.Now().Add(-time.Second)] = everyItem(t, c)
	}
	l := wantArchived(t, c, store, keys)
	if age := time.Since(l.Intervals[0].FromTime); l.Bases > 5 || age < 10*time.Minute || age > 19*time.Minute || len(store.names(id+"/keys/")) != 1 ||
		len(store.names(id+"/parts/")) != l.Bases || l.Segments > 60 {
		t.Errorf("after pruning: %+v, %q", l, store.names(id+"/keys/"))
	}
	oldest := slices.SortedFunc(maps.Keys(states), time.Time.Compare)[20-6]
	wantRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{Lineage: id, ToTime: oldest}, states[oldest])
	wantArchiveAlerts(t, c)
	for name, data := range foreign {
		if now, err := store.Get(t.Context(), name); err != nil || !bytes.Equal(now, data) || strings.HasPrefix(name, id) {
			t.Errorf("%s of the first lineage: %v", name, err)
		}
	}
}

func TestArchiveTakesANewBaseWhenItCannotContinue(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, o *cache.Options, store *faultyBucket, older string) (gaps int){
		"the directory is an older copy": func(_ *testing.T, o *cache.Options, _ *faultyBucket, older string) int {
			o.Dir = older
			return 1
		},
		"the newest segment is corrupt": func(t *testing.T, _ *cache.Options, store *faultyBucket, _ string) int {
			check(store.bucket.Put(t.Context(), slices.Max(store.names("/log/")), []byte("damaged")))
			return 1
		},
		"encryption is turned on": func(t *testing.T, o *cache.Options, _ *faultyBucket, _ string) int {
			o.Security.Encryption.Keys = cache.KeyFile(masterKeyFile(t))
			return 0
		},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			o, store := archiveOptions(t, nil)
			older := filepath.Join(t.TempDir(), "older")
			for i := range 2 {
				c := cachetest.Open(t, o)
				writeFor(t, c, 3*time.Second, time.Second)
				if check(c.Close()); i == 0 {
					check(os.CopyFS(older, os.DirFS(o.Dir)))
				}
			}
			gaps := change(t, &o, store, older)
			time.Sleep(time.Second)
			c := cachetest.Open(t, o)
			time.Sleep(3 * time.Second)
			if l := wantArchived(t, c, store, o.Security.Encryption.Keys); l.Bases != 2 || len(l.Gaps) != gaps {
				t.Errorf("%+v", l)
			}
		}))
	}
}

// Objects stay small however much there is to upload, and no transaction is split.
func TestArchiveCutsLargeUploads(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveCutsLargeUploads) {
		return
	}
	o, store := archiveOptions(t, nil)
	o.Archive.BaseEvery = time.Minute
	c, rng := cachetest.Open(t, o), testkit.Rand(t)
	awaitArchived(t, c)
	store.fail("", errStoreAway)
	for i := range 20 {
		value := testkit.Bytes(rng, 300<<10)
		must(c.MultiPut(t.Context(), []cache.Op{
			cache.PutOp(cache.K(fmt.Sprint("a", i), ""), value), cache.PutOp(cache.K(fmt.Sprint("b", i), ""), testkit.Bytes(rng, 400<<10)),
		}))
	}
	store.inject(nil)
	wantArchived(t, c, store, nil)
	time.Sleep(70 * time.Second)
	wantArchived(t, c, store, nil)
	large := 0
	for name, data := range store.clone().objects {
		if len(data) > 5<<20 {
			t.Errorf("%s has %d bytes", name, len(data))
		}
		if len(data) >= 4<<20 {
			large++
		}
	}
	if large < 5 {
		t.Errorf("only %d full objects", large)
	}
}

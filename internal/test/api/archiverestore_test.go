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

// bucket is an object store in memory.
type bucket struct {
	down      atomic.Bool       // uploads fail
	beforeGet func(name string) // may be nil

	mu      sync.Mutex
	objects map[string][]byte
}

func newBucket() *bucket { return &bucket{objects: map[string][]byte{}} }

func (b *bucket) Put(_ context.Context, name string, data []byte) error {
	if b.down.Load() {
		return errors.New("connection refused")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects[name] = bytes.Clone(data)
	return nil
}

func (b *bucket) Get(_ context.Context, name string) ([]byte, error) {
	if b.beforeGet != nil {
		b.beforeGet(name)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if data, found := b.objects[name]; found {
		return bytes.Clone(data), nil
	}
	return nil, fs.ErrNotExist
}

func (b *bucket) List(_ context.Context, prefix string) iter.Seq2[cache.ObjectInfo, error] {
	return func(yield func(cache.ObjectInfo, error) bool) {
		objects := b.clone().objects
		for _, name := range slices.Sorted(maps.Keys(objects)) {
			if strings.HasPrefix(name, prefix) && !yield(cache.ObjectInfo{Name: name, Bytes: int64(len(objects[name]))}, nil) {
				return
			}
		}
	}
}

func (b *bucket) Delete(_ context.Context, name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.objects, name)
	return nil
}

func (b *bucket) clone() *bucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &bucket{objects: maps.Clone(b.objects)}
}

// names returns the names that contain part, in order.
func (b *bucket) names(part string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.clone().objects)), func(name string) bool { return !strings.Contains(name, part) })
}

// restoreOptions returns the options of a small node in a directory that does not exist yet.
func restoreOptions(t testing.TB, keys cache.KeyProvider) cache.Options {
	o := cache.Options{
		Dir:     filepath.Join(t.TempDir(), "data"),
		Storage: cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20, DiskReserveBytes: -1},
	}
	o.Security.Encryption.Keys = keys
	return o
}

func masterKeyFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "master.key")
	if err := cache.NewKeyFile(path); err != nil {
		t.Fatal(err)
	}
	return path
}

// archivedNode is a standalone node with an archive.
type archivedNode struct {
	*cache.Cache
	t     *testing.T
	store *bucket
}

// openArchivedNode returns once the first base is in the store. opts.Archive.Store may be nil.
func openArchivedNode(t *testing.T, opts cache.Options) *archivedNode {
	t.Helper()
	if opts.Shards = 4; opts.Archive.Store == nil {
		opts.Archive.Store = newBucket()
	}
	n := &archivedNode{Cache: cachetest.Open(t, opts), t: t, store: opts.Archive.Store.(*bucket)}
	time.Sleep(5 * time.Second)
	if len(n.store.names("/bases/")) == 0 {
		t.Fatal("no base after five seconds")
	}
	return n
}

// put writes a key, and waits until a segment has it.
func (n *archivedNode) put(primary, secondary, value string, opts ...cache.WriteOption) cache.Version {
	n.t.Helper()
	v, err := n.Put(testkit.Context(n.t), cache.K(primary, secondary), []byte(value), opts...)
	if err != nil {
		n.t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
	return v
}

func everyItem(t testing.TB, c *cache.Cache) (items []cache.Item) {
	t.Helper()
	for item, err := range c.RangeScan(testkit.Context(t), cache.All()) {
		if err != nil {
			t.Fatal(err)
		}
		items = append(items, item)
	}
	return items
}

// wantRestored restores, checks the directory, and compares the items that have not expired since.
func wantRestored(t *testing.T, store cache.ObjectStore, opts cache.Options, what cache.ArchiveRestoreOptions, want []cache.Item) (cache.ArchiveRestored, cache.CheckReport) {
	t.Helper()
	ctx := testkit.Context(t)
	result, err := cache.RestoreArchive(ctx, store, opts, what)
	if err != nil {
		t.Fatal(err)
	}
	report, err := cache.CheckWith(ctx, opts)
	if err != nil || len(report.Problems) > 0 {
		t.Fatalf("check: %v %v", report.Problems, err)
	}
	want = slices.DeleteFunc(slices.Clone(want), func(it cache.Item) bool { return !it.ExpiresAt.IsZero() && it.ExpiresAt.Before(time.Now()) })
	c := cachetest.Open(t, opts)
	defer c.Close()
	if diff := testkit.DiffItems(everyItem(t, c), want); diff != "" {
		t.Fatalf("%+v: %s", what, diff)
	}
	if v, err := c.Put(ctx, cache.K("later", ""), nil); err != nil || v <= result.Version {
		t.Errorf("a put after version %d got %d: %v", result.Version, v, err)
	}
	return result, report
}

// wantNotRestored wants a restore to fail with an error that contains all texts, and to leave no directory.
func wantNotRestored(t *testing.T, store cache.ObjectStore, opts cache.Options, what cache.ArchiveRestoreOptions, kind error, texts ...string) {
	t.Helper()
	_, err := cache.RestoreArchive(testkit.Context(t), store, opts, what)
	if !errors.Is(err, kind) {
		t.Fatalf("%+v: error %v, want %v", what, err, kind)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("the error lacks %q: %v", text, err)
		}
	}
	if _, err := os.Stat(opts.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a failed restore left its directory: %v", err)
	}
}

func intervalsOf(t *testing.T, store cache.ObjectStore) []cache.ArchiveInterval {
	t.Helper()
	all, err := cache.InspectArchive(testkit.Context(t), store)
	if err != nil || len(all) != 1 || len(all[0].Intervals) == 0 {
		t.Fatalf("lineages %+v: %v", all, err)
	}
	return all[0].Intervals
}

func TestRestoreArchiveAroundDeletionsAndExpiries(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreArchiveAroundDeletionsAndExpiries) {
		return
	}
	ctx, opts := testkit.Context(t), restoreOptions(t, nil)
	opts.Archive.BaseEvery = 10 * time.Minute
	n := openArchivedNode(t, opts)
	for i := range 6 {
		n.put(fmt.Sprint("account/", i%3), fmt.Sprint(i), "in the base")
	}
	n.put("session", "short", "x", cache.TTL(12*time.Minute))
	n.put("session", "renewed", "x", cache.TTL(12*time.Minute))
	time.Sleep(11 * time.Minute)

	states := map[cache.Version][]cache.Item{}
	mark := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
		states[n.put("step", "", "x")] = everyItem(t, n.Cache)
	}
	_, err := n.Touch(ctx, cache.K("session", "renewed"), cache.TTL(time.Hour))
	mark(err)
	_, _, err = n.Add(ctx, cache.K("counter", ""), 7)
	mark(err)
	time.Sleep(2 * time.Minute)
	mark(nil) // one session has expired
	mark(n.DeleteRange(ctx, cache.Primary("account/1"), cache.WithRequestID(cache.NewRequestID())))
	n.put("account/1", "1", "written again")
	mark(nil)
	mark(n.DeleteRange(ctx, cache.PrimaryPrefix("account/")))

	for v, want := range states {
		result, report := wantRestored(t, n.store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{ToVersion: v}, want)
		if result.Version != v || result.Base != n.store.names("/bases/")[1] {
			t.Errorf("version %d: %+v", v, result)
		}
		if report.Records != int64(len(want)) || report.Expiries != int64(countExpiring(want)) {
			t.Errorf("version %d: %+v, want %d records of which %d expire", v, report, len(want), countExpiring(want))
		}
	}
	first := slices.Min(slices.Collect(maps.Keys(states)))
	wantRestored(t, n.store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{ToTime: first.Time().In(time.FixedZone("", 7200))}, states[first])
	resharded := restoreOptions(t, nil)
	resharded.Shards = 7
	wantRestored(t, n.store, resharded, cache.ArchiveRestoreOptions{ToVersion: first}, states[first])
	wantRestored(t, n.store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{}, everyItem(t, n.Cache))
}

func countExpiring(items []cache.Item) (n int) {
	for _, item := range items {
		if !item.ExpiresAt.IsZero() {
			n++
		}
	}
	return n
}

func TestRestoreArchiveKeepsTheRequestIDsOfBaseAndLog(t *testing.T) {
	if testkit.Simulate(t, TestRestoreArchiveKeepsTheRequestIDsOfBaseAndLog) {
		return
	}
	ctx, opts := testkit.Context(t), restoreOptions(t, nil)
	opts.Archive.BaseEvery = 2 * time.Minute
	n, early, late := openArchivedNode(t, opts), cache.NewRequestID(), cache.NewRequestID()
	inBase := n.put("early", "", "x", cache.WithRequestID(early))
	if err := n.Admin().PutRole(ctx, cache.Role{Name: "teller"}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Minute)
	inLog := n.put("late", "", "x", cache.WithRequestID(late))

	opts = restoreOptions(t, nil)
	if _, err := cache.RestoreArchive(ctx, n.store, opts, cache.ArchiveRestoreOptions{Roles: true}); err != nil {
		t.Fatal(err)
	}
	c := cachetest.Open(t, opts)
	if v, err := c.Put(ctx, cache.K("early", ""), []byte("x"), cache.WithRequestID(early)); err != nil || v != inBase {
		t.Errorf("a retry from before the base got version %d, want %d: %v", v, inBase, err)
	}
	if v, err := c.Put(ctx, cache.K("late", ""), []byte("x"), cache.WithRequestID(late)); err != nil || v != inLog {
		t.Errorf("a retry from after the base got version %d, want %d: %v", v, inLog, err)
	}
	roles, err := c.Admin().Roles(ctx)
	if err != nil || !slices.ContainsFunc(roles, func(r cache.Role) bool { return r.Name == "teller" }) {
		t.Errorf("roles %v: %v", roles, err)
	}
}

func TestRestoreArchiveRefusesTargetsThatItLacks(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreArchiveRefusesTargetsThatItLacks) {
		return
	}
	opts := restoreOptions(t, nil)
	opts.History.MaxBytes = smallHistory
	n := openArchivedNode(t, opts)
	n.put("before", "", "x")
	before := everyItem(t, n.Cache)
	n.store.down.Store(true)
	overflowHistory(t, n.Cache)
	var lost cache.Version
	for i := range 100 {
		lost = n.put("during", fmt.Sprint(i%2), "x")
	}
	n.store.down.Store(false)
	time.Sleep(3 * time.Minute)
	n.put("after", "", "x")
	in := intervalsOf(t, n.store)
	if len(in) != 2 {
		t.Fatalf("intervals %+v, want two", in)
	}
	refused := func(what cache.ArchiveRestoreOptions, texts ...string) {
		t.Helper()
		wantNotRestored(t, n.store, restoreOptions(t, nil), what, cache.ErrInvalid, texts...)
	}
	stamp := func(v cache.Version) string { return v.Time().Format(time.RFC3339Nano) }
	refused(cache.ArchiveRestoreOptions{ToVersion: in[0].From - 1}, "before the oldest base", stamp(in[0].From))
	refused(cache.ArchiveRestoreOptions{ToTime: time.Unix(-5, 0)}, "before the oldest base")
	for _, v := range []cache.Version{in[0].To + 1, (in[0].To + lost) / 2, in[1].From - 1} {
		refused(cache.ArchiveRestoreOptions{ToVersion: v}, "gap", stamp(in[0].To), stamp(in[1].From))
	}
	refused(cache.ArchiveRestoreOptions{ToTime: time.Now().Add(time.Hour)}, "after the end", stamp(in[1].To))
	refused(cache.ArchiveRestoreOptions{ToTime: time.Now(), ToVersion: lost}, "one target")
	refused(cache.ArchiveRestoreOptions{Lineage: "../other"}, "no lineage")
	wantNotRestored(t, newBucket(), restoreOptions(t, nil), cache.ArchiveRestoreOptions{}, cache.ErrInvalid, "no archive")

	wantRestored(t, n.store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{ToVersion: in[0].From}, nil)
	wantRestored(t, n.store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{ToVersion: before[0].Version}, before)
	wantRestored(t, n.store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{}, everyItem(t, n.Cache))
	if report, err := cache.VerifyArchive(testkit.Context(t), n.store, cache.ArchiveVerifyOptions{}); err != nil || report.Bases != 2 {
		t.Errorf("a gap is no fault of the archive: %+v: %v", report, err)
	}
}

func TestRestoreArchiveNamesBadObjects(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreArchiveNamesBadObjects) {
		return
	}
	for _, keys := range []cache.KeyProvider{nil, cache.KeyFile(masterKeyFile(t))} {
		n := openArchivedNode(t, restoreOptions(t, keys))
		for i := range 4 {
			n.put("key", fmt.Sprint(i), "x")
		}
		intact := n.store.clone()
		segments := intact.names("/log/")
		middle, last := segments[len(segments)-3], segments[len(segments)-1]
		fails := func(kind error, text string, damage func(objects map[string][]byte)) {
			t.Helper()
			store := intact.clone()
			damage(store.objects)
			wantNotRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{}, kind, text)
			if report, err := cache.VerifyArchive(testkit.Context(t), store, cache.ArchiveVerifyOptions{Keys: keys}); !strings.Contains(fmt.Sprint(err), text) {
				t.Errorf("verify does not name %s: %+v: %v", text, report, err)
			}
		}
		for _, name := range slices.Concat(intact.names("/bases/"), intact.names("/parts/"), intact.names("/keys/"), []string{middle, last}) {
			data := intact.objects[name]
			flipped := bytes.Clone(data)
			flipped[len(data)/2] ^= 1
			for _, bad := range [][]byte{flipped, data[:len(data)-1], {}, intact.objects[segments[len(segments)-2]]} {
				fails(cache.ErrCorrupt, name, func(objects map[string][]byte) { objects[name] = bad })
			}
		}
		remove := func(name string) func(map[string][]byte) {
			return func(objects map[string][]byte) { delete(objects, name) }
		}
		fails(cache.ErrCorrupt, intact.names("/parts/")[0], remove(intact.names("/parts/")[0]))
		fails(cache.ErrCorrupt, middle[strings.LastIndex(middle, "/")+1:strings.LastIndex(middle, "-")], remove(middle))
		fails(cache.ErrInvalid, "/bases/", remove(intact.names("/bases/")[0]))
		if keys != nil {
			fails(cache.ErrCorrupt, "keys/", remove(intact.names("/keys/")[0]))
		}

		store := intact.clone() // the last segment disappears after the listing
		store.beforeGet = func(string) { _ = store.Delete(t.Context(), last) }
		wantNotRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{}, cache.ErrCorrupt, last)
		// Otherwise only a target reveals its loss.
		wantNotRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{ToVersion: everyItem(t, n.Cache)[3].Version}, cache.ErrInvalid, "after the end")

		report, err := cache.VerifyArchive(testkit.Context(t), intact, cache.ArchiveVerifyOptions{Keys: keys})
		if err != nil || report.Lineages != 1 || report.Bases != 1 || report.Segments != len(segments) || report.Changes != 4 {
			t.Errorf("the intact archive: %+v: %v", report, err)
		}
	}
}

func TestRestoreArchiveCanBeCanceled(t *testing.T) {
	if testkit.Simulate(t, TestRestoreArchiveCanBeCanceled) {
		return
	}
	n := openArchivedNode(t, restoreOptions(t, nil))
	n.put("key", "", "x")
	for _, at := range []string{"/bases/", "/parts/", "/log/"} {
		ctx, cancel := context.WithCancel(testkit.Context(t))
		store, opts := n.store.clone(), restoreOptions(t, nil)
		store.beforeGet = func(name string) {
			if strings.Contains(name, at) {
				cancel()
			}
		}
		_, err := cache.RestoreArchive(ctx, store, opts, cache.ArchiveRestoreOptions{})
		if _, left := os.Stat(opts.Dir); !errors.Is(err, context.Canceled) || left == nil {
			t.Errorf("canceled at %s: error %v, directory left: %v", at, err, left == nil)
		}
		cancel()
	}
}

// A copy of the directory, taken between the base and the log, is what a crash would leave.
func TestInterruptedRestoreDoesNotOpen(t *testing.T) {
	if testkit.Simulate(t, TestInterruptedRestoreDoesNotOpen) {
		return
	}
	n := openArchivedNode(t, restoreOptions(t, nil))
	n.put("key", "", "x")
	opts, crashed, last := restoreOptions(t, nil), restoreOptions(t, nil), slices.Max(n.store.names("/log/"))
	wantRestored(t, hookedStore{n.store, func(name string) {
		if name != last {
			return
		}
		time.Sleep(time.Second) // until the store is quiet
		if err := os.CopyFS(crashed.Dir, os.DirFS(opts.Dir)); err != nil {
			t.Error(err)
		}
	}}, opts, cache.ArchiveRestoreOptions{}, everyItem(t, n.Cache))
	c, err := cache.Open(crashed)
	if err == nil {
		_ = c.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "restore") {
		t.Errorf("opening an interrupted restore: %v", err)
	}
}

func TestRestoreArchiveWhilePruning(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRestoreArchiveWhilePruning) {
		return
	}
	const retention = 10 * time.Minute
	opts := restoreOptions(t, nil)
	opts.Archive = cache.ArchiveOptions{BaseEvery: 3 * time.Minute, Retention: retention}
	n := openArchivedNode(t, opts)
	var written []cache.Item
	work := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(17 * time.Second) {
			key := cache.K("key", fmt.Sprintf("%04d", len(written)))
			written = append(written, cache.Item{Key: key, Value: []byte("x"), Version: n.put(key.Primary, key.Secondary, "x")})
		}
	}
	// slow returns the store for a restore during which the node works, and prunes, for a while.
	slow := func(d time.Duration) cache.ObjectStore {
		var begun atomic.Bool
		done := make(chan struct{})
		return hookedStore{n.store, func(name string) {
			if !strings.Contains(name, "/parts/") {
				return
			}
			if !begun.Swap(true) {
				work(d)
				close(done)
			}
			<-done
		}}
	}
	oldest := func() (cache.ArchiveRestoreOptions, []cache.Item) {
		at := time.Now().Add(-retention + time.Microsecond)
		return cache.ArchiveRestoreOptions{ToTime: at}, slices.DeleteFunc(slices.Clone(written), func(it cache.Item) bool { return it.Version.Time().After(at) })
	}
	work(3 * retention)
	if first := intervalsOf(t, n.store)[0].From; first < written[0].Version {
		t.Fatalf("nothing was pruned: the archive begins at %v", first.Time())
	}
	for range 4 { // at different phases of the schedule
		what, want := oldest()
		wantRestored(t, n.store, restoreOptions(t, nil), what, want)
		work(time.Minute)
	}

	what, want := oldest()
	first := intervalsOf(t, n.store)[0].From
	wantRestored(t, slow(retention-time.Minute), restoreOptions(t, nil), what, want)
	if intervalsOf(t, n.store)[0].From == first {
		t.Error("nothing was pruned during the restore")
	}
	what, _ = oldest()
	wantNotRestored(t, slow(2*retention), restoreOptions(t, nil), what, cache.ErrCorrupt, "/parts/", "pruned during the restore")
	if report, err := cache.VerifyArchive(testkit.Context(t), slow(retention), cache.ArchiveVerifyOptions{}); err != nil || report.Bases == 0 {
		t.Errorf("verify during pruning: %+v: %v", report, err)
	}
}

// hookedStore calls a function before each Get.
type hookedStore struct {
	cache.ObjectStore
	beforeGet func(name string)
}

func (s hookedStore) Get(ctx context.Context, name string) ([]byte, error) {
	s.beforeGet(name)
	return s.ObjectStore.Get(ctx, name)
}

// Anyone with write access to a bucket can create unencrypted objects, so a restore with a master key does not trust them.
func TestRestoreArchiveWithAKeyRefusesUnencryptedObjects(t *testing.T) {
	if testkit.Simulate(t, TestRestoreArchiveWithAKeyRefusesUnencryptedObjects) {
		return
	}
	opts := restoreOptions(t, nil)
	n := openArchivedNode(t, opts)
	plain := n.put("account", "1", "not encrypted")
	before := everyItem(t, n.Cache)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	keys := cache.KeyFile(masterKeyFile(t))
	opts.Security.Encryption.Keys, opts.Archive.Store = keys, n.store
	n = openArchivedNode(t, opts)
	n.put("account", "2", "encrypted")

	wantRestored(t, n.store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{}, everyItem(t, n.Cache))
	wantNotRestored(t, n.store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{ToVersion: plain}, cache.ErrInvalid, "/bases/", "is not encrypted")
	wantRestored(t, n.store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{ToVersion: plain, Unencrypted: true}, before)
}

func TestRestoreArchiveAfterKeyRotation(t *testing.T) {
	if testkit.Simulate(t, TestRestoreArchiveAfterKeyRotation) {
		return
	}
	old, current := masterKeyFile(t), masterKeyFile(t)
	opts := restoreOptions(t, cache.KeyFile(old))
	n := openArchivedNode(t, opts)
	early := n.put("secret", "1", "under the old key")
	before := everyItem(t, n.Cache)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	opts.Security.Encryption.Keys, opts.Archive.Store = cache.KeyFile(current, old), n.store
	n = openArchivedNode(t, opts)
	for _, err := range n.Admin().RotateKeys(testkit.Context(t)) {
		if err != nil {
			t.Fatal(err)
		}
	}
	n.put("secret", "2", "under the new key")

	wantRestored(t, n.store, restoreOptions(t, cache.KeyFile(current)), cache.ArchiveRestoreOptions{}, everyItem(t, n.Cache))
	wantRestored(t, n.store, restoreOptions(t, cache.KeyFile(current)), cache.ArchiveRestoreOptions{ToVersion: early}, before)
	for _, keys := range []cache.KeyProvider{nil, cache.KeyFile(masterKeyFile(t))} {
		wantNotRestored(t, n.store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{}, cache.ErrInvalid, "master key")
	}
}

func TestRestoreArchiveOfManySmallObjects(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestRestoreArchiveOfManySmallObjects) {
		return
	}
	const interval, latency = 100 * time.Millisecond, 30 * time.Millisecond
	objects, opts := testkit.Sized(50_000, 2000), restoreOptions(t, nil)
	opts.Archive.Interval = interval
	n := openArchivedNode(t, opts)
	for i := range objects {
		if _, err := n.Put(testkit.Context(t), cache.K(fmt.Sprint("key", i), ""), nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * interval)
	}
	began := time.Now()
	result, _ := wantRestored(t, hookedStore{n.store, func(string) { time.Sleep(latency) }}, restoreOptions(t, nil), cache.ArchiveRestoreOptions{}, everyItem(t, n.Cache))
	inParallel := time.Duration(result.Segments) * latency / time.Since(began) // in simulated time
	if result.Segments < objects || inParallel < 16 || inParallel > 32 {
		t.Errorf("%d segments were read, %d at a time", result.Segments, inParallel)
	}
}

func TestNewClusterFromArchive(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNewClusterFromArchive) {
		return
	}
	ctx, net, store, keys := testkit.Context(t), cachetest.NewNetwork(t), newBucket(), cache.KeyFile(masterKeyFile(t))
	three := func(first cache.Options) (nodes []*cache.Cache) {
		var peers []string
		for _, opts := range []cache.Options{first, restoreOptions(t, keys), restoreOptions(t, keys)} {
			opts.Shards, opts.Archive.Store = 6, store
			opts.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: peers}
			c, err := net.OpenWith(ctx, opts)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			nodes, peers = append(nodes, c), append(peers, cachetest.AddrOf(t, c))
		}
		time.Sleep(30 * time.Second)
		return nodes
	}
	lost := three(restoreOptions(t, keys))
	old := &archivedNode{Cache: lost[2], t: t}
	var good cache.Version
	for i := range 6 {
		good = old.put(fmt.Sprint("account/", i), "", "100", cache.TTL(time.Duration(1+i)*time.Hour))
	}
	want := everyItem(t, old.Cache)
	if err := old.DeleteRange(ctx, cache.All()); err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
	for _, c := range lost {
		_ = c.Close()
	}

	opts := restoreOptions(t, keys)
	first, err := cache.RestoreArchive(ctx, store, opts, cache.ArchiveRestoreOptions{ToTime: good.Time().Add(time.Second)})
	if err != nil {
		t.Fatal(err)
	}
	fresh := &archivedNode{Cache: three(opts)[2], t: t}
	if diff := testkit.DiffItems(everyItem(t, fresh.Cache), want); diff != "" {
		t.Fatal(diff)
	}
	fresh.put("account/0", "", "200", cache.IfVersion(want[0].Version))

	status, err := fresh.Admin().ArchiveStatus(ctx)
	if err != nil || status.Lineage == first.Lineage {
		t.Fatalf("status %+v: %v", status, err)
	}
	wantNotRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{}, cache.ErrInvalid, first.Lineage, status.Lineage)
	wantRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{Lineage: first.Lineage}, nil)
	wantRestored(t, store, restoreOptions(t, keys), cache.ArchiveRestoreOptions{Lineage: status.Lineage}, everyItem(t, fresh.Cache))
}

func TestParseRestoreTarget(t *testing.T) {
	noon := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"2026-12-01T12:00:00Z":        noon,
		"2026-12-01t12:00:00z":        noon,
		"2026-12-01 14:00:00+02:00\n": noon,
		"2026-12-01T12:00:00.000001Z": noon.Add(time.Microsecond),
	} {
		if at, v, err := cache.ParseRestoreTarget(text); err != nil || v != 0 || !at.Equal(want) {
			t.Errorf("%q: %v, %d, %v", text, at, v, err)
		}
	}
	if at, v, err := cache.ParseRestoreTarget("1796126400000001"); err != nil || v != 1796126400000001 || !at.IsZero() {
		t.Errorf("a version: %v, %d, %v", at, v, err)
	}
	for text, reason := range map[string]string{
		"2026-12-01T12:00:00": "no zone", "2026-12-01 12:00:00.5": "no zone", "0001-01-01T00:00:00Z": "after 1970",
		"": "RFC 3339", "0": "RFC 3339", "-1": "RFC 3339", "2026-12-01": "RFC 3339", "2026-12-01 12:00:00 CET": "RFC 3339", "1.796e15": "RFC 3339",
	} {
		if _, _, err := cache.ParseRestoreTarget(text); !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), reason) {
			t.Errorf("%q: error %v, want %q", text, err, reason)
		}
	}
}

// BenchmarkArchiveReplay archives the puts of 64 clients at full speed, and restores them. The last metric is how many times
// faster the replay is than writes at half of that speed. Run it with -benchtime 1000000x.
func BenchmarkArchiveReplay(b *testing.B) {
	for _, load := range []struct {
		keys int
		ttl  time.Duration
	}{{10_000, 0}, {1_000_000, 0}, {1_000_000, time.Hour}} {
		b.Run(fmt.Sprintf("keys=%d/ttl=%v", load.keys, load.ttl), func(b *testing.B) {
			store, err := cache.DirStore(b.TempDir())
			if err != nil {
				b.Fatal(err)
			}
			writing, writingCPU := writeArchive(b, store, load.keys, load.ttl)
			b.ResetTimer()
			cpu := testkit.CPUTime()
			result, err := cache.RestoreArchive(b.Context(), store, cache.Options{Dir: b.TempDir()}, cache.ArchiveRestoreOptions{})
			if err != nil {
				b.Fatal(err)
			}
			b.StopTimer()
			b.ReportMetric(float64(result.Changes)/b.Elapsed().Seconds(), "changes/s")
			b.ReportMetric(float64(b.N)/writing.Seconds(), "peak-puts/s")
			b.ReportMetric(float64(testkit.CPUTime()-cpu)/float64(b.N), "replay-cpu-ns/op")
			b.ReportMetric(float64(writingCPU)/float64(b.N), "put-cpu-ns/op")
			b.ReportMetric(2*writing.Seconds()/b.Elapsed().Seconds(), "x-half-load")
		})
	}
}

// writeArchive archives b.N puts of 256 random bytes, and returns the time and the CPU time that they took.
func writeArchive(b *testing.B, store cache.ObjectStore, keys int, ttl time.Duration) (took, cpu time.Duration) {
	c := cachetest.Open(b, cache.Options{Dir: b.TempDir(), Archive: cache.ArchiveOptions{Store: store}})
	defer c.Close()
	await := func(what string, reached func(cache.ArchiveStatus) bool) {
		testkit.Eventually(b, time.Minute, what, func() bool {
			status, err := c.Admin().ArchiveStatus(b.Context())
			return err == nil && reached(status)
		})
	}
	await("the first base", func(s cache.ArchiveStatus) bool { return !s.LastBase.IsZero() })
	var opts []cache.WriteOption
	if ttl > 0 {
		opts = append(opts, cache.TTL(ttl))
	}
	var puts atomic.Int64
	var clients sync.WaitGroup
	values := testkit.Bytes(testkit.NewRand(0), 16<<20)
	began, cpu := time.Now(), testkit.CPUTime()
	for i := range uint64(64) {
		clients.Go(func() {
			for rng := testkit.NewRand(i); puts.Add(1) <= int64(b.N); {
				if _, err := c.Put(b.Context(), cache.K(fmt.Sprint("key", rng.IntN(keys)), ""), values[rng.IntN(len(values)-256):][:256], opts...); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	clients.Wait()
	took, cpu = time.Since(began), testkit.CPUTime()-cpu
	last, err := c.Put(b.Context(), cache.K("last", ""), nil)
	if err != nil {
		b.Fatal(err)
	}
	await("the last put", func(s cache.ArchiveStatus) bool { return s.Version >= last })
	return took, cpu
}

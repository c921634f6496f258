// Package released opens the data directories and backups that released versions of the cache have written. testdata has a
// directory for each version, named after its commit or its data format. Add one when a format gets a new version, and never
// change the existing ones.
package released

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// write makes the archives of this version, and encrypted ones beside them:
//
//	go test ./internal/test/released -run TestWrite -write "$(git rev-parse --short HEAD)"
var write = flag.String("write", "", "the commit to write archives for, into testdata")

// masterKey is the key of a release whose archives are encrypted. It protects nothing.
const masterKey = "master.key"

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// options are those of all nodes of a release: small, so that the archives are.
func options(t *testing.T, release, dir string) cache.Options {
	t.Helper()
	o := cache.Options{
		Dir: dir, Shards: 4,
		Storage: cache.StorageOptions{
			MemTableBytes: 1 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20,
			DiskReserveBytes: -1, // however full the disk of this machine is
		},
	}
	key, err := os.ReadFile(filepath.Join(release, masterKey))
	if errors.Is(err, fs.ErrNotExist) {
		return o
	}
	file := filepath.Join(t.TempDir(), masterKey) // which nobody else may read, unlike those of a checkout
	if err = errors.Join(err, os.WriteFile(file, key, 0o600)); err != nil {
		t.Fatal(err)
	}
	o.Security.Encryption.Keys = cache.KeyFile(file)
	return o
}

// remembered is the request that was made before the directories were saved.
var remembered = cache.RequestID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}

// entry is an item as want.json has it.
type entry struct {
	Key     string        `json:"key"`
	Value   string        `json:"value"`
	Version cache.Version `json:"version"`
	Expires time.Time     `json:"expires"`
}

// fill writes something of each kind.
func fill(t *testing.T, c *cache.Cache) {
	t.Helper()
	ctx := testkit.Context(t)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for e, err := range c.Watch(ctx, cache.PrimaryPrefix("account-")) { // from now on there is a history
		must(nil, err)
		if e.Kind == cache.EventCurrent {
			break
		}
	}
	for i := range 40 {
		key := cache.K(fmt.Sprintf("account-%d", i%7), fmt.Sprintf("%02d", i))
		must(c.Put(ctx, key, fmt.Appendf(nil, "first %d", i)))
		if i%3 == 0 {
			must(c.Put(ctx, key, []byte(strings.Repeat("second ", i))))
		}
		if i%5 == 0 {
			must(c.Delete(ctx, key))
		}
	}
	must(nil, c.Admin().Flush(ctx))
	must(c.Put(ctx, cache.K("empty", ""), nil))
	must(c.Put(ctx, cache.K("bytes\x00\xff", "ключ/鍵"), []byte{0, 255, 10}))
	must(c.Put(ctx, cache.K("expires", "late"), []byte("x"), cache.TTL(50*365*24*time.Hour)))
	must(c.Put(ctx, cache.K("request", "once"), []byte("x"), cache.WithRequestID(remembered)))
	must(c.Update(ctx, func(tx *cache.Tx) error {
		return errors.Join(tx.Put(cache.K("from", "balance"), []byte("-5")), tx.Put(cache.K("to", "balance"), []byte("5")))
	}))
	for range 3 {
		_, _, err := c.Add(ctx, cache.K("count", "kept"), 7, cache.TTL(50*365*24*time.Hour), cache.WithRequestID(cache.NewRequestID()))
		must(nil, err)
	}
	must(c.Put(ctx, cache.K("removed", "1"), nil))
	must(nil, c.DeleteRange(ctx, cache.Primary("removed"), cache.WithRequestID(cache.NewRequestID())))
	must(c.Touch(ctx, cache.K("empty", ""), cache.ExpiresAt(time.Date(2090, 1, 1, 0, 0, 0, 0, time.UTC))))
	must(c.Put(ctx, cache.K("expires", "late"), []byte("y"), cache.KeepTTL()))
}

// read returns all that a cache has.
func read(t *testing.T, c *cache.Cache) (all []entry) {
	t.Helper()
	records := cache.PrimaryPrefix("_redisdb/server/") // only a range within the prefix includes them
	for _, r := range []cache.Range{{End: records.Start}, records, {Start: records.End}} {
		for item, err := range c.RangeScan(testkit.Context(t), r) {
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, entry{Key: item.Key.String(), Value: strconv.Quote(string(item.Value)), Version: item.Version, Expires: item.ExpiresAt.UTC()})
		}
	}
	return all
}

// addresses returns addresses that are free now.
func addresses(t *testing.T, n int) (addrs []string) {
	t.Helper()
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs
}

// openCluster opens three nodes with the directories 0, 1 and 2 in dir.
// The nodes have real sockets, so their tests take real time.
func openCluster(t *testing.T, release, dir string) []*cache.Cache {
	t.Helper()
	ctx := testkit.Context(t)
	addrs, nodes, errs := addresses(t, 3), make([]*cache.Cache, 3), make([]error, 3)
	var opening sync.WaitGroup
	for i := range nodes {
		o := options(t, release, filepath.Join(dir, fmt.Sprint(i)))
		opening.Go(func() {
			o.NodeID = fmt.Sprint("n", i)
			o.Cluster = cache.ClusterOptions{Addr: addrs[i], Peers: addrs, Expect: 3, Insecure: true}
			nodes[i], errs[i] = cache.OpenContext(ctx, o)
		})
	}
	opening.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeAll(t, nodes) })
	if err := nodes[0].Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return nodes
}

func closeAll(t *testing.T, nodes []*cache.Cache) {
	t.Helper()
	var closing sync.WaitGroup
	for _, n := range nodes {
		closing.Go(func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	closing.Wait()
}

func open(t *testing.T, release, dir string) *cache.Cache {
	t.Helper()
	c, err := cache.Open(options(t, release, dir))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestWrite writes the archives of this version if that is asked for: of a node by
// itself as it is while it runs, which is what a crash leaves, and after it was closed;
// of a backup; and of a cluster, both ways. A directory that is copied while it is in use
// is sound only because nothing is written meanwhile.
func TestWrite(t *testing.T) {
	if *write == "" {
		t.Skip("-write says no commit")
	}
	plain := filepath.Join("testdata", *write)
	for _, to := range []string{plain, plain + "-encrypted"} {
		if err := os.MkdirAll(to, 0o755); err != nil {
			t.Fatal(err)
		}
		if to != plain {
			if err := cache.NewKeyFile(filepath.Join(to, masterKey)); err != nil {
				t.Fatal(err)
			}
		}
		writeArchives(t, to)
	}
}

func writeArchives(t *testing.T, to string) {
	t.Helper()
	dir := t.TempDir()
	o := options(t, to, filepath.Join(dir, "solo"))
	o.Eviction = savedRules
	solo := cachetest.Open(t, o)
	fill(t, solo)
	fillTablesAndStreams(t, solo)
	save(t, to, "solo", read(t, solo))
	pack(t, filepath.Join(dir, "solo"), filepath.Join(to, "solo-crashed.tar.gz"))
	for _, err := range solo.Admin().Backup(testkit.Context(t), filepath.Join(dir, "backup")) {
		if err != nil {
			t.Fatal(err)
		}
	}
	pack(t, filepath.Join(dir, "backup"), filepath.Join(to, "backup.tar.gz"))
	if err := solo.Close(); err != nil {
		t.Fatal(err)
	}
	pack(t, filepath.Join(dir, "solo"), filepath.Join(to, "solo-closed.tar.gz"))

	three := filepath.Join(dir, "cluster")
	nodes := openCluster(t, to, three)
	fill(t, nodes[1])
	fillTablesAndStreams(t, nodes[1])
	fillLog(t, nodes[1])
	save(t, to, "cluster", read(t, nodes[0]))
	pack(t, three, filepath.Join(to, "cluster-crashed.tar.gz"))
	closeAll(t, nodes)
	pack(t, three, filepath.Join(to, "cluster-closed.tar.gz"))
}

func save(t *testing.T, to, name string, all []entry) {
	t.Helper()
	buf, err := json.MarshalIndent(all, "", "\t")
	if err == nil {
		err = os.WriteFile(filepath.Join(to, name+".json"), append(buf, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// pack writes an archive of a directory.
func pack(t *testing.T, dir, archive string) {
	t.Helper()
	f, err := os.Create(archive)
	if err != nil {
		t.Fatal(err)
	}
	zip, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	tape := tar.NewWriter(zip)
	if err := errors.Join(tape.AddFS(os.DirFS(dir)), tape.Close(), zip.Close(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// unpack makes a directory of an archive.
func unpack(t *testing.T, archive string) string {
	t.Helper()
	dir := t.TempDir()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	zip, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for tape := tar.NewReader(zip); ; {
		h, err := tape.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o755)
		} else {
			err = extract(path, tape)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func extract(path string, from io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Close())
}

// releases returns the directories of testdata.
func releases(t *testing.T) []string {
	t.Helper()
	all, err := filepath.Glob(filepath.Join("testdata", "*"))
	if err != nil || len(all) == 0 {
		t.Fatal("no releases in testdata: ", err)
	}
	return slices.DeleteFunc(all, func(dir string) bool {
		return slices.Contains([]string{continuousDir, sitesDir}, filepath.ToSlash(dir))
	})
}

// compare checks that a cache has what its directory was saved with, and that it works.
func compare(t *testing.T, release, name string, c *cache.Cache) {
	t.Helper()
	ctx := testkit.Context(t)
	buf, err := os.ReadFile(filepath.Join(release, name+".json"))
	var want []entry
	if err == nil {
		err = json.Unmarshal(buf, &want)
	}
	if err != nil || len(want) < 30 {
		t.Fatalf("%d items are expected: %v", len(want), err)
	}
	got := read(t, c)
	if len(got) != len(want) {
		t.Fatalf("%d items, want %d", len(got), len(want))
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("got %+v, want %+v", got[i], want[i])
		}
	}
	newest := want[0].Version
	for _, e := range want {
		newest = max(newest, e.Version)
	}
	if version, err := c.Put(ctx, cache.K("new", "key"), []byte("v")); err != nil || version <= newest {
		t.Errorf("a put gives version %d after %d: %v", version, newest, err)
	}
	checkTablesAndStreams(t, c)
}

// format returns the format of the data directory of a node by itself.
func format(t *testing.T, dir string) int {
	t.Helper()
	f, err := os.Open(filepath.Join(dir, "IDENTITY"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var id struct{ Format int }
	if err := json.NewDecoder(f).Decode(&id); err != nil || id.Format < 1 { // a checksum follows
		t.Fatalf("format %d: %v", id.Format, err)
	}
	return id.Format
}

// TestReleasedFormats wants a directory in testdata of each format that this version or an earlier one writes.
func TestReleasedFormats(t *testing.T) {
	testkit.CITier(t)
	have := map[int]string{}
	for _, release := range releases(t) {
		have[format(t, unpack(t, filepath.Join(release, "solo-closed.tar.gz")))] = release
		have[format(t, filepath.Join(unpack(t, filepath.Join(release, "cluster-closed.tar.gz")), "0"))] = release
	}
	// The formats up to 0.6.0.
	want := map[int]bool{1: true, 2: true, 3: true, 4: true, 7: true, 8: true, 15: true, 16: true, 31: true, 32: true, 63: true, 64: true, 127: true, 128: true}
	for _, release := range have { // some have a key
		dir := t.TempDir()
		c := open(t, release, dir)
		fill(t, c)
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		want[format(t, dir)] = true
	}
	for f := range want {
		if have[f] == "" {
			t.Errorf("testdata has no directory of format %d; the flag -write adds one", f)
		}
	}
}

// TestReleasedDirectoriesOpen opens each directory of a node by itself.
func TestReleasedDirectoriesOpen(t *testing.T) {
	for _, release := range releases(t) {
		for _, state := range []string{"crashed", "closed"} {
			t.Run(filepath.Base(release)+"/"+state, func(t *testing.T) {
				dir := unpack(t, filepath.Join(release, "solo-"+state+".tar.gz"))
				if report, err := cache.CheckWith(testkit.Context(t), options(t, release, dir)); err != nil || len(report.Problems) > 0 {
					t.Errorf("check: %v %v", report.Problems, err)
				}
				stored := clusterFormat(t, dir)
				c := open(t, release, dir)
				compare(t, release, "solo", c)
				checkFinalization(t, c, stored)
				checkTablesAndStreams(t, c)
			})
		}
	}
}

// TestReleasedDirectoriesAreEncrypted switches encryption on for directories that had none.
func TestReleasedDirectoriesAreEncrypted(t *testing.T) {
	testkit.CITier(t)
	for _, release := range releases(t) {
		if _, err := os.Stat(filepath.Join(release, masterKey)); err == nil {
			continue
		}
		file, o := filepath.Join(t.TempDir(), "kek"), options(t, release, unpack(t, filepath.Join(release, "solo-closed.tar.gz")))
		if err := cache.NewKeyFile(file); err != nil {
			t.Fatal(err)
		}
		o.Security.Encryption.Keys = cache.KeyFile(file)
		for range 2 { // files that are in use when the keys are rotated change at the next start
			c, err := cache.Open(o)
			if err != nil {
				t.Fatal(err)
			}
			for _, err := range c.Admin().RotateKeys(testkit.Context(t)) {
				if err != nil {
					t.Fatal(err)
				}
			}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
		c, err := cache.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close() }()
		keys, err := c.Admin().Keys(testkit.Context(t))
		if err != nil {
			t.Fatal(err)
		}
		for _, k := range keys {
			if k.ID == 0 && k.Files > 0 {
				t.Errorf("%s: %d files are not encrypted", release, k.Files)
			}
		}
		compare(t, release, "solo", c)
	}
}

// TestReleasedClustersOpen opens each cluster, at other addresses.
func TestReleasedClustersOpen(t *testing.T) {
	testkit.CITier(t)
	for _, release := range releases(t) {
		for _, state := range []string{"crashed", "closed"} {
			t.Run(filepath.Base(release)+"/"+state, func(t *testing.T) {
				nodes := openCluster(t, release, unpack(t, filepath.Join(release, "cluster-"+state+".tar.gz")))
				compare(t, release, "cluster", nodes[2])
			})
		}
	}
}

// TestReleasedBackupsAreRestored restores each backup.
func TestReleasedBackupsAreRestored(t *testing.T) {
	testkit.CITier(t)
	for _, release := range releases(t) {
		t.Run(filepath.Base(release), func(t *testing.T) {
			backup, to := unpack(t, filepath.Join(release, "backup.tar.gz")), filepath.Join(t.TempDir(), "restored")
			if err := cache.Restore(testkit.Context(t), backup, options(t, release, to)); err != nil {
				t.Fatal(err)
			}
			c := open(t, release, to)
			compare(t, release, "solo", c)
			checkRestored(t, c, clusterFormat(t, unpack(t, filepath.Join(release, "solo-closed.tar.gz"))))
		})
	}
}

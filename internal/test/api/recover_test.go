package api_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// closedCluster makes a cluster of three nodes with a hundred keys, closes them, and returns
// their directories and the versions of the keys.
func closedCluster(t *testing.T, ctx context.Context) (dirs []string, versions map[string]cache.Version) {
	t.Helper()
	versions = map[string]cache.Version{}
	dirs = closedAfter(t, ctx, func(nodes []*cache.Cache) {
		for i := range 100 {
			key := fmt.Sprint("k", i)
			v, err := nodes[i%3].Put(ctx, cache.K(key, ""), []byte(key))
			if err != nil {
				t.Fatal(err)
			}
			versions[key] = v
		}
	})
	return dirs, versions
}

// closedAfter makes a cluster of three nodes, closes them after work, and returns their directories.
func closedAfter(t *testing.T, ctx context.Context, work func(nodes []*cache.Cache)) (dirs []string) {
	t.Helper()
	var nodes []*cache.Cache
	var peers []string
	net := cachetest.NewNetwork(t)
	for range 3 {
		dirs = append(dirs, t.TempDir())
		nodes = append(nodes, net.Open(dirs[len(dirs)-1], peers...))
		peers = []string{cachetest.AddrOf(t, nodes[0])}
	}
	testkit.Eventually(t, settleTimeout, "three copies of everything", func() bool {
		shards, err := nodes[0].Admin().Shards(ctx)
		return err == nil && !slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return len(s.Replicas) < 3 || s.State != "serving" })
	})
	work(nodes)
	for _, c := range nodes[1:] {
		_ = c.Close()
	}
	_ = nodes[0].Close()
	return dirs
}

// One directory of three is enough to go on, alone and with new peers; directories that are no
// part of it are refused, and nothing is left then.
func TestRecover(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRecover) {
		return
	}
	ctx := testkit.Context(t)
	dirs, versions := closedCluster(t, ctx)
	for _, from := range [][]string{{dirs[0]}, {dirs[2], dirs[1], dirs[2]}} {
		at := filepath.Join(t.TempDir(), "new")
		report, err := cache.Recover(ctx, cache.Remains{Dirs: from}, cache.Options{Dir: at})
		if err != nil {
			t.Fatal(err)
		}
		if report.Complete != (len(from) > 1) || len(report.Shards) != 6 || len(report.Torn) > 0 || len(report.Sources) != len(from) {
			t.Errorf("report of %d directories: %+v", len(from), report)
		}
		foundAnew(t, ctx, at, versions)
	}
	refuseToRecover(t, ctx, dirs[0])
}

// The directories of an encrypted cluster, each with a key of its own, become one that is encrypted with a new key.
// Roles and tokens come along.
func TestRecoverAnEncryptedCluster(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRecoverAnEncryptedCluster) {
		return
	}
	ctx, tmp, net := testkit.Context(t), t.TempDir(), cachetest.NewNetwork(t)
	key := func(name string) string { return filepath.Join(tmp, name+".key") }
	var dirs, peers []string
	var nodes []*cache.Cache
	for _, name := range []string{"n0", "n1", "new"} {
		if err := cache.NewKeyFile(key(name)); err != nil {
			t.Fatal(err)
		}
		if name == "new" {
			break
		}
		opts := cache.Options{Dir: filepath.Join(tmp, name), Shards: 2, Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: peers}}
		opts.Security.Encryption.Keys = cache.KeyFile(key(name))
		c, err := net.OpenWith(ctx, opts)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close() }()
		nodes, dirs, peers = append(nodes, c), append(dirs, opts.Dir), []string{cachetest.AddrOf(t, c)}
	}
	if err := nodes[0].Admin().PutRole(ctx, cache.Role{Name: "teller", Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayRead}}}); err != nil {
		t.Fatal(err)
	}
	secret, _, err := nodes[0].Admin().CreateToken(ctx, "payments", []string{"teller"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nodes[1].Put(ctx, cache.K("account", "ann"), []byte("a balance in the clear")); err != nil {
		t.Fatal(err)
	}
	backupOpensWith(t, ctx, nodes[0], key("n0"), key("n1"), key("new"))
	for _, c := range slices.Backward(nodes) {
		_ = c.Close()
	}

	opts := cache.Options{Dir: filepath.Join(tmp, "recovered")}
	opts.Security.Encryption.Keys = cache.KeyFile(key("new"), key("n0"))
	if _, err := cache.Recover(ctx, cache.Remains{Dirs: dirs}, opts); !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), dirs[1]+":") {
		t.Errorf("without the key of a directory: %v; want ErrInvalid with its name", err)
	}
	opts.Security.Encryption.Keys = cache.KeyFile(key("new"), key("n0"), key("n1"))
	recoverWhileKeysFail(t, dirs, opts.Security.Encryption.Keys)
	report, err := cache.Recover(ctx, cache.Remains{Dirs: dirs}, opts)
	if err != nil || !slices.ContainsFunc(report.Notes, func(note string) bool { return strings.Contains(note, "roles and tokens are as of") }) {
		t.Fatalf("%+v, %v", report, err)
	}
	opts.Security.Encryption.Keys = cache.KeyFile(key("new"))
	c, err := cache.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if keys, err := c.Admin().Keys(ctx); err != nil || len(keys) == 0 || keys[0].ID == 0 {
		t.Errorf("what was recovered is not encrypted: %+v, %v", keys, err)
	}
	payments, err := c.As(ctx, secret)
	if err != nil {
		t.Fatalf("the token is gone: %v", err)
	}
	if item, err := payments.Get(ctx, cache.K("account", "ann")); err != nil || string(item.Value) != "a balance in the clear" {
		t.Errorf("%q, %v", item.Value, err)
	}
}

// backupOpensWith makes a backup, which the master key of each node opens, and gives it another one.
func backupOpensWith(t *testing.T, ctx context.Context, c *cache.Cache, own, other, later string) {
	t.Helper()
	tmp := t.TempDir()
	dir := filepath.Join(tmp, "backup")
	for _, err := range c.Admin().Backup(ctx, dir) {
		if err != nil {
			t.Fatal(err)
		}
	}
	opens := func(key string) error {
		opts := cache.Options{Dir: filepath.Join(tmp, "restored")}
		opts.Security.Encryption.Keys = cache.KeyFile(key)
		defer func() { _ = os.RemoveAll(opts.Dir) }()
		return cache.Restore(ctx, dir, opts)
	}
	for _, key := range []string{own, other} {
		if err := opens(key); err != nil {
			t.Errorf("the backup does not open with %s: %v", filepath.Base(key), err)
		}
	}
	if err := cache.RekeyBackup(ctx, dir, cache.KeyFile(later, other)); err != nil {
		t.Fatal(err)
	}
	if err := opens(later); err != nil || !errors.Is(opens(own), cache.ErrInvalid) || !errors.Is(opens(other), cache.ErrInvalid) {
		t.Errorf("with another master key: %v, or those of before open it", err)
	}
	if err := cache.RekeyBackup(ctx, dir, cache.KeyFile(other, later)); err != nil {
		t.Fatal(err)
	}
	if err := c.Admin().RekeyBackup(ctx, dir); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("a node gave new keys to a backup that it cannot open: %v", err)
	}
	if err := cache.RekeyBackup(ctx, dir, cache.KeyFile(own, other)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(c.Admin().RekeyBackup(ctx, dir), opens(own), opens(other)); err != nil {
		t.Errorf("with the keys of all nodes again: %v", err)
	}
	if alerts, err := c.Admin().Alerts(ctx); err != nil || slices.ContainsFunc(alerts, func(a cache.Alert) bool { return a.Name == "backup_keys" }) {
		t.Errorf("%+v, %v", alerts, err)
	}
}

func refuseToRecover(t *testing.T, ctx context.Context, sound string) {
	tmp := t.TempDir()
	alone, open := filepath.Join(tmp, "alone"), filepath.Join(tmp, "open")
	for _, dir := range []string{alone, open} {
		c, err := cache.Open(cache.Options{Dir: dir, Shards: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close() }()
		if dir == alone {
			_ = c.Close()
		}
	}
	ended, end := context.WithCancel(ctx)
	end()
	cases := []struct {
		name string
		ctx  context.Context
		from []string
		into string
		want error
		says string
	}{
		{"nothing named", ctx, nil, "new", cache.ErrInvalid, "is empty"},
		{"missing", ctx, []string{sound, filepath.Join(tmp, "none")}, "new", cache.ErrInvalid, "does not exist"},
		{"empty", ctx, []string{t.TempDir()}, "new", cache.ErrInvalid, "not a data directory"},
		{"by itself", ctx, []string{alone, sound}, "new", cache.ErrInvalid, "standalone node"},
		{"running", ctx, []string{open}, "new", cache.ErrInUse, "open"},
		{"into one that is full", ctx, []string{sound}, "alone", cache.ErrInvalid, "empty"},
		{"into its source", ctx, []string{sound}, filepath.Join("..", "..", filepath.Base(filepath.Dir(sound)), filepath.Base(sound), "new"), cache.ErrInvalid, "is inside"},
		{"given up", ended, []string{sound}, "new", cache.ErrUnavailable, "context"},
	}
	for _, c := range cases {
		_, err := cache.Recover(c.ctx, cache.Remains{Dirs: c.from}, cache.Options{Dir: filepath.Join(tmp, c.into)})
		if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", c.name, err)
		}
		if _, err := os.Stat(filepath.Join(tmp, "new")); err == nil {
			t.Errorf("%s: something is left", c.name)
		}
	}
}

// Check reads the raft log too, without which a node of a cluster does not open.
func TestCheckOfADamagedRaftLog(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCheckOfADamagedRaftLog) {
		return
	}
	ctx := testkit.Context(t)
	dirs, _ := closedCluster(t, ctx)
	if report, err := cache.Check(ctx, dirs[0]); err != nil || len(report.Problems) > 0 {
		t.Fatalf("%+v, %v", report, err)
	}
	manifests, err := filepath.Glob(filepath.Join(dirs[0], "raft", "log", "*", "MANIFEST-*"))
	if err != nil || len(manifests) == 0 {
		t.Fatal(manifests, err)
	}
	data, err := os.ReadFile(manifests[0])
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] ^= 0x10
	if err := os.WriteFile(manifests[0], data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(dirs[1], "raft")); err != nil { // as after a copy that was cut short
		t.Fatal(err)
	}
	for _, dir := range dirs[:2] {
		if report, err := cache.Check(ctx, dir); err != nil || len(report.Problems) != 1 || !strings.Contains(report.Problems[0], "raft log") {
			t.Errorf("%+v, %v", report, err)
		}
	}
}

// Check finds what a start would refuse: a raft log that is older than the data, and a small file without a sound copy.
func TestCheckOfPartsThatDoNotFit(t *testing.T) {
	if testkit.Simulate(t, TestCheckOfPartsThatDoNotFit) {
		return
	}
	ctx, dir, old, net := testkit.Context(t), t.TempDir(), t.TempDir(), cachetest.NewNetwork(t)
	log := filepath.Join(dir, "raft", "log")
	for round := range 2 {
		c := net.Open(dir)
		_, err := c.Put(ctx, cache.K("k", ""), nil)
		if err = errors.Join(err, c.Close()); err == nil && round == 0 {
			err = os.CopyFS(old, os.DirFS(log))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if report, err := cache.Check(ctx, dir); err != nil || len(report.Problems) > 0 {
		t.Fatalf("%+v, %v", report, err)
	}
	err := errors.Join(os.RemoveAll(log), os.CopyFS(log, os.DirFS(old)))
	for _, name := range []string{"MEMBERSHIP", "MEMBERSHIP.copy"} {
		err = errors.Join(err, os.Truncate(filepath.Join(dir, "cluster", name), 20))
	}
	if err != nil {
		t.Fatal(err)
	}
	report, err := cache.Check(ctx, dir)
	if err != nil || len(report.Problems) != 2 || !strings.Contains(report.Problems[0], "MEMBERSHIP") || !strings.Contains(report.Problems[1], "its log ends with") {
		t.Errorf("%+v, %v", report, err)
	}
}

// recoverWhileKeysFail has each call of a key service fail in turn. Recover must not take that for a damaged directory, and go on without it.
func recoverWhileKeysFail(t *testing.T, dirs []string, keys cache.KeyProvider) {
	t.Helper()
	for call := int64(1); ; call++ {
		opts, p := cache.Options{Dir: filepath.Join(t.TempDir(), "recovered")}, &failingOnce{KeyProvider: keys}
		opts.Security.Encryption.Keys = p
		p.left.Store(call)
		report, err := cache.Recover(t.Context(), cache.Remains{Dirs: dirs}, opts)
		if p.left.Load() > 0 { // there are fewer calls
			return
		}
		skipped := slices.ContainsFunc(report.Sources, func(s cache.RecoverSource) bool { return s.Problem != "" })
		if skipped || err != nil && !errors.Is(err, cache.ErrUnavailable) { // the last call is for an event, without which the data are whole
			t.Errorf("call %d of the key service fails: %+v, %v", call, report.Sources, err)
		}
	}
}

// failingOnce is a key provider of which one Unwrap fails.
type failingOnce struct {
	cache.KeyProvider
	left atomic.Int64 // calls up to the one that fails
}

func (p *failingOnce) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	if p.left.Add(-1) == 0 {
		return nil, errors.New("connection reset")
	}
	return p.KeyProvider.Unwrap(ctx, wrapped)
}

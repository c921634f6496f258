package api_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// wantHidden reports every file below dir that has one of the words in the clear. A cache that is open may
// remove files meanwhile.
func wantHidden(t *testing.T, dir string, words ...string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		var data []byte
		if err == nil && !d.IsDir() {
			data, err = os.ReadFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil
		}
		for _, word := range words {
			if bytes.Contains(data, []byte(word)) {
				t.Errorf("%s has %q", path, word)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestEncryption: a directory opens with its key alone, whose rotation needs no stop, and
// nothing in it shows what was stored.
func TestEncryption(t *testing.T) {
	t.Parallel()
	ctx, dir := testkit.Context(t), t.TempDir()
	old, current := filepath.Join(dir, "kek-2026"), filepath.Join(dir, "kek-2027")
	for _, path := range []string{old, current} {
		if err := cache.NewKeyFile(path); err != nil {
			t.Fatal(err)
		}
	}
	opts := cache.Options{Dir: filepath.Join(dir, "data")}
	opts.Security.Encryption.Keys = cache.KeyFile(old)
	key, value := cache.K("a-known-primary", "s"), bytes.Repeat([]byte("a known value "), 9)
	use := func(opts cache.Options, do func(c *cache.Cache)) {
		t.Helper()
		c, err := cache.Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		do(c)
		if item, err := c.Get(ctx, key); err != nil || !bytes.Equal(item.Value, value) {
			t.Errorf("%q, %v", item.Value, err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	use(opts, func(c *cache.Cache) {
		_, err := c.Put(ctx, key, value)
		role := cache.Role{Name: "a-known-role", Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayRead}}}
		if err := errors.Join(err, c.Admin().PutRole(ctx, role), c.Admin().Flush(ctx)); err != nil {
			t.Fatal(err)
		}
	})
	wantHidden(t, opts.Dir, "a-known-primary", "a known value", "a-known-role")
	without := cache.Options{Dir: opts.Dir}
	_, openErr := cache.Open(without)
	_, checkErr := cache.Check(ctx, opts.Dir)
	if !errors.Is(openErr, cache.ErrInvalid) || !errors.Is(checkErr, cache.ErrInvalid) {
		t.Errorf("without a key: %v; %v", openErr, checkErr)
	}
	before := cache.Options{Dir: filepath.Join(dir, "before")}
	if err := os.CopyFS(before.Dir, os.DirFS(opts.Dir)); err != nil {
		t.Fatal(err)
	}
	opts.Security.Encryption.Keys = cache.KeyFile(current, old)
	use(opts, func(c *cache.Cache) {
		for _, err := range c.Admin().RotateKeys(ctx) {
			if err != nil {
				t.Fatal(err)
			}
		}
	})
	if err := os.Remove(old); err != nil {
		t.Fatal(err)
	}
	before.Security.Encryption.Keys = cache.KeyFile(current)
	if _, err := cache.Open(before); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("a copy from before the rotation, with the new master key alone: %v", err)
	}
	opts.Security.Encryption.Keys = cache.KeyFile(current)
	if report, err := cache.CheckWith(ctx, opts); err != nil || len(report.Problems) > 0 || report.Records != 1 {
		t.Errorf("%+v, %v", report, err)
	}
	use(opts, func(c *cache.Cache) {
		if keys, err := c.Admin().Keys(ctx); err != nil || len(keys) != 1 || keys[0].ID != 2 || keys[0].Bytes == 0 {
			t.Errorf("%+v, %v", keys, err)
		}
	})
}

// TestDecryption: a key provider without a current key, and two rotations with a restart after each, leave a
// directory that opens without any.
func TestDecryption(t *testing.T) {
	t.Parallel()
	ctx, dir, key := testkit.Context(t), t.TempDir(), cache.K("a-known-primary", "s")
	kek := filepath.Join(dir, "kek")
	if err := cache.NewKeyFile(kek); err != nil {
		t.Fatal(err)
	}
	opts := cache.Options{Dir: filepath.Join(dir, "data")}
	for i, keys := range []cache.KeyProvider{cache.KeyFile(kek), cache.KeyFile("", kek), cache.KeyFile("", kek), nil} {
		opts.Security.Encryption.Keys = keys
		c, err := cache.Open(opts)
		if err != nil {
			t.Fatalf("start %d: %v", i, err)
		}
		if i == 0 {
			mustPut(t, c, key)
		} else if item, err := c.Get(ctx, key); err != nil || string(item.Value) != "v" {
			t.Errorf("start %d: %q, %v", i, item.Value, err)
		}
		if err = c.Admin().Flush(ctx); err == nil && keys != nil {
			err = drain(c.Admin().RotateKeys(ctx))
		}
		if err := errors.Join(err, c.Close()); err != nil {
			t.Fatalf("start %d: %v", i, err)
		}
	}
}

// TestKeyBesideWhatItEncrypts: a copy of the directory must not have its key.
func TestKeyBesideWhatItEncrypts(t *testing.T) {
	t.Parallel()
	opts := cache.Options{Dir: t.TempDir()}
	key := filepath.Join(opts.Dir, "kek")
	if err := cache.NewKeyFile(key); err != nil {
		t.Fatal(err)
	}
	opts.Security.Encryption.Keys = cache.KeyFile(key)
	_, err := cache.Open(opts)
	wantError(t, "a key in the data directory", err, cache.ErrInvalid)

	old := filepath.Join(t.TempDir(), "old")
	if err := cache.NewKeyFile(old); err != nil {
		t.Fatal(err)
	}
	opts = cache.Options{Dir: t.TempDir(), Shards: 1}
	opts.Security.Encryption.Keys = cache.KeyFile(old)
	if err := cachetest.Open(t, opts).Close(); err != nil {
		t.Fatal(err)
	}
	key = filepath.Join(opts.Dir, "kek")
	if err := cache.NewKeyFile(key); err != nil {
		t.Fatal(err)
	}
	opts.Security.Encryption.Keys = cache.KeyFile(key, old)
	var rotation error
	for _, rotation = range cachetest.Open(t, opts).Admin().RotateKeys(t.Context()) {
	}
	wantError(t, "a rotation to such a key", rotation, cache.ErrInvalid)
}

// silent is a key provider that does not answer.
type silent struct{}

func (silent) Wrap(ctx context.Context, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (silent) Unwrap(ctx context.Context, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestKeyProviderThatHangs: opening ends with its context.
func TestKeyProviderThatHangs(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(testkit.Context(t))
	cancelled := make(chan struct{})
	go func() { defer close(cancelled); cancel() }()
	opts := cache.Options{Dir: t.TempDir()}
	opts.Security.Encryption.Keys = silent{}
	if _, err := cache.OpenContext(ctx, opts); !errors.Is(err, cache.ErrUnavailable) {
		t.Error(err)
	}
	<-cancelled
}

// TestEncryptionInACluster: the raft log, its files and the catalog show nothing either, and
// neither does a backup.
func TestEncryptionInACluster(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEncryptionInACluster) {
		return
	}
	ctx, dir, net := testkit.Context(t), t.TempDir(), cachetest.NewNetwork(t)
	kek := filepath.Join(dir, "kek")
	if err := cache.NewKeyFile(kek); err != nil {
		t.Fatal(err)
	}
	opts := cache.Options{
		Dir: filepath.Join(dir, "data"), Shards: 2, NodeID: "a-known-node",
		Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true},
	}
	opts.Security.Encryption.Keys = cache.KeyFile(kek)
	key, backup := cache.K("a-known-primary", "s"), filepath.Join(dir, "backup")
	for range 3 {
		c, err := net.OpenWith(ctx, opts)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Put(ctx, key, []byte("a known value"))
		role := cache.Role{Name: "a-known-role", Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayRead}}}
		if err := errors.Join(err, c.Admin().PutRole(ctx, role), drain(c.Admin().RotateKeys(ctx))); err != nil {
			t.Error(err)
		}
		if _, missing := os.Stat(backup); missing != nil {
			if err := drain(c.Admin().Backup(ctx, backup)); err != nil {
				t.Error(err)
			}
		}
		wantHidden(t, dir, "a-known-primary", "a known value", "a-known-role")
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		wantHidden(t, dir, "a-known-primary", "a known value", "a-known-role")
	}
	opts.Dir, opts.Cluster = filepath.Join(dir, "restored"), cache.ClusterOptions{}
	if err := cache.Restore(ctx, backup, opts); err != nil {
		t.Fatal(err)
	}
	c := cachetest.Open(t, opts)
	if item, err := c.Get(ctx, key); err != nil || string(item.Value) != "a known value" {
		t.Errorf("%q, %v", item.Value, err)
	}
}

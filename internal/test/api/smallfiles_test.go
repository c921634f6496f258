package api_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// smallFiles returns the files of a data directory beside the engines' own.
func smallFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, path)
		if d.IsDir() && (name == "data" || name == "BALLAST" || name == filepath.Join("raft", "log", "engine")) {
			return fs.SkipDir
		}
		if info, infoErr := d.Info(); infoErr == nil && !d.IsDir() && info.Size() > 0 {
			files = append(files, name)
		}
		return err
	})
	if err != nil || len(files) < 3 {
		t.Fatalf("%q: %v", files, err)
	}
	return files
}

// A node starts with all it had although a bit has flipped in a small file of its directory.
func TestOneDamagedSmallFile(t *testing.T) {
	testkit.CITier(t)
	testkit.NotShort(t)
	if testkit.Simulate(t, TestOneDamagedSmallFile) {
		return
	}
	net := cachetest.NewNetwork(t)
	for name, cluster := range map[string]cache.ClusterOptions{
		"alone":   {},
		"cluster": {Addr: "127.0.0.1:0", Insecure: true},
	} {
		opts := cache.Options{Dir: t.TempDir(), Shards: 3, NodeID: "node", Cluster: cluster}
		reopen := func(damage string) {
			t.Helper()
			c, err := net.OpenWith(testkit.Context(t), opts)
			if err != nil {
				t.Errorf("%s, %s: %v", name, damage, err)
				return
			}
			if _, err := c.Get(testkit.Context(t), cache.K("key", "")); err != nil {
				t.Errorf("%s, %s: %v", name, damage, err)
			}
			testkit.Eventually(t, settleTimeout, "the roles, with "+damage, func() bool {
				roles, err := c.Admin().Roles(testkit.Context(t))
				return err == nil && len(roles) == 1
			})
			if err := c.Close(); err != nil {
				t.Errorf("%s, %s: %v", name, damage, err)
			}
		}
		c, err := net.OpenWith(testkit.Context(t), opts)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := c.Put(testkit.Context(t), cache.K("key", ""), []byte("value")); err != nil {
			t.Fatal(err)
		}
		if err := c.Admin().PutRole(testkit.Context(t), cache.Role{Name: "teller"}); err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		for _, file := range smallFiles(t, opts.Dir) {
			path := filepath.Join(opts.Dir, file)
			sound, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			sound[len(sound)/2] ^= 1
			if err := os.WriteFile(path, sound, 0o600); err != nil {
				t.Fatal(err)
			}
			reopen("a bit of " + file)
		}
	}
}

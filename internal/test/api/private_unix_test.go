//go:build unix

package api_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
)

// wantPrivate fails for each directory in dir that other users can enter. The files beside them hold no keys or values.
func wantPrivate(t *testing.T, dir string) {
	t.Helper()
	for _, entry := range must(os.ReadDir(dir)) {
		if mode := must(entry.Info()).Mode(); mode.IsDir() && mode&0o077 != 0 {
			t.Errorf("%s has the mode %v", entry.Name(), mode)
		}
	}
}

func TestDataIsPrivateInADirectoryThatOthersCanEnter(t *testing.T) {
	public := func() string {
		dir := t.TempDir()
		noError(t, os.Chmod(dir, 0o755))
		return dir
	}
	ctx, dir, restored, backup := t.Context(), public(), public(), filepath.Join(t.TempDir(), "backup")
	c := cachetest.Open(t, cache.Options{Dir: dir})
	noError(t, drain(c.Admin().Backup(ctx, backup)))
	wantPrivate(t, dir)
	noError(t, c.Close())
	noError(t, cache.Restore(ctx, backup, cache.Options{Dir: restored, Storage: cache.StorageOptions{DiskReserveBytes: -1}}))
	wantPrivate(t, restored)

	data := filepath.Join(dir, "data")
	for _, c := range []struct{ root, before, after fs.FileMode }{
		{0o755, 0o755, 0o700}, // as an older release has left it
		{0o777, 0o775, 0o770}, // a volume with an fsGroup
		{0o750, 0o755, 0o755}, // shared with a group on purpose
	} {
		noError(t, os.Chmod(dir, c.root))
		noError(t, os.Chmod(data, c.before))
		noError(t, cachetest.Open(t, cache.Options{Dir: dir}).Close())
		if mode := must(os.Stat(data)).Mode().Perm(); mode != c.after {
			t.Errorf("in a directory with %v, the mode %v has become %v, want %v", c.root, c.before, mode, c.after)
		}
	}

	member := public()
	cachetest.Open(t, cache.Options{Dir: member, Shards: 1, Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}})
	wantPrivate(t, member)
}

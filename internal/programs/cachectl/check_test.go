package cachectl

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache"
)

func TestCheck(t *testing.T) {
	dir, key := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "master.key")
	if err := cache.NewKeyFile(key); err != nil {
		t.Fatal(err)
	}
	opts := cache.Options{Dir: dir}
	opts.Security.Encryption.Keys = cache.KeyFile(key)
	store, err := cache.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	_, err = store.Put(t.Context(), cache.K("a", "b"), []byte("c"))
	cachectl(t, "check", dir, "--key-file", key).want(t, exitFailed, "in use")
	if err := errors.Join(err, store.Admin().Flush(t.Context()), store.Close()); err != nil {
		t.Fatal(err)
	}
	cachectl(t, "check", dir, "--key-file", key).want(t, exitOK, "1 record, ")
	cachectl(t, "check", dir, "--key-file", key, "--json").want(t, exitOK, `"problems": []`)
	cachectl(t, "check", dir).want(t, exitFailed, "provide its master key")
	cachectl(t, "check", t.TempDir()).want(t, exitFailed, "not a data directory")

	tables, err := filepath.Glob(filepath.Join(dir, "*", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatal(tables, err)
	}
	if err := os.Truncate(tables[0], 200); err != nil {
		t.Fatal(err)
	}
	cachectl(t, "check", dir, "--key-file", key).want(t, exitNo, "1 problem")
}

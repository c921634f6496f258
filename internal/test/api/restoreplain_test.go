package api_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Anyone who can write to the backups can create an unencrypted one, so a restore with a master key does not trust it.
func TestRestoreWithAKeyRefusesAnUnencryptedBackup(t *testing.T) {
	ctx, key, backup := t.Context(), cache.K("a", ""), filepath.Join(t.TempDir(), "backup")
	c := cachetest.Open(t, cache.Options{Shards: 2})
	must(c.Put(ctx, key, []byte("1")))
	noError(t, drain(c.Admin().Backup(ctx, backup)))
	for _, shards := range []int{2, 3} {
		opts := cache.Options{Dir: filepath.Join(t.TempDir(), "data"), Shards: shards, Storage: cache.StorageOptions{DiskReserveBytes: -1}}
		opts.Security.Encryption.Keys = testkit.Keys(1)
		err := cache.Restore(ctx, backup, opts)
		if wantError(t, "Restore", err, cache.ErrInvalid); err == nil || !strings.Contains(err.Error(), "--restore-unencrypted") {
			t.Fatalf("the error gives no advice: %v", err)
		}
		if _, err := os.Stat(opts.Dir); err == nil {
			t.Error("the refused restore has left a directory")
		}
		noError(t, cache.RestoreWith(ctx, backup, opts, cache.BackupParts{Unencrypted: true}))
		restored := cachetest.Open(t, opts)
		if item := must(restored.Get(ctx, key)); string(item.Value) != "1" || len(must(restored.Admin().Keys(ctx))) != 1 {
			t.Errorf("restored %q, with the keys %v", item.Value, must(restored.Admin().Keys(ctx)))
		}
	}
}

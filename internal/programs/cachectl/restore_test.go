package cachectl

import (
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache"
)

func TestRestoreSaysWhatToDo(t *testing.T) {
	dir := t.TempDir()
	key, backup, into := filepath.Join(dir, "master.key"), filepath.Join(dir, "monday"), filepath.Join(dir, "restored")
	if err := cache.NewKeyFile(key); err != nil {
		t.Fatal(err)
	}
	opts := cache.Options{Dir: filepath.Join(dir, "data"), Shards: 1}
	opts.Security.Encryption.Keys = cache.KeyFile(key)
	store, err := cache.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = store.Close() }()
	for _, err := range store.Admin().Backup(t.Context(), backup) {
		if err != nil {
			t.Fatal(err)
		}
	}

	cachectl(t, "restore", backup+"-typo", "--into", into).want(t, exitFailed, "is not a backup: it does not exist")
	cachectl(t, "restore", backup, "--into", into).want(t, exitFailed, "provide a master key with --key-file")
	cachectl(t, "restore", backup, "--into", into, "--key-file", key+"-lost").want(t, exitFailed, "copy the saved key there")
	cachectl(t, "restore", backup, "--into", into, "--key-file", key).want(t, exitOK, "--data-dir "+into+" --key-file "+key)
}

func TestMissingAdminTokenPointsToTheServerLog(t *testing.T) {
	file := filepath.Join(t.TempDir(), "admin.token")
	cachectl(t, "status", "--token-file", file, "--server", "127.0.0.1:0").want(t, exitFailed, "check its log")
}

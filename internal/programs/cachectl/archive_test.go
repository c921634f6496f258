package cachectl

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// writeArchive archives two versions of a key, and returns the first.
func writeArchive(t *testing.T, dir, key string) cache.Version {
	store, err := cache.DirStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	opts := cache.Options{Dir: t.TempDir(), Shards: 1, Archive: cache.ArchiveOptions{Store: store}}
	opts.Security.Encryption.Keys = cache.KeyFile(key)
	c := cachetest.Open(t, opts)
	testkit.Eventually(t, testTimeout, "a base backup", func() bool {
		status, err := c.Admin().ArchiveStatus(t.Context())
		return err == nil && !status.LastBase.IsZero()
	})
	first, err := c.Put(t.Context(), cache.K("k", ""), []byte("first"))
	if err == nil {
		_, err = c.Put(t.Context(), cache.K("k", ""), []byte("second"))
	}
	if err == nil {
		err = c.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return first
}

func TestArchiveCommands(t *testing.T) {
	t.Parallel()
	dir, key := t.TempDir(), masterKey(t)
	url := "file:///" + strings.TrimPrefix(filepath.ToSlash(dir), "/")
	cachectl(t, "archive", "status", url).want(t, exitNo, "The archive is empty")
	cachectl(t, "archive", "verify", url).want(t, exitFailed, "")
	cachectl(t, "archive", "status", url+"/typo").want(t, exitFailed, "no archive at this URL")
	first := writeArchive(t, dir, key)

	// The end of the interval that status prints is a valid target.
	_, last, _ := strings.Cut(cachectl(t, "archive", "status", url).want(t, exitOK, "restorable").out, "Z to ")
	last, _, _ = strings.Cut(last, " ")
	for target, want := range map[string]string{fmt.Sprint(uint64(first)): "first", time.UnixMicro(int64(first)).Format(time.RFC3339Nano): "first", last: "second"} {
		opts := cache.Options{Dir: filepath.Join(t.TempDir(), "data")}
		opts.Security.Encryption.Keys = cache.KeyFile(key)
		cachectl(t, "restore", url, "--into", opts.Dir, "--key-file", key, "--restore-to", target).want(t, exitOK, "Restored lineage")
		if item, err := cachetest.Open(t, opts).Get(t.Context(), cache.K("k", "")); err != nil || string(item.Value) != want {
			t.Errorf("restored to %s: %q, %v", target, item.Value, err)
		}
	}
	into := filepath.Join(t.TempDir(), "data")
	cachectl(t, "restore", url, "--into", into).want(t, exitFailed, "--key-file")
	cachectl(t, "restore", url, "--into", into, "--key-file", key, "--restore-to", "2001-01-01T00:00:00Z").want(t, exitFailed, "2001-01-01")
	cachectl(t, "archive", "verify", url, "--key-file", key).want(t, exitOK, "intact")

	parts, err := filepath.Glob(filepath.Join(dir, "*", "parts", "*", "*"))
	if err != nil || len(parts) == 0 {
		t.Fatal(parts, err)
	}
	if err := os.Truncate(parts[0], 20); err != nil {
		t.Fatal(err)
	}
	damaged := filepath.ToSlash(strings.TrimPrefix(parts[0], dir))[1:]
	cachectl(t, "archive", "verify", url, "--key-file", key).want(t, exitNo, damaged)
	cachectl(t, "restore", url, "--into", into, "--key-file", key).want(t, exitFailed, damaged)
}

func TestArchiveUsage(t *testing.T) {
	const endpoint = "--s3-endpoint=http://127.0.0.1:0"
	into := "--into=" + filepath.Join(t.TempDir(), "data")
	for want, args := range map[string][]string{
		"usage: cachectl archive":      {"archive", "verify"},
		"archive verify URL":           {"archive", "check", "file:///missing"},
		"file:///absolute/path":        {"archive", "status", "file://relative/path"},
		"expected s3://":               {"restore", "gs://id:hunter2@bucket", into},
		"must not contain credentials": {"archive", "status", "s3://id:hun/ter2@bucket/prefix", endpoint},
		"the S3 endpoint must not":     {"restore", "s3://bucket", into, "--s3-endpoint=id:hunter2@127.0.0.1:0"},
		"zone":                         {"restore", "file:///missing", into, "--restore-to=2027-01-31T09:30:00"},
		"unset shell variable":         {"restore", "file:///missing", into, "--restore-to="},
		"need an archive URL":          {"restore", "backups/monday", into, "--restore-to=5"},
	} {
		if got := cachectl(t, args...).want(t, exitUsage, want); strings.Contains(got.errors, "ter2") {
			t.Errorf("the password is shown: %s", got.errors)
		}
	}
	server := fakeServer(t, map[string]string{archivePath: `{"enabled":false}`})
	cachectl(t, "--server", server, "archive", "status").want(t, exitNo, "Continuous backup is off")
}

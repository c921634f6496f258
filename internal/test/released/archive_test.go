package released

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// writeContinuous adds continuous backups in a new version of their format:
//
//	go test ./internal/test/released -run TestWriteContinuousBackups -continuous format-2
var writeContinuous = flag.String("continuous", "", "the name under which to write continuous backups, into "+continuousDir)

// continuousDir has one directory for each version of the archive format, and an encrypted one beside it.
const continuousDir = "testdata/continuous"

// archivedFormats has the cluster format of each archive in continuousDir.
var archivedFormats = map[string]int{
	"format-1": 4, "057db2ad": 4, "format-2": 5, "518fec5f": 5, "format-3": 6, "4a7488ec": 6, "format-4": 7, "f1b3188b": 7, "format-5": 8,
	"23d6bb0d": 8, "format-6": 9,
}

// earlierFile holds the restore target whose items are in earlier.json.
const earlierFile = "earlier.txt"

func TestWriteContinuousBackups(t *testing.T) {
	if *writeContinuous == "" {
		t.Skip("-continuous is not set")
	}
	plain := filepath.Join(continuousDir, *writeContinuous)
	for _, to := range []string{plain, plain + "-encrypted"} {
		err := errors.Join(os.MkdirAll(continuousDir, 0o755), os.Mkdir(to, 0o755))
		if err == nil && to != plain {
			err = cache.NewKeyFile(filepath.Join(to, masterKey))
		}
		if err != nil {
			t.Fatal(err)
		}
		writeContinuousBackup(t, to)
	}
}

// writeContinuousBackup writes an archive whose base has items, and whose log has every kind of change.
func writeContinuousBackup(t *testing.T, to string) {
	t.Helper()
	ctx, objects, o := testkit.Context(t), t.TempDir(), options(t, to, t.TempDir())
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := open(t, to, o.Dir)
	fill(t, c)
	fillTablesAndStreams(t, c)
	must(c.Put(ctx, cache.K("only", "in the base"), []byte("x")))
	must(nil, c.Close())

	var err error
	o.Eviction = savedRules
	o.Archive.Store, err = cache.DirStore(objects)
	must(nil, err)
	c, err = cache.Open(o)
	must(nil, err)
	defer c.Close()
	await := func(what string, reached func(cache.ArchiveStatus) bool) {
		testkit.Eventually(t, time.Minute, what, func() bool {
			status, err := c.Admin().ArchiveStatus(ctx)
			return err == nil && reached(status)
		})
	}
	await("the base", func(s cache.ArchiveStatus) bool { return !s.LastBase.IsZero() })
	for e, err := range c.Watch(ctx, cache.Primary("expires")) {
		if must(nil, err); e.Kind == cache.EventExpire {
			break
		}
		if e.Kind == cache.EventCurrent {
			must(c.Put(ctx, cache.K("expires", "soon"), nil, cache.TTL(time.Millisecond)))
		}
	}
	fill(t, c)
	fillTable(t, c)
	earlier, err := c.Put(ctx, cache.K("step", ""), []byte("1"))
	must(nil, err)
	save(t, to, "earlier", read(t, c))
	must(nil, os.WriteFile(filepath.Join(to, earlierFile), fmt.Appendln(nil, earlier), 0o644))
	must(nil, c.DeleteRange(ctx, cache.Primary("account-1"), cache.WithRequestID(cache.NewRequestID())))
	fillLog(t, c)
	latest, err := c.Put(ctx, cache.K("step", ""), []byte("2"))
	must(nil, err)
	save(t, to, "latest", read(t, c))
	await("the last put", func(s cache.ArchiveStatus) bool { return s.Version >= latest })
	must(nil, c.Close())
	pack(t, objects, filepath.Join(to, "archive.tar.gz"))
}

// TestReleasedContinuousBackupsAreRestored verifies each archive, and restores two of its points.
func TestReleasedContinuousBackupsAreRestored(t *testing.T) {
	all, err := filepath.Glob(filepath.Join(continuousDir, "*"))
	if err != nil || len(all) < 2 {
		t.Fatalf("archives %v: %v", all, err)
	}
	for _, release := range all {
		t.Run(filepath.Base(release), func(t *testing.T) {
			ctx := testkit.Context(t)
			store, err := cache.DirStore(unpack(t, filepath.Join(release, "archive.tar.gz")))
			if err != nil {
				t.Fatal(err)
			}
			keys := options(t, release, "").Security.Encryption.Keys
			if report, err := cache.VerifyArchive(ctx, store, cache.ArchiveVerifyOptions{Keys: keys}); err != nil || report.Bases != 1 {
				t.Errorf("verify: %+v: %v", report, err)
			}
			if about, err := cache.InspectArchive(ctx, store); err != nil || len(about) != 1 || about[0].Encrypted != (keys != nil) {
				t.Errorf("inspect: %+v: %v", about, err)
			}
			var earlier cache.ArchiveRestoreOptions
			text, err := os.ReadFile(filepath.Join(release, earlierFile))
			if err == nil {
				earlier.ToTime, earlier.ToVersion, err = cache.ParseRestoreTarget(string(text))
			}
			if err != nil {
				t.Fatal(err)
			}
			for name, what := range map[string]cache.ArchiveRestoreOptions{"earlier": earlier, "latest": {Roles: true}} {
				to := t.TempDir()
				if _, err := cache.RestoreArchive(ctx, store, options(t, release, to), what); err != nil {
					t.Fatal(err)
				}
				c := open(t, release, to)
				compare(t, release, name, c)
				format := archivedFormats[strings.TrimSuffix(filepath.Base(release), "-encrypted")]
				checkRestored(t, c, format)
				if format >= finalizedFormat && name == "latest" {
					checkLog(t, c)
				}
			}
		})
	}
}

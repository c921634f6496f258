package server

import (
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const archiveYAML = `
archive: {url: "s3://bank/prod", interval_ms: 500, base_every_hours: 6, retention_hours: 48}
s3: {endpoint: "http://127.0.0.1:1", region: eu-west-1, path_style: true, sse: "aws:kms", sse_kms_key: alias/bank}
`

func TestArchiveSettings(t *testing.T) {
	file := configIn(t, archiveYAML)
	want := archiveConfig{
		url: "s3://bank/prod", interval: 500 * time.Millisecond, baseEvery: 6 * time.Hour, retention: 48 * time.Hour,
		s3: archiveurl.S3{Endpoint: "http://127.0.0.1:1", Region: "eu-west-1", PathStyle: true, PathStyleGiven: true, SSE: "aws:kms", KMSKey: "alias/bank"},
	}
	if cfg, err := parseConfig([]string{"--config", file}, environment()); err != nil || cfg.archive != want {
		t.Errorf("got %+v, %v", cfg.archive, err)
	}
	if _, err := parseConfig([]string{"--config", file}, environment("CACHE_ARCHIVE", "")); err == nil {
		t.Error("an empty variable turned the archive off")
	}
}

func TestInvalidArchiveSettings(t *testing.T) {
	for args, want := range map[string]string{
		"--archive=/backups":                                         "--archive: expected s3://bucket/prefix or file:///",
		"--archive=s3://id:hun/ter2@bank":                            "must not contain credentials",
		"--archive=s3://bank?secret=hunter2":                         "must not contain credentials",
		"--restore=s3://id:hunter2@bank":                             "--restore: an s3:// URL must not",
		"--archive=s3://bank --s3-endpoint=id:hunter2@127.0.0.1":     "endpoint must not contain credentials",
		"--s3-endpoint=http://id:hunter2@127.0.0.1":                  "endpoint must not contain credentials",
		"--archive=/backups s3://id:hunter2@bank":                    "unexpected argument",
		"--backup-root=s3://id:hunter2@bank":                         "is a URL",
		"--archive=file:///a --history-mb=0":                         "--history-mb=0",
		"--archive=file:///a --archive-interval=1h":                  "--archive-interval",
		"--archive-max-lag=30s":                                      "requires --archive",
		"--archive=file:///a --archive-retention=-1s":                "--archive-retention",
		"--restore=file:///a --restore-to=2027-01-31T09:30:00":       "zone",
		"--restore=file:///a --restore-to=":                          "--restore-to is empty",
		"--restore=backups/monday --restore-to=2027-01-31T09:30:00Z": "require --restore with an archive URL",
	} {
		var out strings.Builder
		code := run(append([]string{"--check"}, strings.Fields(args)...), environment(), &out)
		if code != exitUsage || !strings.Contains(out.String(), want) || strings.Contains(out.String(), "ter2") {
			t.Errorf("%s: exit code %d: %s", args, code, &out)
		}
	}
}

func TestArchiveRoutes(t *testing.T) {
	t.Parallel()
	const statusPath, lineagesPath = "/api/storage/archive", "/api/storage/archive/lineages"
	type listing struct{ Lineages []cache.ArchiveLineage }
	a := newAPI(t, nil)
	if decode[cache.ArchiveStatus](t, a.want(200, a.do("GET", statusPath, ""))).Enabled ||
		len(decode[listing](t, a.want(200, a.do("GET", lineagesPath, ""))).Lineages) != 0 {
		t.Error("a server without --archive reports one")
	}

	store, err := cache.DirStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := cachetest.Open(t, cache.Options{Dir: t.TempDir(), Shards: 1, Archive: cache.ArchiveOptions{Store: store}})
	a = newAPI(t, func(s *server) { s.admin, s.archiveStore = c.Admin(), store })
	var status cache.ArchiveStatus
	testkit.Eventually(t, testTimeout, "a base backup", func() bool {
		status = decode[cache.ArchiveStatus](t, a.want(200, a.do("GET", statusPath, "")))
		return !status.LastBase.IsZero()
	})
	if got := decode[listing](t, a.want(200, a.do("GET", lineagesPath, ""))).Lineages; len(got) != 1 || got[0].ID != status.Lineage || len(got[0].Intervals) != 1 {
		t.Errorf("status %+v, lineages %+v", status, got)
	}
}

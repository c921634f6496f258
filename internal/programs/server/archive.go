package server

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// archiveConfig holds the settings of continuous backup and point-in-time restore.
type archiveConfig struct {
	url                            string
	interval, baseEvery, retention time.Duration // 0 is the library's default
	maxLag                         time.Duration // 0 is no bound
	startBeside                    string        // lineages, separated by commas
	s3                             archiveurl.S3
	restoreTo, restoreLineage      string
	restoreUnencrypted             bool
}

// archiveFlags accepts any text as a URL, because package flag would print a rejected one with its password.
// validateArchive checks them.
func archiveFlags(c *config, fs *flag.FlagSet) {
	a := &c.archive
	fs.StringVar(&a.url, "archive", "", "`URL` for continuous backup, s3://bucket/prefix or file:///path; use the same value on all nodes")
	fs.Var(flagvalue.Duration(&a.interval, 0), "archive-interval", "`interval` between uploads of recent changes (default: 1s)")
	fs.Var(flagvalue.Duration(&a.baseEvery, 0), "archive-base-every", "`interval` between base backups in the archive (default: 24h)")
	fs.Var(flagvalue.Duration(&a.retention, 0), "archive-retention", "`duration` for which any point in time stays restorable (default: 7d)")
	fs.Var(flagvalue.Duration(&a.maxLag, 0), "archive-max-lag", "`duration` that bounds a failover's loss: writes stop while the archive is further behind; 60s is recommended")
	fs.StringVar(&a.startBeside, "archive-start-beside", "", "comma-separated `lineages` in the archive that a new, empty cache may start beside")
	fs.StringVar(&a.s3.Endpoint, "s3-endpoint", "", archiveurl.EndpointUsage)
	fs.StringVar(&a.s3.Region, "s3-region", "", archiveurl.RegionUsage)
	fs.BoolVar(&a.s3.PathStyle, "s3-path-style", false, archiveurl.PathStyleUsage)
	fs.Var(flagvalue.Path(&a.s3.CA, ""), "s3-ca", archiveurl.CAUsage)
	fs.StringVar(&a.s3.SSE, "s3-sse", "", "server-side encryption `algorithm` of uploads: AES256, aws:kms or aws:kms:dsse (default: that of the bucket)")
	fs.StringVar(&a.s3.KMSKey, "s3-sse-kms-key", "", "`ID` or ARN of the KMS key that encrypts uploads; implies aws:kms")
}

func restoreFlags(c *config, fs *flag.FlagSet) {
	fs.Var(flagvalue.Of(&c.restore, parseRestoreSource), "restore", "`source` to restore into an empty --data-dir before starting: a backup directory or an archive URL")
	fs.BoolVar(&c.restoreRoles, "restore-roles", false, "with --restore, also restore the roles")
	fs.StringVar(&c.archive.restoreTo, "restore-to", "", "`target` of a restore from an archive: an RFC 3339 time with a zone, or a version (default: the latest point)")
	fs.StringVar(&c.archive.restoreLineage, "restore-lineage", "", "`ID` of the lineage to restore, if the archive has several")
	fs.BoolVar(&c.archive.restoreUnencrypted, "restore-unencrypted", false, "with --key-file, also accept an unencrypted backup or archive")
}

func parseRestoreSource(s string) (string, error) {
	if archiveurl.Is(s) {
		return s, nil
	}
	return s, flagvalue.CheckPath("", s)
}

func (c *config) validateArchive(fault func(bad bool, format string, args ...any)) {
	a, fromArchive := &c.archive, archiveurl.Is(c.restore)
	if a.url != "" {
		err := archiveurl.Check(a.url, a.s3)
		fault(err != nil, "--archive: %v", err)
	}
	if fromArchive {
		err := archiveurl.Check(c.restore, a.s3)
		fault(err != nil, "--restore: %v", err)
	}
	if a.s3.Endpoint != "" { // even if it is unused, since --check and support bundles show it
		err := archiveurl.Check("s3://bucket", a.s3)
		fault(err != nil && (a.url == "" || archiveurl.Dir(a.url) != ""), "--s3-endpoint: %v", err)
	}
	if a.restoreTo != "" {
		_, _, err := cache.ParseRestoreTarget(a.restoreTo)
		fault(err != nil, "--restore-to: %v", errors.Unwrap(err))
	}
	fault(fromArchive && c.given.restoreTo && a.restoreTo == "", "--restore-to is empty (unset shell variable?); omit it to restore the latest point")
	fault(!fromArchive && a.restoreTo+a.restoreLineage != "", "--restore-to and --restore-lineage require --restore with an archive URL")
	fault(a.url == "" && a.maxLag != 0, "--archive-max-lag requires --archive")
	fault(a.url != "" && c.historyMB == 0, "--archive needs the history of changes, which --history-mb=0 disables")
}

// options returns the library's options, which are empty without --archive.
func (a *archiveConfig) options(store cache.ObjectStore) cache.ArchiveOptions {
	if a.url == "" {
		return cache.ArchiveOptions{}
	}
	return cache.ArchiveOptions{
		Store: store, Interval: a.interval, BaseEvery: a.baseEvery, Retention: a.retention, MaxLag: a.maxLag, StartBeside: flagvalue.List(a.startBeside),
	}
}

// open returns the store of --archive, or nil.
func (a *archiveConfig) open() (cache.ObjectStore, error) {
	if a.url == "" {
		return nil, nil
	}
	store, err := archiveurl.Open(a.url, a.s3)
	if err != nil {
		return nil, fmt.Errorf("--archive: %w", err)
	}
	return store, nil
}

// restorePath returns the local directory that --restore reads, or "".
func (c *config) restorePath() string {
	if archiveurl.Is(c.restore) {
		return archiveurl.Dir(c.restore)
	}
	return c.restore
}

// restoreData fills the data directory from a backup or an archive.
func (s *server) restoreData(ctx context.Context, cfg config, opts cache.Options) error {
	s.log.Info("restoring", "backup", cfg.restore, "data_dir", cfg.dataDir)
	if !archiveurl.Is(cfg.restore) {
		err := cache.RestoreWith(ctx, cfg.restore, opts, cache.BackupParts{Roles: cfg.restoreRoles, Unencrypted: cfg.archive.restoreUnencrypted})
		if err == nil {
			s.log.Info("restored", "backup", cfg.restore)
		}
		return err
	}
	store, err := archiveurl.OpenExisting(cfg.restore, cfg.archive.s3)
	if err != nil {
		return err
	}
	defer archiveurl.Close(store)
	target := cache.ArchiveRestoreOptions{Lineage: cfg.archive.restoreLineage, Roles: cfg.restoreRoles, Unencrypted: cfg.archive.restoreUnencrypted}
	if cfg.archive.restoreTo != "" {
		target.ToTime, target.ToVersion, _ = cache.ParseRestoreTarget(cfg.archive.restoreTo) // validateArchive has checked it
	}
	got, err := cache.RestoreArchive(ctx, store, opts, target)
	if err == nil {
		s.log.Info("restored", "backup", cfg.restore, "lineage", got.Lineage, "version", got.Version, "restored_to", got.Time.UTC().Format(time.RFC3339Nano))
	}
	if got.Warning != "" {
		s.log.Warn(got.Warning)
	}
	return err
}

// archiveBase serves POST /api/storage/archive/base. It responds once the base backup is in the archive.
func (s *server) archiveBase(w http.ResponseWriter, r *http.Request) error {
	if err := parseQuery(r).orBody(w, r); err != nil {
		return err
	}
	unlimited(w)
	status, err := s.adminOf(r).ArchiveBase(r.Context())
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, status)
	return nil
}

// listLineages serves GET /api/storage/archive/lineages. A full listing takes one S3 request per 1,000 objects, so the
// route has no time limit and runs one request at a time.
func (s *server) listLineages(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r, "full")
	opts := cache.ArchiveInspectOptions{Full: q.flag("full")}
	if q.err != nil {
		return q.err
	}
	ctx, cancel := s.bound(r)
	defer cancel()
	if _, err := s.adminOf(r).ArchiveStatus(ctx); err != nil { // checks the caller's permission
		return err
	}
	var lineages []cache.ArchiveLineage
	if s.archiveStore != nil {
		unlimited(w)
		s.listingArchive.Lock()
		defer s.listingArchive.Unlock()
		var err error
		if lineages, err = cache.InspectArchiveWith(r.Context(), s.archiveStore, opts); err != nil {
			return httpErrorf(http.StatusServiceUnavailable, "unavailable", "%v", err) // even with rejected credentials, the caller is not at fault
		}
	}
	writeJSON(w, http.StatusOK, map[string]any{"lineages": orEmpty(lineages)})
	return nil
}

package main

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/storage/s3"
)

// openArchive returns the store of a URL. The endpoint and the credentials of a bucket come from the usual AWS variables.
func openArchive(url string) (cache.ObjectStore, error) {
	if dir, isDir := strings.CutPrefix(url, "file://"); isDir {
		return cache.DirStore(dir)
	}
	path, isBucket := strings.CutPrefix(url, "s3://")
	if !isBucket {
		return nil, errors.New("--archive: expected s3://bucket/prefix or file:///absolute/path")
	}
	var bucket s3.Config
	bucket.Bucket, bucket.Prefix, _ = strings.Cut(path, "/")
	store, err := s3.New(bucket)
	if err != nil {
		return nil, err
	}
	return store, nil
}

// openCache opens the cache. On the node that --restore names, it first restores the archive into a new directory.
func openCache(ctx context.Context, cfg config, opts cache.Options, log *slog.Logger) (_ *cache.Cache, err error) {
	if cfg.archiveURL != "" {
		if opts.Archive.Store, err = openArchive(cfg.archiveURL); err != nil {
			return nil, err
		}
	}
	if cfg.restoreNode == "" || cfg.restoreNode != opts.NodeID {
		return cache.OpenContext(ctx, opts)
	}
	opts.Cluster.Peers, opts.Cluster.Expect = nil, 0 // the restored node bootstraps the new cluster, and the others join it
	if _, err := os.Stat(opts.Dir); errors.Is(err, fs.ErrNotExist) {
		restored, err := cache.RestoreArchive(ctx, opts.Archive.Store, opts, cache.ArchiveRestoreOptions{Lineage: cfg.restoreLineage})
		if err != nil {
			return nil, err
		}
		log.Info("restored", "lineage", restored.Lineage, "to", restored.Time, "warning", restored.Warning)
	}
	return cache.OpenContext(ctx, opts)
}

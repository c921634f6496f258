package storage

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage/internal/archive"
	"github.com/distributedcache/cache/storage/internal/stream"
)

// These are the values of Progress.Stage for backups and restores.
const (
	stageBackup  = "backup"
	stageRestore = "restore"
)

// Source provides the data of a backup. It is a Snapshot, or a consistent snapshot of all shards of a cluster.
type Source interface {
	// Export writes the stream of a shard, or of NodeShard, like Snapshot.Export. Backup uses only the fields Entries,
	// StreamBytes and Digest of the result.
	Export(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error)
}

// Backup writes all shards of the source, and the node's own entries, into dir, which must be missing or empty. id is the
// identity of the node that creates the backup. Writes to the store continue meanwhile, and are not part of the backup. progress,
// if not nil, is called after each shard, and finally with the size on disk.
//
// If Backup returns nil, the backup is complete and durable. After an error, its files are removed. A backup that was interrupted
// by a crash has no manifest, so VerifyBackup and RestoreBackup reject it.
//
// An encrypted backup has its own key, which is wrapped with the master keys in keys.
//
// The error wraps ErrInvalid if dir cannot be used, ErrNoSpace if its disk is full, and ErrUnavailable if its disk fails. None of
// these affects the store.
func Backup(
	ctx context.Context, keys BackupKeys, from Source, id Identity, dir string, progress func(base.Progress),
) error {
	return backup(ctx, keys, from, id, dir, progress, nil)
}

// BackupKeys specifies which master keys can open a backup.
type BackupKeys struct {
	// Own wraps the key of the backup. If it is nil or turns encryption off, the backup is not encrypted.
	Own cryptfs.Provider
	// Others are the other nodes whose master keys can also open the backup, by node ID.
	Others map[string]*cryptfs.Recipient
}

// maxOthersBytes limits the total size of the keys for other nodes in a manifest. It allows more than a hundred nodes, even
// with wrapped keys of the maximum size.
const maxOthersBytes = 512 << 10

// wrap encrypts the key of a backup for each master key in k. The result's Wrapped is nil if the backup is not to be encrypted.
func (k *BackupKeys) wrap(ctx context.Context, key []byte) (wrapped archive.Keys, err error) {
	if k.Own == nil {
		return wrapped, nil
	}
	if wrapped.Wrapped, err = cryptfs.Wrap(ctx, k.Own, key); err != nil || wrapped.Wrapped == nil {
		return wrapped, err
	}
	size := 0
	for _, node := range slices.Sorted(maps.Keys(k.Others)) {
		sealed, err := k.Others[node].Seal(node, key)
		if err != nil {
			return wrapped, err
		}
		if size += len(sealed.Wrapped) + len(sealed.Sealed); size > maxOthersBytes {
			return wrapped, fmt.Errorf("%w: the keys of %d nodes take more than %d bytes", base.ErrTooLarge, len(k.Others), maxOthersBytes)
		}
		wrapped.Others = append(wrapped.Others, sealed)
	}
	return wrapped, nil
}

// RekeyBackup replaces all master keys of the encrypted backup in dir with keys. with must be one of its current master keys.
// The error wraps ErrInvalid if with cannot open the backup, or if dir has no encrypted backup.
func RekeyBackup(ctx context.Context, dir string, with cryptfs.Provider, keys BackupKeys) error {
	return archive.Rekey(dir, unwrapWith(ctx, with), func(key []byte) (archive.Keys, error) {
		wrapped, err := keys.wrap(ctx, key)
		if err == nil && wrapped.Wrapped == nil {
			err = fmt.Errorf("%w: no new master key specified; an encrypted backup cannot be decrypted in place", base.ErrInvalid)
		}
		if err == nil {
			err = cryptfs.CheckWrapped(ctx, keys.Own, key, wrapped.Wrapped)
		}
		return wrapped, err
	})
}

// backup is Backup with a custom function for creating files, which lets tests inject failures.
func backup(
	ctx context.Context, keys BackupKeys, from Source, id Identity, dir string, progress func(base.Progress), create archive.CreateFunc,
) error {
	key := cryptfs.RandomKey()
	wrapped, err := keys.wrap(ctx, key)
	if err != nil {
		return err
	}
	b, err := archive.Create(dir, create)
	if err != nil {
		return err
	}
	if wrapped.Wrapped != nil {
		b.Encrypt(key, wrapped)
	}
	if err := fillBackup(ctx, from, id, b, progress); err != nil {
		b.Abort()
		return err
	}
	return nil
}

func fillBackup(ctx context.Context, from Source, id Identity, b *archive.Builder, progress func(base.Progress)) error {
	created := time.Now().UTC().Truncate(time.Microsecond)
	report := newReport(stageBackup, int64(id.Shards+1), 0, progress)
	for i := range id.Shards + 1 {
		n, err := backupShard(ctx, from, b, nthShard(id, i))
		if err != nil {
			return err
		}
		report.add(1, n)
	}
	err := b.Commit(archive.Manifest{
		Format:     archive.FormatVersion,
		DataFormat: backupFormat(id.ClusterFormat()),
		Created:    created,
		Node:       id.NodeID,
		Cluster:    id.ClusterID,
		Shards:     id.Shards,
		Splittable: id.Splittable,
	})
	if err == nil { // account for the manifest and the overhead of encryption
		report.add(0, max(b.Bytes()-report.p.DoneBytes, 0))
	}
	return err
}

// backupFormat returns the data format in the manifest of a backup. Releases up to 0.2.0 accept only FormatVersion.
func backupFormat(clusterFormat int) int {
	if clusterFormat >= base.Format030 {
		return FormatVersion + featuresOf(clusterFormat)
	}
	return FormatVersion
}

// backupShard writes the file of one shard and returns its size.
func backupShard(ctx context.Context, from Source, b *archive.Builder, shard base.ShardID) (int64, error) {
	f, err := b.File(shard)
	if err != nil {
		return 0, err
	}
	info, err := from.Export(ctx, shard, f)
	if err != nil {
		f.Discard()
		return 0, err
	}
	return int64(info.StreamBytes), f.Close(int64(info.Entries), info.Digest[:])
}

// report accumulates progress and passes it to a callback, which may be nil.
type report struct {
	p  base.Progress
	fn func(base.Progress)
}

func newReport(stage string, total, totalBytes int64, fn func(base.Progress)) *report {
	r := &report{p: base.Progress{Stage: stage, Total: total, TotalBytes: totalBytes}, fn: fn}
	r.add(0, 0)
	return r
}

func (r *report) add(done, doneBytes int64) {
	r.p.Done += done
	r.p.DoneBytes += doneBytes
	if r.fn != nil {
		r.fn(r.p)
	}
}

// VerifyBackup reads the whole backup in dir, and checks everything that can be checked without restoring it: the manifest, the
// presence, size and checksum of each file, the absence of other files except hidden ones, and that each file is an intact stream of
// its shard in which every entry decodes.
//
// The error wraps ErrCorrupt and lists each bad file with its fault. It wraps ErrInvalid if dir holds no backup, if the backup has a
// newer format, or if it is encrypted and keys is nil.
func VerifyBackup(ctx context.Context, keys cryptfs.Provider, dir string) error {
	a, err := openBackup(ctx, dir, keys)
	if err != nil {
		return err
	}
	defer func() { _ = a.Close() }()
	m := a.Manifest()
	return a.Verify(ctx, func(f archive.File, r io.Reader) error {
		return verifyStream(ctx, &m, f, r)
	})
}

// OpenBackup checks that keys can open the backup in dir. It reads only the manifest.
func OpenBackup(ctx context.Context, keys cryptfs.Provider, dir string) error {
	_, err := BackupCluster(ctx, keys, dir)
	return err
}

// BackupCluster is like OpenBackup, and returns the ID of the cluster that created the backup, or "" for a standalone node.
func BackupCluster(ctx context.Context, keys cryptfs.Provider, dir string) (string, error) {
	a, err := openBackup(ctx, dir, keys)
	if err != nil {
		return "", err
	}
	return a.Manifest().Cluster, a.Close()
}

// openBackup opens a backup whose data this version can read.
func openBackup(ctx context.Context, dir string, keys cryptfs.Provider) (*archive.Archive, error) {
	a, err := archive.Open(dir, unwrapWith(ctx, keys))
	if err != nil {
		return nil, err
	}
	f := a.Manifest().DataFormat
	if f > newestFormat || f != backupFormat(Identity{Format: f}.ClusterFormat()) {
		_ = a.Close()
		return nil, fmt.Errorf("%w: backup %s has data format %d, which is not supported (the newest is %d); use a newer release",
			base.ErrInvalid, dir, f, DefaultFormat)
	}
	return a, nil
}

// unwrapWith returns a function that unwraps the key of a backup with keys, or nil if keys is nil.
func unwrapWith(ctx context.Context, keys cryptfs.Provider) archive.Unwrap {
	if keys == nil {
		return nil
	}
	return func(wrapped []byte) ([]byte, error) { return cryptfs.Unwrap(ctx, keys, wrapped) }
}

// verifyStream decodes the file of one shard.
func verifyStream(ctx context.Context, m *archive.Manifest, f archive.File, r io.Reader) error {
	info, err := VerifyStream(ctx, r, f.Shard, m.Shards)
	if err != nil {
		return err
	}
	return checkContents(f, info)
}

// VerifyStream decodes every entry of a stream, which must be that of the given shard and shard count.
func VerifyStream(ctx context.Context, r io.Reader, shard base.ShardID, shards int) (StreamInfo, error) {
	sr, err := stream.NewReader(r)
	if err != nil {
		return StreamInfo{}, err
	}
	if h := sr.Header(); h.Shard != shard || int(h.Shards) != shards || h.DataFormat != FormatVersion {
		return StreamInfo{}, fmt.Errorf("%w: the file is the stream of shard %d of %d, data format %d", base.ErrCorrupt, h.Shard, h.Shards, h.DataFormat)
	}
	if err := readEntries(ctx, sr, func(_, _ []byte) error { return nil }); err != nil {
		return StreamInfo{}, err
	}
	return sr.Info(), nil
}

// checkContents compares the entry count and digest of a stream with those in the manifest.
func checkContents(f archive.File, info StreamInfo) error {
	if int64(info.Entries) != f.Entries || hex.EncodeToString(info.Digest[:]) != f.Digest {
		return fmt.Errorf("%w: %d entries with digest %x, the manifest says %d with %s",
			base.ErrCorrupt, info.Entries, info.Digest, f.Entries, f.Digest)
	}
	return nil
}

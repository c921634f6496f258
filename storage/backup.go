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

// The stages that Progress names.
const (
	stageBackup  = "backup"
	stageRestore = "restore"
)

// Source is what a backup is made of: a Snapshot, or a cut through the shards of a
// cluster.
type Source interface {
	// Export writes the stream of a shard, or NodeShard: see Snapshot.Export. Entries, StreamBytes and
	// Digest of the result count.
	Export(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error)
}

// Backup writes everything of the source, all shards and the node's own
// entries, into dir, which must be missing or empty. id is of the node that
// makes it. Writes to the store go on meanwhile and are not part of it. The backup is complete and durable if
// the error is nil; after an error nothing of it is left. One that was
// interrupted, by a crash say, has no manifest and is refused by VerifyBackup
// and RestoreBackup. progress may be nil; it is called after each shard, and at the end with the size on disk.
//
// It is encrypted with a key of its own, as keys say.
//
// The error wraps ErrInvalid if dir cannot be used, ErrNoSpace if its disk is
// full, ErrUnavailable if its disk fails. The store is unharmed in any case.
func Backup(
	ctx context.Context, keys BackupKeys, from Source, id Identity, dir string, progress func(base.Progress),
) error {
	return backup(ctx, keys, from, id, dir, progress, nil)
}

// BackupKeys say whose master keys open a backup.
type BackupKeys struct {
	// Own wraps the key of the backup. If it is nil, or wants no encryption, the backup is in the clear.
	Own cryptfs.Provider
	// Others are nodes whose master keys are to open it too, by their ids.
	Others map[string]*cryptfs.Recipient
}

// maxOthersBytes bounds what the manifest has for other nodes: more than a hundred of them, with the longest keys that
// may be.
const maxOthersBytes = 512 << 10

// wrap returns the forms of the key of a backup. Wrapped is nil if it is not to be encrypted.
func (k *BackupKeys) wrap(ctx context.Context, key []byte) (forms archive.Keys, err error) {
	if k.Own == nil {
		return forms, nil
	}
	if forms.Wrapped, err = cryptfs.Wrap(ctx, k.Own, key); err != nil || forms.Wrapped == nil {
		return forms, err
	}
	size := 0
	for _, node := range slices.Sorted(maps.Keys(k.Others)) {
		sealed, err := k.Others[node].Seal(node, key)
		if err != nil {
			return forms, err
		}
		if size += len(sealed.Wrapped) + len(sealed.Sealed); size > maxOthersBytes {
			return forms, fmt.Errorf("%w: the keys of %d nodes take more than %d bytes", base.ErrTooLarge, len(k.Others), maxOthersBytes)
		}
		forms.Others = append(forms.Others, sealed)
	}
	return forms, nil
}

// RekeyBackup gives the encrypted backup in dir other master keys, in the place of all that have opened it. with is one
// that opens it. The error wraps ErrInvalid if it does not, or if there is no encrypted backup.
func RekeyBackup(ctx context.Context, dir string, with cryptfs.Provider, keys BackupKeys) error {
	return archive.Rekey(dir, unwrapWith(ctx, with), func(key []byte) (archive.Keys, error) {
		forms, err := keys.wrap(ctx, key)
		if err == nil && forms.Wrapped == nil {
			err = fmt.Errorf("%w: no new master key specified; an encrypted backup cannot be decrypted in place", base.ErrInvalid)
		}
		if err == nil {
			err = cryptfs.CheckWrapped(ctx, keys.Own, key, forms.Wrapped)
		}
		return forms, err
	})
}

// backup is Backup with a way to create files; tests pass one that fails.
func backup(
	ctx context.Context, keys BackupKeys, from Source, id Identity, dir string, progress func(base.Progress), create archive.CreateFunc,
) error {
	key := cryptfs.RandomKey()
	forms, err := keys.wrap(ctx, key)
	if err != nil {
		return err
	}
	b, err := archive.Create(dir, create)
	if err != nil {
		return err
	}
	if forms.Wrapped != nil {
		b.Encrypt(key, forms)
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
	if err == nil { // the manifest and encryption add to the streams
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

// report adds up and hands out progress.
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

// VerifyBackup reads the whole backup in dir and checks everything that can
// be checked without restoring it: the manifest, that each file is there and
// no other but hidden ones, sizes, checksums, and that each file is a sound stream of its
// shard whose every entry decodes. The error wraps ErrCorrupt and names each
// bad file and what is wrong with it, or ErrInvalid if dir holds no backup, one
// of a newer format, or one that is encrypted while keys is nil.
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

// OpenBackup returns an error unless keys open the backup in dir. It reads the manifest only.
func OpenBackup(ctx context.Context, keys cryptfs.Provider, dir string) error {
	_, err := BackupCluster(ctx, keys, dir)
	return err
}

// BackupCluster is OpenBackup, and returns the ID of the cluster that made the backup. It is empty for a standalone node.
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

// unwrapWith returns how the key of a backup is unwrapped; nil if there is no master key.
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

// checkContents compares what a stream held with what the manifest says.
func checkContents(f archive.File, info StreamInfo) error {
	if int64(info.Entries) != f.Entries || hex.EncodeToString(info.Digest[:]) != f.Digest {
		return fmt.Errorf("%w: %d entries with digest %x, the manifest says %d with %s",
			base.ErrCorrupt, info.Entries, info.Digest, f.Entries, f.Digest)
	}
	return nil
}

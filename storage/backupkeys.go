package storage

import (
	"context"

	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage/internal/archive"
)

// AddBackupKeys lets the master keys of keys.Others open the encrypted backup in dir, in addition to those that already do.
// The error wraps ErrInvalid if keys.Own does not open it, or if there is no encrypted backup.
func AddBackupKeys(ctx context.Context, dir string, keys BackupKeys) error {
	return archive.AddKeys(dir, unwrapWith(ctx, keys.Own), func(key []byte) ([]cryptfs.SealedKey, error) {
		wrapped, err := keys.wrap(ctx, key)
		return wrapped.Others, err
	})
}

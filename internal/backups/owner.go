package backups

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/distributedcache/cache/internal/base"
)

// ownerSuffix is the suffix of the mark that holds the ID of the data directory that a standalone node's backup was taken from. The
// node ID is not enough, because a restored copy has the node ID of the original, and all servers have the same default ID.
const ownerSuffix = ".owner"

// MarkOwner records the ID of the data directory that the backup in dir was taken from. id is empty for an in-memory node, whose
// backups get no mark.
func MarkOwner(dir, id string) error {
	if id == "" {
		return removeMark(dir, ownerSuffix)
	}
	return writeMark(dir, ownerSuffix, []byte(id))
}

// Claim reports whether a standalone node's backup below root was taken from the data directory with the given ID. Releases up to
// 0.6.0 write no owner mark. Claim assigns such a backup to the first data directory that asks, by writing the mark.
func Claim(root string, b base.BackupInfo, id string) bool {
	dir := filepath.Join(root, filepath.FromSlash(b.Name))
	marked, err := os.ReadFile(dir + ownerSuffix)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(marked) == 0) {
		_ = MarkOwner(dir, id) // a full disk must not prevent pruning
		return true
	}
	return string(marked) == id
}

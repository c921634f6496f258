package backups

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/distributedcache/cache/internal/base"
)

// owner is added to the name of a standalone node's backup for the file with the ID of the data directory that it is from. The node ID
// is not enough: a restored copy has that of the original, and all servers have the same default.
const owner = ".owner"

// MarkOwner notes which data directory the backup in dir is from. id is empty for a node in memory, whose backups get no mark.
func MarkOwner(dir, id string) error {
	if id == "" {
		return removeMark(dir, owner)
	}
	return writeMark(dir, owner, []byte(id))
}

// Claim reports whether a standalone node's backup below root is from the data directory id. A backup without a mark, as releases up
// to 0.6.0 leave it, belongs to the first directory that asks.
func Claim(root string, b base.BackupInfo, id string) bool {
	dir := filepath.Join(root, filepath.FromSlash(b.Name))
	marked, err := os.ReadFile(dir + owner)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(marked) == 0) {
		_ = MarkOwner(dir, id) // a full disk must not prevent pruning
		return true
	}
	return string(marked) == id
}

package cache

import (
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
)

// EncryptionOptions configures encryption at rest. It covers the write-ahead log,
// table files, the Raft log, and every other file in the data directory that
// contains keys or values. The zero value disables encryption.
type EncryptionOptions struct {
	// Keys provides the master key, which wraps the data keys stored in the
	// directory's KEYS file. Use [KeyFile] for file-based keys. An encrypted
	// directory cannot be opened or recovered without its master key.
	//
	// Setting Keys on an unencrypted directory encrypts new files. Call
	// [Admin.RotateKeys] to encrypt the existing ones.
	//
	// Backups are encrypted too. Each has its own key, wrapped for every node of
	// the cluster, so any node's master key can open it. Master keys never leave
	// their node. The backup_keys alert names nodes that cannot open the latest
	// backup. [Restore] uses the master key in its options both to read the backup
	// and to encrypt the new directory.
	Keys KeyProvider
}

// KeyProvider wraps and unwraps data keys with a master key that it never reveals,
// such as one held in a key management service or an HSM.
//
// The provider is called on Open, during key rotation and backups, and every five
// minutes as a health check. It is not called for reads and writes. It must return
// when its context is done, which is after 30 seconds at most. A panic is treated
// as an error.
//
// Unwrap must return an error wrapping [ErrInvalid] for a key that was not wrapped
// with its master key. Any other error is treated as an outage and reported as
// [ErrUnavailable]. A wrapped key may be at most 4 KiB.
//
// If Wrap returns an empty result and no error, encryption is turned off:
// immediately for backups, and from the next [Admin.RotateKeys] for other files.
// Keep the old master key until [Admin.Keys] lists only ID 0, which requires a
// restart.
//
//	type KeyProvider interface {
//		Wrap(ctx context.Context, key []byte) (wrapped []byte, err error)
//		Unwrap(ctx context.Context, wrapped []byte) (key []byte, err error)
//	}
type KeyProvider = cryptfs.Provider

// KeyFile returns a [KeyProvider] that reads master keys from files created by
// [NewKeyFile]. The files must be readable only by their owner.
//
// New data keys are wrapped with the key in current. The keys in old are used only
// for unwrapping, and can be dropped after [Admin.RotateKeys]. An empty current
// turns encryption off, as described for [KeyProvider].
func KeyFile(current string, old ...string) KeyProvider {
	paths := make([]string, len(old))
	for i := range old {
		paths[i] = absolute(old[i])
	}
	return cryptfs.KeyFile(absolute(current), paths...)
}

// NewKeyFile generates a random 32-byte master key and writes it to a new file with
// mode 0600. Keep a copy on another machine: the data cannot be read without it.
func NewKeyFile(path string) error {
	err := base.CheckLocal(path)
	if err == nil {
		err = cryptfs.NewKeyFile(path)
	}
	if err != nil {
		return refused("newkeyfile", Key{}, err)
	}
	return nil
}

// KeyInfo describes one of a node's data keys and the files encrypted with it.
//
//	type KeyInfo struct {
//		ID      uint32 // 0 represents unencrypted files
//		Created time.Time
//		Files   int
//		Bytes   int64
//	}
type KeyInfo = cryptfs.KeyInfo

// RotateKeys generates a new data key for this node, rewraps all of its data keys
// with the current master key, and rewrites the data files that use older keys. The
// node keeps serving meanwhile. It is safe to retry after an error.
//
// Rotation needs free space above the disk reserve for a copy of the largest file,
// and otherwise fails with [ErrNoSpace]. The few files that are open for writing,
// such as the write-ahead log, switch keys at the next restart. Files of a shard
// that the node is receiving switch at the next rotation.
//
// Afterward, the directory no longer needs any older master key, unless encryption
// is being turned off (see [KeyProvider]). Earlier backups still need theirs.
// So do earlier lineages of the archive (see [ArchiveLineage]). The current lineage
// does not, because RotateKeys rewraps its keys too, and fails if it cannot.
func (a *Admin) RotateKeys(ctx context.Context) iter.Seq2[Progress, error] {
	return work(ctx, "rotatekeys", a.node.RotateKeys)
}

// Keys returns this node's data keys, oldest first.
func (a *Admin) Keys(ctx context.Context) ([]KeyInfo, error) { return a.node.Keys(ctx) }

// CheckWith is like [Check], but supports encrypted directories. It uses only the
// Dir and Security.Encryption fields of opts.
func CheckWith(ctx context.Context, opts Options) (CheckReport, error) {
	return check(ctx, opts.Dir, opts.Security.Encryption.Keys, "Dir is empty; specify the directory to check")
}

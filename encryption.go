package cache

import (
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/cryptfs"
)

// EncryptionOptions configure the encryption of the data directory: log, tables, raft log,
// and all other files with keys or values in them. The zero value is off.
type EncryptionOptions struct {
	// Keys has the master key, with which the data keys in the file KEYS of the directory
	// are wrapped. [KeyFile] makes one of files. A directory that is not encrypted becomes
	// so: what is written is encrypted from then on, the rest by [Admin.RotateKeys]. An
	// encrypted directory does not open without the right master key; there is no other way in.
	//
	// Backups are encrypted too, each with a key of its own that Keys wraps, and the Keys of all other nodes of the
	// cluster: any of these master keys opens it. No node sends its master key for that. The alert backup_keys names
	// nodes whose keys do not open the newest one. [Restore] takes the
	// master key from its options, and encrypts what it makes with the same.
	Keys KeyProvider
}

// KeyProvider wraps and unwraps data keys with a master key that it never hands out, such as
// one in a key management service or an HSM. The provider is called when a cache is opened, when
// keys are rotated, for backups, and every five minutes to see that it still works; not for reads and writes.
// It must return when its context ends, after 30 s at the latest. A panic of the provider counts as its error.
//
//	type KeyProvider interface {
//		Wrap(ctx context.Context, key []byte) (wrapped []byte, err error)
//		Unwrap(ctx context.Context, wrapped []byte) (key []byte, err error)
//	}
//
// Unwrap returns [ErrInvalid], wrapped, for what was not wrapped with its master key. Other
// errors count as a provider that does not answer, and give [ErrUnavailable]. A wrapped key
// has at most 4 KiB. A Wrap that returns nothing, and no error, switches encryption off:
// backups are in the clear at once, and other files from the next RotateKeys on. The old master key is then
// needed until [Admin.Keys] lists only ID 0, after a restart.
type KeyProvider = cryptfs.Provider

// KeyFile returns a [KeyProvider] whose master keys are files that [NewKeyFile] has made,
// and that only their owner may read. New keys are wrapped with the key in current; those in
// old are only for reading, and may go after [Admin.RotateKeys]. With "" for current,
// encryption ends: see [KeyProvider].
func KeyFile(current string, old ...string) KeyProvider {
	paths := make([]string, len(old))
	for i := range old {
		paths[i] = absolute(old[i])
	}
	return cryptfs.KeyFile(absolute(current), paths...)
}

// NewKeyFile makes a master key of 32 random bytes in a new file with mode 0600. Keep a copy
// of it on another machine: without the key the data cannot be read.
func NewKeyFile(path string) error {
	if err := cryptfs.NewKeyFile(path); err != nil {
		return refused("newkeyfile", Key{}, err)
	}
	return nil
}

// KeyInfo describes a data key of a node: its ID, 0 for what is not encrypted, when it was
// Created, and how many Files with how many Bytes need it.
//
//	type KeyInfo struct {
//		ID      uint32 // 0 stands for files that are not encrypted
//		Created time.Time
//		Files   int
//		Bytes   int64
//	}
type KeyInfo = cryptfs.KeyInfo

// RotateKeys makes a new data key for this node, wraps all of its keys with the present
// master key, and rewrites the data files that have an older one, while the node serves.
// The disk needs room for a copy of the largest of them beside the reserve, or the error wraps
// [ErrNoSpace]. The few files that are open for writing, such as the log, follow when the node is
// started next; the files of a shard that the node is receiving meanwhile, with the next call.
// Nothing in the directory needs an older master key afterwards, unless encryption ends (see [KeyProvider]); earlier backups do. Calling it again after an error is fine.
func (a *Admin) RotateKeys(ctx context.Context) iter.Seq2[Progress, error] {
	return work(ctx, "rotatekeys", a.node.RotateKeys)
}

// Keys returns the data keys of this node, the oldest first.
func (a *Admin) Keys(ctx context.Context) ([]KeyInfo, error) { return a.node.Keys(ctx) }

// CheckWith is [Check] for the directory opts.Dir, which may be encrypted: it takes the keys
// from the options, and nothing else.
func CheckWith(ctx context.Context, opts Options) (CheckReport, error) {
	return check(ctx, opts.Dir, opts.Security.Encryption.Keys, "Dir is empty; name the directory to check")
}

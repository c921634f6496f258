package cache

import (
	"cmp"
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/storage"
)

// Check verifies every checksum and record in a data directory, and their
// consistency with each other. The directory must not be open.
//
// Corruption is listed in the report's Problems. An error, such as [ErrInUse],
// means the check itself could not run. One of the passes over the data cannot be
// canceled through ctx.
func Check(ctx context.Context, dir string) (CheckReport, error) {
	return check(ctx, dir, nil, "no data directory specified")
}

// check implements Check and CheckWith. emptyDirMessage is the error message for an empty dir.
func check(ctx context.Context, dir string, keys KeyProvider, emptyDirMessage string) (CheckReport, error) {
	var err error
	switch {
	case ctx == nil:
		err = errNilContext()
	case dir == "":
		err = invalidf("%s", emptyDirMessage)
	default:
		err = base.CheckLocal(dir)
	}
	if err != nil {
		return CheckReport{}, refused("check", Key{}, err)
	}
	return node.Check(ctx, storage.Config{Dir: dir, Keys: keys})
}

// Result types of [Recover]. All have JSON tags.
type (
	// RecoverReport describes how [Recover] used each source directory and what
	// data may be missing.
	//
	//	type RecoverReport struct {
	//		Node string // node ID of the new directory
	//		// Complete reports that a quorum of every shard's replicas was available. All
	//		// acknowledged writes were then recovered, provided that no source is an
	//		// outdated copy of its node's directory, which cannot always be detected. It is
	//		// false if a shard had to be taken from a replica known to have diverged.
	//		Complete bool
	//		Sources  []RecoverSource
	//		Shards   []RecoveredShard
	//		Undone   int               // transactions rolled back because a shard lost part of them or of one they depend on
	//		Torn     []TornTransaction // partially recovered transactions that could not be rolled back
	//		Notes    []string          // what may be missing, or present without having been acknowledged
	//	}
	RecoverReport = base.RecoverReport
	// RecoverSource describes one source directory.
	//
	//	type RecoverSource struct {
	//		Dir     string
	//		Node    string
	//		Shards  int    // number of shards taken from this source
	//		Problem string // why some or all of it was unusable; empty if intact
	//	}
	RecoverSource = base.RecoverSource
	// RecoveredShard describes how much of a shard was recovered.
	//
	//	type RecoveredShard struct {
	//		Shard    int
	//		Source   string  // source directory; empty if the shard was lost
	//		Entry    uint64  // last recovered log entry
	//		Clock    Version // latest recovered version
	//		Replicas int     // voting replicas found in the sources, out of Voters
	//		Voters   int
	//		// Unconfirmed counts trailing entries that no source knows to be committed.
	//		// They may never have been acknowledged.
	//		Unconfirmed uint64
	//		// Missing counts entries known to be committed that no source has.
	//		Missing uint64
	//	}
	RecoveredShard = base.RecoveredShard
	// TornTransaction is a cross-shard transaction that was recovered on only some
	// of its shards.
	//
	//	type TornTransaction struct {
	//		At      Version // the transaction's version
	//		Applied []int   // shards that have its writes
	//		Lost    []int   // shards that lost them
	//	}
	TornTransaction = base.TornTransaction
)

// Remains describes what survives of a cluster that has lost its quorum.
type Remains struct {
	// Dirs lists the surviving data directories, in any order. Their nodes must be
	// stopped. More directories mean less data loss.
	Dirs []string
	// AcceptLost lists shards that may be recovered as empty if no directory has
	// them. If any other shard is lost, Recover fails with an error that names it.
	AcceptLost []int
}

// Recover builds a new data directory from the surviving directories of a cluster
// that has permanently lost its quorum. opts.Dir must be empty or not exist. If a
// quorum of nodes can still be restarted, do that instead, because it loses no
// data.
//
// For each shard, Recover picks the replica with the most up-to-date log and
// applies the whole log, including entries not known to be committed. From a
// corrupt directory it uses only the intact Raft groups. Cross-shard transactions
// are recovered completely or not at all, except those the report lists as torn. If
// one group's replica was far behind the others, that list may be incomplete, and a
// note gives the affected versions. Read the report before using the new directory.
// It is also useful when Recover returns an error.
//
// Recover needs space for another copy of the data. It does not modify the source
// directories, so it can be run again with a different set. If it fails or ctx is
// done, opts.Dir is left unchanged. It returns:
//
//   - [ErrInvalid] if a source does not exist, is not a data directory, or belongs
//     to another cluster or a standalone node.
//   - [ErrInUse] if a source is open.
//   - [ErrUnavailable] if a shard is in none of the sources.
//
// The [EncryptionOptions] in opts apply to all directories. Pass the master keys of
// encrypted sources as old keys to [KeyFile]; the new directory is encrypted with
// the current key. It also receives the cluster's eviction rules, roles and tokens, as of a time
// given in the report.
//
// The result is the directory of a standalone node; opts.Cluster is validated but
// otherwise ignored. To bootstrap a new cluster from it, see [Restore]. Nodes of
// the old cluster can never join the new one with their old directories.
func Recover(ctx context.Context, from Remains, opts Options) (RecoverReport, error) {
	var err error
	switch {
	case ctx == nil:
		err = errNilContext()
	case len(from.Dirs) == 0 || slices.Contains(from.Dirs, ""):
		err = invalidf("the list of data directories is empty or contains an empty path")
	case opts.Dir == "":
		err = invalidf("Dir is empty; specify the directory to recover into")
	default:
		err = cmp.Or(base.CheckLocal(from.Dirs...), opts.Validate())
	}
	if err != nil {
		return RecoverReport{}, refused("recover", Key{}, err)
	}
	return node.Recover(ctx, from.Dirs, from.AcceptLost, opts.resolve())
}

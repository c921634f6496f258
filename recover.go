package cache

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// The results of [Recover]. All have JSON tags.
type (
	// RecoverReport says what became of the directories that [Recover] was given,
	// and what may be missing.
	//
	//	type RecoverReport struct {
	//		Node string // id of the node that the new directory is of
	//		// Complete says that a majority of the replicas of every shard was there. Then every write that was
	//		// acknowledged is there too, if each directory is as its node has left it: an older copy need not show
	//		// its age. It is false if the data of a shard had to be taken from a copy that a comparison had found to differ.
	//		Complete bool
	//		Sources  []RecoverSource
	//		Shards   []RecoveredShard
	//		Undone   int               // transactions that were taken back whole, as a shard has lost its part of them, or of one that they rest on
	//		Torn     []TornTransaction // transactions that are there in part and could not be taken back
	//		Notes    []string          // what may be missing, or there without having been acknowledged; one sentence each
	//	}
	RecoverReport = base.RecoverReport
	// RecoverSource is one of these directories.
	//
	//	type RecoverSource struct {
	//		Dir     string
	//		Node    string
	//		Shards  int    // how many shards were taken from it
	//		Problem string // why it was not used, or not all of it; "" if it is sound
	//	}
	RecoverSource = base.RecoverSource
	// RecoveredShard says how far a shard has come.
	//
	//	type RecoveredShard struct {
	//		Shard    int
	//		Source   string  // the directory it was taken from; "" if it was lost
	//		Entry    uint64  // the newest entry of its log that is there
	//		Clock    Version // the newest version that is there
	//		Replicas int     // voting replicas that the sources have, of Voters
	//		Voters   int
	//		// Unconfirmed counts the last entries, which may never have been acknowledged: no
	//		// source knows them to be committed.
	//		Unconfirmed uint64
	//		// Missing counts entries that are known to have been committed and that no source has.
	//		Missing uint64
	//	}
	RecoveredShard = base.RecoveredShard
	// TornTransaction is a transaction of which some shards have lost their part.
	//
	//	type TornTransaction struct {
	//		At      Version // its version
	//		Applied []int   // shards that have their part
	//		Lost    []int   // shards that have not
	//	}
	TornTransaction = base.TornTransaction
)

// Remains are what is left of a cluster that has lost the majority of its nodes.
type Remains struct {
	// Dirs are the data directories that are left, in any order. Their nodes must be
	// stopped. The more there are, the less is missing.
	Dirs []string
	// AcceptLost are shards that may be empty afterwards, if no directory has them.
	// Without it such a loss is refused, with an error that names them.
	AcceptLost []int
}

// Recover makes a new data directory, opts.Dir, which must not exist or be empty, out of
// what is left of a cluster whose majority is lost for good. As long as a majority can come
// back, start that instead: it has everything.
//
// Of each shard it takes the replica whose log is the most up to date, and applies that to its
// end, also what is not known to have been committed. Transactions over several shards are
// there whole or not at all, but for those that the report lists as torn. If the replica of one raft group was far
// behind the others, that list may be incomplete, and a note names the versions in doubt. The report says what
// may be missing; read it before the directory is used. The report is worth reading also if there
// is an error.
//
// The directories in from are not changed, so Recover may be called again with others. Recover
// needs room for another copy of the data. Of a directory that is damaged it uses the raft groups
// whose data are sound, and the report says so. A directory that does not exist, is no data directory, is of another
// cluster or of a node by itself gives [ErrInvalid]; a directory that a node has open gives
// [ErrInUse]; if there are shards that no directory has, the error is [ErrUnavailable]. After
// an error, or when ctx ends, opts.Dir is as it was.
//
// [EncryptionOptions] in opts are for all directories: name the master keys of the encrypted ones as old keys of a
// [KeyFile]. The new directory is encrypted with the current one. The new directory gets the roles and tokens of the cluster; the
// report says of which time.
//
// The new directory is that of a node by itself, and opts.Cluster is only validated. To go on with a
// cluster, open it as the first node of a new one: see [Restore]. The nodes of the old cluster
// cannot join that with their directories, whenever they come back.
func Recover(ctx context.Context, from Remains, opts Options) (RecoverReport, error) {
	var err error
	switch {
	case ctx == nil:
		err = errNilContext()
	case len(from.Dirs) == 0 || slices.Contains(from.Dirs, ""):
		err = invalidf("the list of data directories is empty, or has an empty name")
	case opts.Dir == "":
		err = invalidf("Dir is empty; name the directory to recover into")
	default:
		err = opts.Validate()
	}
	if err != nil {
		return RecoverReport{}, refused("recover", Key{}, err)
	}
	return node.Recover(ctx, from.Dirs, from.AcceptLost, opts.resolve())
}

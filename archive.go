package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/archiver/archivequery"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/timetext"
	"github.com/distributedcache/cache/internal/node"
)

// Default values of [ArchiveOptions].
const (
	DefaultArchiveInterval  = time.Second
	DefaultArchiveBaseEvery = 24 * time.Hour
	DefaultArchiveRetention = 7 * 24 * time.Hour
)

// MaxObjectBytes is the size of the largest object in an [ObjectStore]. Objects are
// usually below 5 MiB.
const MaxObjectBytes = base.MaxObjectBytes // 256 << 20

// ArchiveOptions configures continuous backup: base backups and all changes since,
// from which any moment inside the retention can be restored. In a cluster, one node
// at a time uploads them. Use the same options on all nodes.
//
// If one node cannot reach the store, another takes over. If none can, changes wait in
// the history and the archive_behind alert fires. If they exceed History.MaxBytes, the
// archive records a gap and takes a new base backup. Writes continue meanwhile, unless
// MaxLag is set: they then fail with [ErrStandby] once the archive is that far behind.
//
// The archive is encrypted if the data is. The current master key of any node opens
// the whole current lineage, also after [Admin.RotateKeys]. A node without a master
// key does not archive if other nodes have one, or if the archive is encrypted.
type ArchiveOptions struct {
	// Store holds the archive; nil disables it. Give each cache its own store or prefix.
	// If it rejects the credentials, Open returns [ErrInvalid] for a new data
	// directory. A node that already has data starts and raises the alert.
	Store ObjectStore
	// Interval is the time between uploads of changes, and so about how much is
	// lost with all nodes. It ranges from 10 ms to an eighth of History.Retention.
	// The default is 1 second. An idle cache uploads once a minute.
	Interval time.Duration
	// BaseEvery is the time between base backups, at least 1 minute. The default
	// is 24 hours. A restore replays the changes since the preceding base.
	BaseEvery time.Duration
	// Retention is how far back a restore can go, at least 1 minute. The default
	// is 7 days. The newest base backup is never deleted.
	Retention time.Duration
	// MaxLag bounds what a failover can lose, from 2 seconds to 1 hour; 0, the default, is
	// no bound. Writes fail with [ErrStandby] while the archive is further behind, or cannot be
	// listed, and a forced promotion waits that long. 60 seconds are recommended. It applies once
	// the upgrade is finalized, all nodes have the same value, and the archive has it.
	// [StandbyStatus] reports that, and [Admin.SuspendMaxLag] lifts it in an outage.
	// Removed from all nodes, it counts as suspended until the archive no longer shows it.
	MaxLag time.Duration
	// StartBeside lists the lineages in Store that do not prevent a new, empty cache from starting.
	// If Store has any other, Open returns [ErrInvalid] instead of hiding that data, and names the lineage.
	// Nodes that have data or join a cluster are exempt, and so are the sites of a pair. While
	// Store is unreachable, a transient node waits, and any other starts and raises an alert.
	StartBeside []string
}

// ObjectStore holds the objects of an archive. Use [DirStore], package storage/s3, or
// your own implementation.
//
// The methods are called concurrently, and must return when their context is done.
// Failed calls are retried, and a panic is treated as an error. An error for rejected
// credentials or a forbidden operation must wrap [io/fs.ErrPermission]. A listing must
// include every object whose Put has returned.
//
// A store may also have a method ListAfter(ctx, prefix, after string), which is List for
// the names greater than after. Without it, [InspectArchive] lists every object.
//
//	type ObjectStore interface {
//		// Put stores an object atomically and durably. It may be repeated with the same data.
//		Put(ctx context.Context, name string, data []byte) error
//		// Get returns an object. The error wraps fs.ErrNotExist if it is missing.
//		Get(ctx context.Context, name string) ([]byte, error)
//		// List yields all objects whose names start with prefix, in lexical order.
//		List(ctx context.Context, prefix string) iter.Seq2[ObjectInfo, error]
//		// Delete removes an object. A missing object is not an error.
//		Delete(ctx context.Context, name string) error
//	}
type ObjectStore = base.ObjectStore

// ObjectInfo describes an object in an [ObjectStore].
//
//	type ObjectInfo struct {
//		Name  string
//		Bytes int64
//	}
type ObjectInfo = base.ObjectInfo

// DirStore returns an [ObjectStore] that keeps each object in a file under dir. The
// directory is created by the first upload, and must be outside Options.Dir. In a
// cluster, it must be a share that all nodes have mounted. If the directory disappears
// later, the store fails instead of creating it again.
func DirStore(dir string) (ObjectStore, error) {
	store, err := archiver.Dir(dir)
	if err != nil {
		return nil, refused("dirstore", Key{}, err)
	}
	return store, nil
}

// ArchiveInterval is a range of versions, with the corresponding commit times.
//
//	type ArchiveInterval struct {
//		From     Version
//		To       Version
//		FromTime time.Time
//		ToTime   time.Time
//	}
type ArchiveInterval = base.ArchiveInterval

// ArchiveLineage describes one history in an archive. A cache starts a new lineage
// when it is created, restored, recovered or promoted, and after a crash with [Relaxed]
// durability. The primary of a pair prunes the lineages that have ended.
//
//	type ArchiveLineage struct {
//		ID string
//		// Intervals are the restorable points, oldest first. Both ends are included.
//		Intervals []ArchiveInterval
//		// Gaps are changes that were never uploaded, for example during a long outage
//		// of the store. Missing are changes whose objects have disappeared.
//		Gaps      []ArchiveInterval
//		Missing   []ArchiveInterval
//		Newest    Version // the end of the log, even if it is not restorable
//		Bases     int
//		Segments  int
//		Bytes     int64
//		Encrypted bool
//		// Nodes, Host, Origin and Keys tell lineages apart. They are empty if only
//		// version 0.2.0 has written the lineage.
//		Nodes    []string
//		Host     string // of the archiving node
//		Origin   string // such as the restore that created it
//		Keys     int64
//		KeysTime time.Time // when Keys was counted
//		// Conflict is set if a second writer was seen after the newest base backup.
//		Conflict bool
//		// Unchecked is a part of a long log that was not listed. Intervals assumes
//		// that no object in it is missing, and Segments and Bytes omit it.
//		Unchecked *ArchiveInterval
//		// End is set once the site has stopped being the primary, and the log has all
//		// its writes.
//		End Version
//		// Successor is the lineage that has taken over. It lacks the writes after Fork.
//		Successor string
//		Fork      Version
//		// Predecessor is the lineage whose log this one continues. A restore uses its
//		// base backups where this one has none.
//		Predecessor string
//	}
type ArchiveLineage = archiver.Description

// InspectArchive lists the lineages in a store, the newest last, and their
// restorable intervals. It needs no key and does not detect corruption. It returns
// [ErrUnavailable] if the store does not respond within ten seconds.
//
// Of a log with more than about 8,000 objects, it lists only both ends. For the rest it
// relies on the regular checks of the archiving node, or else reports it as Unchecked.
func InspectArchive(ctx context.Context, store ObjectStore) ([]ArchiveLineage, error) {
	return InspectArchiveWith(ctx, store, ArchiveInspectOptions{})
}

// ArchiveInspectOptions configures [InspectArchiveWith].
type ArchiveInspectOptions struct {
	// Full lists every object, which takes one S3 request per 1,000.
	Full bool
}

// InspectArchiveWith is [InspectArchive] with options.
func InspectArchiveWith(ctx context.Context, store ObjectStore, opts ArchiveInspectOptions) ([]ArchiveLineage, error) {
	if ctx == nil {
		return nil, refused("inspectarchive", Key{}, errNilContext())
	}
	if store == nil {
		return nil, refused("inspectarchive", Key{}, invalidf("the object store is nil"))
	}
	list, err := archiver.Inspect(ctx, store, opts.Full)
	if err != nil {
		return nil, refused("inspectarchive", Key{}, err)
	}
	slices.SortStableFunc(list, func(a, b ArchiveLineage) int { return cmp.Compare(a.Newest, b.Newest) })
	return list, nil
}

// ArchiveStatus is the state of continuous backup.
//
//	type ArchiveStatus struct {
//		Enabled bool
//		Lineage string
//		Node    string // the archiving node; empty if there is none
//		// Version and Time are the point up to which all changes have been uploaded.
//		Version Version
//		Time    time.Time
//		// Lag is the age of the oldest commit that may be missing from the archive.
//		// It is 0 if the cache is idle and everything has been uploaded.
//		Lag time.Duration
//		// LastBase is the time of the newest base backup that the uploaded changes
//		// continue. While it is zero, the current state cannot be restored.
//		LastBase   time.Time
//		LastError  string // cleared by the next success
//		PruneError string // why old objects cannot be deleted
//		// LastGap is the newest range of lost changes that the archiving node has recorded.
//		LastGap *ArchiveInterval
//		// Damage describes objects that the archive has lost. The archiving node takes a
//		// new base backup, and reports the loss for an hour or until one is requested.
//		Damage string
//		// Conflict is set if a copy of this cache has written to the same lineage since
//		// the newest base backup.
//		Conflict bool
//		// Unretried describes the transactions that a failover or a restore has discarded, and
//		// that have not been applied again. Pruning keeps their lineages until they are.
//		Unretried string
//	}
type ArchiveStatus = base.ArchiveStatus

// ArchiveStatus returns the state of continuous backup, as the archiving node reports
// it. It works on any node. The archiving node first checks that the store has the
// newest objects, at most every five seconds, and waits up to a second for that.
func (a *Admin) ArchiveStatus(ctx context.Context) (ArchiveStatus, error) {
	return a.node.ArchiveStatus(ctx)
}

// ArchiveBase takes a base backup now, and returns the status once it is in the archive.
// That also ends the alerts archive_damaged and archive_conflict. It works on any node
// and needs [MayBackup] or [MayOperate].
//
// It returns [ErrInvalid] without an archive, and [ErrUnavailable] if archiving keeps
// failing. The archiving node continues with the base after an error, or if ctx is done.
func (a *Admin) ArchiveBase(ctx context.Context) (ArchiveStatus, error) {
	return a.node.ArchiveBase(ctx)
}

// ParseRestoreTarget parses a decimal version, or a time with a zone, such as
// 2027-01-31T09:30:00Z, 2027-01-31 17:30:00 +0800 or 2027-01-31 09:30 UTC. It returns
// one of the two, or [ErrInvalid].
func ParseRestoreTarget(s string) (time.Time, Version, error) {
	if v, err := strconv.ParseUint(strings.TrimSpace(s), 10, 53); err == nil && v > 0 {
		return time.Time{}, Version(v), nil
	}
	t, err := timetext.Parse(s, nil)
	if err == nil && base.VersionAt(t) > 0 {
		return t, 0, nil
	}
	why := "specify a version, or a time after 1970 in RFC 3339 format, such as 2027-01-31T09:30:00Z"
	if errors.Is(err, timetext.ErrNoZone) {
		local, _ := timetext.Parse(s, time.Local) // only the zone was missing
		why = fmt.Sprintf("%v; add the offset of the clock that showed it (in the zone of this machine and RFC 3339 format, it is %s)",
			err, local.Format(time.RFC3339Nano))
	}
	return time.Time{}, 0, refused("parserestoretarget", Key{}, invalidf("restore target %.80q: %s", s, why))
}

// ArchiveRestoreOptions selects what [RestoreArchive] restores. The zero value
// selects the latest point. Set at most one of ToTime and ToVersion.
type ArchiveRestoreOptions struct {
	// Lineage selects one history if the archive holds several, as it does after a
	// restored cluster has archived to the same place. See [InspectArchive]. If a copy
	// of the cache has written to the same lineage, the error lists branches, such as
	// 0a1b2c3d@1800000000000000, which can be specified here too.
	Lineage string
	// ToTime restores the transactions that committed at or before this time.
	ToTime time.Time
	// ToVersion restores the transactions with this version or a lower one.
	ToVersion Version
	// Roles also restores the roles, as of the target. See [BackupParts].
	Roles bool
	// Unencrypted accepts unencrypted objects although Options has a master key, for
	// example to restore a moment before encryption was enabled. They are refused by
	// default, because anyone who can write to the store could have created them.
	Unencrypted bool
}

// ArchiveRestored describes the result of [RestoreArchive]. It has JSON tags.
//
//	type ArchiveRestored struct {
//		Lineage  string
//		Version  Version   // the directory has exactly the transactions up to this version
//		Time     time.Time // Version as a time
//		Base     string    // object name of the base backup's manifest
//		BaseTime time.Time // when the base backup was taken
//		Segments int       // log segments read
//		Changes  int64     // changes replayed
//		Bytes    int64     // uncompressed base backup plus stored log segments
//		Warning  string    // what the archive lacks for this version; usually empty
//	}
type ArchiveRestored = archiver.Restored

// RestoreArchive restores a point in time from an archive into opts.Dir, which must
// be empty or not exist. The directory holds exactly the transactions up to the
// target, each one whole. Items keep their versions and expiry times, and later
// writes get versions above the target. Request IDs and eviction rules are those of
// the target, and the retention of the IDs restarts, so a retried request is applied
// once. [ArchiveRestored].Warning is set if the archive predates that guarantee.
//
// If another lineage has taken over from the selected one, the restore continues there.
// It also looks for lineages in opts.Archive.Store and opts.Standby.Source, and sets
// Warning if it finds none of the successor. A target that the selected lineage
// reaches stays in that lineage.
//
// It uses opts as [Restore] does, and the result starts a standalone node or a new
// cluster in the same way. It only reads the store, which may still be in use. If
// it fails or ctx is done, opts.Dir is left unchanged. It returns:
//
//   - [ErrInvalid] if the target is in a gap or outside the archive, with the
//     nearest restorable points; if there are unrelated lineages and none is
//     selected; or if the master key or the store's credentials are wrong.
//   - [ErrCorrupt], with the object's name, if an object is missing or corrupt; or
//     if the lineage has two histories at the target.
//   - [ErrUnavailable] if the store keeps failing.
//
// Nothing in an archive reveals that its very last objects were deleted, so check
// the time in the result after restoring the latest point.
func RestoreArchive(ctx context.Context, store ObjectStore, opts Options, what ArchiveRestoreOptions) (ArchiveRestored, error) {
	var err error
	switch {
	case ctx == nil:
		err = errNilContext()
	case store == nil:
		err = invalidf("the object store is nil")
	case opts.Dir == "":
		err = invalidf("Dir is empty; specify the directory to restore into")
	case !what.ToTime.IsZero() && what.ToVersion != 0:
		err = invalidf("ToTime and ToVersion are both set; specify one target")
	default:
		err = opts.Validate()
	}
	if err != nil {
		return ArchiveRestored{}, refused("restore", Key{}, err)
	}
	if !what.ToTime.IsZero() {
		what.ToVersion = max(base.VersionAt(what.ToTime), 1) // 0 would select the latest point
	}
	target := archiver.Target{Lineage: what.Lineage, To: what.ToVersion, Unencrypted: what.Unencrypted}
	return node.RestoreArchive(ctx, store, target, what.Roles, opts.resolve())
}

// ArchiveVerifyOptions configures [VerifyArchive].
type ArchiveVerifyOptions struct {
	// Lineage selects one lineage. The default is all.
	Lineage string
	// Keys provides the master key of an encrypted archive.
	Keys KeyProvider
}

// ArchiveReport is the result of [VerifyArchive]. It has JSON tags.
//
//	type ArchiveReport struct {
//		Lineages int
//		Bases    int      // intact base backups
//		Segments int      // intact log segments
//		Changes  int64    // in those segments
//		Bytes    int64    // stored size of the lineages
//		Problems []string // missing and corrupt objects, at most 100
//	}
type ArchiveReport = archiver.Report

// VerifyArchive downloads and decodes every base backup and log segment of an
// archive, which may be in use. If objects are missing or corrupt, it returns
// [ErrCorrupt] and lists them in the report's Problems. Any other error means the
// verification could not finish. A recorded gap is not a problem; [InspectArchive]
// lists those.
func VerifyArchive(ctx context.Context, store ObjectStore, opts ArchiveVerifyOptions) (ArchiveReport, error) {
	switch {
	case ctx == nil:
		return ArchiveReport{}, refused("verifyarchive", Key{}, errNilContext())
	case store == nil:
		return ArchiveReport{}, refused("verifyarchive", Key{}, invalidf("the object store is nil"))
	}
	return node.VerifyArchive(ctx, store, opts.Lineage, opts.Keys)
}

// HistoryQuery selects the keys and the period for [ArchiveHistory].
type HistoryQuery struct {
	// Range must lie within one primary, as those from [OneKey] and [Primary] do.
	Range Range
	// From is the time of the initial items. Zero selects the earliest restorable point.
	From time.Time
	// To is the end of the period, inclusive. Zero selects the end of the archive.
	To time.Time
	// Lineage selects one history if the archive holds several. See [InspectArchive].
	Lineage string
	// Keys provides the master key of an encrypted archive.
	Keys KeyProvider
	// Unencrypted accepts unencrypted objects although Keys is set, as in [ArchiveRestoreOptions].
	Unencrypted bool
}

// Change is an event from [ArchiveHistory]. It has no cursor. The caller owns both values.
type Change struct {
	Event
	// Previous is the item that the event replaced or removed. It is the zero Item for the
	// initial items, and for a put of a key that was missing or had expired.
	Previous Item
}

// ArchiveHistory returns an iterator over the past of some keys. It yields:
//
//  1. An [EventPut] for each item that existed and had not expired at q.From, in key order.
//  2. One [EventCurrent], whose Item.Version stands for q.From.
//  3. Each later change up to q.To, in version order. Event.More links those of a transaction.
//
// A range deletion yields an event for each item that it removed: an [EventDelete], or an
// [EventDeleteRange] that covers only that key. Deleting a missing key is not a change.
//
// It reads one shard of a base backup and the log from there on, and writes nothing. It needs
// no running cache, so roles do not apply: access to the store and the master key permit
// reading every key.
//
// An error is yielded once and ends the loop. The errors are those of [RestoreArchive], and a
// gap anywhere in the period is reported before the first item. The current items of the range
// are kept in memory; if they exceed 256 MiB, the error is [ErrTooLarge].
func ArchiveHistory(ctx context.Context, s ObjectStore, q HistoryQuery) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if err := q.check(ctx, s); err != nil {
			yield(Change{}, refused("archivehistory", Key{}, err))
			return
		}
		query := archivequery.HistoryQuery{
			Range:  q.Range,
			From:   historyBound(q.From),
			Target: archiver.Target{Lineage: q.Lineage, To: historyBound(q.To), Unencrypted: q.Unencrypted},
			Keys:   q.Keys,
		}
		each := func(e Event, previous Item) bool { return yield(Change{Event: e, Previous: previous}, nil) }
		err := node.Offline(ctx, "archivehistory", func() error { return archivequery.History(ctx, s, query, each) })
		if err != nil {
			yield(Change{}, err)
		}
	}
}

func (q *HistoryQuery) check(ctx context.Context, s ObjectStore) error {
	_, single := q.Range.SinglePrimary()
	switch {
	case ctx == nil:
		return errNilContext()
	case s == nil:
		return invalidf("the object store is nil")
	case !single:
		return invalidf("the range %v is not within a single primary; use OneKey or Primary", q.Range)
	case !q.To.IsZero() && q.To.Before(q.From):
		return invalidf("To (%s) is before From (%s)", q.To.Format(time.RFC3339Nano), q.From.Format(time.RFC3339Nano))
	}
	return q.Range.Validate()
}

// historyBound returns the version of a time. Only the zero time has version 0, which selects the default.
func historyBound(t time.Time) Version {
	if t.IsZero() {
		return 0
	}
	return max(base.VersionAt(t), 1)
}

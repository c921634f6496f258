package reads

import (
	"cmp"
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// View reads some shards: the local ones from one snapshot of the store, and the others from snapshots that their leaders keep. Before
// base.Format040, each read of the other shards sees their state at the time of that read. A View is used by one goroutine.
//
// Replicas apply their logs at their own pace. So a shard may still hold the locks of a transaction that its anchor has committed, and
// the snapshot may lack that transaction's writes. Readers do not wait for them: the view reads the prepared writes of committed
// transactions as if they were applied.
type View struct {
	Others     []base.ShardID       // the shards that are read from other nodes
	Watermarks transport.Watermarks // the delete watermarks of Others; see View.Watermark
	// Unconfirmed is set if the local shards may lack acknowledged writes. The caller must then validate what it has read.
	Unconfirmed bool
	// Uncertain is set when a transaction that was read looked undecided, but may have committed and had its record dropped before
	// this replica applied its part. It is also set when a remote view is lost. Reads fail from then on.
	Uncertain bool
	// PendingDelete is set when a key was read as absent because a committed but unapplied transaction removes it. The delete
	// watermark of the shard does not cover that removal yet.
	PendingDelete bool
	// ReadLocked is set when a transaction had a lock on what was read. It may have been decided
	// after the snapshot, so another key of the shard may have a newer write than the view shows.
	ReadLocked bool

	r   *Reader
	now uint64 // items that have expired by this time are hidden; in microseconds since the epoch
	ro  base.ReadOptions
	localSnapshot
	deferred *Run          // set while localSnapshot is deferred to the first local read
	remote   *remoteShards // nil unless Others are read from remote views
	// causal requires the view to include everything that was acknowledged before any write that it shows. The anchors are then
	// confirmed once more after the snapshot, which anchorsConfirmed records. See outcome.
	causal, anchorsConfirmed bool
}

// localSnapshot is the part of a View that covers the local shards.
type localSnapshot struct {
	snap          *storage.Snapshot
	newestVersion base.Version
	local         Local // shards confirmed before the snapshot; commit records on them can be read from snap
	locks         []shardLocks
	locked        map[base.ShardID][]kvfsm.PreparedTxn
	outcomes      map[txnKey]kvfsm.Decision // of transactions in locked; zero = not committed, or applied in snap
	sums          map[base.Key]base.Item    // the results of committed shared adds, where they are newer than snap
}

type txnKey struct {
	shard base.ShardID
	txn   base.RequestID
}

// newView takes a snapshot, and returns a view of it. The caller must have captured locks beforehand.
func (r *Reader) newView(locks []shardLocks, local Local, ro base.ReadOptions) (*View, error) {
	snap, err := r.Store.NewSnapshot()
	if err != nil {
		return nil, err
	}
	if err := r.addNewLocks(locks, snap); err != nil {
		_ = snap.Close()
		return nil, err
	}
	newest := r.Log.NewestVersion() // read after the snapshot, so that no version in the snapshot exceeds it
	v := &View{r: r, ro: ro, localSnapshot: localSnapshot{snap: snap, local: local, newestVersion: newest, locks: locks}}
	v.now = cmp.Or(ro.Now, uint64(max(base.VersionAt(r.Now()), newest)))
	for i := range locks {
		if len(locks[i].txns) == 0 {
			continue
		}
		if v.locked == nil {
			v.locked = make(map[base.ShardID][]kvfsm.PreparedTxn)
			v.outcomes = make(map[txnKey]kvfsm.Decision)
		}
		v.locked[locks[i].shard] = locks[i].txns
	}
	return v, nil
}

// viewShards returns a view of some shards. It calls confirm with the local ones, as their read barrier, before it takes the snapshot.
func (r *Reader) viewShards(shards []base.ShardID, ro base.ReadOptions, confirm func([]base.ShardID) error) (*View, error) {
	for {
		local, others := r.Split(shards, ro)
		err := confirm(local.Shards)
		var v *View
		if err == nil {
			v, err = r.newView(r.captureLocks(local.Shards), local, ro)
		}
		if r.Unchanged(local) {
			if err == nil {
				v.Others = others
			}
			return v, err
		}
		if err == nil {
			v.Close()
		}
	}
}

// ViewRange returns a view of the part of a range that lies on some shards.
func (r *Reader) ViewRange(ctx context.Context, shards []base.ShardID, rng base.Range, ro base.ReadOptions) (*View, error) {
	for {
		local, others := r.Split(shards, ro)
		err := r.waitUnlessLeased(ctx, local.Shards, rng, ro)
		var v *View
		if err == nil {
			_, single := rng.SinglePrimary()
			v, err = r.ResolvedView(ctx, local.Shards, func(t kvfsm.PreparedTxn) bool { return t.WritesIn(rng) }, single, ro)
		}
		if r.Unchanged(local) {
			if err == nil {
				v.Others = others
			}
			return v, err
		}
		if err == nil {
			v.Close()
		}
	}
}

// Close releases the snapshots.
func (v *View) Close() {
	if v.snap != nil {
		_ = v.snap.Close()
	}
	if v.remote != nil {
		v.remote.close()
	}
}

// Protect keeps the local snapshot readable even if its shards are replaced. See storage.Snapshot.Protect.
func (v *View) Protect() { v.snap.Protect() }

// Now returns the time against which the view checks expiry, in microseconds since the epoch.
func (v *View) Now() uint64 { return v.now }

// SetNow sets the time that Now returns.
func (v *View) SetNow(now uint64) { v.now = now }

// IsLocal reports whether the snapshot has a shard.
func (v *View) IsLocal(shard base.ShardID) bool { return !slices.Contains(v.Others, shard) }

// Unchanged reports whether the replicas that were confirmed before the snapshot are still there.
func (v *View) Unchanged() bool { return v.r.Unchanged(v.local) }

// Consistent reports whether the snapshot has all shards as of the same moment: they share one log, and no transaction holds write
// locks on them. Otherwise what was read has to be validated.
func (v *View) Consistent() bool {
	if len(v.Others) > 0 || len(v.local.replicas) == 0 || v.Unconfirmed || v.locked != nil {
		return false
	}
	g := v.local.replicas[0].Machine.GroupMachine
	for _, replica := range v.local.replicas[1:] {
		if replica.Machine.GroupMachine != g {
			return false
		}
	}
	// As long as the group's local replica has not given up the shards in a regroup, no other group can have written to them.
	return g.Consistent() && v.Unchanged()
}

// Confirmed returns the shards that show everything that was acknowledged before the view.
func (v *View) Confirmed() Local {
	if v.Unconfirmed {
		return Local{}
	}
	return v.local
}

// Watermark returns the delete watermark that a local shard had before the snapshot, or 0 if the view does not have the shard. The
// watermark is the shard's clock at that time. It validates reads of absent keys, which have no version: unless the shard has deleted a
// key at a later version, a key that is still absent was absent all along.
func (v *View) Watermark(shard base.ShardID) base.Version {
	for i := range v.locks {
		if v.locks[i].shard == shard {
			return v.locks[i].watermark
		}
	}
	return 0
}

// WaitDurable waits until no failure can undo what the view shows.
func (v *View) WaitDurable(ctx context.Context) error {
	for _, id := range v.r.AllShards {
		if err := v.r.Log.WaitDurable(ctx, id, v.newestVersion); err != nil {
			return err
		}
	}
	return nil
}

// lost returns an error if the view is Uncertain.
func (v *View) lost() error {
	if v.Uncertain {
		return errViewLost
	}
	return nil
}

// Get reads one key; version 0 if it is absent or has expired.
func (v *View) Get(ctx context.Context, key base.Key) (base.Item, error) {
	id := v.r.ShardOf(key)
	if err := v.prepare(ctx, v.r.Shards[id].List[:]); err != nil {
		return base.Item{Key: key}, err
	}
	if v.IsLocal(id) {
		it, err := v.getLocal(ctx, id, key)
		return it, cmp.Or(err, v.lost())
	}
	if v.remote != nil {
		var item [1]base.Item
		err := v.remote.multiGet(ctx, []base.Key{key}, []int{0}, item[:])
		return item[0], err
	}
	it, watermark, err := v.r.Remote.Get(ctx, id, key, base.ReadOptions{Now: v.now})
	if err != nil {
		return base.Item{Key: key}, err
	}
	v.Watermarks.Note(transport.DeleteWatermark{Shard: id, Version: watermark})
	return it, nil
}

// MultiGetOthers reads the keys at the given positions, which are on Others.
func (v *View) MultiGetOthers(ctx context.Context, keys []base.Key, at []int, items []base.Item) error {
	if v.remote != nil {
		return v.remote.multiGet(ctx, keys, at, items)
	}
	return v.r.Remote.MultiGet(ctx, keys, at, items, base.ReadOptions{Now: v.now}, v.r.ShardOf, &v.Watermarks)
}

func (v *View) getLocal(ctx context.Context, shard base.ShardID, key base.Key) (base.Item, error) {
	for _, t := range v.locked[shard] {
		w := t.WriteOf(key)
		if w == nil {
			continue
		}
		if err := v.Resolve(ctx, []base.ShardID{shard}, func(o kvfsm.PreparedTxn) bool { return o.Txn == t.Txn }); err != nil {
			return base.Item{Key: key}, err
		}
		if at := v.outcomes[txnKey{shard, t.Txn}].At; at != 0 && w.Kind != base.WriteAdd {
			return v.committedItem(w, at), nil
		}
	}
	if it, found := v.sums[key]; found {
		it.Value = slices.Clone(it.Value)
		return it, nil
	}
	rec, err := v.snap.Get(shard, key)
	if err != nil || rec.Expired(v.now) {
		return base.Item{Key: key}, err
	}
	return rec.Item(key), nil
}

// committedItem returns the item that results from a write of a transaction that committed at version at.
func (v *View) committedItem(w *base.Write, at base.Version) base.Item {
	it := base.Item{Key: w.Key}
	at = w.VersionIn(at)
	expires := logentry.ExpiryOf(w, at)
	v.PendingDelete = v.PendingDelete || w.Kind == base.WriteDelete || expires == uint64(at)
	if w.Kind == base.WritePut && !(storage.Head{Version: at, ExpiresAt: expires}).Expired(v.now) {
		it.Version, it.Value = at, append([]byte{}, w.Value...) // never nil, like a value that is read from storage
		if expires != 0 {
			it.ExpiresAt = base.Version(expires).Time()
		}
	}
	return it
}

// ReadsHold reports whether the keys and ranges that a command has read on a local shard are unchanged in this view.
func (v *View) ReadsHold(ctx context.Context, shard base.ShardID, cmd *logentry.Command) (bool, error) {
	if v.Uncertain {
		return false, nil
	}
	for _, read := range cmd.Reads {
		it, err := v.getLocal(ctx, shard, read.Key)
		if err != nil || it.Version != read.Version {
			return false, err
		}
	}
	for _, read := range cmd.Ranges {
		if read.ChecksHistory() {
			continue
		}
		var digest logentry.RangeDigest
		for it, err := range v.Scan(ctx, v.r.Shard(shard).List[:], read.Range, base.ReadOptions{KeysOnly: true}) {
			if err != nil {
				return false, err
			}
			digest.Add(it.Key, it.Version)
		}
		if digest.Sum() != read.Digest {
			return false, nil
		}
	}
	return v.unwritten(ctx, shard, cmd.Ranges)
}

// unwritten checks the reads for which ChecksHistory is true. It reports whether a local shard has had no put in their ranges after
// their Since versions. The transactions that write in those ranges must have been resolved.
func (v *View) unwritten(ctx context.Context, shard base.ShardID, reads []logentry.RangeRead) (bool, error) {
	if !slices.ContainsFunc(reads, logentry.RangeRead.ChecksHistory) {
		return true, nil
	}
	committed := func(t kvfsm.PreparedTxn) bool {
		written := func(read logentry.RangeRead) bool { return read.ChecksHistory() && t.WritesIn(read.Range) }
		return v.outcomes[txnKey{shard, t.Txn}].At != 0 && slices.ContainsFunc(reads, written)
	}
	replica := v.r.Shard(shard).Replica()
	if replica == nil || slices.ContainsFunc(v.locked[shard], committed) {
		return false, nil
	}
	put, err := replica.Machine.PutSince(ctx, reads)
	return !put && err == nil, err
}

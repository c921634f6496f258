package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/replication/internal/consistency"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logstore"
	"github.com/distributedcache/cache/replication/internal/raftnode"
	"github.com/distributedcache/cache/storage"
)

// source is a data directory that is left of the cluster.
type source struct {
	base.RecoverSource
	store     *storage.Offline
	log       *logstore.Offline       // nil if it cannot be read
	committed map[base.GroupID]uint64 // newest entry that the log knows to be committed, whether it has it or not
	newest    base.Version            // in the data of any group
	leftOut   bool                    // since it contradicts the others
	older     string                  // the problem that findOlder has found; "" if none
	held      []base.ShardID          // the shards of all its replicas
	findings  consistency.Findings    // of comparisons with other nodes
}

// replica is what a source has of a raft group.
type replica struct {
	*source
	group        base.GroupID
	shards       []base.ShardID       // that belong to the group there
	log          *logstore.ReplicaLog // nil: there is none, or it does not go with the data
	appliedIndex uint64               // newest entry that the data have
	last         uint64               // newest entry of the log, or data
	term         uint64               // of that entry; 0 if it is not known
	cut          bool                 // the log is damaged behind last
	unsound      bool                 // the data have turned out to be damaged
}

// openSource opens a directory. One that is damaged is no error, but a source with a
// problem and without a store.
func openSource(cfg storage.Config, dir, raftDir string) (*source, error) {
	src := &source{RecoverSource: base.RecoverSource{Dir: dir}, committed: map[base.GroupID]uint64{}}
	cfg.Dir = dir
	store, err := storage.OpenOffline(cfg)
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrUnavailable) && !passes(err) {
		src.Problem = err.Error()
		return src, nil
	}
	if err != nil {
		return nil, err
	}
	src.store, src.Node = store, store.Identity().NodeID
	if store.Identity().ClusterID == "" {
		return nil, errors.Join(fmt.Errorf("%w: %s belongs to a standalone node, which needs no quorum recovery: open it, or restore a backup if it is corrupt",
			base.ErrInvalid, dir), store.Close())
	}
	fsys := store.FS()
	src.log, err = logstore.OpenOffline(logstore.Config{
		Dir: raftnode.LogDir(fsys, fsys.PathJoin(store.Path(), raftDir)), FS: fsys, Logger: cfg.Logger, ClusterFormat: store.Identity().ClusterFormat(),
	})
	if passes(err) {
		return nil, errors.Join(diskio.Typed("raft log of "+dir, err), store.Close())
	}
	if err != nil {
		src.log = nil
		src.Problem = noLog(err)
	}
	return src, nil
}

// passes reports whether another attempt may succeed where one failed with err. To go on without such a directory could lose writes.
func passes(err error) bool { return cryptfs.IsNoAnswer(err) || diskio.IsUnreadable(err) }

func noLog(err error) string {
	return fmt.Sprintf("its raft log cannot be read, so its last writes are missing: %v", err)
}

func (s *source) close() error {
	var errs []error
	if s.log != nil {
		errs = append(errs, s.log.Close())
	}
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	return errors.Join(errs...)
}

// replicas returns what the source has of each group, but for the catalog.
func (s *source) replicas() ([]*replica, error) {
	if s.store == nil {
		return nil, nil
	}
	groups, err := kvfsm.GroupsIn(s.store.Snapshot, s.store.Identity().Shards)
	if errors.Is(err, base.ErrCorrupt) {
		s.Problem = err.Error()
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if s.findings, err = consistency.FindingsIn(s.store.Snapshot); errors.Is(err, base.ErrCorrupt) {
		s.Problem = err.Error()
	} else if err != nil {
		return nil, err
	}
	logs := map[base.GroupID]*logstore.ReplicaLog{}
	if s.log != nil {
		all, err := s.log.Replicas()
		if errors.Is(err, base.ErrCorrupt) {
			s.Problem, all, err = noLog(err), nil, nil
		}
		if err != nil {
			return nil, err
		}
		for i := range all {
			id := raftnode.GroupOf(all[i].ShardID)
			logs[id] = &all[i]
			s.committed[id] = max(all[i].State.Commit, all[i].Snapshot.Index)
			if _, known := groups[id]; !known {
				groups[id] = nil
			}
		}
	}
	delete(groups, base.CatalogGroup)
	var found []*replica
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		r, err := s.replica(id, groups[id], logs[id])
		if errors.Is(err, base.ErrCorrupt) {
			s.damaged(id, err)
			continue
		}
		if err != nil {
			return nil, err
		}
		if r != nil {
			found, s.held = append(found, r), append(s.held, r.shards...)
		}
	}
	return found, nil
}

// hasAll reports whether the source has the data of some shards, in any of its groups.
func (s *source) hasAll(shards []base.ShardID) bool {
	return !slices.ContainsFunc(shards, func(id base.ShardID) bool { return !slices.Contains(s.held, id) })
}

// damaged notes that a group cannot be taken from the source.
func (s *source) damaged(group base.GroupID, err error) {
	if s.Problem == "" {
		s.Problem = fmt.Sprintf("%s: %v", nameOf(group), err)
	}
}

// nameOf returns what a group is called: a shard, if it has always had one.
func nameOf(group base.GroupID) string {
	if shard, single := group.Single(); single {
		return fmt.Sprintf("shard %d", shard)
	}
	return fmt.Sprintf("group %d", group)
}

// replica returns what the source has of a group; nil if that is nothing.
func (s *source) replica(group base.GroupID, shards []base.ShardID, log *logstore.ReplicaLog) (*replica, error) {
	has := false
	for _, id := range shards {
		there, err := s.store.HasShard(id)
		if err != nil {
			return nil, err
		}
		has = has || there
	}
	at, err := kvfsm.PositionIn(s.store.Snapshot, group)
	if err != nil {
		return nil, err
	}
	s.newest = max(s.newest, at.Clock)
	if _, single := group.Single(); has && at.Index == 0 && !single {
		return nil, fmt.Errorf("%w: the node stopped while receiving a snapshot", base.ErrCorrupt)
	}
	has = has || at.Index > 0
	if !has && (log == nil || log.Last == 0) {
		return nil, nil
	}
	r := &replica{source: s, group: group, shards: shards, appliedIndex: at.Index, last: at.Index}
	if log != nil && continues(log, r.appliedIndex) {
		r.log, r.last, r.term = log, max(log.Last, r.appliedIndex), log.LastTerm
	} else if !has {
		return nil, nil // a snapshot of the group was being received
	}
	return r, nil
}

// continues reports whether a log goes on where the data end. It does not if the node died
// while it installed a snapshot: then the log begins after the snapshot.
func continues(log *logstore.ReplicaLog, data uint64) bool {
	return log.Snapshot.OnDiskIndex <= data && log.First <= max(log.Snapshot.Index, data)+1
}

// before reports whether another replica is more up to date. Of two that are equal it is the one that has
// more shards, since those of a sealed group may have another one already.
func (r *replica) before(other *replica) bool {
	return cmp.Or(cmp.Compare(r.term, other.term), cmp.Compare(r.last, other.last),
		cmp.Compare(r.appliedIndex, other.appliedIndex), cmp.Compare(len(r.shards), len(other.shards))) < 0
}

// mostUpToDate returns the replica whose log is the most up to date; nil if there are none.
// What is applied is committed: a replica without a log counts if its data are ahead of
// all logs.
func mostUpToDate(replicas []*replica) *replica {
	var logged, bare *replica
	for _, r := range replicas {
		switch {
		case r.term == 0:
			if bare == nil || r.appliedIndex > bare.appliedIndex {
				bare = r
			}
		case logged == nil || logged.before(r):
			logged = r
		}
	}
	if logged == nil || bare != nil && bare.appliedIndex > logged.last {
		return bare
	}
	return logged
}

// voters returns the voting members of a replica's group, as its log has them.
func (r *replica) voters() (map[uint64]bool, error) {
	members := map[uint64]bool{}
	if r == nil || r.log == nil {
		return members, nil
	}
	for id := range r.log.Snapshot.Membership.Addresses {
		members[id] = true
	}
	if r.log.Snapshot.Index == 0 {
		for id := range r.log.Founders {
			members[id] = true
		}
	}
	from := max(r.log.First, r.log.Snapshot.Index+1)
	if from > r.last {
		return members, nil
	}
	err := r.source.log.Entries(r.log.NodeInfo, from, func(e raftpb.Entry) error {
		if e.Index > r.last { // the rest is damaged
			return errStop
		}
		if e.Type != raftpb.ConfigChangeEntry || len(e.Cmd) == 0 {
			return nil
		}
		var change raftpb.ConfigChange
		if err := change.Unmarshal(e.Cmd); err != nil {
			return err
		}
		switch change.Type {
		case raftpb.AddNode:
			members[change.ReplicaID] = true
		case raftpb.RemoveNode:
			delete(members, change.ReplicaID)
		}
		return nil
	})
	if errors.Is(err, errStop) {
		err = nil
	}
	return members, err
}

// countVoters returns how many of the voting members of a shard the sources have whole, and
// how many there are.
func countVoters(chosen *replica, all []*replica) (there, voters int, err error) {
	members, err := chosen.voters()
	if err != nil {
		return 0, 0, err
	}
	found := maps.Clone(members)
	for _, r := range all {
		if r.log != nil && !r.cut && r.older == "" {
			delete(found, r.log.ReplicaID)
		}
	}
	return len(members) - len(found), len(members), nil
}

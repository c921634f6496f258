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

// source is a surviving data directory of the cluster.
type source struct {
	base.RecoverSource
	store     *storage.Offline
	log       *logstore.Offline       // nil if it cannot be read
	committed map[base.GroupID]uint64 // by group: the last index that the log knows to be committed, even if it lacks the entry
	newest    base.Version            // the newest version in the data of any group
	leftOut   bool                    // not used, because it contradicts the other sources
	outdated  string                  // why findOutdated considers it outdated; "" if it is not
	held      []base.ShardID          // the shards of all its replicas
	findings  consistency.Findings    // the results of replica comparisons with other nodes
}

// replica is the data and log of one Raft group in one source.
type replica struct {
	*source
	group        base.GroupID
	shards       []base.ShardID       // the shards that belong to the group in this source
	log          *logstore.ReplicaLog // nil if there is no log, or if it does not continue the data
	appliedIndex uint64               // index of the last entry that the data contains
	last         uint64               // index of the last entry in the log or the data
	term         uint64               // term of that entry; 0 if it is not known
	logCorrupt   bool                 // the log is corrupt after the entry last
	dataCorrupt  bool                 // the data has turned out to be corrupt
}

// openSource opens a directory. If the directory is corrupt, it returns no error but a source with a Problem and a nil store.
func openSource(cfg storage.Config, dir, raftDir string) (*source, error) {
	src := &source{RecoverSource: base.RecoverSource{Dir: dir}, committed: map[base.GroupID]uint64{}}
	cfg.Dir = dir
	store, err := storage.OpenOffline(cfg)
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrUnavailable) && !isTransient(err) {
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
	if isTransient(err) {
		return nil, errors.Join(diskio.Typed("raft log of "+dir, err), store.Close())
	}
	if err != nil {
		src.log = nil
		src.Problem = unreadableLogProblem(err)
	}
	return src, nil
}

// isTransient reports whether err may be temporary, so that another attempt could succeed. Such an error fails the recovery, because
// continuing without the directory could lose writes.
func isTransient(err error) bool {
	return cryptfs.IsProviderUnavailable(err) || diskio.IsUnreadable(err)
}

func unreadableLogProblem(err error) string {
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

// replicas returns the source's replica of each group, except for the catalog.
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
			s.Problem, all, err = unreadableLogProblem(err), nil, nil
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
			s.noteProblem(id, err)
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

// noteProblem records a problem with a group in the source for the report, unless the source already has one.
func (s *source) noteProblem(group base.GroupID, err error) {
	if s.Problem == "" {
		s.Problem = fmt.Sprintf("%s: %v", nameOf(group), err)
	}
}

// nameOf returns the name of a group for messages. A group that has always had exactly one shard is named after that shard.
func nameOf(group base.GroupID) string {
	if shard, single := group.Single(); single {
		return fmt.Sprintf("shard %d", shard)
	}
	return fmt.Sprintf("group %d", group)
}

// replica returns the source's replica of a group, or nil if the source has neither data nor a usable log for the group.
func (s *source) replica(group base.GroupID, shards []base.ShardID, log *logstore.ReplicaLog) (*replica, error) {
	has := false
	for _, id := range shards {
		exists, err := s.store.HasShard(id)
		if err != nil {
			return nil, err
		}
		has = has || exists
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

// continues reports whether a log continues data that contains the entries up to the index data. It does not if the node died while
// installing a snapshot, because the log then begins after that snapshot.
func continues(log *logstore.ReplicaLog, data uint64) bool {
	return log.Snapshot.OnDiskIndex <= data && log.First <= max(log.Snapshot.Index, data)+1
}

// before reports whether r is less up to date than other. Of two otherwise equal replicas, the one with more shards is preferred,
// because the shards of a sealed group may already have moved to another group.
func (r *replica) before(other *replica) bool {
	return cmp.Or(cmp.Compare(r.term, other.term), cmp.Compare(r.last, other.last),
		cmp.Compare(r.appliedIndex, other.appliedIndex), cmp.Compare(len(r.shards), len(other.shards))) < 0
}

// mostUpToDate returns the replica with the most up-to-date log, or nil if there are no replicas. Applied entries are committed,
// so a replica without a log is chosen if its data is ahead of all logs.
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

// voters returns the voting members of a replica's group, according to its log.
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
		if e.Index > r.last { // the rest of the log is corrupt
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

// countVoters returns how many voting members of a group are among the sources with an intact and current log, and how many voting
// members the group has.
func countVoters(chosen *replica, all []*replica) (available, voters int, err error) {
	members, err := chosen.voters()
	if err != nil {
		return 0, 0, err
	}
	found := maps.Clone(members)
	for _, r := range all {
		if r.log != nil && !r.logCorrupt && r.outdated == "" {
			delete(found, r.log.ReplicaID)
		}
	}
	return len(members) - len(found), len(members), nil
}

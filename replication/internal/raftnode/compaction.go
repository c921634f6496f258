package raftnode

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/replication/internal/logstore"
)

// DefaultLogBytes is the target size of the raft log of an idle node. If half the size of the node's data is larger, that is the target.
const DefaultLogBytes = 64 << 20

const (
	// logCheckInterval is how often the size of the log is checked.
	logCheckInterval = 250 * time.Millisecond
	// idleBytes is how much an idle node may append to the log between two checks.
	idleBytes = 64 << 10
	// idleAfterChecks is how many consecutive checks must find at most idleBytes appended before a node counts as idle.
	idleAfterChecks = 4
	// idleCheckStride thins out the work of an idle node that has nothing to compact: only one in this many checks measures its files.
	idleCheckStride = 16
	// maxIdleLogBytes bounds the log of an idle node, however much data it has. A busy node may have 4*DefaultLogBytes more, which is
	// 1 GiB in total, unless it retains entries for a replica (see planCompaction). A follower that lags further behind is sent a snapshot.
	maxIdleLogBytes = 768 << 20
	// All logs retain extra entries during snapshot transfers only if the node has at most fewGroups groups, or if its groups
	// average more than smallGroupBytes. Otherwise a transfer is short enough for the entries that the logs retain anyway.
	fewGroups       = 3
	smallGroupBytes = 512 << 20
	// compactPauseFactor is the pause between compactions, as a multiple of how long the last one took.
	compactPauseFactor = 3
	// dropTime is how long the log store gets to drop whole files after a truncation, before the files are rewritten. Dropping is
	// much cheaper than rewriting.
	dropTime = 2 * logstore.ReclaimInterval
	// maxReplayBytes bounds the total size of the entries that follow the latest snapshots, which are applied again after a crash.
	// An idle node allows a quarter of it. Taking a snapshot flushes the store, so a busy node allows the size of two memtables
	// instead, up to busyReplayFactor*maxReplayBytes. Most flushes then write full memtables.
	maxReplayBytes   = 32 << 20
	busyReplayFactor = 4
	// Close takes a snapshot of each replica whose log has at least LogBytes/closedLogShare bytes after its latest snapshot, and
	// spends at most closeTimeout on that.
	closedLogShare = 64
	closeTimeout   = 5 * time.Second
	// A snapshot that would not let the log be truncated is taken only if it covers at least LogBytes/minSnapshotShare new bytes.
	minSnapshotShare = 1024
	// snapshotTimeout bounds how long a replica may take for a snapshot.
	snapshotTimeout = 30 * time.Second
)

// logSizes is the input of planCompaction, in bytes.
type logSizes struct {
	logs         int64 // entries of all replicas
	uncovered    int64 // entries after the latest snapshots, in the logs that can take another snapshot now
	pinned       int64 // logs that cannot be truncated now, because a snapshot of their group is being sent or installed
	followerLag  int64 // entries that lagging followers still need, in the groups that this node leads
	transferring bool  // a snapshot transfer is running somewhere in the cluster, and the logs must retain entries for it
	disk         int64 // files of the log store
	data         int64 // live data of the node
	memTable     int64 // size of a memtable of the store
	free         int64 // free disk space above the reserve; may be negative
	idle         bool  // little is being appended
}

// compactionPlan is what to do about the size of the logs.
type compactionPlan struct {
	compact bool  // take snapshots, and truncate the logs
	keep    int64 // total bytes that the logs retain after the truncation
	// keepFollowerLag makes the logs also retain the entries that lagging followers need, which would otherwise need a snapshot transfer.
	keepFollowerLag bool
	rewrite         bool // rewrite the files, because they hold many removed entries
	diskLow         bool // the disk is too full for a log of the usual size
}

// planCompaction decides whether the logs of a node are compacted, and how far. targetBytes is Config.LogBytes, the size that the
// logs of an idle node may always have.
//
// A lagging follower is sent entries as long as the log has them, and a snapshot otherwise. The logs retain a quarter of the size
// of the data, since sending more entries would cost more than a snapshot. Each compaction costs a flush of the store, so the
// logs of a busy node grow by 2*targetBytes before the next one. The logs never take more than a quarter of the sum of their own
// files and the free disk space.
//
// A replica that receives a snapshot then needs the entries that follow it, from whichever node leads once the snapshot is
// installed. So during snapshot transfers, all logs retain as many bytes as another transfer would cost. A leader does the same for
// a lagging follower. If those entries were truncated, the replica would need one snapshot after another for as long as writes continue.
func planCompaction(s logSizes, targetBytes int64) compactionPlan {
	share := max(s.free/4+s.disk/4, 0) // free may be MaxInt64
	keep, transferBytes := min(max(s.data/4, targetBytes/4), maxIdleLogBytes/2, share/4), min(transferLogBytes(s.data, targetBytes), share)
	grow, limit := 2*targetBytes, max(targetBytes, min(s.data/2, maxIdleLogBytes)) // grow applies to the entries, limit to the files
	if s.transferring {
		keep, limit = transferBytes, limit+transferBytes
	}
	replay := min(maxReplayBytes, targetBytes/2)
	if s.idle {
		grow, replay = targetBytes/4, replay/4
	} else {
		limit += 4 * targetBytes
		replay = min(max(replay, 2*s.memTable), busyReplayFactor*replay)
	}
	grow = max(min(grow, share/4), targetBytes/64) // a minimum, also on a full disk
	held, keepFollowerLag := s.pinned, s.followerLag > 0 && s.followerLag <= transferBytes
	if keepFollowerLag {
		held += s.followerLag
	}
	large := s.disk > min(limit+held, share)
	if large { // truncation may suffice, and is cheaper than rewriting files
		grow /= 4
	}
	return compactionPlan{
		compact:         s.logs > max(keep, held)+grow || s.uncovered > replay,
		keep:            keep,
		keepFollowerLag: keepFollowerLag,
		rewrite:         large && s.disk > s.logs+targetBytes/4,
		diskLow:         share < limit,
	}
}

// transferLogBytes returns how many bytes the logs retain for a replica that receives a snapshot, if the disk has room.
func transferLogBytes(data, targetBytes int64) int64 { return max(data, 4*targetBytes) }

// compactor is the state of compactLogs.
type compactor struct {
	*Node
	seen        uint64    // bytes appended as of the last check
	idleChecks  int       // consecutive checks that found little appended
	nothingToDo bool      // the node is idle, and the last measurement of its files found nothing to do
	largeSince  time.Time // when the files became too large; zero if they are not
	rewritten   uint64    // bytes appended as of the last rewrite of the files
	rewriteAt   int       // value of idleChecks at which files that are still too large are rewritten again
	next        time.Time // earliest time of the next compaction

	rewriting atomic.Bool // set while files are rewritten, and during the pause after that
	rewrites  sync.WaitGroup
}

// compactLogs compacts the logs of all replicas until the node closes or fails.
func (n *Node) compactLogs() {
	c := compactor{Node: n}
	defer c.rewrites.Wait()
	ticker := time.NewTicker(logCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			n.retryNotes()
			c.check()
		case <-n.ctx.Done():
			return
		case <-n.fence.Tripped():
			return
		}
	}
}

// check measures the logs and compacts them if they are too large.
func (c *compactor) check() {
	appended := c.logs.Appended()
	c.idleChecks++
	if appended-c.seen > idleBytes {
		c.idleChecks, c.nothingToDo = 0, false
	}
	c.seen = appended
	c.paceTransfers()
	if time.Now().Before(c.next) || c.nothingToDo && c.idleChecks%idleCheckStride != 0 {
		return
	}
	began := time.Now()
	idle := c.idleChecks >= idleAfterChecks
	sizes := c.sizes(idle)
	plan := planCompaction(sizes, c.cfg.LogBytes)
	c.nothingToDo = idle && !plan.compact && !plan.rewrite && !plan.diskLow
	if plan.compact {
		c.compact(c.ctx, c.logs.List(), plan)
		if idle || plan.diskLow || plan.rewrite { // a busy log reuses its write-ahead files, which makes syncs cheaper
			c.logs.ReclaimSpace(c.ctx, false)
		}
		left := c.sizes(idle)
		plan = planCompaction(left, c.cfg.LogBytes)
		if left.logs < sizes.logs { // there is space to reclaim, even if nothing was appended since the last rewrite
			c.rewritten = 0
		}
	}
	if idle || plan.compact {
		c.removeIgnoredSnapshots()
	}
	c.rewriteIf(plan.rewrite)
	if !plan.diskLow {
		c.next = time.Now().Add(compactPauseFactor * time.Since(began))
	}
}

// rewriteIf rewrites the files once they have been too large for dropTime, which lets the engine drop whole files first. The
// rewrite runs in the background, because it takes long on a busy disk and the logs must still be truncated meanwhile.
func (c *compactor) rewriteIf(large bool) {
	now := time.Now()
	switch {
	case !large:
		c.largeSince = time.Time{}
		return
	case c.largeSince.IsZero():
		c.largeSince = now
	}
	// Even if nothing was appended since the last rewrite, a reader may have kept dead entries from being removed then. So the
	// rewrite is repeated, each time after twice as long a wait.
	if now.Sub(c.largeSince) < dropTime || c.logs.Appended() == c.rewritten && c.idleChecks < c.rewriteAt || !c.rewriting.CompareAndSwap(false, true) {
		return
	}
	c.rewritten, c.rewriteAt = c.logs.Appended(), max(2*c.idleChecks, idleCheckStride)
	c.rewrites.Go(func() {
		defer c.rewriting.Store(false)
		c.logs.ReclaimSpace(c.ctx, true)
		diskio.Pause(compactPauseFactor*time.Since(now), c.ctx.Done(), c.fence.Tripped())
	})
}

// sizes returns the input of planCompaction.
func (n *Node) sizes(idle bool) logSizes {
	s, logs := logSizes{disk: n.logs.DiskBytes(), memTable: n.cfg.Store.MemTableBytes(), idle: idle}, n.logs.List()
	s.data, s.free = n.cfg.Store.Sizes()
	groups := int64(len(logs)) - 1 // without the catalog
	s.transferring = (groups <= fewGroups || s.data > smallGroupBytes*groups) && time.Since(time.Unix(0, n.transferReportedAt.Load())) < transferRetentionTime
	for _, log := range logs {
		s.logs += int64(log.Bytes)
		if n.isTransferring(&log) {
			s.pinned += int64(log.Bytes)
			continue
		}
		s.uncovered += int64(log.Uncovered)
		if index, lacking := n.transport.NeededAfter(log.Shard); lacking {
			s.followerLag += int64(n.logs.BytesAfter(log.Shard, log.Replica, index))
		}
	}
	return s
}

// isTransferring reports whether this node is sending or installing a snapshot of the log's group. dragonboat takes no other snapshot
// of the group meanwhile.
func (n *Node) isTransferring(log *logstore.Info) bool {
	m, found := n.stateMachines.Load(ReplicaID{Group: GroupOf(log.Shard), Replica: log.Replica})
	return found && m.(*StateMachine).transfers.Load() > 0
}

// compact takes snapshots of the replicas and truncates each log by the same fraction, so that plan.keep bytes remain in total,
// or more if plan.keepFollowerLag is set and followers need more. The snapshots share one or two flushes of the store.
func (n *Node) compact(ctx context.Context, logs []logstore.Info, plan compactionPlan) {
	total := uint64(1)
	for _, log := range logs {
		total += log.Bytes
	}
	part := min(float64(plan.keep)/float64(total), 1)
	var all sync.WaitGroup
	for _, log := range logs {
		if n.isTransferring(&log) {
			continue
		}
		needed := uint64(math.MaxUint64)
		if after, lacking := n.transport.NeededAfter(log.Shard); lacking && plan.keepFollowerLag {
			needed = after
		}
		all.Go(func() {
			err := n.compactOne(ctx, log, uint64(part*float64(log.Bytes)), needed)
			if err != nil && ctx.Err() == nil {
				n.cfg.Logger.Debug("raft log not compacted", "shard", log.Shard-1, "error", err)
			}
		})
	}
	all.Wait()
}

// compactOne takes a snapshot of a replica and truncates its log. It retains the newest keep bytes, and all entries from the
// index needed on.
func (n *Node) compactOne(ctx context.Context, log logstore.Info, keep, needed uint64) error {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	index := n.logs.TruncationIndex(log.Shard, log.Replica, keep, needed)
	options := dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: index}
	if options.CompactionIndex == 0 { // there is nothing to truncate
		if log.Uncovered < uint64(n.cfg.LogBytes/minSnapshotShare) {
			return nil
		}
		options.CompactionOverhead = math.MaxUint64
	}
	_, err := n.raft.SyncRequestSnapshot(ctx, log.Shard, options)
	if !errors.Is(err, dragonboat.ErrRejected) || n.cfg.ProposeNoop == nil || options.CompactionIndex == 0 {
		return err
	}
	// dragonboat refuses a second snapshot at the same index, so advance the index with an empty entry.
	if err := n.cfg.ProposeNoop(ctx, base.GroupID(log.Shard-1)); err != nil {
		return err
	}
	_, err = n.raft.SyncRequestSnapshot(ctx, log.Shard, options)
	return err
}

// CompactLog takes a snapshot of this node's replica of a group and truncates its log, except for the
// newest keep bytes, which followers may need.
func (n *Node) CompactLog(ctx context.Context, id base.GroupID, keep int64) error {
	for _, log := range n.logs.List() {
		if log.Shard == RaftID(id) {
			return n.compactOne(ctx, log, uint64(keep), math.MaxUint64)
		}
	}
	return nil
}

// LogBytes returns the approximate size of the log of a group on this node.
func (n *Node) LogBytes(id base.GroupID) (bytes int64) {
	for _, log := range n.logs.List() {
		if log.Shard == RaftID(id) {
			bytes += int64(log.Bytes)
		}
	}
	return bytes
}

// snapshotBeforeClose takes snapshots of the replicas that would replay a long log at the next start.
func (n *Node) snapshotBeforeClose() {
	if n.fence.Down() || n.cfg.Store.Writable() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	logs := slices.DeleteFunc(n.logs.List(), func(log logstore.Info) bool { return log.Uncovered < uint64(n.cfg.LogBytes/closedLogShare) })
	if len(logs) > 0 {
		n.compact(ctx, logs, planCompaction(n.sizes(true), n.cfg.LogBytes))
	}
}

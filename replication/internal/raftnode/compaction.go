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

// DefaultLogBytes is the target size of the raft log of an idle node, unless half of its data is more.
const DefaultLogBytes = 64 << 20

const (
	// logCheckInterval is how often the size of the log is checked.
	logCheckInterval = 250 * time.Millisecond
	// idleBytes is how much an idle node may append to the log between two checks.
	idleBytes = 64 << 10
	// idleAfterChecks is how many checks in a row must find little appended for a node to be idle.
	idleAfterChecks = 4
	// restChecks is how many checks of a node that has been idle for a while are one in which it looks at
	// its files.
	restChecks = 16
	// maxRestBytes bounds the log of an idle node, however much data it has. A busy one has up to 4*DefaultLogBytes more, a gibibyte in
	// all unless it waits for a replica, see planCompaction. A follower that lacks more gets a copy, in pieces.
	maxRestBytes = 768 << 20
	// While copies are made of fewGroups or fewer, or of groups with more than smallGroupBytes, all logs wait for these copies.
	// Otherwise what logs keep anyway lasts longer than a copy takes.
	fewGroups       = 3
	smallGroupBytes = 512 << 20
	// compactPauseFactor is the pause between compactions, as a multiple of how long the last one took.
	compactPauseFactor = 3
	// dropTime is how long the log store may take to drop whole files after a truncation. That is much cheaper than a rewrite.
	dropTime = 2 * logstore.ReclaimInterval
	// maxReplayBytes bounds the entries after the snapshots of all logs, which are applied again after
	// a crash. For an idle node it is a quarter. A snapshot flushes the store, so a busy node allows two
	// memtables instead, up to busyReplayFactor times as much, and most flushes are of full memtables.
	maxReplayBytes   = 32 << 20
	busyReplayFactor = 4
	// A log may have LogBytes/closedLogShare bytes after its snapshot when the node closes; else
	// Close takes a snapshot, within closeTimeout.
	closedLogShare = 64
	closeTimeout   = 5 * time.Second
	// A snapshot that allows no truncation must cover at least LogBytes/minSnapshotShare bytes.
	minSnapshotShare = 1024
	// snapshotTimeout bounds how long a replica may take for a snapshot.
	snapshotTimeout = 30 * time.Second
)

// logSizes is the input of planCompaction, in bytes.
type logSizes struct {
	logs      int64 // entries of all replicas
	uncovered int64 // entries after the latest snapshots, of logs that can get another one
	copied    int64 // logs that cannot be truncated now, since a copy of their group is being made or installed
	lacked    int64 // entries that replicas lack which follow leaders of this node
	copying   bool  // somewhere in the cluster a replica is missing, and gets a copy for which the logs have to wait
	disk      int64 // files of the log store
	data      int64 // live data of the node
	memTable  int64 // size of a memtable of the store
	free      int64 // free disk space above the reserve; may be negative
	idle      bool  // little is being appended
}

// compactionPlan is what to do about the size of the logs.
type compactionPlan struct {
	compact bool  // take snapshots, and truncate the logs to keep bytes in all
	keep    int64 // bytes
	// keepLacked has the log keep what replicas lack that follow: they would need a copy of the group instead.
	keepLacked bool
	rewrite    bool // rewrite files, which hold many removed entries
	diskLow    bool // the disk is too full for a log of the usual size
}

// planCompaction decides whether the logs of a node are compacted, and how far. small is the size
// that an idle log may always have.
//
// Followers that lag behind are sent entries as long as the log has them, and a snapshot otherwise.
// The log keeps a quarter of the data size, since sending more would cost more than a snapshot.
// Each compaction costs a flush of the store, so a busy log grows by 2*small before the next one. It
// never takes more than a quarter of the space that it and the free space have together.
//
// A replica that gets a copy needs the entries since then, from whichever node leads by the time that the copy is
// installed. So while replicas are missing, all logs keep as much as another copy would cost; and so does the log of a
// leader for a replica that follows it and lags behind. If the log went on without them, they would get one copy after the other while
// others write.
func planCompaction(s logSizes, small int64) compactionPlan {
	share := max(s.free/4+s.disk/4, 0) // free may be MaxInt64
	keep, copied := min(max(s.data/4, small/4), maxRestBytes/2, share/4), min(copyLogBytes(s.data, small), share)
	grow, limit := 2*small, max(small, min(s.data/2, maxRestBytes)) // of entries, of files
	if s.copying {
		keep, limit = copied, limit+copied
	}
	replay := min(maxReplayBytes, small/2)
	if s.idle {
		grow, replay = small/4, replay/4
	} else {
		limit += 4 * small
		replay = min(max(replay, 2*s.memTable), busyReplayFactor*replay)
	}
	grow = max(min(grow, share/4), small/64) // a minimum, also on a full disk
	held, keepLacked := s.copied, s.lacked > 0 && s.lacked <= copied
	if keepLacked {
		held += s.lacked
	}
	large := s.disk > min(limit+held, share)
	if large { // truncation may suffice, and is cheaper than rewriting files
		grow /= 4
	}
	return compactionPlan{
		compact:    s.logs > max(keep, held)+grow || s.uncovered > replay,
		keep:       keep,
		keepLacked: keepLacked,
		rewrite:    large && s.disk > s.logs+small/4,
		diskLow:    share < limit,
	}
}

// copyLogBytes returns how much the logs keep for a replica that gets a snapshot, if the disk has room.
func copyLogBytes(data, small int64) int64 { return max(data, 4*small) }

// compactor is the state of compactLogs.
type compactor struct {
	*Node
	seen       uint64    // bytes appended until the last check
	idleChecks int       // checks in a row that found little appended
	nothing    bool      // the last look at the files of an idle node found nothing to do
	largeSince time.Time // since when the files are too large; zero: they are not
	rewritten  uint64    // bytes appended until the files were last rewritten
	rewriteAt  int       // idleChecks at which files that are still too large are rewritten again
	next       time.Time // time of the next compaction, at the earliest

	rewriting atomic.Bool // while files are rewritten, and for a pause after that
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
			n.recordAgain()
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
		c.idleChecks, c.nothing = 0, false
	}
	c.seen = appended
	c.paceCopies()
	if time.Now().Before(c.next) || c.nothing && c.idleChecks%restChecks != 0 {
		return
	}
	began := time.Now()
	rest := c.idleChecks >= idleAfterChecks
	sizes := c.sizes(rest)
	plan := planCompaction(sizes, c.cfg.LogBytes)
	c.nothing = rest && !plan.compact && !plan.rewrite && !plan.diskLow
	if plan.compact {
		c.compact(c.ctx, c.logs.List(), plan)
		if rest || plan.diskLow || plan.rewrite { // a busy log reuses its write-ahead files, which makes syncs cheaper
			c.logs.ReclaimSpace(c.ctx, false)
		}
		left := c.sizes(rest)
		plan = planCompaction(left, c.cfg.LogBytes)
		if left.logs < sizes.logs { // there is something to reclaim, also if nothing was appended since
			c.rewritten = 0
		}
	}
	if rest || plan.compact {
		c.removeIgnoredSnapshots()
	}
	c.rewriteIf(plan.rewrite)
	if !plan.diskLow {
		c.next = time.Now().Add(compactPauseFactor * time.Since(began))
	}
}

// rewriteIf rewrites the files if they have been too large for a while: after a truncation the engine first drops whole ones. Logs are
// truncated meanwhile, since rewriting takes long on a busy disk.
func (c *compactor) rewriteIf(large bool) {
	now := time.Now()
	switch {
	case !large:
		c.largeSince = time.Time{}
		return
	case c.largeSince.IsZero():
		c.largeSince = now
	}
	// If nothing was appended since, there may still be something that a reader had kept. Each attempt waits
	// twice as long as the one before.
	if now.Sub(c.largeSince) < dropTime || c.logs.Appended() == c.rewritten && c.idleChecks < c.rewriteAt || !c.rewriting.CompareAndSwap(false, true) {
		return
	}
	c.rewritten, c.rewriteAt = c.logs.Appended(), max(2*c.idleChecks, restChecks)
	c.rewrites.Go(func() {
		defer c.rewriting.Store(false)
		c.logs.ReclaimSpace(c.ctx, true)
		diskio.Pause(compactPauseFactor*time.Since(now), c.ctx.Done(), c.fence.Tripped())
	})
}

// sizes returns the input of planCompaction.
func (n *Node) sizes(rest bool) logSizes {
	s, logs := logSizes{disk: n.logs.DiskBytes(), memTable: n.cfg.Store.MemTableBytes(), idle: rest}, n.logs.List()
	s.data, s.free = n.cfg.Store.Sizes()
	groups := int64(len(logs)) - 1 // without the catalog
	s.copying = (groups <= fewGroups || s.data > smallGroupBytes*groups) && time.Since(time.Unix(0, n.copyingAt.Load())) < copyingTime
	for _, log := range logs {
		s.logs += int64(log.Bytes)
		if n.isCopied(&log) {
			s.copied += int64(log.Bytes)
			continue
		}
		s.uncovered += int64(log.Uncovered)
		if index, lacking := n.transport.NeededAfter(log.Shard); lacking {
			s.lacked += int64(n.logs.BytesAfter(log.Shard, log.Replica, index))
		}
	}
	return s
}

// isCopied reports whether a copy of the group of a log is being sent from here, or installed here. dragonboat takes
// no snapshot meanwhile.
func (n *Node) isCopied(log *logstore.Info) bool {
	m, found := n.stateMachines.Load(ReplicaID{Group: GroupOf(log.Shard), Replica: log.Replica})
	return found && m.(*StateMachine).copies.Load() > 0
}

// compact takes snapshots of all replicas and truncates each log by the same fraction, so that plan.keep
// bytes are left in all, or what replicas lack. The snapshots share one or two flushes of the store.
func (n *Node) compact(ctx context.Context, logs []logstore.Info, plan compactionPlan) {
	total := uint64(1)
	for _, log := range logs {
		total += log.Bytes
	}
	part := min(float64(plan.keep)/float64(total), 1)
	var all sync.WaitGroup
	for _, log := range logs {
		if n.isCopied(&log) {
			continue
		}
		needed := uint64(math.MaxUint64)
		if after, lacking := n.transport.NeededAfter(log.Shard); lacking && plan.keepLacked {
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

// compactOne takes a snapshot of a replica and truncates its log, except for the newest keep bytes, and for the entry
// needed and those after it.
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
	// dragonboat takes no second snapshot at the same index.
	if err := n.cfg.ProposeNoop(ctx, base.GroupID(log.Shard-1)); err != nil {
		return err
	}
	_, err = n.raft.SyncRequestSnapshot(ctx, log.Shard, options)
	return err
}

// CompactLog takes a snapshot of this node's replica of a shard and truncates its log, except for the
// newest keep bytes, which followers may need.
func (n *Node) CompactLog(ctx context.Context, id base.GroupID, keep int64) error {
	for _, log := range n.logs.List() {
		if log.Shard == RaftID(id) {
			return n.compactOne(ctx, log, uint64(keep), math.MaxUint64)
		}
	}
	return nil
}

// LogBytes returns the approximate size of the log of a shard on this node.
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

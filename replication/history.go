package replication

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/changes"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/replication/internal/sololog"
	"github.com/distributedcache/cache/storage"
)

// History configures how much of the change history is kept for watches.
type History struct {
	Retention time.Duration // 0 = an hour
	MaxBytes  int64         // for all shards of this node; 0 = 1 GiB; a negative value disables watches
	// Archived keeps changes that are not archived yet (see Host.SetArchived) beyond Retention, up to MaxBytes.
	Archived bool
}

const (
	// historyInterval is how often the sweeper checks whether a shard's history needs trimming.
	historyInterval = 10 * time.Second
	// lowDiskBytes is the free disk space, above the reserve, below which histories are trimmed to their last minute, to make
	// room for writes.
	lowDiskBytes = 256 << 20
)

// WatchRequest has the parameters of a watch.
type WatchRequest = changes.Request

// Watch yields the changes in a range: see Cache.Watch.
func (h *Host) Watch(ctx context.Context, r WatchRequest) iter.Seq2[base.Event, error] {
	if h.cfg.History.MaxBytes < 0 {
		return func(yield func(base.Event, error) bool) {
			yield(base.Event{}, fmt.Errorf("%w: watches are disabled on this node by History.MaxBytes", base.ErrInvalid))
		}
	}
	return h.changes.Watch(ctx, r)
}

// WatchStats has the counters of a node's watches.
type WatchStats = changes.Stats

// WatchStats returns the counters of this node's watches.
func (h *Host) WatchStats() WatchStats { return h.changes.Stats() }

// HistoryBytes returns about how many bytes the histories of this node take.
func (h *Host) HistoryBytes() (bytes int64) {
	for _, s := range h.Shards {
		if r := s.Replica(); r != nil && len(r.Machine.Watched()) > 0 {
			bytes += h.Store.HistoryBytes(s.ID, r.Machine.HistoryStart())
		}
	}
	return bytes
}

// newChanges creates the service that runs the watches of the Host.
func (h *Host) newChanges(l log) *changes.Service {
	cfg := changes.Config{
		Reader: &h.Reader, Log: l, Keep: h.keepFunc(logentry.StepKeep), KeepKeys: h.keepFunc(logentry.StepKeepKeys),
		KeepPrevious: h.keepFunc(logentry.StepKeepPrevious), Advance: h.advanceClock, Lineage: h.lineage,
		Retention: h.cfg.History.Retention, CallTimeout: h.cfg.CallTimeout, UsesFormat: h.UsesFormat,
		GroupOf: func(base.ShardID) base.GroupID { return 0 },
	}
	if h.raft != nil {
		cfg.GroupOf = h.raft.groupIDOf
	}
	return changes.NewService(cfg)
}

// keepFunc returns a function that makes a shard record the changes in a range until a given time. step selects what is recorded.
func (h *Host) keepFunc(step logentry.StepKind) changes.KeepFunc {
	return func(ctx context.Context, shard base.ShardID, r base.Range, until base.Version) error {
		return h.propose(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: logentry.Command{
			Step: logentry.Step{Kind: step, At: until}, Range: r,
		}}}})
	}
}

// advanceClock moves the clock of a shard up to the present, by a command that does nothing else.
func (h *Host) advanceClock(ctx context.Context, shard base.ShardID) error {
	err := h.propose(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: shard}}})
	if h.raft != nil && errors.Is(err, base.ErrNoSpace) { // a full disk still accepts StepExpire, even for a transaction that never existed
		_, err = h.raft.txns.Step(ctx, shard, logentry.Step{Kind: logentry.StepExpire, Owner: logentry.Owner{Txn: base.NewRequestID(), Anchor: shard}})
	}
	return err
}

// Tick commits an empty command, so that watches reach the current time even if nothing is written.
func (h *Host) Tick(ctx context.Context) error { return h.advanceClock(ctx, 0) }

// Lineage returns the lineage in the cursors of watches.
func (h *Host) Lineage() (uint32, error) { return h.lineage() }

// NewestIn returns an upper bound for the versions of all changes in a snapshot. The snapshot is a *Snapshot of a cluster, or a
// storage snapshot of a standalone node.
func (h *Host) NewestIn(snapshot storage.Source) base.Version {
	if s, ok := snapshot.(*Snapshot); ok {
		return s.Newest()
	}
	return h.Reader.Log.NewestVersion()
}

// lineage returns the number that identifies the history of all shards in watch cursors. A cluster's lineage is the start of
// its ID (see the function Lineage), unless a promotion has set another one. A restored or recovered cluster has a new ID.
func (h *Host) lineage() (uint32, error) {
	id := h.Store.Identity().ClusterID
	if id == "" {
		if err := h.Store.RaiseFormat(); err != nil {
			return 0, err
		}
		return h.soloLineage.Get()
	}
	if promoted := h.promotedLineage(); promoted != 0 {
		return promoted, nil
	}
	lineage, err := strconv.ParseUint(id[:min(len(id), 8)], 16, 32)
	if err != nil {
		return 0, fmt.Errorf("%w: the cluster has the id %q", base.ErrCorrupt, id)
	}
	return uint32(lineage), nil
}

// openLineage loads the lineage of a standalone node.
func (h *Host) openLineage() (err error) {
	h.soloLineage, err = sololog.OpenLineage(h.Store, h.cfg.Synced)
	return err
}

// historyTrim records the last check of a shard's history. Only the sweeper uses it.
type historyTrim struct {
	checkedAt time.Time
	emptyAt   base.Version // value of Machine.Changed when the history was last found empty
}

// historyRoom tracks the space of all histories on the node. It caches the last result of historyFits.
type historyRoom struct {
	archived atomic.Uint64 // see SetArchived

	mu        sync.Mutex // protects the fields below, and is held while the sizes are estimated
	checkedAt time.Time
	fits      bool
}

// historyFits reports whether the histories of all shards together are within History.MaxBytes, in which case a shard may
// exceed its share. It returns false unless this node has all shards, because a leader trims for all replicas, and their nodes
// may hold shards whose size this node does not know.
func (h *Host) historyFits() bool {
	h.room.mu.Lock()
	defer h.room.mu.Unlock()
	if time.Since(h.room.checkedAt) >= historyInterval/2 {
		lacksShard := slices.ContainsFunc(h.Shards, func(s *reads.Shard) bool { return s.Replica() == nil })
		h.room.checkedAt, h.room.fits = time.Now(), !lacksShard && h.HistoryBytes() <= h.cfg.History.MaxBytes
	}
	return h.room.fits
}

// SetArchived records that the archive has all changes up to a version. See History.Archived.
func (h *Host) SetArchived(v base.Version) { h.room.archived.Store(uint64(v)) }

// hasHistory reports whether a shard has watched ranges, or changes that may be left from earlier ones.
func (h *Host) hasHistory(m *kvfsm.Machine) bool {
	return len(m.Watched()) > 0 || h.trims[m.Shard()].emptyAt != m.Changed()
}

// isHistoryDue reports whether it is time to examine the history of a shard.
func (h *Host) isHistoryDue(m *kvfsm.Machine) bool {
	return h.hasHistory(m) && time.Since(h.trims[m.Shard()].checkedAt) >= historyInterval
}

// historyTo returns the version up to which a shard's history should be trimmed now, or 0 if there is nothing to trim.
func (h *Host) historyTo(m *kvfsm.Machine) (to base.Version, err error) {
	if !h.isHistoryDue(m) {
		return 0, nil
	}
	t, changed := &h.trims[m.Shard()], m.Changed() // read before the ranges: a range that is added later starts after this version
	watched := m.Watched()
	t.checkedAt = time.Now()
	now, start := base.VersionAt(h.Now()), m.HistoryStart()
	oldest := now - base.Version(h.cfg.History.Retention.Microseconds())
	archived := base.Version(h.room.archived.Load())
	_, until, recordsAll := m.KeptSince(base.Feed())
	if !recordsAll {
		_, until, recordsAll = m.KeptSince(base.All())
	}
	held := h.cfg.History.Archived && recordsAll
	if held {
		oldest = min(oldest, archived)
	}
	if _, free := h.Store.Sizes(); free < lowDiskBytes {
		oldest = max(oldest, now-base.Version(time.Minute.Microseconds()))
	} else if used := h.Store.HistoryBytes(m.Shard(), start); used > h.cfg.History.MaxBytes/int64(len(h.Shards)) && !h.historyFits() {
		// Halve the retained period until that frees a quarter of the space. The next check may trim more.
		oldest = max(oldest, min(start, now))
		for now-oldest > base.Version(time.Second.Microseconds()) && h.Store.HistoryBytes(m.Shard(), oldest) > used/4*3 {
			oldest += (now - oldest) / 2
		}
		if held && h.Store.HistoryBytes(m.Shard(), archived) <= used/4*3 { // trimming the archived changes frees enough
			oldest = min(oldest, archived)
		}
	} else if held && until < now+base.Version(historyInterval.Microseconds()) {
		return 0, nil // trimming would also drop the range, which the archiver has yet to renew
	}
	// Changes that no watch can read are always removed. HistoryBytes does not count them.
	if oldest = max(oldest, m.UnneededTo()); len(watched) == 0 {
		oldest = max(oldest, changed)
	}
	if to, err = h.Store.LastChange(m.Shard(), oldest); err != nil {
		return 0, err
	}
	for _, w := range watched {
		if w.Until < now {
			to = max(to, 1) // trimming to version 1 drops the expired range, but no changes
		}
	}
	if len(watched) == 0 && to == 0 {
		t.emptyAt = changed
	}
	return to, nil
}

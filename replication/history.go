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

// History says how much of the changes is kept for watches.
type History struct {
	Retention time.Duration // 0 = an hour
	MaxBytes  int64         // on this node; below 0 nothing can be watched; 0 = a gibibyte
	// Archived keeps the changes after Host.SetArchived beyond the retention, up to MaxBytes.
	Archived bool
}

const (
	// historyInterval is how often the history of a shard is looked at.
	historyInterval = 10 * time.Second
	// scarceBytes is how much the disk has above its reserve when histories give way to writes, but for their last minute.
	scarceBytes = 256 << 20
)

// WatchRequest is what a watch asks for.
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

// WatchStats are what the watches of a node have done.
type WatchStats = changes.Stats

// WatchStats returns what the watches of this node have done.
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

// newChanges returns the watches of a host with a log.
func (h *Host) newChanges(l log) *changes.Service {
	cfg := changes.Config{
		Reader: &h.Reader, Log: l, Keep: h.keeper(logentry.StepKeep), KeepKeys: h.keeper(logentry.StepKeepKeys),
		KeepPrevious: h.keeper(logentry.StepKeepPrevious), Advance: h.advanceClock, Lineage: h.lineage,
		Retention: h.cfg.History.Retention, CallTimeout: h.cfg.CallTimeout, UsesFormat: h.UsesFormat,
		GroupOf: func(base.ShardID) base.GroupID { return 0 },
	}
	if h.raft != nil {
		cfg.GroupOf = h.raft.groupIDOf
	}
	return changes.NewService(cfg)
}

// keeper returns the call that has a shard record the changes in a range until a time, as a step says.
func (h *Host) keeper(step logentry.StepKind) changes.KeepFunc {
	return func(ctx context.Context, shard base.ShardID, r base.Range, until base.Version) error {
		return h.propose(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: logentry.Command{
			Step: logentry.Step{Kind: step, At: until}, Range: r,
		}}}})
	}
}

// advanceClock moves the clock of a shard up to the present, by a command that does nothing else.
func (h *Host) advanceClock(ctx context.Context, shard base.ShardID) error {
	err := h.propose(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: shard}}})
	if h.raft != nil && errors.Is(err, base.ErrNoSpace) { // a full disk takes the end of a transaction, also of one that never was
		_, err = h.raft.txns.Step(ctx, shard, logentry.Step{Kind: logentry.StepExpire, Owner: logentry.Owner{Txn: base.NewRequestID(), Anchor: shard}})
	}
	return err
}

// Tick commits an empty command, so that watches reach the current time even if nothing is written.
func (h *Host) Tick(ctx context.Context) error { return h.advanceClock(ctx, 0) }

// Lineage returns the lineage in the cursors of watches.
func (h *Host) Lineage() (uint32, error) { return h.lineage() }

// NewestIn returns a version that no change in a snapshot exceeds. The snapshot is a Snapshot, or one of a standalone node's store.
func (h *Host) NewestIn(snapshot storage.Source) base.Version {
	if s, ok := snapshot.(*Snapshot); ok {
		return s.Newest()
	}
	return h.Reader.Log.NewestVersion()
}

// lineage names the history of all shards. That of a cluster is the beginning of its id, see Lineage. A restored or recovered
// cluster has another id.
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

// openLineage reads the lineage of a node without peers.
func (h *Host) openLineage() (err error) {
	h.soloLineage, err = sololog.OpenLineage(h.Store, h.cfg.Synced)
	return err
}

// historyTrim is when the history of a shard was looked at. It is used by the sweeper only.
type historyTrim struct {
	looked  time.Time
	emptyAt base.Version // Machine.Changed when it was found to have no changes
}

// historyRoom is the last answer of historyFits.
type historyRoom struct {
	archived atomic.Uint64 // see SetArchived

	mu     sync.Mutex // protects the fields below, and is held while the sizes are estimated
	looked time.Time
	fits   bool
}

// historyFits reports whether the histories of all shards together are within History.MaxBytes, so that a shard may have more than
// its share. Only a node with all shards can know that: a leader trims for all replicas, and other nodes may have other shards.
func (h *Host) historyFits() bool {
	h.room.mu.Lock()
	defer h.room.mu.Unlock()
	if time.Since(h.room.looked) >= historyInterval/2 {
		lacksShard := slices.ContainsFunc(h.Shards, func(s *reads.Shard) bool { return s.Replica() == nil })
		h.room.looked, h.room.fits = time.Now(), !lacksShard && h.HistoryBytes() <= h.cfg.History.MaxBytes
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
	return h.hasHistory(m) && time.Since(h.trims[m.Shard()].looked) >= historyInterval
}

// historyTo returns the version up to which the history of a shard is to be removed now; 0 = nothing.
func (h *Host) historyTo(m *kvfsm.Machine) (to base.Version, err error) {
	if !h.isHistoryDue(m) {
		return 0, nil
	}
	t, changed := &h.trims[m.Shard()], m.Changed() // before the ranges: a range that is added later begins after this version
	watched := m.Watched()
	t.looked = time.Now()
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
	if _, free := h.Store.Sizes(); free < scarceBytes {
		oldest = max(oldest, now-base.Version(time.Minute.Microseconds()))
	} else if used := h.Store.HistoryBytes(m.Shard(), start); used > h.cfg.History.MaxBytes/int64(len(h.Shards)) && !h.historyFits() {
		// The time that it covers is halved until that frees a quarter; the next look may find more.
		oldest = max(oldest, min(start, now))
		for now-oldest > base.Version(time.Second.Microseconds()) && h.Store.HistoryBytes(m.Shard(), oldest) > used/4*3 {
			oldest += (now - oldest) / 2
		}
		if held && h.Store.HistoryBytes(m.Shard(), archived) <= used/4*3 { // the archived changes free enough
			oldest = min(oldest, archived)
		}
	} else if held && until < now+base.Version(historyInterval.Microseconds()) {
		return 0, nil // trimming would also drop the range, which the archiver has yet to renew
	}
	// HistoryBytes does not count the changes that nobody reads.
	if oldest = max(oldest, m.UnneededTo()); len(watched) == 0 {
		oldest = max(oldest, changed)
	}
	if to, err = h.Store.LastChange(m.Shard(), oldest); err != nil {
		return 0, err
	}
	for _, w := range watched {
		if w.Until < now {
			to = max(to, 1) // which removes the range, and no changes
		}
	}
	if len(watched) == 0 && to == 0 {
		t.emptyAt = changed
	}
	return to, nil
}

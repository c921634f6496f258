package replication

import (
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// siteShard stores the state of the site, and decides every change of it.
const siteShard base.ShardID = 0

// maxParallelSiteCommands bounds the concurrent commands of one fence or promotion. Commands for one group share log entries.
const maxParallelSiteCommands = 64

// Site is what a shard stores about the role of its site. Package standby defines its State.
type Site = kvfsm.Site

// MakeStandby fences all shards of a restored store that is not running, and stores the first state of the site. It does
// nothing if the store has a state.
func MakeStandby(store *storage.Store, position base.Version, state []byte) error {
	if site, err := kvfsm.LoadSite(store.Space(siteShard)); err != nil || site.Sequence != 0 {
		return err
	}
	b := store.NewBatch()
	defer b.Release()
	for shard := range base.ShardID(store.Identity().Shards) {
		site := Site{Sequence: 1, Fenced: true, Replayed: position}
		if shard == siteShard {
			site.State = state
		}
		site.Save(b, shard)
	}
	return kvfsm.Save(b)
}

// StoreSite is like MakeStandby, but stores the first state of a primary site, and so fences no shard.
func StoreSite(store *storage.Store, state []byte) error {
	if site, err := kvfsm.LoadSite(store.Space(siteShard)); err != nil || site.Sequence != 0 {
		return err
	}
	b := store.NewBatch()
	defer b.Release()
	site := Site{Sequence: 1, State: state}
	site.Save(b, siteShard)
	return kvfsm.Save(b)
}

// ReadSite returns the current state of the site. The read is linearizable.
func (h *Host) ReadSite(ctx context.Context) (*Site, error) { return h.readSite(ctx, siteShard) }

// ReadAnySite returns the current Site record of whichever group responds first. Afterward, Host.Lineage is up to date too.
func (h *Host) ReadAnySite(ctx context.Context) (*Site, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first atomic.Pointer[Site]
	var all errgroup.Group
	for _, shard := range h.shardOfEachGroup() {
		all.Go(func() error {
			site, err := h.readSite(ctx, shard)
			if err == nil {
				first.Store(site)
				cancel()
			}
			return err
		})
	}
	if err := all.Wait(); first.Load() == nil {
		return nil, err
	}
	return first.Load(), nil
}

func (h *Host) readSite(ctx context.Context, shard base.ShardID) (*Site, error) {
	site, err := h.readLocalSite(ctx, shard)
	if site == nil && err == nil {
		var buf []byte
		if buf, err = h.Remote.Ask(ctx, &transport.Request{Kind: transport.Site, Shard: shard}); err == nil {
			site, err = kvfsm.DecodeSite(buf)
		}
	}
	if err != nil {
		return nil, err
	}
	h.noteSite(site)
	return site, nil
}

// readLocalSite reads a shard's Site record linearizably. It returns nil if this node has no current replica of the shard.
func (h *Host) readLocalSite(ctx context.Context, shard base.ShardID) (*Site, error) {
	s := h.Shard(shard)
	for replica := s.Readable(); replica != nil; replica = s.Readable() {
		var site *Site
		err := h.log.WaitCurrent(ctx, s.List[:])
		if err == nil {
			site, err = kvfsm.LoadSite(s.Space)
		}
		if err == nil && site.Sequence != 0 {
			err = h.log.WaitDurable(ctx, shard, replica.Machine.Clock())
		}
		if s.Replica() == replica {
			return site, err
		}
	}
	return nil, nil
}

func (h *Host) handleSite(ctx context.Context, shard base.ShardID) ([]byte, error) {
	site, err := h.readLocalSite(ctx, shard)
	if err != nil {
		return nil, err
	}
	if site == nil {
		return nil, &NotLeaderError{Group: h.GroupOf(shard)}
	}
	return site.Append(nil), nil
}

// noteSite caches a Site record in h.site, unless this node has already read a newer one.
func (h *Host) noteSite(site *Site) {
	for {
		old := h.site.Load()
		newer := old != nil && (old.Sequence > site.Sequence || old.Sequence == site.Sequence && site.Fenced)
		if newer || h.site.CompareAndSwap(old, site) {
			return
		}
	}
}

// LocalSite returns the newest Site record among this node's replicas, or nil if it has no replica. It does not wait.
func (h *Host) LocalSite() (newest *Site) {
	for _, s := range h.Shards {
		if r := s.Replica(); r != nil && (newest == nil || r.Machine.Site().Sequence > newest.Sequence) {
			newest = r.Machine.Site()
		}
	}
	return newest
}

// StoredSite is LocalSite for a node whose replicas may not have started yet. It never returns nil. It skips unreadable shards,
// whose errors are reported when they start.
func (h *Host) StoredSite() *Site {
	newest := &Site{}
	for _, s := range h.Shards {
		if site, err := kvfsm.LoadSite(s.Space); err == nil && site.Sequence > newest.Sequence {
			newest = site
		}
	}
	h.noteSite(newest)
	return newest
}

// FencedHere reports whether this node has a fenced replica of any of the shards.
func (h *Host) FencedHere(shards []base.ShardID) bool {
	return slices.ContainsFunc(shards, func(id base.ShardID) bool {
		r := h.Shard(id).Replica()
		return r != nil && r.Machine.Site().Fenced
	})
}

// promotedLineage returns the lineage that the last promotion has given this cluster, or 0.
func (h *Host) promotedLineage() uint32 {
	site, local := h.site.Load(), h.LocalSite()
	if site == nil || local != nil && local.Sequence >= site.Sequence && !local.Fenced {
		site = local
	}
	if site == nil {
		return 0
	}
	return site.Lineage
}

// UpdateSite replaces the state of the site. It returns base.ErrConflict if from is no longer current.
func (h *Host) UpdateSite(ctx context.Context, from *Site, state []byte) (*Site, error) {
	if err := h.finishClears(ctx, from); err != nil {
		return nil, err
	}
	next := Site{Sequence: from.Sequence + 1, Fenced: from.Fenced, Replayed: from.Replayed, Lineage: from.Lineage, State: state}
	if _, err := h.proposeSite(ctx, sitePart(siteShard, logentry.Site{Sequence: next.Sequence, State: state})); err != nil {
		return nil, err
	}
	if h.raft == nil && h.cfg.SyncInterval > 0 { // the other site acts on this state, so it must survive a crash
		return &next, h.Store.Sync()
	}
	return &next, nil
}

// finishClears applies the range deletions of the last replay. Repeating them is harmless until the next replay, and shards
// refuse them after it.
func (h *Host) finishClears(ctx context.Context, from *Site) error {
	for _, c := range from.Clears {
		part := sitePart(c.Shard, logentry.Site{Op: logentry.SiteReplay, Sequence: from.Sequence, Version: from.Replayed})
		part.Command.Step.Kind = logentry.StepClear
		part.Command.Range = c.Range
		if _, err := h.proposeSite(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

// FenceShards makes all shards refuse the writes of applications. No committed write has a version above the result.
func (h *Host) FenceShards(ctx context.Context, from *Site) (base.Version, error) {
	return h.proposeToAllShards(ctx, logentry.Site{Op: logentry.SiteFence, Sequence: from.Sequence}, nil)
}

// ResumeShards undoes FenceShards.
func (h *Host) ResumeShards(ctx context.Context, from *Site) error {
	_, err := h.proposeToAllShards(ctx, logentry.Site{Op: logentry.SiteResume, Sequence: from.Sequence}, nil)
	return err
}

// OpenShards makes the shards of a standby accept writes, in a new lineage that starts after the version fork. Replayed changes
// do not include table guards, so from base.Format070 on, the same command installs guards for the replayed tables.
func (h *Host) OpenShards(ctx context.Context, from *Site, lineage uint32, fork base.Version, archived bool, guards []base.TableGuard) error {
	open := logentry.Site{Op: logentry.SiteOpen, Sequence: from.Sequence, Version: fork}
	if archived {
		h.clock.Reach(fork)
		open.FeedUntil = base.VersionAt(h.Now().Add(2 * h.cfg.History.Retention))
	}
	if h.raft != nil {
		open.Lineage = lineage
	} else if err := h.soloLineage.Set(lineage); err != nil {
		return err
	}
	var section *logentry.Guards
	if h.UsesFormat(base.Format070) {
		section = &logentry.Guards{Replace: true, Changes: guards}
	}
	_, err := h.proposeToAllShards(ctx, open, section)
	return err
}

// proposeToAllShards commits a command on every shard, and returns the highest of their versions. guards may be nil.
func (h *Host) proposeToAllShards(ctx context.Context, change logentry.Site, guards *logentry.Guards) (base.Version, error) {
	versions := make([]base.Version, len(h.Shards))
	var all errgroup.Group
	all.SetLimit(h.parallel(maxParallelSiteCommands))
	for i, shard := range h.AllShards {
		all.Go(func() (err error) {
			part := sitePart(shard, change)
			part.Command.Guards = guards
			versions[i], err = h.proposeSite(ctx, part)
			return err
		})
	}
	err := all.Wait()
	return slices.Max(versions), err
}

func sitePart(shard base.ShardID, change logentry.Site) logentry.Part {
	return logentry.Part{Shard: shard, Command: logentry.Command{Concurrent: true, Site: &change}}
}

// proposeSite commits Site commands as one transaction, whose anchor is the first part.
func (h *Host) proposeSite(ctx context.Context, parts ...logentry.Part) (base.Version, error) {
	if !h.Finalized() {
		return 0, base.NotFinalized("a standby")
	}
	h.clock.Reach(parts[0].Command.Floor())
	txn := &logentry.Txn{Parts: parts, HasTurn: true}
	if err := h.log.Propose(ctx, txn); err != nil {
		return 0, err
	}
	return txn.Result.Version, inflight.Refusal(&txn.Result, nil)
}
